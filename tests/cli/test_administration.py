"""The commands that need only the Kafka port behave alike on Headrace and Apache Kafka."""

import json
import os
import shlex
import signal
import sys
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, Producer

from support.clients.members import member
from support.clients.rawkafka import RawConnection, batch
from support.clients.records import consume, eventually
from support.nodes.devcluster import headrace
from support.nodes.forkedcli import run_cli

REJECTED = 3


@pytest.fixture(
    scope="module", params=["headrace", pytest.param("kafka", marks=pytest.mark.integration)]
)
def brokers(request, bootstrap, tmp_path_factory):
    if request.param == "headrace":
        yield bootstrap
        return
    sys.path.insert(0, str(Path(__file__).parents[1] / "clients/compat"))
    from clusters import ClusterSpec, running  # noqa: PLC0415 - needs that path

    logs = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    keys = [f"{log}.{key}" for log in logs for key in ("num.partitions", "replication.factor")]
    spec = ClusterSpec(
        1, properties=dict.fromkeys([*keys, f"{logs[2]}.min.isr"], "1") | {"log.retention.ms": "-1"}
    )
    with running("kafka", spec, tmp_path_factory.mktemp("kafka")) as cluster:
        yield cluster.bootstrap


@pytest.fixture
def cli(brokers):
    """Return a function that gives a command's JSON, or its errors if it must fail."""

    def run(line, status=0):
        result = run_cli(*shlex.split(line), "-b", brokers, "--format", "json", "--timeout", "60")
        assert result.returncode == status, result.stderr
        return result.stderr if status else json.loads(result.stdout)

    return run


@pytest.fixture
def topic(cli, brokers, unique):
    """Partition 0 has five records, timed 1 to 5 seconds after the epoch. Partition 1 has one."""
    name = unique("topic")
    cli(f"topic create {name} -p 2 -c retention.ms=-1")
    producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True})
    for second in range(1, 7):
        producer.produce(name, b"x", partition=second // 6, timestamp=second * 1000)
    assert producer.flush(60) == 0
    return name


def column(result, key):
    return [partition[key] for partition in result["partitions"]]


def test_topic_is_altered_trimmed_and_deleted(cli, topic):
    def overrides():
        configs = cli(f"topic describe {topic}")["configs"]
        return {c["name"]: c["value"] for c in configs if c["source"] == "dynamic_topic"}

    assert cli(f"topic create {topic} --if-not-exists")["existed"] == [topic]
    assert column(cli(f"topic trim {topic} --before end --dry-run"), "start_offset") == [5, 1]
    assert column(cli(f"topic trim {topic} --before 1970-01-01T00:00:03"), "start_offset") == [2, 0]
    for option in ("", "--dry-run"):
        assert "OFFSET_OUT_OF_RANGE" in cli(f"topic trim {topic} --before 9 {option}", REJECTED)
    assert "in the future" in cli(f"topic trim {topic} --before 2999-01-01", 2)
    cli(f"topic delete {topic} --dry-run")
    assert {t["name"]: t["size_bytes"] for t in cli("topic list --size")["topics"]}[topic] > 0
    cli(f"topic alter {topic} --set cleanup.policy=compact --unset retention.ms -p 3")
    eventually(lambda: overrides() == {"cleanup.policy": "compact"}, "the new configuration")
    eventually(
        lambda: column(cli(f"topic describe {topic}"), "end_offset") == [5, 1, 0], "a new partition"
    )
    for option in ("--dry-run", ""):
        assert "POLICY_VIOLATION" in cli(f"topic trim {topic} --before 1 -p 0 {option}", REJECTED)
    assert cli(f"topic delete {topic}") == {"deleted": [topic]}
    assert "UNKNOWN_TOPIC" in cli(f"topic delete {topic}", REJECTED)


@pytest.mark.parametrize("kind", ["classic", "share"])
def test_offsets_are_reset_and_deleted(cli, topic, unique, kind):
    group = unique("group")
    cli(f"group seek {group} -t {topic} --to end {'--share' * (kind == 'share')}")
    cli(f"group seek {group} --to start --dry-run")
    cli(f"group seek {group} --to -2 -p 0")
    cli(f"group delete-offsets {group} -t {topic} --dry-run")
    cli(f"group delete {group} --dry-run")
    description = cli(f"group describe {group}")
    assert (column(description, "committed_offset"), description["total_lag"]) == ([3, 1], 2)
    assert {"group": group, "state": "empty", "type": kind} in cli("group list --all")["groups"]
    assert column(cli(f"group delete-offsets {group} -t {topic}"), "offset") == [3, 1]
    again = cli(f"group seek {group} -t {topic} --to 1970-01-01T00:00:02")
    assert (column(again, "old_offset"), column(again, "new_offset")) == ([None, None], [1, 0])
    cli(f"group delete {group}")
    assert "not found" in cli(f"group describe {group}", REJECTED)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_group_with_members_is_not_changed(cli, brokers, topic, unique, protocol):
    group = unique("group")
    with closing(member(brokers, group, topic, **{"group.protocol": protocol})) as consumer:
        consume(consumer, 6)
        consumer.commit(asynchronous=False)
        description = cli(f"group describe {group}")
        assert (description["type"], len(description["members"][0]["partitions"])) == (protocol, 2)
        for command in ("seek --to start", "delete", f"delete-offsets -t {topic}"):
            for option in ("", "--dry-run"):
                assert "stop its consumers" in cli(f"group {command} {group} {option}", REJECTED)


def test_group_is_configured(cli, unique):
    command, key = f"group config {unique('group')}", "share.record.lock.duration.ms"
    override = {"name": key, "value": "20000", "source": "dynamic_group"}
    cli(f"{command} --set {key}=20s")
    eventually(lambda: override in cli(command)["configs"], "the override")
    assert cli(f"{command} --unset {key}")["changes"] == [
        {"name": key, "old": "20000", "new": None}
    ]
    eventually(lambda: override not in cli(command)["configs"], "the default")


def test_transaction_is_found_and_aborted(cli, brokers, topic, unique):
    def open_offsets():
        return {p["start_offset"] for p in cli(f"transaction producers {topic}")["producers"]}

    name = unique("payments")
    producer = Producer(
        {"bootstrap.servers": brokers, "transactional.id": name, "transaction.timeout.ms": 600_000}
    )
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, b"x", partition=1)
    assert producer.flush(60) == 0
    cli(f"transaction abort {name} --dry-run")
    transaction = cli(f"transaction describe {name}")
    assert transaction["partitions"] == [{"topic": topic, "partition": 1}]
    assert transaction in cli("transaction list --open")["transactions"]
    assert "not hanging" in cli(
        f"transaction abort-hanging {topic} -p 1 --start-offset 1", REJECTED
    )
    assert open_offsets() == {None, 1}
    cli(f"transaction abort {name}")
    assert open_offsets() == {None}
    with pytest.raises(KafkaException, match="FENCED"):
        producer.commit_transaction(60)
    assert "no ongoing transaction" in cli(f"transaction abort {name}", REJECTED)
    assert "NOT_FOUND" in cli(f"transaction abort {name}-typo", REJECTED)


