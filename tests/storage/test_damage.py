"""Buckets that disagree with the cluster: lost objects, older disks and copied disks."""

from __future__ import annotations

import shutil
import time
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from support.clients.records import WAIT_SECONDS, eventually
from support.services.objectstores import Operator

if TYPE_CHECKING:
    from support.nodes.devcluster import DevCluster

SMALL = {"internal.segment.bytes": "4096"}
TIERED = SMALL | {"remote.storage.enable": "true", "local.retention.bytes": "1"}
NO_HISTORY = "--set=remote.backup.retention.ms=0"
SWEEP_SOON = ("cluster", "config", "--set=remote.delete.delay.ms=1000", NO_HISTORY)


@pytest.fixture
def bucket(tmp_path):
    (tmp_path / "bucket").mkdir()
    return tmp_path / "bucket"


@pytest.fixture
def cli(start_cluster, bucket):
    operator = Operator(start_cluster(1))
    operator.use_bucket(bucket)
    return operator


def write(cli: Operator, *topics: str) -> None:
    for topic in topics:
        cli.kafka.send(topic, 500, batch_num_messages=20)
    cli("storage", "flush")


def data_directory(cluster: DevCluster) -> Path:
    return Path(cluster.node(0)["dir"], "data")


def copy_disk(cluster: DevCluster, copy: Path) -> None:
    cluster.down()
    shutil.copytree(data_directory(cluster), copy)
    cluster.restart_stopped()


def start_from(cluster: DevCluster, copy: Path) -> None:
    cluster.down()
    shutil.rmtree(data_directory(cluster))
    copy.rename(data_directory(cluster))
    cluster.restart_stopped()


def manifests(bucket: Path) -> set[Path]:
    return set(bucket.glob("*/topics/*/*/manifests/*"))


def test_restore_skips_a_missing_object_only_if_asked(cli, bucket):
    cli.kafka.create("orders", **SMALL)
    write(cli, "orders")
    records = cli.kafka.records("orders")
    min(bucket.glob("*/topics/*/0/objects/*/*")).unlink()

    restore = ("topic", "restore", "orders", "--as=copy")
    assert "--skip-damaged" in cli(*restore, "--dry-run", status=3)
    output = cli(*restore, "--skip-damaged")
    restored = cli.kafka.records("copy")
    assert f"'copy' lacks up to {len(records) - len(restored)} records" in output
    assert restored
    assert restored.items() < records.items()


def test_nothing_is_written_to_an_empty_mount_point(cli, bucket):
    mounted = bucket.rename(bucket.with_name("unmounted"))
    bucket.mkdir()
    cli.kafka.create("orders", **TIERED)
    cli.kafka.send("orders", 500, batch_num_messages=20)
    eventually(lambda: "mount it" in (cli.topic("orders")["error"] or ""), "uploads fail")
    bucket.rmdir()
    assert not cli.topic("orders")["remote_only_records"]
    mounted.rename(bucket)
    eventually(lambda: cli.topic("orders")["remote_only_records"], "uploads resume")


def test_directory_that_is_mounted_late_is_not_taken_for_an_empty_one(cli, bucket):
    cli.kafka.create("orders")
    cli.kafka.send("orders", 100)
    cli("storage", "flush")
    cli.kafka.delete("orders")
    cli("storage", "flush")
    cli.cluster.down()
    mounted = bucket.rename(bucket.with_name("unmounted"))
    bucket.mkdir()
    cli.cluster.restart_stopped()
    # A controller gives up on backups that stay missing for 16 seconds.
    time.sleep(25)
    bucket.rmdir()
    mounted.rename(bucket)
    cli("storage", "flush")
    cli("topic", "restore", "orders")
    assert len(cli.kafka.records("orders")) == 100


def test_outage_does_not_use_up_the_retries_for_corrupt_objects(cli, bucket):
    cli.kafka.create("orders")
    write(cli, "orders")
    cli.cluster.down()
    intact = {path: path.read_bytes() for path in (*manifests(bucket), *bucket.glob("*/backups/*"))}
    for path, data in intact.items():
        path.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
    mounted = bucket.rename(bucket.with_name("unmounted"))
    bucket.mkdir()
    cli.cluster.restart_stopped()
    cli.kafka.send("orders", 1)
    time.sleep(20)  # Longer than all retries together.
    mounted.replace(bucket)
    eventually(lambda: "/backups/" in cli("storage", "status"), "the backup is reported")
    eventually(lambda: "/manifests/" in cli("storage", "status"), "the manifest is reported")
    for path, data in intact.items():
        path.write_bytes(data)
    cli("storage", "flush")
    cli("topic", "restore", "orders", "--as=copy")
    assert len(cli.kafka.records("copy")) == 501


def test_older_disk_keeps_its_remote_records_and_spares_the_later_ones(cli, bucket, tmp_path):
    """A forced recovery from a replica that was behind leaves the same state."""
    kafka, topics = cli.kafka, ("tiered", "plain")
    cli(*SWEEP_SOON)
    kafka.create("tiered", **TIERED)
    kafka.create("plain")
    write(cli, *topics)
    eventually(lambda: cli.topic("tiered")["remote_only_records"], "records leave the disk")
    earlier = {topic: kafka.records(topic) for topic in topics}
    copy_disk(cli.cluster, tmp_path / "older")
    known = manifests(bucket)
    for topic in topics:
        kafka.transaction(topic, "replaced").commit_transaction(WAIT_SECONDS)
    write(cli, *topics)
    later = {topic: kafka.records(topic) for topic in topics}
    eventually(lambda: not known & manifests(bucket), "the older disk's manifests are swept")

    before_ms = time.time_ns() // 1_000_000
    start_from(cli.cluster, tmp_path / "older")
    # The new histories end before and after the replaced ones.
    for topic, count in zip(topics, (3, 600), strict=True):
        kafka.send(topic, count)
        cli("storage", "flush")
        current = kafka.records(topic)
        assert len(current) == len(earlier[topic]) + count
        assert current.items() > earlier[topic].items()
        cli("topic", "restore", topic, f"--as={topic}-current")
        assert kafka.records(f"{topic}-current") == current
        cli("topic", "restore", topic, f"--as={topic}-replaced", f"--until={before_ms}")
        assert kafka.records(f"{topic}-replaced", "read_committed") == later[topic]


@pytest.mark.long
def test_copy_of_a_running_cluster_deletes_nothing(cli, bucket, start_cluster, tmp_path):
    cli.kafka.create("orders", **TIERED)
    write(cli, "orders")
    copy_disk(cli.cluster, tmp_path / "copy")
    copy = Operator(start_cluster(1))
    start_from(copy.cluster, tmp_path / "copy")
    for side in (cli, copy):
        eventually(lambda s=side: "copied disks" in s("storage", "status"), "it notices the other")
        assert side.metrics()["contested"] == 1
        side(*SWEEP_SOON, "--set=remote.deleted.topic.retention.ms=0")

    before = manifests(bucket)
    for side in (cli, copy) * 5:
        write(side, "orders")
    assert before < manifests(bucket)
    copy.cluster.down()
    assert len(cli.kafka.records("orders")) == 3000
