"""Restores of topics and of a whole cluster, as the guide describes them."""

from __future__ import annotations

import base64
import contextlib
import os
import shutil
import signal
import subprocess
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any
from uuid import UUID

import pytest
import yaml
from confluent_kafka import Producer

from headrace.cli.clients.admin import admin_client

from support.clients.records import RECENT_MS, WAIT_SECONDS, eventually
from support.nodes.devcluster import ROOT, DevCluster
from support.services.objectstores import Operator

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

TIERED = {
    "remote.storage.enable": "true",
    "local.retention.bytes": "1",
    "internal.segment.bytes": "4096",
}
UPPER = "def transform(record):\n    return record.replace(value=record.text().upper())\n"


def topic_ids(cli: Operator) -> dict[str, str]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("os.environ", cli.environment)
        topics = admin_client(cli.cluster.node(0)["admin"], WAIT_SECONDS).get("/v1/topics")
    return {topic["name"]: topic["topic_id"] for topic in topics}


def test_topic_is_restored_after_its_deletion_or_as_a_copy(start_cluster, tmp_path):
    cli, bucket = Operator(start_cluster(1)), tmp_path / "bucket"
    kafka = cli.kafka
    bucket.mkdir()
    cli.use_bucket(bucket)
    kafka.create("orders", 2, **TIERED)
    producer = Producer(kafka.config | {"batch.num.messages": 7})
    for number in range(100):
        producer.produce("orders", bytes(500), partition=number % 2, timestamp=RECENT_MS + number)
    assert producer.flush(WAIT_SECONDS) == 0
    records, first_id = kafka.records("orders"), topic_ids(cli)["orders"]
    cli("storage", "flush")

    assert "--as" in cli("topic", "restore", "orders", status=3)
    assert "has no topic 'other'" in cli("topic", "restore", "other", status=3)
    until = datetime.fromtimestamp((RECENT_MS + 40.5) / 1000, UTC).isoformat(" ", "milliseconds")
    copy = ("topic", "restore", "orders", "--as=copy", f"--until={until}")
    assert "would restore topic orders as copy" in cli(*copy, "--dry-run")
    assert "copy" not in kafka.partitions()
    report = cli.json(*copy, "--config=retention.ms=30d")
    assert report["topics"][0]["offsets"] == [[0, 21], [0, 20]]
    assert kafka.records("copy") == {k: v for k, v in records.items() if v[2][1] <= RECENT_MS + 40}
    assert kafka.settings("copy")["retention.ms"] == "2592000000"

    kafka.delete("orders")
    assert "restored topic orders" in cli("topic", "restore", "orders")
    assert kafka.records("orders") == records
    assert kafka.send("orders", 1) == [50]
    assert cli.topic("orders")["is_tiered"]

    cli("storage", "flush")
    again = ("topic", "restore", "orders", "--as=first")
    assert f"{first_id} (deleted" in cli(*again, status=3)
    assert "expected a UUID" in cli(*again, "--topic-id=orders", status=2)
    kafka_id = base64.urlsafe_b64encode(UUID(first_id).bytes).decode().rstrip("=")
    cli(*again, f"--topic-id={kafka_id}", f"--cluster-id={report['cluster_uuid']}")
    assert kafka.records("first") == records
    assert not cli.cluster.unexpected_log_lines()


@contextlib.contextmanager
def secured(directory: Path, nodes: int) -> Iterator[Operator]:
    cluster = DevCluster.up(directory, nodes, "headrace.data_transforms_enabled=true", secured=True)
    try:
        yield Operator(cluster)
    finally:
        cluster.down()
    assert not cluster.unexpected_log_lines()


def populate(cli: Operator, directory: Path) -> None:
    kafka = cli.kafka
    kafka.create("orders", 2, **TIERED)
    kafka.create("prices", cleanup_policy="compact", internal_segment_bytes="1024")
    for topic in ("words", "upper"):
        kafka.create(topic)
    for name, text in {"password": "secret", "order.avsc": '"string"', "upper.py": UPPER}.items():
        (directory / name).write_text(text)
    cli("cluster", "config", "--set=log.cleaner.backoff.ms=500")
    cli("user", "create", "ann", "--password-file", directory / "password")
    cli("acl", "create", "ann", "read", "topic:orders")
    cli("acl", "create", "ann", "alter", "cluster")
    cli("quota", "set", "user:ann", "producer_byte_rate=1MiB")
    cli("registry", "schema", "register", "orders-value", directory / "order.avsc")
    cli("transform", "deploy", directory / "upper.py", "--name=upper", "-i", "words", "-o", "upper")
    for partition in range(2):
        kafka.send("orders", 300, partition, batch_num_messages=20)
    kafka.send("prices", 300, batch_num_messages=20)
    kafka.send("words", 2)
    kafka.transaction("orders", "committed").commit_transaction(WAIT_SECONDS)
    kafka.transaction("orders", "aborted").abort_transaction(WAIT_SECONDS)
    kafka.commit("billing", "orders", 123)
    eventually(lambda: len(kafka.records("prices")) < 100, "prices is compacted")
    eventually(lambda: cli.topic("orders")["remote_only_records"], "orders is tiered")
    eventually(lambda: len(kafka.records("upper", "read_committed")) == 2, "the transform has run")


