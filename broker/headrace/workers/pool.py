"""A bounded job queue in front of the worker processes, shared fairly between keys."""

from __future__ import annotations

import asyncio
import threading
from collections import Counter
from concurrent.futures import Future
from dataclasses import dataclass, field
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Any, TypeVar, TypeVarTuple

from headrace.workers.errors import BusyError
from headrace.workers.process import Process

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

WORKERS = 4
QUEUED_MAX = 2048
IDLE_S = 60.0
CPU_S = 2.0
MEMORY_BYTES = 512 << 20


@dataclass(eq=False)
class _Job:
    key: Hashable
    call: Callable[[Process], Any]
    future: Future[Any] = field(default_factory=Future)


class Pool:
    """Worker processes, each driven by a thread. One key gets half of the workers and the queue."""

    def __init__(
        self, workers: int = WORKERS, queued_max: int = QUEUED_MAX, idle_s: float = IDLE_S
    ) -> None:
        self._workers = workers
        self._queued_max = queued_max
        self._idle_s = idle_s
        self._lock = threading.Lock()
        self._queued: dict[Hashable, list[_Job]] = {}
        self._running: Counter[Hashable] = Counter()
        # A stack: the most recently used worker has warm caches, and the others can time out.
        self._idle: list[SimpleQueue[_Job]] = []

    async def run(
        self,
        function: Callable[[*Arguments], T],
        *arguments: *Arguments,
        key: Hashable,
        cpu_s: float = CPU_S,
        memory_bytes: int = MEMORY_BYTES,
    ) -> T:
        """Return `function(*arguments)` from a worker process, or raise its exception.

        Args:
            function: A module-level function. Its arguments and result are pickled.
            arguments: Must not be modified until the call returns.
            key: Groups the jobs that may delay each other, such as those of one subject.
            cpu_s: The CPU time limit. Waiting for a worker or for a CPU is not counted.
            memory_bytes: How much the worker may grow during the job.

        Raises:
            LimitError: The job exceeded a limit.
            BusyError: The queue is full, or the worker failed.
        """
        job = _Job(key, lambda process: process.call(function, arguments, cpu_s, memory_bytes))
        with self._lock:
            if (
                len(self._queued.get(key, ())) >= self._queued_max // 2
                or sum(map(len, self._queued.values())) >= self._queued_max
            ):
                raise BusyError("too many requests are waiting for a worker process; retry later")
            self._queued.setdefault(key, []).append(job)
            self._dispatch()
        try:
            result: T = await asyncio.wrap_future(job.future)
        except asyncio.CancelledError:
            with self._lock:
                if job in self._queued.get(key, ()):
                    self._dequeue(job)
            raise
        return result

    def _dequeue(self, job: _Job) -> None:
        """Remove a job from the queue and move its key to the back."""
        jobs = self._queued.pop(job.key)
        jobs.remove(job)
        if jobs:
            self._queued[job.key] = jobs

    def _dispatch(self) -> None:
        """Hand queued jobs to workers, the key with the fewest running jobs first."""
        while self._queued and self._running.total() < self._workers:
            key = min(self._queued, key=self._running.__getitem__)
            if self._running[key] >= max(1, self._workers // 2):
                return
            if self._idle:
                inbox = self._idle.pop()
            else:
                inbox = SimpleQueue()
                threading.Thread(
                    target=self._serve, args=(inbox,), name="worker", daemon=True
                ).start()
            job = self._queued[key][0]
            self._dequeue(job)
            self._running[key] += 1
            inbox.put(job)

    def _serve(self, inbox: SimpleQueue[_Job]) -> None:
        process = Process()
        while True:
            try:
                self._execute(inbox.get(timeout=self._idle_s), process, inbox)
            except Empty:
                with self._lock:
                    if inbox in self._idle:
                        self._idle.remove(inbox)
                        break
        process.stop()

    def _execute(self, job: _Job, process: Process, inbox: SimpleQueue[_Job]) -> None:
        if not job.future.set_running_or_notify_cancel():
            self._release(job, inbox)
            return
        try:
            try:
                result = job.call(process)
            finally:
                # Before the caller resumes, so that its next job finds this worker idle.
                self._release(job, inbox)
        except Exception as error:  # noqa: BLE001 - raised again in the caller
            job.future.set_exception(error)
        else:
            job.future.set_result(result)

    def _release(self, job: _Job, inbox: SimpleQueue[_Job]) -> None:
        with self._lock:
            self._running -= Counter([job.key])
            self._idle.append(inbox)
            self._dispatch()
