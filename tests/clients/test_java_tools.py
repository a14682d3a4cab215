"""The Java client and command-line tools of Kafka 3.9 and 4.4."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

import pytest

from support.clients.anyrequest import produce
from support.clients.javatools import JavaTools
from support.clients.rawkafka import batch
from support.nodes.devcluster import DevCluster

sys.path.insert(0, str(Path(__file__).parent / "java"))

from transcript import VERSION, check, documented_differences, read_tools, replay

TOOLS = "org.apache.kafka.tools"
TOPICS = f"{TOOLS}.TopicCommand"
CONFIGS = {"3.9.1": "kafka.admin.ConfigCommand", "4.4.0": f"{TOOLS}.ConfigCommand"}
GROUPS = f"{TOOLS}.consumer.group.ConsumerGroupCommand"
TRANSACTIONS = f"{TOOLS}.TransactionsCommand"
PROGRAM = Path(__file__).parent / "java/TransactionCheck.java"
CONSUMER = f"{TOOLS}.consumer.ConsoleConsumer"
PRODUCER = {"3.9.1": "kafka.tools.ConsoleProducer", "4.4.0": f"{TOOLS}.ConsoleProducer"}
# Codec framing is the same in both releases, so two codecs suffice for the older one.
CODECS = {"3.9.1": ["snappy", "lz4"], "4.4.0": ["none", "gzip", "snappy", "lz4", "zstd"]}
pytestmark = pytest.mark.integration


@pytest.fixture(scope="module", params=["3.9.1", "4.4.0"])
def tools(request) -> JavaTools:
    return JavaTools.assemble(request.param)


@pytest.fixture
def run_tool(tools, bootstrap):
    """Return a function that runs a tool against the cluster and returns its output."""

    def run(tool: str, *args: str, stdin: str = "", status: int | None = 0) -> str:
        # In 3.9, this tool gives up after five seconds, including the time to load its classes.
        timeout = ("--timeout", "60000") if tool == GROUPS else ()
        options = ("--bootstrap-server", bootstrap, *timeout, *args)
        return tools.output(tool, *options, stdin=stdin, status=status)

    return run


def test_topic_command(run_tool, unique):
    topic = unique("topic")
    size = ("--partitions", "3", "--replication-factor", "3")
    created = run_tool(
        TOPICS, "--create", "--topic", topic, *size, "--config", "retention.ms=86400000"
    )
    assert f"Created topic {topic}" in created
    assert topic in run_tool(TOPICS, "--list").split()
    described = run_tool(TOPICS, "--describe", "--topic", topic)
    assert re.search(r"PartitionCount: 3\s+ReplicationFactor: 3", described)
    assert "retention.ms=86400000" in described
    assert len(re.findall(r"Partition: \d\s+Leader: \d", described)) == 3
    run_tool(TOPICS, "--alter", "--topic", topic, "--partitions", "4")
    assert "PartitionCount: 4" in run_tool(TOPICS, "--describe", "--topic", topic)
    rejected = run_tool(TOPICS, "--create", "--topic", topic, *size, status=1)
    assert "already exists" in rejected
    run_tool(TOPICS, "--delete", "--topic", topic)
    assert topic not in run_tool(TOPICS, "--list").split()


def test_config_command(tools, run_tool, make_topic):
    topic = make_topic()
    entity = ("--entity-type", "topics", "--entity-name", topic)
    command = CONFIGS[tools.version]
    run_tool(
        command, *entity, "--alter", "--add-config", "retention.ms=123456,max.message.bytes=2000000"
    )
    described = run_tool(command, *entity, "--describe")
    assert "retention.ms=123456" in described
    assert "max.message.bytes=2000000" in described
    run_tool(command, *entity, "--alter", "--delete-config", "retention.ms")
    assert "retention.ms" not in run_tool(command, *entity, "--describe")
    everything = run_tool(command, *entity, "--describe", "--all")
    assert re.search(r"min\.insync\.replicas=\d", everything)


@pytest.mark.parametrize("tools", ["4.4.0"], indirect=True)
def test_config_command_sets_a_dead_letter_topic(tools, run_tool, unique):
    setting, entity = "errors.deadletterqueue.topic.name=dlq.billing", ("--group", unique("group"))
    run_tool(CONFIGS[tools.version], *entity, "--alter", "--add-config", setting)
    assert setting in run_tool(CONFIGS[tools.version], *entity, "--describe")


def test_console_producer_and_consumer(tools, run_tool, make_topic, unique):
    topic, group = make_topic(), unique("group")
    keyed = ("--property", "parse.key=true", "--property", "key.separator==")
    lines = "".join(f"k{n}=value {n}\n" for n in range(20))
    run_tool(PRODUCER[tools.version], "--topic", topic, *keyed, stdin=lines)
    formatting = ("--property", "print.key=true", "--property", "key.separator==")
    args = ("--topic", topic, "--group", group, "--timeout-ms", "60000", *formatting)
    first = run_tool(CONSUMER, *args, "--from-beginning", "--max-messages", "12").splitlines()
    second = run_tool(CONSUMER, *args, "--max-messages", "8").splitlines()
    read = [line for line in first + second if line.startswith("k")]
    assert read == lines.splitlines()


def test_consumer_groups_command(tools, run_tool, make_topic, unique):
    topic, group = make_topic(), unique("group")
    args = ("--group", group, "--topic", topic)
    run_tool(PRODUCER[tools.version], "--topic", topic, stdin="a\n")
    run_tool(CONSUMER, *args, "--from-beginning", "--max-messages", "1")
    assert group in run_tool(GROUPS, "--list").split()
    state = run_tool(GROUPS, "--describe", "--group", group, "--state")
    assert re.search(rf"{re.escape(group)}\s.*\bEmpty\b", state)
    reset = run_tool(GROUPS, "--reset-offsets", *args, "--to-offset", "0", "--execute")
    assert re.search(rf"{re.escape(group)}\s+{re.escape(topic)}\s+0\s+0", reset)
    offsets = run_tool(GROUPS, "--describe", "--group", group)
    assert re.search(rf"{re.escape(group)}\s+{re.escape(topic)}\s+0\s+0\s+1\s+1", offsets)
    deleted = run_tool(GROUPS, "--delete", "--group", group)
    assert "successful" in deleted
    assert group not in run_tool(GROUPS, "--list").split()


def test_performance_tools(tools, bootstrap, make_topic):
    """Produce with each codec to one topic, then consume all of it."""
    topic, records = make_topic(partitions=3), 3000
    load = ("--num-records", str(records), "--record-size", "200", "--throughput", "-1")
    properties = ("--producer-props", f"bootstrap.servers={bootstrap}", "acks=all")
    codecs = CODECS[tools.version]
    for codec in codecs:
        output = tools.output(
            f"{TOOLS}.ProducerPerformance",
            *("--topic", topic, *load, *properties, f"compression.type={codec}"),
        )
        assert f"{records} records sent" in output
    count = "--messages" if tools.version.startswith("3.") else "--num-records"
    total = records * len(codecs)
    read = tools.output(
        f"{TOOLS}.ConsumerPerformance",
        *("--bootstrap-server", bootstrap, "--topic", topic, count, str(total)),
        *("--timeout", "60000", "--hide-header"),
    )
    last = [line for line in read.splitlines() if re.match(r"\d{4}-", line)][-1]
    assert int(last.split(",")[4]) == total


def test_offsets_and_versions_tools(run_tool, tools, bootstrap, make_topic):
    topic = make_topic(partitions=2)
    run_tool(PRODUCER[tools.version], "--topic", topic, stdin="a\nb\nc\n")
    output = run_tool(f"{TOOLS}.GetOffsetShell", "--topic", topic).split()
    ends = [line.split(":") for line in output if line.startswith(f"{topic}:")]
    assert sorted(partition for _, partition, _ in ends) == ["0", "1"]
    assert sum(int(end) for _, _, end in ends) == 3
    command = f"{TOOLS}.BrokerApiVersionsCommand"
    if tools.version.startswith("3."):
        command = "kafka.admin.BrokerApiVersionsCommand"
    versions = run_tool(command)
    assert versions.count("(id: ") == len(bootstrap.split(","))
    assert re.search(r"Produce\(0\): 0 to \d+", versions)


def test_delete_records_command(tools, run_tool, make_topic, tmp_path):
    topic = make_topic()
    run_tool(PRODUCER[tools.version], "--topic", topic, stdin="a\nb\nc\n")
    offsets = {"partitions": [{"topic": topic, "partition": 0, "offset": 2}], "version": 1}
    file = tmp_path / "offsets.json"
    file.write_text(json.dumps(offsets))
    deleted = run_tool(f"{TOOLS}.DeleteRecordsCommand", "--offset-json-file", str(file))
    assert f"partition: {topic}-0\tlow_watermark: 2" in deleted
    output = run_tool(f"{TOOLS}.GetOffsetShell", "--topic", topic, "--time", "-2")
    assert f"{topic}:0:2" in output.split()


def test_transactions(tools, run_tool, bootstrap, make_topic, unique):
    source, target, name = make_topic(), make_topic(), unique("id")
    completed = tools.run(str(PROGRAM), bootstrap, source, target, name)
    assert completed.stdout.split() == ["fine"]
    listing = run_tool(TRANSACTIONS, "list")
    assert re.search(rf"^{name}\s+\d+\s+\d+\s+Empty", listing, re.MULTILINE)
    described = run_tool(TRANSACTIONS, "describe", "--transactional-id", name)
    assert re.search(rf"{name}\s+\d+\s+\d+\s+Empty", described)
    producers = run_tool(TRANSACTIONS, "describe-producers", "--topic", source, "--partition", "0")
    assert re.search(r"^\d+\s+\d+\s+\d+\s+-?\d+\s+\S+\s+None", producers, re.MULTILINE)


def test_tool_output_matches_apache_kafka(tmp_path):
    """Use a dedicated cluster, because list commands would show other tests' resources."""
    cluster = DevCluster.up(tmp_path / "cluster", 3)
    rows = documented_differences("Kafka's tools")
    try:
        ours = replay(JavaTools.assemble(VERSION), cluster.bootstrap, rows, tmp_path)
    finally:
        cluster.down()
    check(ours, read_tools(), rows)
    assert not cluster.unexpected_log_lines()


def test_replica_verification(bootstrap, connect_to_leader, make_topic):
    topic = make_topic()
    assert produce(connect_to_leader(topic), topic, batch([b"v"])).error_code == 0
    args = ("--broker-list", bootstrap, "--topics-include", topic, "--report-interval-ms", "500")
    with JavaTools.assemble(VERSION).toolbox() as toolbox:
        verify = f"{TOOLS}.ReplicaVerificationTool"
        _, output = toolbox.run(verify, *args, "--time", "-2", until="max lag")
    assert f"max lag is 0 for partition {topic}-0 at offset 1 among 1 partitions" in output
