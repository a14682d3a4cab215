"""Workloads that measure the brokers' own limits, mostly with the raw-protocol client."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

import loads
from java_client import RECORD_BYTES
from machine import expire_verification, from_disk, from_page_cache
from raw import LARGE_BATCH, SMALL_BATCH, volume
from rounds import Comparison, Round

if TYPE_CHECKING:
    from cost import Cost
    from loads import LoadStats
    from workloads import Metrics


@dataclass(frozen=True)
class Shape:
    """How a producer spreads its batches over partitions, requests and connections."""

    label: str
    batch_bytes: int
    partitions: int
    # The data to produce, as a share of the round's megabytes.
    share: float
    per_request: int = 1
    # To all leaders together.
    connections: int | None = None
    in_flight: int = 5

    def options(self, megabytes: float, nodes: int = 1) -> dict[str, int]:
        return volume(megabytes * self.share, self.batch_bytes, self.partitions) | {
            "per_request": self.per_request,
            "connections": math.ceil(self.connections / nodes) if self.connections else 4,
            "in_flight": self.in_flight,
        }


LARGE = Shape("128 KB", LARGE_BATCH, 16, 1)
MEDIUM = Shape("16 KB", 16 << 10, 64, 1, per_request=16)
ONE_NODE = (
    LARGE,
    MEDIUM,
    Shape("1 KB 1000 partitions", SMALL_BATCH, 1000, 1 / 3, per_request=64),
    Shape("1 KB 200 connections", SMALL_BATCH, 16, 1 / 8, connections=200, in_flight=1),
)
THREE_NODES = (
    Shape("128 KB", LARGE_BATCH, 12, 1 / 2),
    Shape("16 KB", 16 << 10, 48, 1 / 2, per_request=16),
    Shape("1 KB 200 connections", SMALL_BATCH, 12, 1 / 16, connections=200, in_flight=1),
)
FETCH_LARGE = Shape("128 KB", LARGE_BATCH, 12, 1)
FETCH_SMALL = Shape("1 KB", SMALL_BATCH, 12, 1 / 4, per_request=12)
# A cached pass is too short for the 10 ms resolution of the machine's CPU time.
PASSES = 4
TAIL_BATCHES_PER_SECOND = 50_000_000 // LARGE_BATCH
# Several times what a Headrace node keeps in its own memory.
DISPLACING_MEGABYTES = 100
# The share of the round's megabytes that a load on the cloud volume has.
CLOUD_SHARE = 0.4
RECORDS_PER_TRANSACTION = 4000


def prefixed(label: str, metrics: Metrics) -> Metrics:
    return {f"{label} {name}": value for name, value in metrics.items()}


def produce(current: Round, shape: Shape, megabytes: float) -> Cost:
    """Produce to a new topic until the data or the time is used up."""
    topic, nodes = current.topic(shape.partitions), len(current.cluster.pids)
    # The first writes to a partition open files and allocate buffers.
    current.raw(topic, seconds=current.seconds / 10, **shape.options(megabytes / 10, nodes))
    options = shape.options(megabytes, nodes)
    result = current.measure(lambda: current.raw(topic, seconds=current.seconds, **options))
    current.clean()
    return result


def produce_all(current: Round, *shapes: Shape) -> Metrics:
    metrics: Metrics = {}
    for shape in shapes:
        result = produce(current, shape, current.megabytes)
        metrics |= prefixed(f"produce {shape.label}", result.produce_rates() | result.cpu_per_gb())
    return metrics


@dataclass(frozen=True)
class Backlog:
    """A topic whose batches the raw client has produced, and fetches again."""

    current: Round
    topic: str
    options: dict[str, int]
    bytes: int

    @classmethod
    def produce(cls, current: Round, shape: Shape, megabytes: float) -> Backlog:
        topic, options = current.topic(shape.partitions), shape.options(megabytes)
        size = current.raw(topic, **options)["bytes"]
        # Otherwise Headrace would serve the newest batches from its tail caches.
        current.raw(current.topic(LARGE.partitions), **LARGE.options(DISPLACING_MEGABYTES))
        return cls(current, topic, options, size)

    def fetch(self, passes: int = 1) -> LoadStats:
        return self.current.raw(self.topic, readers=1, replays=passes, **self.options)

    def fetch_unverified(self) -> LoadStats:
        seconds = 0
        for _ in range(PASSES):
            expire_verification(self.current.cluster.data_dirs)
            seconds += self.fetch()["seconds"]
        return {"bytes": PASSES * self.bytes, "seconds": seconds}

    def cached(self, *, verified: bool = True) -> Cost:
        cluster = self.current.cluster
        with from_page_cache(cluster.data_dirs, cluster.pids, PASSES * self.bytes):
            # Verifies whatever was evicted before it was pinned.
            self.fetch()
            return self.current.measure(
                (lambda: self.fetch(PASSES)) if verified else self.fetch_unverified
            )

    def cold(self) -> Cost:
        cluster = self.current.cluster
        with from_disk(cluster.data_dirs, cluster.pids, self.bytes):
            return self.current.measure(self.fetch)


def read_metrics(results: dict[str, Cost]) -> Metrics:
    metrics: Metrics = {}
    for label, result in results.items():
        metrics |= prefixed(label, result.rate() | result.cpu_per_gb())
    return metrics


def fetch(current: Round) -> Metrics:
    """Fetch from the page cache, from the disk and at the log end."""
    large = Backlog.produce(current, FETCH_LARGE, current.megabytes)
    results = {
        "cached 128 KB": large.cached(),
        "unverified 128 KB": large.cached(verified=False),
        "from disk 128 KB": large.cold(),
    }
    current.clean()
    results["cached 1 KB"] = Backlog.produce(current, FETCH_SMALL, current.megabytes).cached()
    current.clean()
    topic = current.topic(FETCH_LARGE.partitions)
    tail = volume(current.megabytes / 8, LARGE_BATCH, FETCH_LARGE.partitions)
    results["paced tail to 8 readers"] = current.measure(
        lambda: current.raw(topic, connections=1, readers=8, rate=TAIL_BATCHES_PER_SECOND, **tail)
    )
    return read_metrics(results)


def tls(current: Round) -> Metrics:
    """Produce and fetch large batches."""
    metrics = produce_all(current, LARGE)
    backlog = Backlog.produce(current, FETCH_LARGE, current.megabytes / 2)
    return metrics | read_metrics({"fetch cached 128 KB": backlog.cached()})


def consumers(current: Round) -> Metrics:
    """Consume from the page cache with the Java and librdkafka consumers."""
    backlog, cluster = Backlog.produce(current, FETCH_LARGE, current.megabytes), current.cluster
    # The raw client's records take 1 KB each.
    records, topic = backlog.bytes // 1024, backlog.topic
    clients = {
        "java": lambda: current.java.consume(cluster.bootstrap, topic, records),
        "librdkafka": lambda: loads.run("read", cluster.bootstrap, topic, records=records),
    }
    with from_page_cache(cluster.data_dirs, cluster.pids, len(clients) * backlog.bytes):
        backlog.fetch()
        return read_metrics({name: current.measure(read) for name, read in clients.items()})


def paced(current: Round, partitions: int, per_request: int, rate: int) -> Metrics:
    """Measure the latency of `rate` requests per second, each with batches of 1 KB."""
    topic = current.topic(partitions)

    def load(seconds: float) -> LoadStats:
        batches = math.ceil(seconds * rate * per_request / partitions)
        return current.raw(
            topic, bytes=SMALL_BATCH, batches=batches, per_request=per_request, rate=rate,
            connections=16,
        )  # fmt: skip

    load(current.seconds / 10)
    latency = current.measure(lambda: load(current.seconds)).stats["latency"]["ms"]
    current.clean()
    return {
        "paced p50_ms": latency["p50"],
        "paced p99_ms": latency["p99"],
        "paced p50 to disk write_ratio": latency["p50"] / current.comparison.volume_latency_ms,
    }


def spread_over_shards(current: Round) -> Metrics:
    """Measure the latency at 8 MB/s of requests that each reach many partitions."""
    return paced(current, partitions=64, per_request=16, rate=500)


def cloud(current: Round) -> Metrics:
    """Measure rates and latency. The machine's CPU time would include the simulated volume."""
    megabytes = current.megabytes * CLOUD_SHARE
    metrics: Metrics = {}
    for shape in (LARGE, MEDIUM):
        rates = produce(current, shape, megabytes).produce_rates()
        metrics |= prefixed(f"produce {shape.label}", rates)
    rate = Backlog.produce(current, FETCH_LARGE, megabytes).cold().rate()
    current.clean()
    metrics |= prefixed("fetch from disk 128 KB", rate)
    # Kafka with fsync cannot sustain the paced load, which would measure only its queue.
    return metrics if current.side.name == "kafka_fsync" else metrics | spread_over_shards(current)


