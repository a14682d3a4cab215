"""An Apache Kafka cluster that is cheap to restart, and random kills of brokers."""

from __future__ import annotations

import contextlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

import peer
from headrace.cli.dev.ports import choose_base_port

from support.clients.records import eventually

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

RECOVERY_SECONDS = 300
JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
PROPERTIES = """auto.create.topics.enable=false
offsets.topic.num.partitions=4
num.network.threads=1
num.io.threads=2
log.cleaner.dedupe.buffer.size=8388608
broker.heartbeat.interval.ms=1000
broker.session.timeout.ms=6000
group.consumer.min.heartbeat.interval.ms=1000
group.consumer.heartbeat.interval.ms=1000
group.consumer.min.session.timeout.ms=20000
group.consumer.session.timeout.ms=20000
"""


@dataclass
class SmallKafka(peer.KafkaPeer):
    start_timeout_seconds: int = RECOVERY_SECONDS
    own_sessions: bool = True

    def properties(self, position: int) -> str:
        return super().properties(position) + PROPERTIES

    def _java(self, *args: str) -> list[str]:
        return ["java", *JVM, "-cp", f"{self.libs}/*", *args]

    def kill(self, position: int) -> None:
        self.processes[position].kill()
        self.processes[position].wait()

    def restart_stopped(self) -> None:
        for position, process in enumerate(self.processes):
            if process.poll() is not None:
                self.processes[position] = self._spawn(position)
        self._wait()


@contextlib.contextmanager
def running_kafka(directory: Path, nodes: int) -> Iterator[SmallKafka]:
    base_port = choose_base_port(directory, nodes)
    kafka = SmallKafka(directory, peer.assemble(peer.cache_dir()), nodes, base_port, "256m")
    try:
        kafka.start()
        yield kafka
    finally:
        for position in range(len(kafka.processes)):
            kafka.kill(position)


def wait_until_in_sync(bootstrap: str) -> None:
    """Wait until every partition has a leader and all of its replicas are in sync."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})

    def in_sync() -> bool:
        try:
            topics = admin.list_topics(timeout=5).topics.values()
        except KafkaException:
            return False
        partitions = [p for topic in topics for p in topic.partitions.values()]
        return all(p.leader >= 0 and len(p.isrs) == len(p.replicas) for p in partitions)

    eventually(in_sync, f"the replicas of {bootstrap} are in sync", RECOVERY_SECONDS, 0.5)


@contextlib.contextmanager
def random_kills(clusters: dict, rng: random.Random, log: Callable[[str], None]) -> Iterator[None]:
    """Keep killing and restarting one node at a time in each cluster, at least once in each.

    On exit, waits until the clusters have recovered.
    """
    stop = threading.Event()

    def kill_loop(name: str, rng: random.Random) -> None:
        cluster = clusters[name]
        stop.wait(rng.uniform(0, 3))
        while True:
            node = rng.randrange(3)
            log(f"killing {name} node {node}")
            cluster.kill(node)
            stop.wait(rng.uniform(1, 4))
            cluster.restart_stopped()
            wait_until_in_sync(cluster.bootstrap)
            log(f"{name} has recovered")
            if stop.wait(rng.uniform(4, 12)):
                return

    with ThreadPoolExecutor(2) as pool:
        loops = [pool.submit(kill_loop, name, random.Random(rng.random())) for name in clusters]
        try:
            yield
        finally:
            stop.set()
        for loop in loops:
            loop.result()
