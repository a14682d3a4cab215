"""Which cluster owns a group's offsets or a topic, before and after each change."""

from __future__ import annotations

import socket
import struct
from contextlib import ExitStack

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.linking import wait
from support.nodes.transforms import Commands

COORDINATOR_LOAD_IN_PROGRESS = 14


@pytest.fixture
def topic(link):
    name = link.topic()
    link.source.send(name, 10)
    return name


@pytest.mark.parametrize("options", [(), ("--standby",)])
def test_switch_back_hands_over_the_last_commits(link, topic, options):
    plain, transactional = link.name, f"{link.name}-transactional"
    link.source.commit(plain, topic, 8)
    link.create(*options)
    link.run("switch", "--force")
    link.run("pause")
    link.target.send(topic, 5)
    link.target.commit(plain, topic, 2)
    producer = Producer(link.target.config | {"transactional.id": link.name})
    producer.init_transactions(WAIT_SECONDS)
    producer.begin_transaction()
    group = Consumer(link.target.config | {"group.id": transactional}).consumer_group_metadata()
    producer.send_offsets_to_transaction([TopicPartition(topic, 0, 15)], group, WAIT_SECONDS)
    producer.commit_transaction(WAIT_SECONDS)
    assert link.json("status")["moved_groups"] == [plain, transactional]
    link.run("resume")
    link.wait_until_equal(topic)
    link.run("switch", "--back")
    for side in (link.source, link.target):
        assert [side.committed(name, topic) for name in (plain, transactional)] == [2, 15]
    link.source.commit(plain, topic, 4)
    link.sync()
    assert link.target.committed(plain, topic) == 4


def test_no_offset_is_copied_beyond_the_point_where_the_logs_differ(link, topic):
    stays, moves = link.name, f"{link.name}-moves"
    link.create()
    link.run("switch", "--force")
    link.target.send(topic, 2)
    link.wait_until_equal(topic)
    link.run("pause")
    link.source.send(topic, 30)
    link.target.send(topic, 50)
    link.run("resume")
    eventually(lambda: "topic_stopped" in link.problems(), "the reverse copy stops")
    link.source.commit(stays, topic, 42)
    link.target.commit(moves, topic, 62)
    assert link.target.committed(stays, topic) == 12
    eventually(lambda: link.source.committed(moves, topic) == 12, "the source follows")
    link.run("end-reverse", "--yes")
    left = {"records_left_at_source": [f"{topic}-0 (30 records)"]}
    eventually(lambda: link.sync() or link.problems() == left, "the records are still reported")
    link.run("delete", "--yes")
    assert [link.target.committed(name, topic) for name in (stays, moves)] == [12, 62]


def test_nothing_that_has_left_the_source_follows_it_again(link, topic):
    link.source.commit(link.name, topic, 5)
    link.create()
    link.run("switch", "--force", "--no-reverse")
    link.target.commit(link.name, topic, 3)
    link.source.commit(link.name, topic, 9)
    link.sync()
    assert [side.committed(link.name, topic) for side in (link.source, link.target)] == [9, 3]

    link.target.delete(topic)
    link.sync()
    assert (link.states(), link.problems()) == ({}, {})
    link.resync(topic)
    link.wait_for_end(topic, 10)


@pytest.mark.parametrize("options", [(), ("--standby",)])
def test_deleting_a_group_at_the_source_is_copied_but_not_losing_its_topic(link, topic, options):
    deleted, kept = link.name, f"{link.name}-kept"
    for group in (deleted, kept):
        link.source.commit(group, topic, 7)
    link.create(*options)
    link.wait_for_end(topic, 10)
    link.sync()
    assert link.target.committed(deleted, topic) == 7
    wait(link.source.admin.delete_consumer_groups([deleted]))
    link.sync()
    link.topic("other")
    link.source.delete(topic)
    link.sync()
    link.run("failover", "--yes")
    assert link.target.committed(deleted, topic) < 0
    assert link.target.committed(kept, topic) == 7


def test_group_that_reads_only_the_standby_keeps_its_offsets(link, topic):
    link.create("--standby")
    link.wait_for_end(topic, 10)
    link.target.commit(link.name, topic, 6)
    link.sync()
    assert link.target.committed(link.name, topic) == 6
    link.run("switch", "--force")
    link.run("switch", "--back")
    assert link.target.committed(link.name, topic) == 6
    assert link.source.committed(link.name, topic) < 0


def test_rehearsal_on_the_standby_does_not_replace_the_offsets_of_the_primary(link, topic):
    link.source.commit(link.name, topic, 3)
    link.create("--standby")
    link.wait_for_end(topic, 10)
    link.target.commit(link.name, topic, 9)
    link.run("switch", "--force")
    assert [side.committed(link.name, topic) for side in (link.source, link.target)] == [3, 3]


def test_group_that_has_moved_keeps_the_offsets_that_the_source_drops(link, topic):
    """To the link, a deletion looks like the expiry of a group without members."""
    link.create()
    link.wait_for_end(topic, 10)
    link.target.commit(link.name, topic, 6)
    eventually(lambda: link.json("status")["moved_groups"] == [link.name], "the move is recorded")
    wait(link.source.admin.delete_consumer_groups([link.name]))
    link.sync()
    assert link.target.committed(link.name, topic) == 6


@pytest.mark.usefixtures("topic")
def test_worker_of_any_protocol_waits_for_those_at_the_source(link):
    """librdkafka joins only as a consumer. The application drill runs real Connect workers."""

    def string(text):
        return struct.pack(">h", len(text)) + text.encode()

    def join(side, group):
        request = struct.pack(">hhi", 11, 2, 1) + string("worker") + string(group)
        request += struct.pack(">ii", 120_000, 120_000) + string("") + string("connect")
        request += struct.pack(">i", 1) + string("default") + struct.pack(">i", 0)
        connection = stack.enter_context(socket.create_connection(side.bootstrap.split(":"), 60))
        connection.sendall(struct.pack(">i", len(request)) + request)
        return struct.unpack(">12xh", stack.enter_context(connection.makefile("rb")).read(14))[0]

    link.create()
    with ExitStack() as stack:
        for side, group in ((link.source, link.name), (link.target, f"{link.name}-other")):
            side.committed(group, "creates-the-coordinator")
            assert join(side, group) == 0
        assert join(link.target, link.name) == COORDINATOR_LOAD_IN_PROGRESS


def test_transform_on_a_standby_continues_at_the_position_of_the_primary(
    link, topic, source_cluster, tmp_path
):
    output = link.topic("output")
    primary, standby = (Commands(cluster, tmp_path) for cluster in (source_cluster, link.cluster))
    definition = link.name, "def transform(record):\n    return record\n", "-i", topic, "-o", output

    def values(side, name):
        return [value for value, *_ in side.records(name, "read_committed").values()]

    primary.deploy(*definition, "--from-offset", "+0")
    eventually(lambda: len(values(link.source, output)) == 10, "the primary processes its input")
    primary("pause", link.name)
    link.create("--standby")
    link.source.send(topic, 3)
    link.wait_for_end(topic, 13)
    standby.deploy(*definition)
    link.run("switch", "--force")
    link.target.send(topic, 1)
    expected = values(link.target, topic)
    eventually(lambda: values(link.target, output) == expected, "each record is processed once")
    for commands in (primary, standby):
        commands("delete", link.name, "--yes")
