"""Internal topics are compacted under load and survive a crash of all nodes."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from support.clients.javatools import JavaTools
from support.clients.records import eventually
from support.clients.steadyload import make_topic
from support.clients.transactionload import TransactionLoad
from support.nodes.nodeprocess import admin_get

if TYPE_CHECKING:
    from support.nodes.devcluster import DevCluster

SEGMENT_BYTES = 1 << 20
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.segment.bytes": str(SEGMENT_BYTES),
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.segment.bytes": str(SEGMENT_BYTES),
    "log.cleaner.min.cleanable.ratio": "0.01",
}
PARTITIONS = 6
# Transaction state records include topic names, so a long name fills segments quickly.
TOPIC = "tortured".ljust(240, "-")
WORKERS = 4
COMMITTERS = 2
# Large commit metadata does the same for the offsets topic.
COMMIT_METADATA = "n" * 2_000
COMPACTION_SECONDS = 240
ADMIN_SECONDS = 60


class Committer:
    """Commits increasing offsets for one group in a loop until stopped."""

    def __init__(self, bootstrap: str, number: int) -> None:
        self.attempted = self.acked = -1
        self.stop = threading.Event()
        self._consumer = Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": f"committer-{number}",
                "enable.auto.commit": False,
                "log_level": 2,
            }
        )
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        while not self.stop.is_set():
            self.attempted += 1
            offsets = [
                TopicPartition(TOPIC, p, self.attempted, COMMIT_METADATA) for p in range(PARTITIONS)
            ]
            try:
                self._consumer.commit(offsets=offsets, asynchronous=False)
            except KafkaException:
                # The nodes were killed, so the outcome of this commit is unknown.
                return
            self.acked = self.attempted

    def end(self) -> None:
        self.stop.set()
        self._thread.join()

    def check(self) -> None:
        """Assert that the group is at the last acknowledged commit or the one in flight."""

        def committed() -> set[int] | None:
            try:
                offsets = self._consumer.committed(
                    [TopicPartition(TOPIC, p) for p in range(PARTITIONS)], timeout=10
                )
            except KafkaException:
                return None
            return (
                None
                if any(partition.error for partition in offsets)
                else {p.offset for p in offsets}
            )

        offsets = eventually(committed, "the group's offsets are known")
        assert offsets in ({self.acked}, {self.attempted})
        self._consumer.close()


def configure(bootstrap: str) -> None:
    """Set the broker defaults with the Java tool; the other clients cannot address them."""
    added = ",".join(f"{key}={value}" for key, value in SETTINGS.items())
    target = ("--bootstrap-server", bootstrap, "--entity-type", "brokers", "--entity-default")
    tools = JavaTools.assemble("4.4.0")
    tools.run("org.apache.kafka.tools.ConfigCommand", *target, "--alter", "--add-config", added)


def is_compacted(cluster: DevCluster, topic: str, segments: int = 2) -> bool:
    """Return whether every node has at least `segments` compacted segments of partition 0."""
    admin = cluster.info["nodes"][0]["admin"]
    partition = admin_get(admin, f"/v1/partitions/kafka/{topic}/0")
    if partition is None:
        # The first FindCoordinator request creates the topic.
        return False
    group = partition["group"]
    for node in cluster.info["nodes"]:
        files = sorted(Path(node["dir"]).rglob(f"groups/{group:016x}/*.log"))
        closed = [file.stat().st_size for file in files[:-1]]
        if len([size for size in closed if size < SEGMENT_BYTES // 2]) < segments:
            return False
    return True


def transactional(bootstrap: str, name: str) -> Producer:
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "log_level": 2})
    producer.init_transactions(ADMIN_SECONDS)
    return producer


def transact(producer: Producer) -> None:
    producer.begin_transaction()
    producer.produce("fencing", b"v", key=b"k")
    producer.commit_transaction(ADMIN_SECONDS)


@pytest.mark.integration
def test_offsets_and_transactions_survive_compaction(start_cluster):
    cluster = start_cluster(3)
    configure(cluster.bootstrap)
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    make_topic(cluster.bootstrap, "fencing", 1)
    zombie = transactional(cluster.bootstrap, "fencing")
    transact(zombie)
    successor = transactional(cluster.bootstrap, "fencing")
    transact(successor)
    load = TransactionLoad(cluster.bootstrap, TOPIC, PARTITIONS, WORKERS)
    load.start()
    committers = [Committer(cluster.bootstrap, n) for n in range(COMMITTERS)]
    try:
        for topic in ("__consumer_offsets", "__transaction_state"):
            eventually(
                lambda name=topic: is_compacted(cluster, name),
                f"{topic} shrinks",
                COMPACTION_SECONDS,
            )
        for node in cluster.info["nodes"]:
            cluster.kill(node["id"])
    except BaseException:
        # Do not leave workers running after a failure.
        for worker in load.workers:
            worker.end(kill=True)
        raise
    finally:
        for committer in committers:
            committer.stop.set()
    cluster.restart_stopped()
    for committer in committers:
        committer.end()
        assert committer.acked > 0
        committer.check()
    load.stop()
    assert load.check() > WORKERS
    with pytest.raises(KafkaException) as fenced:
        transact(zombie)
    assert fenced.value.args[0].code() in (KafkaError._FENCED, KafkaError.INVALID_PRODUCER_EPOCH)
    transact(successor)
    transact(transactional(cluster.bootstrap, "fencing"))
    assert not cluster.unexpected_log_lines()
