"""The record commands with the least permissions, and with each dependency down."""

import json
from pathlib import Path

import pytest

from support.clients.records import eventually
from support.nodes.devcluster import headrace
from support.nodes.securedcluster import as_ann, secured_cluster

FAILED, REJECTED = 1, 3
NOWHERE = "127.0.0.1:9"
INPUTS = {"text": "k\tv\n", "json": '{"key": "k", "value": "v"}\n', "csv": "k\nv\n"}


@pytest.mark.node
def test_one_permission_is_enough_and_a_missing_one_is_named(tmp_path, connect):
    with secured_cluster(tmp_path / "cluster") as cluster:
        root, ann, admin = connect(cluster), connect(cluster), cluster.node(0)["admin"]
        file = Path(tmp_path, "ann.properties")
        file.write_text("".join(f"{key}={value}\n" for key, value in as_ann(cluster).items()))
        ann.env["HEADRACE_CLIENT_CONFIG"] = str(file)
        headrace("cluster", "config", "--set", "audit.log.enable=true", "--admin", admin)
        eventually(lambda: "__audit_log" in root("list", "-i").stdout.decode(), "the log exists")
        readable, writable = root.topic(2), root.topic(2)
        root("produce", readable, stdin="k\tone\n")
        headrace("acl", "create", "ann", "read", f"topic:{readable}", "--admin", admin)

        def denials():
            log = root("consume", "__audit_log", "-e", "--filter", "ann").stdout
            events = map(json.loads, (line.rpartition(b"\t")[2] for line in log.splitlines()))
            return [event for event in events if event["status_id"] != 1]

        for options in (
            ("-e",),
            ("-o", "-1", "-e"),
            ("--since", "1h ago", "--filter", "one", "-n", 1),
        ):
            assert ann("consume", readable, *options).stdout == b"k\tone\n"
        for kind, data in INPUTS.items():
            errors = ann("produce", readable, "--input", kind, stdin=data, status=REJECTED).stderr
            assert "write permission" in errors
        headrace("acl", "create", "ann", "write", f"topic:{writable}", "--admin", admin)
        ann("produce", readable, "--input", "json", stdin=INPUTS["json"], status=REJECTED)
        eventually(lambda: readable in json.dumps(denials()), "the denials are audited")
        for kind, data in INPUTS.items():
            ann("produce", writable, "--input", kind, stdin=data)
        assert "crc32" in ann("produce", writable, stdin=INPUTS["text"]).stderr
        assert ann.json("copy", readable, writable)[0]["records"] == 1
        assert len(root.json("consume", writable, "-e")) == 5
        assert writable not in json.dumps(denials())
        assert "read permission" in ann("consume", writable, "-e", status=REJECTED).stderr


@pytest.mark.parametrize(
    "command",
    [
        "consume t",
        "consume t --group g",
        "produce t",
        "produce t --input json",
        "copy t u",
        "redrive t --yes",
    ],
)
def test_commands_fail_without_brokers(connect, dev_cluster, command):
    cli = connect(dev_cluster, NOWHERE)
    assert (
        f"no response from {NOWHERE}" in cli(*command.split(), "--timeout", 1, status=FAILED).stderr
    )


def test_only_records_with_a_schema_need_the_registry(connect, dev_cluster):
    cli = connect(dev_cluster)
    topic, copy = cli.topic(), cli.topic()
    prefix = cli.register(f"{topic}-value", '"long"')
    cli.env["HEADRACE_REGISTRY"] = NOWHERE
    for kind in ("text", "json"):
        cli("produce", topic, "--input", kind, stdin=INPUTS[kind])
    assert cli("consume", topic, "-e", "--decode", "--filter", "v").stdout == b"k\tv\n" * 2
    assert (
        "--schema none"
        in cli("produce", topic, "--input", "csv", stdin="a\n1\n", status=FAILED).stderr
    )
    cli.write(topic, [{"value": prefix + b"\2"}])
    for command in (("consume", topic, "-e"), ("copy", topic, copy)):
        assert "registry" in cli(*command, "--filter", "1", status=FAILED).stderr
    assert len(cli.read(topic)) == 3


def test_filter_is_not_applied_without_the_schema(connect, dev_cluster):
    cli = connect(dev_cluster)
    topic, copy = cli.topic(), cli.topic()
    prefix = cli.register(f"{topic}-value", '"long"')
    cli.write(topic, [{"value": prefix + data} for data in (b"\2", b"\4")])
    del cli.env["HEADRACE_REGISTRY"]
    query = ("--filter", "not value = 1")
    for command in (
        ("consume", topic, "-e"),
        ("consume", topic, "-n", 1, "--group", topic),
        ("copy", topic, copy),
        ("redrive", topic, "--yes"),
    ):
        result = cli(*command, *query, status=REJECTED)
        assert not result.stdout
        assert "--registry" in result.stderr
    for options in ((*query, "--ignore-schemas"), ("--filter", "offset >= 0")):
        assert len(cli.json("consume", topic, "-e", *options)) == 2
    cli("copy", topic, copy, *query, "--registry", cli.registry)
    assert cli.values(copy) == [prefix + b"\4"]
    binary = cli.topic()
    cli.write(binary, [{"key": key, "value": "v"} for key in (bytes(8), b"\0" + b"\xff" * 7)])
    assert cli.json("consume", binary, "-e", "--filter", "absent") == []


def test_copy_stops_at_an_offline_partition_and_resumes(connect, dev_cluster, start_cluster):
    cluster = start_cluster(3)
    cli, other = connect(dev_cluster), connect(cluster)
    source, copy = cli.topic(3), "single"
    other("create", copy, "-p", 3, "-r", 1, "-c", "retention.ms=-1")
    cli.write(source, [{"value": str(n), "partition": n % 3} for n in range(30)])
    cluster.kill(2)
    command = ("copy", source, copy, "--to-brokers", cluster.bootstrap)
    assert "repeat the command" in cli(*command, "--timeout", 3, status=FAILED).stderr
    other("consume", copy, "-e", "--timeout", 2, status=FAILED)
    cluster.restart_stopped()
    cli(*command)
    assert other.read(copy) == cli.read(source)
