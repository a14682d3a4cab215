"""Restore points, verification and reported damage, as the guide describes them."""

from __future__ import annotations

import time

import pytest
from confluent_kafka import Producer

from support.clients.records import WAIT_SECONDS, eventually
from support.services.objectstores import Operator

TIERED = {
    "remote.storage.enable": "true",
    "local.retention.bytes": "1",
    "internal.segment.bytes": "4096",
}


@pytest.fixture
def bucket(tmp_path):
    path = tmp_path / "bucket"
    path.mkdir()
    return path


@pytest.fixture
def cli(start_cluster, bucket):
    operator = Operator(start_cluster(1))
    operator.use_bucket(bucket)
    return operator


def fill(cli: Operator, topic: str, **configs: str) -> None:
    cli.kafka.create(topic, **configs)
    producer = Producer(cli.kafka.config | {"batch.num.messages": 5})
    for number in range(100):
        producer.produce(topic, f"{topic}:{number};".encode().ljust(500), partition=0)
    assert producer.flush(WAIT_SECONDS) == 0


def test_destroyed_cluster_returns_to_the_time_before_two_mistakes(cli, bucket, start_cluster):
    fill(cli, "events", **TIERED)
    fill(cli, "orders")
    fill(cli, "logs")
    records = {topic: cli.kafka.records(topic) for topic in ("events", "orders")}
    cli("storage", "flush")
    assert "kept for 7" in cli("storage", "status")
    before = cli("storage", "history", "--all").splitlines()[-1].strip()
    last_ms = cli.json("storage", "history")["points_ms"][-1]
    eventually(lambda: time.time() * 1000 > last_ms + 1000, "the printed second has passed")
    cli("topic", "alter", "events", "--set=retention.ms=365")
    cli("topic", "delete", "orders")
    eventually(lambda: cli.topic("events")["uploaded_bytes"] < 10_000, "retention deletes records")
    cli("storage", "flush")
    assert "no restore point is that old" in cli("storage", "verify", "--at=1d ago", status=3)
    cli.cluster.down()

    new, source = Operator(start_cluster(1)), (f"--from={bucket}", f"--at={before}")
    assert "RESTORE POINTS" in new("storage", "history", source[0])
    assert "nothing is missing or corrupt" in new("storage", "verify", *source)
    assert "matches 'log'" in new("cluster", "restore", *source, "--exclude=log", status=3)
    output = new("cluster", "restore", *source, "--exclude=log*", "--first=orders,events")
    assert "left out: logs" in output
    assert {topic: new.kafka.records(topic) for topic in records} == records


def test_verification_finds_a_corrupt_object_that_health_then_names(cli, bucket):
    fill(cli, "events", **TIERED)
    cli("storage", "flush")
    eventually(lambda: cli.topic("events")["remote_only_records"] > 50, "records leave the disk")
    paths = bucket.glob("*/topics/*/0/objects/*/*")
    for path in [path for path in paths if b"events:20;" in path.read_bytes()]:
        path.write_bytes(path.read_bytes().replace(b"events:20;", b"events:20:"))
    assert "events/0: offsets" in cli("storage", "verify", "events", status=3)
    assert "has no topic 'evnets'" in cli("storage", "verify", "evnets", status=3)
    eventually(lambda: "kafka/events/0: objects" in cli("cluster", "health"), "health names it")
    assert cli.metrics()["damaged_partitions"] == 1
    cli("topic", "trim", "events", "--before=40")
    eventually(lambda: not cli.json("cluster", "health")["backup_problems"], "the loss has ended")
