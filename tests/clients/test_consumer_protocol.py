"""The KIP-848 consumer group protocol with librdkafka and the Java client."""

from __future__ import annotations

import contextlib
import re
import subprocess
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import (
    Consumer,
    ConsumerGroupState,
    ConsumerGroupType,
    Producer,
    TopicPartition,
)

from support.clients.javatools import JVM, JavaTools
from support.clients.members import CONSUMER_PROTOCOL, assigned_partitions, member, poll_all
from support.clients.records import WAIT_SECONDS, eventually

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

TOOLS = "org.apache.kafka.tools"
GROUPS = f"{TOOLS}.consumer.group.ConsumerGroupCommand"
CONSOLE = f"{TOOLS}.consumer.ConsoleConsumer"
PARTITIONS = 6


@pytest.fixture
def join(bootstrap) -> Iterator[Callable[..., Consumer]]:
    """Yield a factory for group members; close them on teardown."""
    with contextlib.ExitStack() as stack:

        def make(group: str, topic: str, **config: str) -> Consumer:
            consumer = member(bootstrap, group, topic, **config)
            stack.callback(consumer.close)
            return consumer

        yield make


@pytest.fixture
def described(admin):
    def describe(group: str):
        return admin.describe_consumer_groups([group])[group].result(WAIT_SECONDS)

    return describe


@pytest.fixture
def names(make_topic, unique) -> tuple[str, str]:
    """Return a new topic and an unused group ID."""
    return make_topic(partitions=PARTITIONS), unique("group")


def fill(bootstrap: str, topic: str, count: int) -> dict[int, list[bytes]]:
    """Produce numbers round-robin and return the values by partition."""
    producer = Producer({"bootstrap.servers": bootstrap})
    sent: dict[int, list[bytes]] = {number: [] for number in range(PARTITIONS)}
    for n in range(count):
        producer.produce(topic, b"%d" % n, partition=n % PARTITIONS)
        sent[n % PARTITIONS].append(b"%d" % n)
    assert producer.flush(WAIT_SECONDS) == 0
    return sent


@pytest.mark.parametrize("assignor", ["uniform", "range"])
def test_members_share_partitions_and_hand_over(names, bootstrap, join, described, assignor):
    """Members commit on revocation, so each record is consumed once."""
    topic, group = names
    sent = fill(bootstrap, topic, 120)
    config = {**CONSUMER_PROTOCOL, "group.remote.assignor": assignor, "enable.auto.commit": True}
    first = join(group, topic, **config)
    before = poll_all([first], lambda seen: len(seen[0]) == 60)
    second = join(group, topic, **config)
    both = [first, second]
    after = poll_all(
        both,
        lambda seen: (
            [len(assigned_partitions(c)) for c in both] == [3, 3] and sum(map(len, seen)) >= 60
        ),
    )
    assert assigned_partitions(first) | assigned_partitions(second) == set(range(PARTITIONS))
    if assignor == "range":
        assert sorted(map(min, map(assigned_partitions, both))) == [0, 3]
    values: dict[int, list[bytes]] = {number: [] for number in range(PARTITIONS)}
    for message in [*before[0], *after[0], *after[1]]:
        values[message.partition()].append(message.value())
    assert values == sent, "each record once, in order"
    assert described(group).type == ConsumerGroupType.CONSUMER
    assert described(group).partition_assignor == assignor
    second.close()
    poll_all([first], lambda _: len(assigned_partitions(first)) == PARTITIONS)


def test_regex_subscription_tracks_created_and_deleted_topics(make_topic, unique, join, admin):
    """The broker evaluates the pattern (with RE2J in Apache Kafka)."""
    first = make_topic(partitions=2)
    prefix = re.escape(first.rsplit("-", 2)[0])
    reader = join(unique("group"), f"^{prefix}.*", **CONSUMER_PROTOCOL)
    poll_all([reader], lambda _: {tp.topic for tp in reader.assignment()} == {first})
    second = make_topic(partitions=1)
    poll_all([reader], lambda _: {tp.topic for tp in reader.assignment()} == {first, second})
    admin.delete_topics([first])[first].result(WAIT_SECONDS)
    poll_all([reader], lambda _: {tp.topic for tp in reader.assignment()} == {second})


