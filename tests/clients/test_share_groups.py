"""Share groups (KIP-932) with the Java share consumer and Apache Kafka's own tool."""

from __future__ import annotations

import re
import subprocess

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from support.clients.javatools import JVM, JavaTools
from support.clients.records import WAIT_SECONDS, eventually, produce

TOOLS = "org.apache.kafka.tools"
GROUPS = f"{TOOLS}.consumer.group.ShareGroupCommand"
CONSUMER = f"{TOOLS}.consumer.ConsoleShareConsumer"
CONFIGS = f"{TOOLS}.ConfigCommand"
pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def tools() -> JavaTools:
    return JavaTools.assemble("4.4.0")


@pytest.fixture
def run_tool(tools, dev_cluster):
    def run(tool: str, *args: str) -> str:
        return tools.output(tool, "--bootstrap-server", dev_cluster.bootstrap, *args)

    return run


@pytest.fixture
def group(run_tool, unique):
    """Return a share group that starts at the earliest offset."""
    name = unique("share")
    entity = ("--entity-type", "groups", "--entity-name", name)
    run_tool(CONFIGS, *entity, "--alter", "--add-config", "share.auto.offset.reset=earliest")
    return name


def values(printed: str) -> list[str]:
    return [line for line in printed.splitlines() if line.startswith("v")]


def offsets(run_tool, group: str) -> dict[int, tuple[str, str]]:
    """Return the start offset and lag by partition."""
    output = run_tool(GROUPS, "--describe", "--group", group)
    rows = re.findall(rf"^{re.escape(group)}\s+\S+\s+(\d+)\s+(\S+)\s+(\S+)", output, re.MULTILINE)
    return {int(partition): (start, lag) for partition, start, lag in rows}


def test_members_share_a_topic(tools, run_tool, dev_cluster, make_topic, group):
    topic = make_topic(partitions=2)
    command = ["java", *JVM, "-cp", f"{tools.libs}/*", CONSUMER, "--topic", topic]
    command += ["--bootstrap-server", dev_cluster.bootstrap, "--group", group]
    members = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(2)]
    describe = (GROUPS, "--bootstrap-server", dev_cluster.bootstrap, "--describe", "--group", group)
    sent = [f"v{n}" for n in range(300)]
    try:
        eventually(
            lambda: tools.output(*describe, "--members", status=None).count(f"{topic}:") == 2,
            "both members have partitions",
            interval=1,
        )
        produce(dev_cluster.bootstrap, topic, [value.encode() for value in sent])
        eventually(lambda: offsets(run_tool, group).get(0) == ("300", "0"), "all are acknowledged")
    finally:
        for member in members:
            member.terminate()
        printed = [member.communicate()[0] for member in members]
    assert sorted(value for output in printed for value in values(output)) == sorted(sent)


def test_the_share_groups_command(run_tool, dev_cluster, make_topic, group):
    topic = make_topic()
    produce(dev_cluster.bootstrap, topic, [b"v0", b"v1", b"v2"])
    consume_args = (
        "--topic",
        topic,
        "--group",
        group,
        "--timeout-ms",
        "60000",
        "--max-messages",
        "3",
    )
    assert values(run_tool(CONSUMER, *consume_args)) == ["v0", "v1", "v2"]
    assert group in run_tool(GROUPS, "--list").split()
    assert re.search(r"\bEmpty\b", run_tool(GROUPS, "--describe", "--group", group, "--state"))
    assert offsets(run_tool, group) == {0: ("3", "0")}
    target = ("--group", group, "--topic", topic)
    run_tool(GROUPS, "--reset-offsets", *target, "--to-earliest", "--execute")
    assert offsets(run_tool, group) == {0: ("0", "3")}
    assert values(run_tool(CONSUMER, *consume_args)) == ["v0", "v1", "v2"]
    reset_args = ("--reset-offsets", *target, "--to-earliest", "--execute")
    run_tool(GROUPS, *reset_args)
    reject_args = (*consume_args, "--reject")
    assert len(values(run_tool(CONSUMER, *reject_args))) == 3
    assert offsets(run_tool, group) == {0: ("3", "0")}, "rejected records are not redelivered"
    assert "Successful" in run_tool(GROUPS, "--delete-offsets", *target)
    assert "successful" in run_tool(GROUPS, "--delete", "--group", group)
    assert group not in run_tool(GROUPS, "--list").split()


