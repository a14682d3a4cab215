"""Benchmark workloads. Each runs on one side of a comparison and returns its metrics.

Metric names end in their unit. Higher is better for rates and shares, and lower for the rest.
"""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import cost
import loads
import stalls
from java_client import JavaClient
from machine import evict_page_cache
from systems import Cluster, Side, kill

if TYPE_CHECKING:
    from collections.abc import Callable

MORE_IS_BETTER = ("mb_s", "records_s", "transactions_s", "_share")
Metrics = dict[str, float]
# (quantile, milliseconds) points by metric.
Curves = dict[str, list[tuple[float, float]]]
STEP_RECORDS = 20_000
# The limit per producer. Without one, client-side queueing would dominate latency.
IN_FLIGHT = 100
SMALL = {"bytes": 100, "linger_ms": 0, "producers": 20, "in_flight": IN_FLIGHT}
# JIT compilation initially takes half of a JVM's CPU time. Three brokers on two cores went from 7
# MB/s in the first round to 46 MB/s in the ninth, so earlier results would measure the compiler.
WARM_JIT_FRACTION = 0.04
WARM_GAIN = 1.1
WARM_WINDOW = 3
MAX_WARM_ROUNDS = 40
# Small enough for three replicas to fit in the page cache.
BACKLOG_BYTES = 3_000_000_000
JAVA_PRODUCER = {"acks": "all", "linger.ms": "5", "batch.size": "131072"}


@dataclass
class Plan:
    """Workload parameters and calibration results."""

    seconds: float = 10
    warm_seconds: float = 3
    record_bytes: int = 1024
    partitions: tuple[int, ...] = (1, 64)
    loads: tuple[int, ...] = (10, 30, 60, 90)
    # The records per second that both sides sustain, by pair name.
    sustained: dict[str, float] = field(default_factory=dict)
    java: JavaClient = field(default_factory=JavaClient)
    # They all keep running while one is measured.
    clusters: list[Cluster] = field(default_factory=list)


@dataclass
class Run:
    """The state of one workload run on one side."""

    cluster: Cluster
    side: Side
    plan: Plan
    curves: Curves = field(default_factory=dict)
    topics: list[str] = field(default_factory=list)

    def topic(self, name: str, partitions: int, **config: str) -> str:
        """Create a topic with this side's configuration; `clean` deletes it."""
        full_name = f"{name}-{self.side.name}"
        self.cluster.create(full_name, partitions, {**self.side.topic, **config})
        self.topics.append(full_name)
        return full_name

    def load(self, mode: str, topic: str, **options: float) -> loads.LoadStats:
        """Run a load, using the plan's record size by default."""
        options.setdefault("bytes", self.plan.record_bytes)
        return loads.run(mode, self.cluster.bootstrap, topic, **options)

    def write(self, topic: str, **options: float) -> loads.LoadStats:
        """Produce at maximum throughput for the planned duration."""
        plan = self.plan
        options = {"seconds": plan.seconds, "warm_seconds": plan.warm_seconds, **options}
        return self.load("write", topic, **options)

    def measure(self, load: Callable[[], loads.LoadStats]) -> cost.Cost:
        return cost.measure(load, self.cluster, self.plan.java, self.plan.clusters)

    def costed_write(self, topic: str, **options: float) -> Metrics:
        """Like `write`, but return the throughput and the resources that it took."""
        # The CPU time and the final sync include the warm-up, so the bytes must too.
        seconds = self.plan.seconds + options.setdefault("warm_seconds", self.plan.warm_seconds)

        def load() -> loads.LoadStats:
            rate = self.write(topic, **options)["mb_s"] * 1e6
            return {"bytes": rate * seconds, "seconds": seconds}

        with self.cluster.sampled() as usage:
            result = self.measure(load)
        return result.produce_rates() | result.cpu_per_gb() | {"rss_mib": usage["rss_mib"]}

    def open(self, topic: str, rate: float, **options: float) -> loads.LoadStats:
        """Produce at a fixed rate for the planned duration."""
        plan = self.plan
        options = {"seconds": plan.seconds, "warm_seconds": plan.warm_seconds, **options}
        return self.load("open", topic, rate=rate, **options)

    def latencies(self, metric: str, stats: Any) -> Metrics:
        """Return a histogram's percentiles as metrics, and save its curve."""
        self.curves[metric] = stats["curve"]
        return {f"{metric} {name}_ms": value for name, value in stats["ms"].items()}

    def clean(self) -> None:
        """Evict the workload's topics from the page cache and delete them."""
        evict_page_cache(self.cluster.data_dirs)
        while self.topics:
            self.cluster.delete(self.topics.pop())


