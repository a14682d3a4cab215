"""Measure a load's rates and CPU time, including the writeback that it causes."""

from __future__ import annotations

import time
from dataclasses import astuple, dataclass
from typing import TYPE_CHECKING

import machine
from systems import cpu_seconds, jit_seconds

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from java_client import JavaClient
    from loads import LoadStats
    from systems import Cluster


@dataclass(frozen=True)
class CpuTimes:
    """CPU seconds. `machine` includes all others, and a process includes its JIT compilation."""

    machine: float = 0
    brokers: float = 0
    brokers_jit: float = 0
    clients: float = 0
    clients_jit: float = 0
    # The benchmark itself and the idle systems.
    unrelated: float = 0

    def __add__(self, other: CpuTimes) -> CpuTimes:
        return CpuTimes(*(a + b for a, b in zip(astuple(self), astuple(other), strict=True)))

    def __sub__(self, other: CpuTimes) -> CpuTimes:
        return CpuTimes(*(a - b for a, b in zip(astuple(self), astuple(other), strict=True)))

    def jit_percent(self) -> float:
        """Return the higher of the brokers' and the clients' shares of JIT compilation."""
        parts = ((self.brokers_jit, self.brokers), (self.clients_jit, self.clients))
        return max(100 * jit / total if total else 0 for jit, total in parts)


@dataclass(frozen=True)
class Cost:
    """What a load took."""

    stats: LoadStats
    sync_seconds: float
    cpu: CpuTimes

    def rate(self) -> dict[str, float]:
        """Return the rate that the client saw: for a producer, the acknowledged rate."""
        return {"mb_s": self.stats["bytes"] / 1e6 / self.stats["seconds"]}

    def produce_rates(self) -> dict[str, float]:
        seconds = self.stats["seconds"] + self.sync_seconds
        return self.rate() | {"synced mb_s": self.stats["bytes"] / 1e6 / seconds}

    def cpu_per_gb(self) -> dict[str, float]:
        cpu = self.cpu
        seconds = {
            "machine": cpu.machine - cpu.clients - cpu.unrelated - cpu.brokers_jit,
            "broker": cpu.brokers - cpu.brokers_jit,
            "client": cpu.clients,
        }
        gigabytes = self.stats["bytes"] / 1e9
        return {f"{name} cpu_s_per_gb": value / gigabytes for name, value in seconds.items()}


def cpu_times(cluster: Cluster, java: JavaClient, running: Collection[Cluster]) -> CpuTimes:
    """Return the CPU time used so far.

    The clients are `java` and the child processes that have exited. All `running` clusters other
    than `cluster` are idle.
    """
    idle = sum(other.cpu_seconds() for other in running if other is not cluster)
    return CpuTimes(
        brokers_jit=cluster.jit_seconds(),
        clients_jit=sum(map(jit_seconds, java.pids)),
        brokers=cluster.cpu_seconds(),
        clients=machine.client_cpu_seconds() + sum(map(cpu_seconds, java.pids)),
        unrelated=time.process_time() + idle,
        machine=machine.busy_seconds(),
    )


def measure(
    load: Callable[[], LoadStats], cluster: Cluster, java: JavaClient, running: Collection[Cluster]
) -> Cost:
    """Run a load that returns its `bytes` and `seconds`, then sync the cluster's file system."""
    # The previous load's writeback would count toward this one.
    machine.sync_file_system(cluster.data_dirs[0])
    before = cpu_times(cluster, java, running)
    stats = load()
    acknowledged = time.monotonic()
    machine.sync_file_system(cluster.data_dirs[0])
    sync_seconds = time.monotonic() - acknowledged
    return Cost(stats, sync_seconds, cpu_times(cluster, java, running) - before)