def test_rejected_records_reach_the_dead_letter_topic(run_tool, dev_cluster, make_topic, group):
    """The consumer exits right after its last rejection."""
    topic, dead_letters = make_topic(partitions=3), f"dlq.{group}"
    producer = Producer({"bootstrap.servers": dev_cluster.bootstrap})
    for partition in range(3):
        producer.produce(topic, f"v{partition}", "key", partition)
    assert producer.flush(WAIT_SECONDS) == 0
    prefix = "errors.deadletterqueue"
    create_args = ("--create", "--topic", dead_letters, "--partitions", "2")
    run_tool(f"{TOOLS}.TopicCommand", *create_args, "--config", f"{prefix}.group.enable=true")
    settings = f"{prefix}.topic.name={dead_letters},{prefix}.copy.record.enable=true"
    run_tool(CONFIGS, "--group", group, "--alter", "--add-config", settings)
    run_tool(CONSUMER, "--topic", topic, "--group", group, "--max-messages", "3", "--reject")
    consumer = Consumer({"bootstrap.servers": dev_cluster.bootstrap, "group.id": f"{group}-reader"})
    try:
        consumer.assign([TopicPartition(dead_letters, partition, 0) for partition in range(2)])
        letters = consumer.consume(3, WAIT_SECONDS)
    finally:
        consumer.close()
    sources = [
        (dict(letter.headers())["__dlq.errors.partition"], letter.partition(), letter.value())
        for letter in letters
    ]
    assert sorted(sources) == [(b"0", 0, b"v0"), (b"1", 1, b"v1"), (b"2", 0, b"v2")]


def test_repeatedly_released_records_are_delivered_in_smaller_batches(
    run_tool, dev_cluster, make_topic, group
):
    """As in Kafka, five deliveries are three full batches, a half batch, then single records."""
    topic = make_topic()
    all_ten = [f"v{n}" for n in range(10)]
    first, second = all_ten[:5], all_ten[5:]
    produce(dev_cluster.bootstrap, topic, [value.encode() for value in all_ten])
    consume_args = (
        "--topic",
        topic,
        "--group",
        group,
        "--timeout-ms",
        "60000",
        "--max-messages",
        "50",
    )
    delivered = values(run_tool(CONSUMER, *consume_args, "--release"))
    assert delivered == [*all_ten * 3, *first, *first, *second, *second]


def test_nothing_is_lost_when_a_node_dies(tools, dev_cluster, make_topic, group):
    """The killed node may be a partition leader, group coordinator or share coordinator."""
    topic = make_topic(partitions=3, min_insync_replicas="2")
    command = ["java", *JVM, "-cp", f"{tools.libs}/*", CONSUMER, "--topic", topic]
    target = ["--bootstrap-server", dev_cluster.bootstrap, "--group", group]
    consumer = subprocess.Popen([*command, *target], stdout=subprocess.PIPE, text=True)
    producer = Producer({"bootstrap.servers": dev_cluster.bootstrap, "enable.idempotence": True})
    pending = {f"v{n}" for n in range(600)}
    with consumer:
        try:
            for n in range(600):
                producer.produce(topic, f"v{n}")
                producer.flush(WAIT_SECONDS)
                if n == 200:
                    dev_cluster.kill(dev_cluster.info["nodes"][1]["id"])
            assert consumer.stdout is not None
            while pending:
                line = consumer.stdout.readline()
                assert line, f"the consumer ended without {len(pending)} records"
                pending.discard(line.strip())
        finally:
            consumer.kill()
            dev_cluster.restart_stopped()
