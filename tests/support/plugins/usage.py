"""Measure the CPU time of this process and of all that it starts, and count the nodes among them.

Nodes detach from their parents, so the kernel adds their time to no process of the test run. They
are sampled instead, and are recognized by an inherited environment variable.
"""

from __future__ import annotations

import contextlib
import os
import threading
import uuid
from pathlib import Path
from typing import NamedTuple

SAMPLE_INTERVAL_SECONDS = 0.5
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
# Every running node has a thread of this name.
NODE_THREAD = b"shard-0\n"


class Usage(NamedTuple):
    cpu_seconds: float = 0
    nodes: int = 0

    def __add__(self, other: Usage) -> Usage:
        return Usage(self.cpu_seconds + other.cpu_seconds, self.nodes + other.nodes)

    def __sub__(self, other: Usage) -> Usage:
        return Usage(self.cpu_seconds - other.cpu_seconds, self.nodes - other.nodes)


class Process(NamedTuple):
    parent: int
    # Includes the children that the process has waited for.
    cpu_ticks: int
    threads: int

    @classmethod
    def read(cls, pid: int) -> Process:
        """Parse /proc/PID/stat, which proc(5) describes. Raises OSError if the process is gone."""
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
        return cls(int(fields[1]), sum(map(int, fields[11:15])), int(fields[17]))


def is_node(pid: int) -> bool:
    names = Path(f"/proc/{pid}").glob("task/*/comm")
    return any(name.read_bytes() == NODE_THREAD for name in names)


class Meter:
    """Samples in the background from its creation until `close`."""

    def __init__(self) -> None:
        self._variable = f"MEASURED_BY_PYTEST_{uuid.uuid4().hex}"
        os.environ[self._variable] = "1"
        self._lock = threading.Lock()
        self._known = {os.getpid()}
        self._running = {os.getpid(): Process.read(os.getpid())}
        self._running_nodes: set[int] = set()
        self._ticks = self._ended_ticks = 0
        self._nodes = 0
        self._closed = threading.Event()
        threading.Thread(target=self._sample_until_closed, daemon=True).start()

    def close(self) -> None:
        self._closed.set()

    def count_own_node(self) -> None:
        """Count a node in this process, which can end between two samples."""
        with self._lock:
            self._nodes += 1

    @property
    def latest(self) -> Usage:
        return Usage(self._ticks / TICKS_PER_SECOND, self._nodes)

    def sample(self) -> Usage:
        """Return the usage so far."""
        with self._lock:
            pids = {int(name) for name in os.listdir("/proc") if name.isdigit()}  # noqa: PTH208
            previous, self._running = self._running, {}
            for pid in [*previous, *sorted(pids - self._known)]:
                with contextlib.suppress(OSError):
                    self._sample_process(pid, previous)
            self._known = pids
            self._running_nodes &= self._running.keys()
            # The time of the other processes that have ended is now part of their parents'.
            self._ended_ticks += sum(
                process.cpu_ticks
                for pid, process in previous.items()
                if pid not in self._running and process.parent not in previous
            )
            self._ticks = self._ended_ticks + sum(p.cpu_ticks for p in self._running.values())
            return self.latest

    def _sample_process(self, pid: int, previous: dict[int, Process]) -> None:
        process = Process.read(pid)
        is_ours = pid in previous or process.parent in self._running
        if not is_ours and self._variable.encode() not in Path(f"/proc/{pid}/environ").read_bytes():
            return
        self._running[pid] = process
        is_candidate = process.threads > 1 and pid != os.getpid() and pid not in self._running_nodes
        if is_candidate and is_node(pid):
            self._running_nodes.add(pid)
            self._nodes += 1

    def _sample_until_closed(self) -> None:
        while not self._closed.wait(SAMPLE_INTERVAL_SECONDS):
            self.sample()