def contents(cli: Operator) -> dict[str, Any]:
    """Return the metadata and the records that a restore must preserve."""
    metadata = yaml.safe_load(cli("cluster", "backup", "-"))
    del metadata["cluster"]
    kafka = cli.kafka
    records = {name: kafka.records(name, "read_committed") for name in ("orders", "words", "upper")}
    # The clusters compact independently.
    prices = {record[1]: (at, record) for at, record in sorted(kafka.records("prices").items())}
    return metadata | records | {"prices": prices, "users": cli.json("user", "list")}


def objects(directory: Path) -> dict[Path, tuple[int, bytes]]:
    files = (path for path in directory.rglob("*") if path.is_file())
    return {path: (path.stat().st_mtime_ns, path.read_bytes()) for path in files}


def interrupt_failing_restore(cli: Operator, source: Path, ids: dict[str, str]) -> None:
    """Keep the topics of the registry and the transforms closed for a while, and press Ctrl-C."""
    names = ("_schemas", "_headrace_transforms")
    saved = {}
    for name in names:
        saved |= objects(source / "topics" / ids[name] / "0/objects")
    for path, (_, data) in saved.items():
        path.write_bytes(bytes(len(data)))
    command = [sys.executable, "-m", "headrace", "cluster", "restore", "--from", source.parent]
    environment = cli.environment | {"PYTHONPATH": str(ROOT / "broker")}
    with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True) as process:
        warning = next(line for line in process.stderr if not line.startswith("copying"))
        process.send_signal(signal.SIGINT)
        assert "partition 0" in warning
        assert "continues; watch it with: headrace operation watch 1" in process.stderr.read()
    assert process.returncode == 130
    eventually(lambda: "1 record left, failing" in cli("storage", "status"), "_schemas fails")
    assert "unavailable" in cli("registry", "subject", "list", status=3)
    for path, (modified_ns, data) in saved.items():
        path.write_bytes(data)
        os.utime(path, ns=(modified_ns, modified_ns))


@pytest.mark.node
@pytest.mark.parametrize(
    ("nodes", "is_interrupted"), [(1, False), pytest.param(3, True, marks=pytest.mark.long)]
)
def test_destroyed_cluster_is_restored(nodes, is_interrupted, tmp_path):
    bucket = tmp_path / "bucket"
    bucket.mkdir()
    with secured(tmp_path / "old", nodes) as old:
        old.use_bucket(bucket)
        populate(old, tmp_path)
        expected, ids = contents(old), topic_ids(old)
        _open = old.kafka.transaction("orders", "open")
        old("storage", "flush")
        source = bucket / old.json("storage", "status")["cluster_uuid"]
        for node in range(nodes):
            old.cluster.kill(node)
    shutil.rmtree(tmp_path / "old")
    saved = objects(source)

    with secured(tmp_path / "new", nodes) as new:
        new("storage", "set", bucket)
        plan = new("cluster", "restore", "--from", bucket, "--dry-run")
        assert "user 'admin' exists here and keeps its current password" in plan
        assert "orders" not in new.kafka.partitions()

        if is_interrupted:
            interrupt_failing_restore(new, source, ids)
        assert "restored 6 topics" in new("cluster", "restore", "--from", bucket)

        assert contents(new) == expected
        assert new.kafka.committed("billing", "orders") == 123
        new.kafka.send("words", 1)
        eventually(lambda: len(new.kafka.records("upper", "read_committed")) > 2, "it transforms")
        upper = [value for value, *_ in new.kafka.records("upper", "read_committed").values()]
        assert upper == [b"VALUE-0", b"VALUE-1", b"VALUE-0"]
        check_restored_user(new, tmp_path)
        new("storage", "flush")
    assert objects(source) == saved


def check_restored_user(cli: Operator, directory: Path) -> None:
    """Ann has her old password, may alter the cluster, and may describe only one topic."""
    client = directory / "ann.properties"
    config = cli.kafka.security | {"sasl.username": "ann", "sasl.password": "secret"}
    client.write_text("".join(f"{key}={value}\n" for key, value in config.items()))
    status = cli("storage", "status", HEADRACE_CLIENT_CONFIG=str(client))
    assert "orders" in status
    assert "prices" not in status
    assert "no operations" in cli("operation", "list", HEADRACE_CLIENT_CONFIG=str(client))
    for command in (
        ("storage", "set", directory),
        ("topic", "restore", "prices", "--as=orders2"),
        ("operation", "watch", 1),
        ("operation", "cancel", 1, "--yes"),
    ):
        assert "super.users" in cli(*command, status=3, HEADRACE_CLIENT_CONFIG=str(client))