def throughput(run: Run) -> Metrics:
    """Measure maximum throughput with 1 KB records, and the memory and CPU it takes."""
    metrics: Metrics = {}
    for partitions in run.plan.partitions:
        topic = run.topic(f"a{partitions}", partitions)
        # The first writes to many partitions are slow.
        longer = {"warm_seconds": 10.0} if partitions >= MANY_PARTITIONS else {}
        stats = run.costed_write(topic, **longer)
        label = f"{partitions} partitions"
        metrics |= {f"{label} {name}": value for name, value in stats.items()}
        if partitions == LADDER_PARTITIONS:
            records = stats["mb_s"] * 1e6 * run.plan.seconds / run.plan.record_bytes
            metrics |= java(run, topic, int(records))
        run.clean()
    return metrics


LADDER_PARTITIONS = 64
MANY_PARTITIONS = 1000


def java(run: Run, topic: str, records: int) -> Metrics:
    """Measure the Java producer's throughput."""
    client, records = run.plan.java, max(records, STEP_RECORDS)
    result = run.measure(
        lambda: client.produce(run.cluster.bootstrap, topic, records, JAVA_PRODUCER)
    )
    return {f"java produce {name}": rate for name, rate in result.produce_rates().items()}


def one_producer(run: Run) -> Metrics:
    """Measure one producer's throughput with few partitions, by record size."""
    metrics: Metrics = {}
    for partitions, size in ((1, 100), (1, 1024), (1, 100_000), (10, 1024)):
        stats = run.costed_write(run.topic(f"o{partitions}-{size}", partitions), bytes=size)
        metrics |= {f"{partitions} partitions {size} bytes {name}": stats[name] for name in stats}
        run.clean()
    return metrics


def idle_partitions(run: Run) -> Metrics:
    """Measure the brokers' CPU time while a Java consumer follows one of 1,000 partitions."""
    topic, rate = run.topic("i", MANY_PARTITIONS), 200
    seconds = run.plan.seconds * 4
    # A single key sends every record to the same partition.
    producer = loads.start(
        *("open", run.cluster.bootstrap, topic),
        bytes=run.plan.record_bytes, rate=rate, keys=1, linger_ms=0,
        seconds=seconds, warm_seconds=run.plan.warm_seconds,
    )  # fmt: skip
    time.sleep(run.plan.warm_seconds)
    # Creating the topic wrote one record to each partition.
    records = MANY_PARTITIONS + int(rate * (run.plan.warm_seconds + seconds - 1))
    started = time.monotonic()
    with run.cluster.sampled() as usage:
        run.plan.java.consume(run.cluster.bootstrap, topic, records)
    elapsed = time.monotonic() - started
    loads.result(producer)
    return {"cpu_percent": usage["cpu_s"] / elapsed * 100}


def ladder(run: Run) -> Metrics:
    """Measure open-loop latency at several fractions of the slower side's throughput."""
    metrics: Metrics = {}
    topic = run.topic("b", LADDER_PARTITIONS)
    for pair, sustained in run.plan.sustained.items():
        if run.side.name not in pair.split("/"):
            continue
        for percent in run.plan.loads:
            stats = run.open(topic, sustained * percent / 100, groups=1)
            label = f"{percent}% of {pair}"
            metrics |= run.latencies(f"{label} ack", stats["latency"])
            metrics |= run.latencies(f"{label} end to end", stats["end_to_end"])
    return metrics


def small(run: Run) -> Metrics:
    """Measure 20 producers of 100-byte records without linger."""
    topic = run.topic("c", 12)
    stats = run.write(topic, **SMALL)
    metrics = {"records_s": stats["records_s"]}
    return metrics | run.latencies("ack", stats["latency"])