def test_hanging_transaction_is_aborted(start_cluster):
    node = start_cluster(1).node(0)
    unverified = "--set=transaction.partition.verification.enable=false"
    headrace("cluster", "config", unverified, "--admin", node["admin"])

    def run(line):
        return headrace(*line.split(), "-b", node["kafka"])

    run("topic create t")
    with RawConnection(node["kafka"]) as connection:
        orphan = batch([b"orphan"], producer_id=7, producer_epoch=0, sequence=0, attributes=0x10)
        assert connection.produce("t", orphan, transactional_id="lost").error == 0
        assert connection.produce("t", batch([b"later"])).error == 0
    abort = "transaction abort-hanging t -p 0 --start-offset 0"
    with pytest.raises(AssertionError, match="cannot tell whether"):
        run(abort)
    for option in ("--dry-run", ""):
        assert "producer 7" in run(f"{abort} --force {option}")
    assert run("topic consume t --num 1") == "later\n"


def test_commands_outlast_a_dead_node_and_report_its_partitions(start_cluster):
    cluster = start_cluster(3)

    def run(line):
        return run_cli(*line.split(), "-b", cluster.bootstrap, "--format", "json")

    for line in ("topic create single -p 3 -r 1", "topic create triple -p 3"):
        assert run(line).returncode == 0
    os.kill(cluster.node(0)["pid"], signal.SIGKILL)
    assert run("topic trim triple --before end --timeout 90").returncode == 0
    for option in ("--dry-run", ""):
        result = run(f"topic trim single --before end --timeout 10 {option}")
        assert (result.returncode, len(json.loads(result.stdout)["partitions"])) == (REJECTED, 2)
    assert "exclude node 0" in run("topic list --size").stderr


def test_the_topic_list_reports_a_partition_with_fewer_replicas(start_cluster):
    cluster = start_cluster(2)

    def run(line):
        return run_cli(*line.split(), "-b", cluster.bootstrap)

    assert run("topic create t -p 2 -r 2").returncode == 0
    assert run("topic list").stderr == ""
    moved = run_cli("cluster", "reassign", "t", "0", "0", "--admin", cluster.node(0)["admin"])
    assert moved.returncode == 0, moved.stderr
    eventually(lambda: "t have 1 to 2 replicas" in run("topic list").stderr, "the warning")


def test_shell_completes_names_that_need_no_quoting(cli, brokers, topic, unique):
    def complete(line):
        words = {"COMP_WORDS": f"headrace {line}", "COMP_CWORD": str(len(line.split()))}
        return run_cli(
            env=os.environ | words | {"_HEADRACE_COMPLETE": "complete_bash"}
        ).stdout.split()

    group = unique("group")
    for name in (group, f"{group};date"):
        cli(f"group seek '{name}' -t {topic} --to start")
    eventually(lambda: complete(f"topic describe -b {brokers} {topic}") == [topic], "the topic")
    eventually(lambda: complete(f"group seek -b {brokers} {group}") == [group], "the group")
