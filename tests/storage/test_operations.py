"""A restore outlives its command and its node, and can be canceled."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from support.clients.records import eventually
from support.nodes.devcluster import ROOT
from support.services.objectstores import Operator


@pytest.fixture
def bucket(tmp_path):
    path = tmp_path / "bucket"
    path.mkdir()
    return path


@pytest.fixture
def old(start_cluster, bucket):
    """Return a stopped cluster's records by topic, and the time of its last restore point."""
    cli = Operator(start_cluster(1))
    cli.use_bucket(bucket)
    for topic, count in (("small", 3), ("large", 100)):
        cli.kafka.create(topic)
        cli.kafka.send(topic, count)
    cli.kafka.commit("billing", "large", 42)
    cli("storage", "flush")
    records = {topic: cli.kafka.records(topic) for topic in ("small", "large")}
    point_ms = cli.json("storage", "history")["points_ms"][-1]
    cli.cluster.down()
    return records, point_ms


def operations(cli: Operator) -> list[dict]:
    return cli.json("operation", "list")


@pytest.mark.parametrize("nodes", [1, 3])
def test_restore_continues_after_its_node_is_killed_while_planning(
    old, bucket, start_cluster, nodes
):
    (records, point_ms), new = old, Operator(start_cluster(nodes))
    # Reading a named pipe blocks.
    manifests = {path: path.read_bytes() for path in bucket.glob("*/topics/*/0/manifests/*")}
    for path in manifests:
        path.unlink()
        os.mkfifo(path)
    command = [sys.executable, "-m", "headrace", "cluster", "restore", f"--from={bucket}"]
    environment = new.environment | {"PYTHONPATH": str(ROOT / "broker")}
    with subprocess.Popen([*command, f"--at={point_ms}"], env=environment) as process:
        eventually(lambda: operations(new), "the restore is recorded")
        process.kill()
    (operation,) = operations(new)
    assert (operation["kind"], operation["phase"]) == ("cluster_restore", "planning")
    new.cluster.kill(operation["node_id"])
    put_back(manifests)
    if nodes == 1:
        new.cluster.restart_stopped()

    assert "is done" in new("operation", "watch", 1)
    new.cluster.restart_stopped()
    assert {topic: new.kafka.records(topic) for topic in records} == records
    assert new.kafka.committed("billing", "large") == 42
    assert "has already finished" in new("operation", "cancel", 1, "--yes", status=3)
    assert "operation 2 not found" in new("operation", "watch", 2, status=3)


def put_back(files: dict) -> None:
    for path, data in files.items():
        path.unlink()
        path.write_bytes(data)


def test_canceled_restore_can_be_repeated(old, bucket, start_cluster):
    (records, point_ms), new = old, Operator(start_cluster(1))
    objects = {path: path.read_bytes() for path in bucket.glob("*/topics/*/0/objects/*/*")}
    objects = {path: data for path, data in objects.items() if b"value-99" in data}
    put_back({path: data.replace(b"value-99", b"value-00") for path, data in objects.items()})
    restore = ("cluster", "restore", f"--from={bucket}")
    assert "headrace operation watch 1" in new(*restore, "--no-wait")
    eventually(lambda: operations(new)[0]["unfinished_topics"] == ["large"], "small is complete")
    eventually(lambda: "topic large, partition 0" in new("operation", "list"), "large fails")
    assert operations(new)[0]["remaining_records"] > 0
    assert "% of 10" in new("operation", "list")

    output = new(*restore, "--no-wait", "--config=retention.ms=-1")
    assert new.kafka.settings("large")["retention.ms"] == "-1"
    assert "topic 'small' is complete and keeps its retention.ms" in output

    assert "--yes" in new("operation", "cancel", 1, status=2)
    assert "deleted the incomplete topic large" in new("operation", "cancel", 1, "--yes")
    assert "large" not in new.kafka.partitions()
    assert "was canceled" in new("operation", "watch", 1, status=3)
    new.kafka.send("small", 1)

    put_back(objects)
    # Neither of these may depend on an operation that the list has forgotten.
    for number in range(21):
        new("topic", "restore", "small", f"--from={bucket}", f"--as=copy-{number}", "--no-wait")
    eventually(lambda: operations(new)[0]["id"] > 1, "the canceled restore is forgotten")
    assert "began at another restore point" in new(*restore, f"--at={point_ms}", status=3)
    new(*restore)
    assert new.kafka.records("large") == records["large"]
    assert new.kafka.committed("billing", "large") == 42
    assert new.kafka.bounds("small") == (0, 4)