def transactions(current: Round) -> Metrics:
    """Measure a Java producer with its defaults, with and without transactions, and latency."""
    records = math.ceil(current.megabytes * CLOUD_SHARE * 1e6 / RECORD_BYTES)

    def rates(properties: dict[str, str]) -> Metrics:
        topic = current.topic(LARGE.partitions)
        result = current.measure(
            lambda: current.java.produce(
                current.cluster.bootstrap, topic, records, properties,
                chunk=RECORDS_PER_TRANSACTION, seconds=current.seconds,
            )
        )  # fmt: skip
        current.clean()
        return result.produce_rates()

    idempotent, transactional = rates({}), rates({"transactional.id": "bench"})
    return {
        **prefixed("idempotent", idempotent),
        **prefixed("transactional", transactional),
        "transactional to idempotent_share": transactional["mb_s"] / idempotent["mb_s"],
        **paced(current, partitions=16, per_request=1, rate=1000),
    }


# Sixteen journals of the default size would take 4 GiB of the volume, and so of memory.
SIXTEEN_SHARDS = {"headrace.shards": "16", "headrace.journal_bytes": str(16 << 20)}
COMPARISONS = {
    "one_node": Comparison(lambda current: produce_all(current, *ONE_NODE)),
    "three_nodes": Comparison(lambda current: produce_all(current, *THREE_NODES), nodes=3),
    "fetch": Comparison(fetch, with_fsync=False),
    "consumers": Comparison(consumers, with_fsync=False),
    "tls": Comparison(tls, tls=True),
    "cloud": Comparison(cloud, volume_latency_ms=1),
    "cloud_16_shards": Comparison(
        spread_over_shards, volume_latency_ms=1, with_fsync=False, headrace=SIXTEEN_SHARDS
    ),
    "cloud_4_ms": Comparison(transactions, volume_latency_ms=4, with_fsync=False),
}
