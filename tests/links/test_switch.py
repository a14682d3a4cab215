"""Moving groups, the switch, the way back and failover."""

from __future__ import annotations

from contextlib import closing

import pytest
from confluent_kafka import KafkaError

from support.clients.members import member
from support.clients.records import WAIT_SECONDS, consume, eventually
from support.clients.steadyload import SteadyLoad


def read(side, group, topic, count, **config):
    """Join a group, consume and commit `count` records, leave, and return their offsets."""
    with closing(member(side.bootstrap, group, topic, **config)) as consumer:
        messages = consume(consumer, count)
        consumer.commit(messages[-1], asynchronous=False)
    return [message.offset() for message in messages]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_group_moves_both_ways_at_exact_offsets(link, protocol):
    topic = link.topic()
    link.source.send(topic, 8)
    link.create()
    sides = (link.source, link.target, link.source, link.target)
    offsets = [read(side, link.name, topic, 2, **{"group.protocol": protocol}) for side in sides]
    assert offsets == [[0, 1], [2, 3], [4, 5], [6, 7]]


def test_switch_way_back_and_end_of_reverse(link):
    topic, other = link.topic(), link.topic("other")
    link.create()
    link.target.send(topic, 4)
    link.source.commit(link.name, topic, 3)
    assert "must be reversed" in link.refusal("switch", "--back", "--topic", topic)
    assert "has no topic" in link.refusal("switch", "--topic", "unknown")

    result = link.json("switch", "--topic", topic)
    assert (result["topics"], result["warnings"]) == ([topic], [])
    assert result["pause_ms"] is not None
    assert link.states() == {topic: "reversed", other: "mirroring"}
    assert link.target.send(topic, 2, enable_idempotence=True) == [4, 5]
    assert len(link.wait_until_equal(topic)) == 6

    assert "back to the source" in link.run("switch", "--back")
    assert link.source.send(topic, 1) == [6]
    link.wait_for_end(topic, 7)
    assert "writes were paused for" in link.run("switch", "--force")
    assert link.target.send(topic, 1) == [7]
    link.wait_until_equal(topic)

    assert "--yes" in link.run("end-reverse", status=2)
    link.run("end-reverse", "--yes")
    assert link.target.send(topic, 1) == [8]
    link.sync()
    assert (link.source.bounds(topic), link.problems()) == ((0, 8), {})
    link.source.commit(link.name, topic, 5)
    link.run("delete", "--yes")
    assert link.target.committed(link.name, topic) == 5
    link.target.transaction(topic, "allowed").commit_transaction(WAIT_SECONDS)


def test_switch_names_writers_at_the_source(link):
    topic = link.topic()
    link.create()
    # A switch may wait for the whole quiet period, so the producer must keep writing.
    with SteadyLoad(link.source.bootstrap, topic, rate=10):
        heading = "Producers that write directly"
        eventually(lambda: heading in link.run("status"), "the status lists the producer")
        message = link.refusal("switch")
    assert f"{topic}: written directly at the source" in message
    assert "producer ID" in message
    assert "ready to switch" in link.run("switch", "--force", "--dry-run")
    assert link.states() == {topic: "mirroring"}


def test_switch_without_reverse_reports_what_stays_at_the_source(link):
    topic = link.topic()
    link.source.send(topic, 3)
    link.create()
    with closing(member(link.source.bootstrap, link.name, topic)) as consumer:
        consumer.commit(consume(consumer, 1)[0], asynchronous=False)
        (warning,) = link.json("switch", "--no-reverse", "--force")["warnings"]
    assert warning.endswith(link.name)
    link.target.send(topic, 5)
    link.source.send(topic, 2)
    link.source.commit(f"{link.name}-stray", topic, 5)
    link.sync()
    assert link.problems() == {"records_left_at_source": [f"{topic}-0 (2 records)"]}
    link.run("delete", "--yes")
    assert link.target.committed(f"{link.name}-stray", topic) == 3, "offsets 3 and 4 differ here"


def test_standby_is_read_only_and_fails_over(link):
    topic = link.topic()
    link.source.send(topic, 4)
    link.create("--standby")
    link.wait_for_end(topic, 4)
    for offset, expected in ((3, 3), (100, 4), (2, 2)):
        link.source.commit(link.name, topic, offset)
        link.sync()
        assert link.target.committed(link.name, topic) == expected
    assert link.target.attempt(topic)[0].code() == KafkaError.POLICY_VIOLATION
    producer = link.source.transaction(topic, "open")
    link.wait_for_end(topic, 5)

    assert "would fail over" in link.run("failover", "--dry-run")
    assert "--yes" in link.run("failover", status=2)
    result = link.json("failover", "--yes")
    assert (result["paused"], result["partitions"][0]["records"]) == (True, 0)
    producer.commit_transaction(WAIT_SECONDS)
    link.target.send(topic, 1)
    values = [record[0] for record in link.target.records(topic, "read_committed").values()]
    assert (len(values), b"open" in values) == (5, False)

    link.source.commit(link.name, topic, 4)
    link.run("resume")
    link.sync()
    assert "records_left_at_source" in link.problems()
    assert link.target.committed(link.name, topic) == 2
