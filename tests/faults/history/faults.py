"""Random crashes and pauses of a dev cluster's nodes."""

from __future__ import annotations

import os
import signal
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator
    from random import Random

    from support.nodes.devcluster import DevCluster

# The kind of each fault in a round, and the number of nodes that it affects.
ROUND = [("kill", 1), ("kill", 2), ("kill", 3), ("pause", 1), ("pause", 1), ("pause", 2)]


@dataclass
class Fault:
    kind: str
    nodes: list[int]
    delay_seconds: float
    seconds: float

    def inject(self, cluster: DevCluster) -> None:
        """Inject the fault, and return when all nodes are running again."""
        if self.kind == "kill":
            for node in self.nodes:
                cluster.kill(node)
            time.sleep(self.seconds)
            cluster.restart_stopped()
            return
        pids = [cluster.node(node)["pid"] for node in self.nodes]
        try:
            for pid in pids:
                os.kill(pid, signal.SIGSTOP)
            time.sleep(self.seconds)
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)


def schedule(rng: Random, nodes: list[int]) -> Iterator[Fault]:
    """Yield rounds of faults, each in a random order."""
    while True:
        for kind, count in rng.sample(ROUND, len(ROUND)):
            seconds = rng.uniform(0, 3) if kind == "kill" else rng.uniform(1, 6)
            yield Fault(kind, rng.sample(nodes, count), rng.uniform(0.5, 5), seconds)