def catch_up(run: Run) -> Metrics:
    """Consume a backlog from disk while producing."""
    topic = run.topic("d", 12)
    stats = run.write(topic, seconds=run.plan.seconds * 2, warm_seconds=0)
    backlog = int(stats["records"])
    evict_page_cache(run.cluster.data_dirs)
    rate = STEP_RECORDS / 4
    steady = loads.start(
        *("open", run.cluster.bootstrap, topic),
        bytes=run.plan.record_bytes, rate=rate, seconds=run.plan.seconds, linger_ms=0,
    )  # fmt: skip
    read = run.load("read", topic, records=backlog)
    metrics = {"read mb_s": read["mb_s"]}
    return metrics | run.latencies("ack meanwhile", loads.result(steady)["latency"])


def fan_out(run: Run) -> Metrics:
    """Measure end-to-end latency with one to eight consumer groups."""
    metrics: Metrics = {}
    topic = run.topic("e", 12)
    for groups in (1, 2, 4, 8):
        stats = run.open(topic, 2000, groups=groups, linger_ms=0)
        metrics |= run.latencies(f"{groups} groups end to end", stats["end_to_end"])
    return metrics


def transactions(run: Run) -> Metrics:
    """Run sequential transactions of ten records."""
    topic = run.topic("f", 12)
    stats = run.load(
        "transactions", topic, seconds=run.plan.seconds, warm_seconds=run.plan.warm_seconds,
        linger_ms=0,
    )  # fmt: skip
    metrics = {"transactions_s": stats["transactions_s"]}
    return metrics | run.latencies("commit", stats["latency"])


def failover_gap_ms(run: Run) -> float:
    """Kill a partition's leader and return the longest gap between acknowledgments.

    The node is not restarted.
    """
    topic = run.topic("g", 1)
    process = loads.start(
        *("open", run.cluster.bootstrap, topic),
        bytes=run.plan.record_bytes, rate=500, seconds=40, linger_ms=0,
    )  # fmt: skip
    time.sleep(10)
    kill(run.cluster.pids[run.cluster.leader_of(topic)])
    gap_ms: float = loads.result(process)["longest_pause_ms"]
    return gap_ms


def many_producers(run: Run) -> Metrics:
    """Measure 50 producers of small keyed batches."""
    topic = run.topic("k", 24)
    stats = run.write(topic, producers=50, keys=10_000, bytes=200, linger_ms=1, in_flight=IN_FLIGHT)
    metrics = {"records_s": stats["records_s"]}
    return metrics | run.latencies("ack", stats["latency"])


def retention(run: Run) -> Metrics:
    """Measure produce latency while retention deletes segments."""
    small_segments = {"segment.bytes": str(4 << 20), "retention.bytes": str(8 << 20)}
    topic = run.topic("r", 12, **small_segments)
    stats = run.open(topic, STEP_RECORDS / 4, seconds=run.plan.seconds * 2, linger_ms=5)
    return run.latencies("ack", stats["latency"])


def partitions_5000(run: Run) -> Metrics:
    """Measure the creation time and idle cost of 5,000 partitions."""
    started = time.monotonic()
    run.topic("j", 5000)
    metrics = {"create_seconds": time.monotonic() - started}
    # Let the new partitions settle.
    time.sleep(30)
    with run.cluster.sampled() as usage:
        time.sleep(20)
    nodes = len(run.cluster.pids)
    metrics["idle rss_mib"] = usage["rss_mib"]
    metrics["idle cpu_percent_a_node"] = usage["cpu_s"] / 20 / nodes * 100
    return metrics


def growth(run: Run) -> Metrics:
    """Measure how throughput and p99 scale with partitions, connections and record size."""
    metrics: Metrics = {}

    def point(label: str, topic: str, **options: float) -> None:
        stats = run.write(topic, **options)
        metrics[f"{label} mb_s"] = stats["mb_s"]
        metrics[f"{label} p99_ms"] = stats["latency"]["ms"]["p99"]

    for count in (1, 10, 100, 1000):
        point(f"partitions={count}", run.topic(f"lp{count}", count))
        run.clean()
    topic = run.topic("l", 12)
    for count in (1, 4, 16, 64):
        point(f"connections={count}", topic, producers=count, in_flight=IN_FLIGHT)
    for size in (100, 1000, 10_000, 100_000):
        point(f"record_bytes={size}", topic, bytes=size)
    return metrics