def test_static_member_keeps_its_assignment(names, join):
    topic, group = names
    first = join(group, topic, **CONSUMER_PROTOCOL, **{"group.instance.id": "one"})
    other = join(group, topic, **CONSUMER_PROTOCOL, **{"group.instance.id": "two"})
    poll_all(
        [first, other], lambda _: [len(assigned_partitions(c)) for c in (first, other)] == [3, 3]
    )
    assigned, others = assigned_partitions(first), assigned_partitions(other)
    first.close()
    rejoined = join(group, topic, **CONSUMER_PROTOCOL, **{"group.instance.id": "one"})
    poll_all([rejoined, other], lambda _: len(assigned_partitions(rejoined)) == 3)
    assert (assigned_partitions(rejoined), assigned_partitions(other)) == (assigned, others)


def test_online_protocol_upgrade_and_downgrade(names, bootstrap, join, described):
    topic, group = names
    fill(bootstrap, topic, 60)
    old = join(group, topic)
    poll_all([old], lambda seen: len(seen[0]) == 60)
    old.commit(asynchronous=False)
    assert described(group).type == ConsumerGroupType.CLASSIC

    new = join(group, topic, **CONSUMER_PROTOCOL)
    both = [old, new]
    poll_all(both, lambda _: [len(assigned_partitions(c)) for c in both] == [3, 3])
    assert described(group).type == ConsumerGroupType.CONSUMER
    fill(bootstrap, topic, 60)
    seen = poll_all(both, lambda seen: sum(map(len, seen)) >= 60)
    assert sum(map(len, seen)) == 60, "committed records are not consumed again"
    assert all(seen)
    for consumer in both:
        consumer.commit(asynchronous=False)

    new.close()
    poll_all([old], lambda _: len(assigned_partitions(old)) == PARTITIONS)
    eventually(lambda: described(group).type == ConsumerGroupType.CLASSIC, "the downgrade")
    partitions = [TopicPartition(topic, number) for number in range(PARTITIONS)]
    assert [tp.offset for tp in old.committed(partitions, WAIT_SECONDS)] == [20] * PARTITIONS


def is_stable_with_two_members(group) -> bool:
    return len(group.members) == 2 and group.state == ConsumerGroupState.STABLE


@pytest.mark.integration
def test_java_and_librdkafka_share_a_group(names, bootstrap, join, described):
    tools = JavaTools.assemble("4.4.0")
    topic, group = names
    consumer = join(group, topic, **CONSUMER_PROTOCOL)
    poll_all([consumer], lambda _: len(assigned_partitions(consumer)) == PARTITIONS)
    command = [
        *("java", *JVM, "-cp", f"{tools.libs}/*", CONSOLE, "--bootstrap-server", bootstrap),
        *("--topic", topic, "--group", group),
        *("--command-property", "group.protocol=consumer"),
        *("--command-property", "auto.offset.reset=earliest"),
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as java:
        try:
            poll_all([consumer], lambda _: is_stable_with_two_members(described(group)))
            assert len(assigned_partitions(consumer)) == 3
            output = tools.run(
                GROUPS, "--bootstrap-server", bootstrap, "--describe", "--group", group, "--state"
            ).stdout
            assert re.search(rf"{re.escape(group)}\s.*\buniform\b.*\bStable\b.*\b2\b", output)
            sent = fill(bootstrap, topic, 60)
            assigned = assigned_partitions(consumer)
            expected = {value for number in assigned for value in sent[number]}
            (seen,) = poll_all([consumer], lambda seen: len(seen[0]) >= len(expected))
            assert {message.value() for message in seen} == expected
            assert java.stdout is not None
            java_values = {java.stdout.readline().strip() for _ in range(60 - len(expected))}
            assert java_values == {v for number in sent for v in sent[number]} - expected
        finally:
            # SIGTERM makes it leave the group without waiting for the session timeout.
            java.terminate()
    poll_all([consumer], lambda _: len(assigned_partitions(consumer)) == PARTITIONS)


def test_the_first_assignment_of_a_new_topic_has_its_partitions(make_topic, unique, bootstrap):
    """A coordinator on any node must already know a topic that the client has seen."""
    for _ in range(10):
        seen: list[int] = []
        reader = Consumer(
            {"bootstrap.servers": bootstrap, "group.id": unique("group"), **CONSUMER_PROTOCOL}
        )
        reader.subscribe(
            [make_topic(partitions=PARTITIONS)],
            on_assign=lambda _, partitions, seen=seen: seen.append(len(partitions)),
        )
        poll_all([reader], lambda _, seen=seen: seen)
        reader.close()
        assert seen == [PARTITIONS]
