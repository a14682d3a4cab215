"""Start and warm up the systems of a workload, and let the sides take turns at it."""

from __future__ import annotations

import contextlib
import os
import statistics
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import cloud_volume
import cost
import encryption
import loads
from java_client import JavaClient
from raw import SMALL_BATCH, RawPlan, Results, wait_for, wait_for_leaders
from systems import BASE_PORTS, Cluster, Side, running
from workloads import WARM_JIT_FRACTION, Metrics

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

# Above this share of JIT compilation, a comparison would be unfair to Kafka.
MAX_JIT_PERCENT = 10
# The size of Kafka's rehearsals, relative to a measured round.
REHEARSAL_SCALE = 1 / 4
EXERCISE_SECONDS, EXERCISE_PARTITIONS, MAX_EXERCISE_LOADS = 10, 12, 200
# A system's space on the volume without topics. Headrace needs most, for journals and a reserve.
SYSTEM_MIB = 1024


@dataclass(frozen=True)
class Comparison:
    """A workload and the nodes that it needs."""

    workload: Callable[[Round], Metrics]
    nodes: int = 1
    # Whether Kafka with fsync takes part.
    with_fsync: bool = True
    tls: bool = False
    # If not 0, the nodes use a simulated cloud volume with this latency.
    volume_latency_ms: int = 0
    # Settings of the Headrace nodes.
    headrace: dict[str, str] = field(default_factory=dict)

    def __call__(self, plan: RawPlan) -> Results:
        """Warm up each system, then alternate between the sides."""
        sides = [side for side in plan.sides if self.with_fsync or side.name != "kafka_fsync"]
        systems = list(dict.fromkeys(side.system for side in sides))
        jit_percent: dict[str, list[float]] = {side.name: [] for side in sides}
        with contextlib.ExitStack() as stack:
            directory = plan.directory
            if self.volume_latency_ms:
                mib = SYSTEM_MIB * len(systems) + plan.megabytes
                volume = cloud_volume.mounted(directory, mib, self.volume_latency_ms)
                directory = stack.enter_context(volume)
            if self.tls:
                encryption.write_certificate(plan.directory)
            bed = Testbed(self, plan, stack.enter_context(contextlib.closing(JavaClient())))
            for system in systems:
                settings = self.settings(system, plan.directory)
                cluster = running(system, directory / system, self.nodes, settings=settings)
                bed.clusters[system] = stack.enter_context(cluster)
                bed.warm_up([side for side in sides if side.system == system])
            for repetition in range(plan.repeat):
                for side in reversed(sides) if repetition % 2 else sides:
                    metrics = Round(bed, side).run()
                    jit_percent[side.name].append(metrics["jit_percent"])
                    yield side, repetition, metrics
        require_warm(jit_percent)

    def settings(self, system: str, certificates: Path) -> dict[str, str]:
        is_kafka = system == "kafka"
        listener = encryption.kafka_settings if is_kafka else encryption.headrace_settings
        tls = listener(certificates, BASE_PORTS[system]) if self.tls else {}
        return tls if is_kafka else self.headrace | tls


@dataclass
class Testbed:
    """The running processes of a comparison."""

    comparison: Comparison
    plan: RawPlan
    java: JavaClient
    clusters: dict[str, Cluster] = field(default_factory=dict)

    def warm_up(self, sides: list[Side]) -> None:
        """Rehearse on a system until the JIT compilers are nearly idle or the time is up."""
        system, deadline = sides[0].system, time.monotonic() + self.plan.warm_up_seconds
        while True:
            percent = 0.0
            for side in sides:
                # Headrace needs a full round to allocate its journal files.
                scale = REHEARSAL_SCALE if system == "kafka" else 1
                if system == "kafka":
                    seconds = min(EXERCISE_SECONDS, self.plan.warm_up_seconds) / len(sides)
                    Round(self, side).exercise(seconds)
                percent = max(percent, Round(self, side, scale).run()["jit_percent"])
            self.plan.log(f"  warming up {system}: compiling {percent:.0f}%")
            if percent < 100 * WARM_JIT_FRACTION or time.monotonic() > deadline:
                return


class Round:
    """One pass through a workload on one side."""

    def __init__(self, bed: Testbed, side: Side, scale: float = 1) -> None:
        self.bed, self.side = bed, side
        self.comparison, self.java = bed.comparison, bed.java
        self.cluster = bed.clusters[side.system]
        self.megabytes, self.seconds = bed.plan.megabytes * scale, bed.plan.seconds * scale
        self.cpu = cost.CpuTimes()
        # Partition counts, by topic.
        self.topics: dict[str, int] = {}

    def run(self) -> Metrics:
        metrics = self.comparison.workload(self)
        self.clean()
        return metrics | {"jit_percent": self.cpu.jit_percent()}

    def topic(self, partitions: int) -> str:
        """Create a topic with this side's configuration; `clean` deletes it."""
        # With a reused name, a client could get the metadata of the deleted topic.
        topic = f"{self.side.name}-{time.monotonic_ns()}"
        self.cluster.create(topic, partitions, self.side.topic)
        self.topics[topic] = partitions
        wait_for_leaders(self.cluster.bootstrap, topic)
        return topic

    def raw(self, topic: str, **options: float) -> loads.LoadStats:
        """Run the raw-protocol client, with TLS if the comparison uses it."""
        if not self.comparison.tls:
            return loads.raw(self.cluster.bootstrap, topic, **options)
        address = encryption.address(BASE_PORTS[self.side.system])
        return loads.raw(address, topic, ca=self.bed.plan.directory / "ca.crt", **options)

    def measure(self, load: Callable[[], loads.LoadStats]) -> cost.Cost:
        result = cost.measure(load, self.cluster, self.java, self.bed.clusters.values())
        self.cpu += result.cpu
        return result

    def clean(self) -> None:
        """Delete the topics, and wait until the nodes have removed their directories."""

        def directories() -> int:
            return sum(1 for root in self.cluster.data_dirs for _ in os.walk(root))

        remaining = directories() - sum(self.topics.values()) * len(self.cluster.pids)
        while self.topics:
            self.cluster.delete(self.topics.popitem()[0])
        wait_for("the removal of deleted topics", lambda: directories() <= remaining)

    def exercise(self, seconds: float) -> None:
        """Send many cheap requests, because the JVM compiles a method after a number of calls."""
        topic, deadline = self.topic(EXERCISE_PARTITIONS), time.monotonic() + seconds
        # The replicated workload has no consumers.
        readers = 2 if self.comparison.nodes == 1 else 0
        for count in range(MAX_EXERCISE_LOADS):
            self.raw(
                topic, bytes=SMALL_BATCH, batches=100, per_request=1 + count % 2, readers=readers,
                fetch_bytes=2500,
            )  # fmt: skip
            if time.monotonic() > deadline:
                break
        self.clean()


def require_warm(jit_percent: dict[str, list[float]]) -> None:
    """Raise RuntimeError if a side was still compiling in its median repetition."""
    for side, repetitions in jit_percent.items():
        if (percent := statistics.median(repetitions)) > MAX_JIT_PERCENT:
            raise RuntimeError(
                f"{side} was not warm: JIT compilation used {percent:.0f}% of the CPU time of its "
                "brokers or its client; for a raw-protocol workload, raise --warm-up-seconds"
            )
