"""Broker CPU time and throughput with the raw-protocol client, on one and three nodes."""

from __future__ import annotations

import contextlib
import os
import statistics
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import loads
from machine import client_cpu_seconds, from_page_cache
from raw import LARGE_BATCH, SMALL_BATCH, RawPlan, Results, volume, wait_for_leaders
from systems import Side, running, running_kafka
from workloads import WARM_JIT_FRACTION, Metrics, Plan, Run, consume

if TYPE_CHECKING:
    from collections.abc import Callable

    Workload = Callable[["Round"], None]

PARTITIONS = 12
CONNECTIONS, IN_FLIGHT = 4, 5
PRODUCE_LARGE = "produce 128 KB"
TAIL_BATCHES_PER_SECOND = 50_000_000 // LARGE_BATCH
# Above this share of JIT compilation, a comparison would be unfair to Kafka.
MAX_JIT_PERCENT = 10
EXERCISE_SECONDS = 10
# Kafka would otherwise remove deleted topics a minute later, during another measurement.
PROMPT_DELETION = ("log.segment.delete.delay.ms=500", "log.initial.task.delay.ms=0")
DELETION_SECONDS = 1


@dataclass
class Round:
    """One pass through a workload on one side."""

    run: Run
    megabytes: float
    metrics: Metrics = field(default_factory=dict)
    cpu_seconds: float = 0
    jit_seconds: float = 0

    def topic(self, name: str) -> str:
        topic = self.run.topic(name, PARTITIONS)
        wait_for_leaders(self.run.cluster.bootstrap, topic)
        return topic

    def measure(self, label: str, topic: str, **options: int) -> None:
        """Run a load and record its throughput and CPU time."""
        cluster = self.run.cluster
        # Writeback of the previous load would compete with this one.
        os.sync()
        jit, cpu, client = cluster.jit_seconds(), cluster.cpu_seconds(), client_cpu_seconds()
        stats = loads.raw(cluster.bootstrap, topic, **options)
        jit, cpu = cluster.jit_seconds() - jit, cluster.cpu_seconds() - cpu
        self.cpu_seconds += cpu
        self.jit_seconds += jit
        gigabytes = stats["bytes"] / 1e9
        self.metrics |= {
            f"{label} broker cpu_s_per_gb": (cpu - jit) / gigabytes,
            f"{label} client cpu_s_per_gb": (client_cpu_seconds() - client) / gigabytes,
            f"{label} mb_s": stats["mb_s"],
        }


def one_node(plan: RawPlan) -> Results:
    """Measure produce, fetch and tailing, and compare the produce rate with a bare loop."""
    sides = [side for side in plan.sides if side.name != "kafka_fsync"]
    with contextlib.closing(compare(plan, sides, 1, produce_and_fetch)) as results:
        for side, repetition, metrics in results:
            if side.system != "kafka":
                bare = loads.floor(
                    plan.directory, bytes=LARGE_BATCH, in_flight=CONNECTIONS * IN_FLIGHT, seconds=1
                )["mb_s"]
                metrics["bare loop mb_s"] = bare
                metrics["bare_loop_share"] = metrics[f"{PRODUCE_LARGE} mb_s"] / bare
            yield side, repetition, metrics


def three_nodes(plan: RawPlan) -> Results:
    """Measure replicated produce throughput."""
    return compare(plan, plan.sides, 3, produce)


def consumers(plan: RawPlan) -> Results:
    """Measure the Java and librdkafka consumers on one node that the raw client has warmed up."""
    sides = [side for side in plan.sides if side.name != "kafka_fsync"]
    return compare(plan, sides, 1, consume_with_libraries, warm_up=produce_and_fetch)


def consume_with_libraries(current: Round) -> None:
    cluster = current.run.cluster
    jit, cpu = cluster.jit_seconds(), cluster.cpu_seconds()
    current.metrics = consume(current.run, int(current.megabytes * 1e6))
    current.jit_seconds = cluster.jit_seconds() - jit
    current.cpu_seconds = cluster.cpu_seconds() - cpu


def produce(current: Round) -> None:
    large = volume(current.megabytes, LARGE_BATCH, PARTITIONS)
    topic = current.topic("large")
    current.measure(PRODUCE_LARGE, topic, connections=CONNECTIONS, in_flight=IN_FLIGHT, **large)


