"""`headrace topic`, `group` and `cluster` against a live cluster."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from confluent_kafka import Consumer, Producer

from headrace.cli.transform.local_run import last_records

from support.clients.records import eventually
from support.nodes.forkedcli import run_cli

if TYPE_CHECKING:
    from collections.abc import Callable

    from support.nodes.devcluster import DevCluster

ROOT = Path(__file__).parents[2]
Run = "Callable[..., subprocess.CompletedProcess[bytes]]"


@pytest.fixture
def run(bootstrap: str) -> Run:
    """Return a function that runs `headrace` against the cluster and checks the exit status."""

    def call(*arguments: str, data: bytes = b"", status: int = 0, **environment: str) -> Any:
        env = {**os.environ, "HEADRACE_BROKERS": bootstrap, **environment}
        # The interpreter reads variables such as the locale only when it starts.
        process = run_cli(*arguments, stdin=data, env=env, forked=not environment)
        assert process.returncode == status, process.stderr.decode()
        assert b"Traceback" not in process.stderr
        return process

    return call


def as_json(process: subprocess.CompletedProcess[bytes]) -> Any:
    return json.loads(process.stdout)


def json_lines(process: subprocess.CompletedProcess[bytes]) -> list[dict[str, Any]]:
    return [json.loads(line) for line in process.stdout.splitlines()]


def test_topic_lifecycle(run: Run, unique: Callable[[str], str]) -> None:
    topic = unique("life")
    run("topic", "create", topic, "-p", "3", "-r", "3", "-c", "retention.ms=3600000", "--dry-run")
    listed = as_json(run("topic", "list", "--format", "json"))["topics"]
    assert topic not in [entry["name"] for entry in listed]
    run("topic", "create", topic, "-p", "3", "-r", "3", "-c", "retention.ms=3600000")
    duplicate = run("topic", "create", topic, status=3)
    assert b"TOPIC_ALREADY_EXISTS" in duplicate.stderr
    existed = as_json(run("topic", "create", topic, "--if-not-exists", "--format", "json"))
    assert existed["existed"] == [topic]
    listed = as_json(run("topic", "list", "--format", "json"))["topics"]
    assert {"name": topic, "partitions": 3, "replicas": 3} in listed
    description = as_json(run("topic", "describe", topic, "--format", "json"))
    assert [len(partition["replicas"]) for partition in description["partitions"]] == [3, 3, 3]
    assert all(
        partition["start_offset"] == partition["end_offset"] == 0
        for partition in description["partitions"]
    )
    assert {"name": "retention.ms", "value": "3600000", "source": "dynamic_topic"} in (
        description["configs"]
    )
    assert b"retention.ms: 3600000" in run("topic", "describe", topic).stdout
    run("topic", "delete", topic)
    assert b"UNKNOWN_TOPIC" in run("topic", "describe", topic, status=3).stderr
    assert b"UNKNOWN_TOPIC" in run("topic", "delete", topic, status=3).stderr


def test_rejected_request_exits_3(run: Run, unique: Callable[[str], str]) -> None:
    for arguments, fragment in (
        (("topic", "create", "a b"), b"TOPIC_EXCEPTION"),
        (("topic", "create", unique("wide"), "-r", "9"), b"INVALID_REPLICATION_FACTOR"),
        (("topic", "create", unique("odd"), "-c", "no.such.key=1"), b"INVALID_CONFIG"),
        (("topic", "describe", unique("none")), b"UNKNOWN_TOPIC"),
        (("topic", "consume", unique("none")), b"UNKNOWN_TOPIC"),
        (("topic", "produce", unique("none")), b"UNKNOWN_TOPIC"),
        (("group", "describe", unique("none")), b"not found"),
    ):
        process = run(*arguments, status=3)
        assert fragment in process.stderr
        assert process.stdout == b""


def test_records_round_trip(run: Run, make_topic: Callable[..., str]) -> None:
    topic = make_topic(partitions=2)
    lines = b"k1\tv1\nk2\tv\t2\nno key\n\xff\xfe\tbinary\n"
    process = run("topic", "produce", topic, "-H", "a=b", "-z", "lz4", data=lines)
    assert b"4 records produced" in process.stderr
    text = run("topic", "consume", topic, "--until-end").stdout
    assert sorted(text.splitlines()) == sorted(lines.splitlines())
    records = json_lines(run("topic", "consume", topic, "-e", "--format", "json"))
    assert {str(record["key"]): record["value"] for record in records} == {
        "k1": "v1",
        "k2": "v\t2",
        "None": "no key",
        "{'base64': '//4='}": "binary",
    }
    assert all(record["headers"] == [{"key": "a", "value": "b"}] for record in records)


def test_produce_reports_partition_and_offset(run: Run, make_topic: Callable[..., str]) -> None:
    topic = make_topic(partitions=2)
    arguments = ("topic", "produce", topic, "-p", "1", "-k", "one", "--format", "json")
    deliveries = json_lines(run(*arguments, data=b"a\nb\tc\n"))
    assert deliveries == [{"topic": topic, "partition": 1, "offset": offset} for offset in (0, 1)]
    records = json_lines(run("topic", "consume", topic, "-p", "1", "-e", "--format", "json"))
    assert [(record["key"], record["value"]) for record in records] == [
        ("one", "a"),
        ("one", "b\tc"),
    ]


def test_consume_honors_offset_and_count(run: Run, make_topic: Callable[..., str]) -> None:
    topic = make_topic()
    run("topic", "produce", topic, data=b"".join(b"%d\n" % n for n in range(10)))

    def read(*arguments: str) -> list[bytes]:
        return run("topic", "consume", topic, *arguments).stdout.split()

    assert read("-o", "7", "-e") == [b"7", b"8", b"9"]
    assert read("-o", "-2", "-e") == [b"8", b"9"]
    assert read("-o", "end", "-e") == []
    assert read("-n", "3") == [b"0", b"1", b"2"]


def test_group_resumes_from_committed_offset(
    run: Run, make_topic: Callable[..., str], unique: Callable[[str], str]
) -> None:
    topic, group = make_topic(), unique("group")
    run("topic", "produce", topic, data=b"".join(b"%d\n" % n for n in range(10)))
    first = run("topic", "consume", topic, "-g", group, "-n", "4").stdout.split()
    second = run("topic", "consume", topic, "-g", group, "-n", "3").stdout.split()
    assert first + second == [b"%d" % n for n in range(7)]
    assert {"group": group, "state": "empty"} in (
        as_json(run("group", "list", "--format", "json"))["groups"]
    )
    description = as_json(run("group", "describe", group, "--format", "json"))
    assert description["total_lag"] == 3
    assert description["partitions"][0].pop("lag_seconds") > 0
    assert description["partitions"] == [
        {
            "topic": topic,
            "partition": 0,
            "committed_offset": 7,
            "end_offset": 10,
            "lag": 3,
            "member_id": None,
        }
    ]
    assert b"total lag:   3" in run("group", "describe", group).stdout


def test_consume_exits_quietly_on_closed_pipe(
    run: Run, make_topic: Callable[..., str], bootstrap: str
) -> None:
    topic = make_topic()
    run("topic", "produce", topic, data=b"x\n" * 20_000)
    process = subprocess.Popen(
        [sys.executable, "-m", "headrace", "topic", "consume", topic, "-b", bootstrap],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env={**os.environ, "PYTHONPATH": str(ROOT / "broker")},
    )
    assert process.stdout is not None
    assert process.stdout.readline() == b"x\n"
    process.stdout.close()
    assert process.stderr is not None
    with process.stderr as errors:
        assert errors.read() == b""
    assert process.wait(60) == 1


def test_old_records_are_trimmed(run: Run, unique: Callable[[str], str]) -> None:
    topic = unique("trim")
    run("topic", "create", topic, "-p", "2", "-r", "3")
    run("topic", "produce", topic, "-p", "1", data=b"a\nb\nc\n")
    trimmed = as_json(run("topic", "trim", topic, "--before", "-1", "--format", "json"))
    assert trimmed["partitions"] == [
        {"partition": 0, "start_offset": 0},
        {"partition": 1, "start_offset": 3},
    ]
    description = as_json(run("topic", "describe", topic, "--format", "json"))
    assert [partition["start_offset"] for partition in description["partitions"]] == [0, 3]
    out_of_range = run("topic", "trim", topic, "--before", "9", "-p", "1", status=3)
    assert b"OFFSET_OUT_OF_RANGE" in out_of_range.stderr
    run("topic", "delete", topic)


def test_cluster_info_and_health(run: Run, dev_cluster: DevCluster) -> None:
    addresses = ",".join(node["admin"] for node in dev_cluster.info["nodes"])
    description = as_json(run("cluster", "info", "--format", "json", HEADRACE_ADMIN=addresses))
    assert [node["node_id"] for node in description["nodes"]] == [0, 1, 2]
    assert len(description["cluster_uuid"]) == 36
    # The balancer may still be moving leaders, and a new leader's followers rejoin its ISR.
    reports = run("cluster", "health", "-w", "--format", "json", HEADRACE_ADMIN=addresses).stdout
    assert json.loads(reports.splitlines()[-1])["is_healthy"] is True
    assert b"healthy:" in run("cluster", "health", "-w", "-a", addresses).stdout


def test_commands_default_to_the_local_node(run: Run, dev_cluster: DevCluster) -> None:
    file = f"{dev_cluster.node(1)['dir']}/headrace.yaml"
    local = {"HEADRACE_CONFIG": file, "HEADRACE_BROKERS": "", "HEADRACE_ADMIN": ""}
    assert "topics" in as_json(run("topic", "list", "--format", "json", **local))
    run("cluster", "info", **local)


def test_dev_status_of_the_running_cluster(run: Run, dev_cluster: DevCluster) -> None:
    directory = str(dev_cluster.folder)
    status = as_json(run("dev", "status", "--dir", directory, "--format", "json"))
    assert status["ready"] is True
    assert status["bootstrap"] == dev_cluster.bootstrap
    cluster = as_json(run("dev", "up", "--dir", directory, "--format", "json"))
    assert cluster == dev_cluster.info
    log_lines = as_json(run("dev", "logs", "0", "--dir", directory, "--format", "json"))["lines"]
    assert log_lines


def test_last_records_are_readable_records(run, make_topic, bootstrap):
    topic = make_topic(partitions=3)
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic})
    producer.init_transactions(60)
    for values in ("abc", "x" * 700, "d", "xx", "open"):
        producer.begin_transaction()
        for value in values:
            for partition in (0, 1):
                producer.produce(topic, value, partition=partition)
        assert producer.flush(60) == 0
        if values != "open":
            (producer.abort_transaction if "x" in values else producer.commit_transaction)(60)
    for count in (1, 3, 5, 10_000):
        printed = run("topic", "consume", topic, "-e", "-o", f"-{count}").stdout.decode().split()
        assert sorted(printed) == sorted(2 * "abcd"[-count:])
    assert [sample.value for sample in last_records(bootstrap, topic, 2, 60)] == [b"d", b"d"]
    producer.abort_transaction(60)


def test_topic_is_altered_only_if_every_change_is_valid(run, make_topic):
    topic = make_topic(partitions=2, retention_bytes="5000000")
    options = ("--set", "retention.ms=2d", "--unset", "retention.bytes", "-p")

    def changes(*extra):
        result = as_json(run("topic", "alter", topic, *options, "3", *extra, "--format", "json"))
        return {change["name"]: (change["old"], change["new"]) for change in result["changes"]}

    run("topic", "alter", topic, *options, "1", status=3)
    run("topic", "alter", topic, "-p", "3", "--set", "cleanup.policy=x", status=3)
    run("topic", "alter", topic, "--unset", "retension.ms", status=2)
    expected = {
        "retention.ms": (None, "172800000"),
        "retention.bytes": ("5000000", None),
        "partitions": (2, 3),
    }
    assert changes("--dry-run") == expected
    assert changes() == expected
    eventually(lambda: changes("--dry-run") == {}, "the changes are applied")


def test_group_is_reset_and_deleted(run, make_topic, bootstrap):
    group = topic = make_topic(partitions=2, retention_ms="-1")
    producer = Producer({"bootstrap.servers": bootstrap})
    for number in range(13):
        # One record per second from 2020-09-13 12:26:40 UTC.
        producer.produce(topic, "v", partition=number // 10, timestamp=16 * 10**11 + 1000 * number)
    assert producer.flush(60) == 0
    assert b"--topic" in run("group", "seek", group, "--to", "end", status=3).stderr
    previous = [None, None]
    for options, expected in (
        (("END", "-t", topic), [10, 3]),
        (("-4",), [6, 0]),
        (("2020-09-13 14:26:42+02:00",), [2, 0]),
        (("@1600000011000",), [10, 1]),
        (("5",), [5, 3]),
        (("start", "--dry-run"), [0, 0]),
    ):
        rows = as_json(run("group", "seek", group, "--to", *options, "--format", "json"))
        assert [row["old_offset"] for row in rows["partitions"]] == previous
        assert [row["new_offset"] for row in rows["partitions"]] == expected
        previous = expected
    run("group", "seek", group, "--to", "1600000011000", status=2)
    run("group", "delete", group, "--dry-run")
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    consumer.subscribe([topic])
    assert consumer.poll(60).offset() == 5
    assert b"1 member" in run("group", "seek", group, "--to", "end", status=3).stderr
    run("group", "delete", group, status=3)
    consumer.close()
    run("group", "delete", group)
    assert b"not found" in run("group", "delete", group, status=3).stderr