def endurance(run: Run) -> Metrics:
    """Produce at a steady rate for 20 minutes."""
    topic = run.topic("z", 12, **{"retention.bytes": str(128 << 20)})
    with stalls.counted(run.cluster.metrics_urls) as causes:
        stats = run.open(topic, 2000, seconds=1200, linger_ms=0, groups=1)
    return run.latencies("ack", stats["latency"]) | causes | {"end rss_mib": run.cluster.rss_mib()}


def backlog(run: Run) -> Metrics:
    """Consume a backlog of several GB while producing."""
    topic = run.topic("y", 12)
    records = BACKLOG_BYTES // run.plan.record_bytes
    run.write(topic, records=records, seconds=600, warm_seconds=0)
    evict_page_cache(run.cluster.data_dirs)
    steady = loads.start(
        *("open", run.cluster.bootstrap, topic),
        bytes=run.plan.record_bytes, rate=2000, seconds=60, linger_ms=0,
    )  # fmt: skip
    read = run.load("read", topic, records=records)
    metrics = {"read mb_s": read["mb_s"]}
    return metrics | run.latencies("ack meanwhile", loads.result(steady)["latency"])


# In execution order.
STANDARD: dict[str, Callable[[Run], Metrics]] = {
    "throughput": throughput,
    "one_producer": one_producer,
    "idle_partitions": idle_partitions,
    "ladder": ladder,
    "small": small,
    "catch_up": catch_up,
    "fan_out": fan_out,
    "transactions": transactions,
    "many_producers": many_producers,
    "retention": retention,
}
LONG: dict[str, Callable[[Run], Metrics]] = {
    "partitions_5000": partitions_5000,
    "growth": growth,
    "backlog": backlog,
    "endurance": endurance,
}
# Workloads that do not depend on topic configuration run once per system.
ONCE_PER_SYSTEM = {"partitions_5000"}


@dataclass(frozen=True)
class Round:
    """The result of one warm-up round."""

    records_s: float
    # The fraction of CPU time spent on JIT compilation.
    compiling: float


def warm_up(cluster: Cluster, plan: Plan, log: Callable[[str], None]) -> float:
    """Run loads until performance is stable; return the last round's records per second."""
    cluster.create("warm-up", LADDER_PARTITIONS, {})
    rounds: list[Round] = []
    while len(rounds) < MAX_WARM_ROUNDS and still_warming(rounds):
        compiling, cpu_before = cluster.jit_seconds(), cluster.cpu_seconds()
        stats = loads.run(
            *("write", cluster.bootstrap, "warm-up"),
            bytes=plan.record_bytes, seconds=6, warm_seconds=1,
        )  # fmt: skip
        loads.run(
            *("open", cluster.bootstrap, "warm-up"),
            bytes=plan.record_bytes, rate=2000, seconds=3, warm_seconds=1, groups=1, linger_ms=0,
        )  # fmt: skip
        compiling = cluster.jit_seconds() - compiling
        rounds.append(Round(stats["records_s"], compiling / (cluster.cpu_seconds() - cpu_before)))
        log(f"  {stats['records_s']:.0f} records/s, compiling {rounds[-1].compiling:.0%}")
        evict_page_cache(cluster.data_dirs)
    loads.run(
        *("write", cluster.bootstrap, "warm-up"),
        bytes=100, linger_ms=0, producers=10, in_flight=IN_FLIGHT, seconds=4, warm_seconds=1,
    )  # fmt: skip
    cluster.delete("warm-up")
    return rounds[-1].records_s


def still_warming(rounds: list[Round]) -> bool:
    """Return whether the JIT is still busy or recent rounds were over 10% faster than before."""
    if len(rounds) <= WARM_WINDOW or rounds[-1].compiling > WARM_JIT_FRACTION:
        return True
    speeds = [result.records_s for result in rounds]
    return max(speeds[-WARM_WINDOW:]) > WARM_GAIN * max(speeds[:-WARM_WINDOW])


def calibrate(cluster: Cluster, side: Side, plan: Plan) -> float:
    """Return a side's maximum records per second."""
    run = Run(cluster, side, plan)
    rate: float = run.write(run.topic("calibration", LADDER_PARTITIONS))["records_s"]
    run.clean()
    return rate
