"""A full disk blocks producers until space is freed; reads and deletes still work."""

from __future__ import annotations

import subprocess
import urllib.error
import urllib.request
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from nodeprocess import admin_get, is_healthy
from records import eventually, read_partition
from steadyload import make_topic

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

VOLUME_MIB = 320
RESERVE_MIB = 100
TOPIC = "growing"
VALUE = b"x" * 50_000
# With three replicas, this exceeds the volume's capacity.
RECORDS_MAX = 3_000


@pytest.fixture
def volume(tmp_path: Path) -> Iterator[Path]:
    """Mount a small tmpfs."""
    directory = tmp_path / "volume"
    directory.mkdir()
    mount = ("mount", "-t", "tmpfs", "-o", f"size={VOLUME_MIB}m", "headrace-test", str(directory))
    subprocess.run(mount, check=True)
    yield directory
    subprocess.run(("umount", "--lazy", str(directory)), check=True)


def readiness(admin: str) -> tuple[int, str]:
    """Return the status and body of `/v1/status/ready`."""
    try:
        with urllib.request.urlopen(f"http://{admin}/v1/status/ready", timeout=5) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def test_producers_block_until_space_is_freed(volume, start_cluster):
    settings = ("journal_bytes=1048576", "shards=1", f"disk_reserve_bytes={RESERVE_MIB << 20}")
    cluster = start_cluster(3, *(f"headrace.{setting}" for setting in settings), within=volume)
    make_topic(cluster.bootstrap, TOPIC, 1)
    admins = [node["admin"] for node in cluster.info["nodes"]]
    deliveries: list[KafkaError | None] = []

    def on_delivery(error: KafkaError | None, _: Message) -> None:
        deliveries.append(error)

    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    produced = 0
    while any(readiness(node)[0] == 200 for node in admins):
        assert produced < RECORDS_MAX, "the disk did not fill up"
        for _ in range(50):
            produced += 1
            producer.produce(TOPIC, VALUE, partition=0, on_delivery=on_delivery)
            producer.poll(0.01)

    status, body = readiness(admins[0])
    assert (status, "nearly full" in body) == (503, True)
    health = admin_get(admins[1], "/v1/cluster/health_overview")
    assert "nodes_out_of_service" in health["unhealthy_reasons"]
    # The error is retriable, so a record that is produced now stays queued.
    produced += 1
    producer.produce(TOPIC, VALUE, partition=0, on_delivery=on_delivery)
    waiting = producer.flush(3)
    assert waiting > 0
    # Existing records can still be read and deleted.
    assert read_partition(cluster.bootstrap, TOPIC, 100)[-1].value() == VALUE
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for deleted in admin.delete_records([TopicPartition(TOPIC, 0, -1)]).values():
        deleted.result(60)

    assert producer.flush(60) == 0
    assert len(deliveries) == produced
    assert not any(deliveries)
    for node in admins:
        eventually(lambda n=node: readiness(n)[0] == 200, "the node is ready again")
        eventually(lambda n=node: is_healthy(n), "all replicas have caught up")
