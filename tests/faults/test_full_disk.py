"""A full disk blocks producers until space is freed; reads and deletes still work."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from support.clients.records import eventually, read_partition
from support.clients.steadyload import make_topic
from support.nodes.devcluster import ROOT, DevCluster
from support.nodes.nodeprocess import admin_get, is_healthy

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
def cluster(tmp_path: Path) -> Iterator[DevCluster]:
    """Run three nodes on a small tmpfs, which only their namespace sees and which needs no root."""
    volume, directory = tmp_path / "volume", tmp_path / "cluster"
    volume.mkdir()
    mount = f'mount -t tmpfs -o size={VOLUME_MIB}m headrace-test "$0" && exec "$@"'
    unshare = ["unshare", "--mount", *(["--map-root-user"] if os.geteuid() else [])]
    on_volume = [*unshare, "sh", "-c", mount, volume]
    probe = subprocess.run([*on_volume, "true"], check=False, capture_output=True, text=True)
    if probe.returncode:
        pytest.skip(f"this system does not allow a private mount: {probe.stderr.strip()}")
    settings = (
        f"data_directory={volume}/{{id}}",
        f"disk_reserve_bytes={RESERVE_MIB << 20}",
        "journal_bytes=1048576",
        "shards=1",
    )
    up = [sys.executable, "-m", "headrace", "dev", "up", "--base-port=0", f"--dir={directory}"]
    up += ["--format=json", *(f"--set=headrace.{setting}" for setting in settings)]
    # The user has ID 0 in the namespace, but cannot write to root's port claims in /tmp.
    env = {**os.environ, "PYTHONPATH": str(ROOT / "broker"), "TMPDIR": str(tmp_path)}
    running = DevCluster(directory, json.loads(subprocess.check_output([*on_volume, *up], env=env)))
    yield running
    running.down()


def readiness(admin: str) -> tuple[int, str]:
    """Return the status and body of `/v1/status/ready`."""
    try:
        with urllib.request.urlopen(f"http://{admin}/v1/status/ready", timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


@pytest.mark.node
def test_producers_block_until_space_is_freed(cluster):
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