def produce_and_fetch(current: Round) -> None:
    large_mb, small_mb = current.megabytes, current.megabytes / 8
    large, small = (
        volume(large_mb, LARGE_BATCH, PARTITIONS),
        volume(small_mb, SMALL_BATCH, PARTITIONS),
    )
    large_topic, small_topic, tail_topic = map(current.topic, ("large", "small", "tail"))
    current.measure(
        PRODUCE_LARGE, large_topic, connections=CONNECTIONS, in_flight=IN_FLIGHT, **large
    )
    current.measure("produce 1 KB", small_topic, connections=200, in_flight=1, **small)
    # This load also displaces the other topics from Headrace's tail caches.
    current.measure(
        "paced tail to 8 readers", tail_topic, connections=1, readers=8,
        rate=TAIL_BATCHES_PER_SECOND, **volume(small_mb, LARGE_BATCH, PARTITIONS),
    )  # fmt: skip
    cluster = current.run.cluster
    with from_page_cache(cluster.data_dirs, cluster.pids, (large_mb + small_mb) * 1e6):
        current.measure("fetch old 128 KB", large_topic, readers=1, replays=4, **large)
        current.measure("fetch old 1 KB", small_topic, readers=1, replays=10, **small)


def compare(
    plan: RawPlan,
    sides: list[Side],
    nodes: int,
    workload: Workload,
    warm_up: Workload | None = None,
) -> Results:
    """Warm up each system, then alternate between the sides."""
    runs: list[Run] = []
    jit_percent: dict[str, list[float]] = {side.name: [] for side in sides}
    with contextlib.ExitStack() as stack:
        for system in dict.fromkeys(side.system for side in sides):
            directory = plan.directory / system
            cluster = stack.enter_context(
                running_kafka(directory, nodes, properties=PROMPT_DELETION)
                if system == "kafka"
                else running(system, directory, nodes)
            )
            system_runs = [Run(cluster, side, Plan()) for side in sides if side.system == system]
            if system == "kafka":
                for rehearsal in filter(None, (warm_up, workload)):
                    warm_up_kafka(plan, system_runs, rehearsal)
            else:
                run_round(system_runs[0], workload, plan.megabytes / 4)
            runs += system_runs
        for repetition in range(plan.repeat):
            for run in reversed(runs) if repetition % 2 else runs:
                metrics = run_round(run, workload, plan.megabytes)
                jit_percent[run.side.name].append(metrics["jit_percent"])
                yield run.side, repetition, metrics
    require_warm(jit_percent)


def require_warm(jit_percent: dict[str, list[float]]) -> None:
    """Raise RuntimeError if a side was still compiling in its median repetition."""
    for side, repetitions in jit_percent.items():
        if (percent := statistics.median(repetitions)) > MAX_JIT_PERCENT:
            raise RuntimeError(
                f"{side} was not warm: JIT compilation used {percent:.0f}% of its CPU time; "
                "raise --warm-up-seconds"
            )


def run_round(run: Run, workload: Workload, megabytes: float) -> Metrics:
    current = Round(run, megabytes)
    workload(current)
    run.clean()
    time.sleep(DELETION_SECONDS)
    return current.metrics | {"jit_percent": 100 * current.jit_seconds / current.cpu_seconds}


def warm_up_kafka(plan: RawPlan, runs: list[Run], workload: Workload) -> None:
    """Rehearse until the JIT compiler is nearly idle or the time limit has passed."""
    deadline = time.monotonic() + plan.warm_up_seconds
    while True:
        for run in runs:
            exercise(run, min(EXERCISE_SECONDS, plan.warm_up_seconds) / len(runs))
        percent = max(run_round(run, workload, plan.megabytes / 4)["jit_percent"] for run in runs)
        plan.log(f"  warming up Kafka: compiling {percent:.0f}%")
        if percent < 100 * WARM_JIT_FRACTION or time.monotonic() > deadline:
            return


def exercise(run: Run, seconds: float) -> None:
    """Send many cheap requests, because the JVM compiles a method after a number of calls."""
    topic, bootstrap = run.topic("warm-up", PARTITIONS), run.cluster.bootstrap
    wait_for_leaders(bootstrap, topic)
    # The replicated workload has no consumers.
    readers = 2 if len(run.cluster.pids) == 1 else 0
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        loads.raw(
            bootstrap, topic, bytes=SMALL_BATCH, batches=100, readers=readers, fetch_bytes=2500
        )
