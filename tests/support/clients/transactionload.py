"""Concurrent transactional producers and a verifier for what they committed.

Each worker is a separate process so that it can be killed at any point. It prints `begin N`, `try
N` before a commit, `done N` after it, or `abort N`. After `try` alone, the outcome is unknown.
"""

from __future__ import annotations

import random
import subprocess
import sys
import threading
from collections import defaultdict
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from support.clients.readback import check_once_and_in_order, read_back, values
from support.clients.records import eventually
from support.inputs.seed import SEED

TESTS = Path(__file__).parents[2]
WORKER = (sys.executable, "-m", "support.clients.transactionworker")
RECORDS = 5
READ_SECONDS = 120
LEADER_CHANGE_ERRORS = {KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.LEADER_NOT_AVAILABLE}


class Worker:
    """A restartable producer process with a fixed transactional ID."""

    def __init__(self, bootstrap: str, topic: str, partitions: int, number: int) -> None:
        self.number = number
        self.command = [*WORKER, bootstrap, topic, str(partitions), str(number)]
        self.next = 0
        self.committed: set[int] = set()
        self.aborted: set[int] = set()
        self.unknown: set[int] = set()
        self.errors: list[str] = []
        self.process: subprocess.Popen[str] | None = None
        self.reader: threading.Thread | None = None

    def start(self) -> None:
        self.process = subprocess.Popen(
            [*self.command, str(self.next)],
            cwd=TESTS,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            stdin=subprocess.PIPE,
            text=True,
        )
        self.reader = threading.Thread(target=self._read, args=(self.process,), daemon=True)
        self.reader.start()

    def _read(self, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None
        for line in process.stdout:
            event, _, number = line.strip().partition(" ")
            if not number.isdigit():
                continue
            n = int(number)
            self.next = max(self.next, n + 1)
            if event == "try":
                self.unknown.add(n)
            elif event == "done":
                self.unknown.discard(n)
                self.committed.add(n)
            elif event == "abort":
                self.unknown.discard(n)
                self.aborted.add(n)

    def end(self, kill: bool) -> None:
        """Kill the process, or let it finish its transaction and exit."""
        assert self.process is not None
        assert self.reader is not None
        if kill:
            self.process.kill()
        else:
            assert self.process.stdin is not None
            self.process.stdin.close()
        self.process.wait(READ_SECONDS)
        self.reader.join(READ_SECONDS)
        assert self.process.stderr is not None
        stderr = self.process.stderr.read()
        for pipe in (self.process.stdin, self.process.stdout, self.process.stderr):
            assert pipe is not None
            pipe.close()
        if not kill and self.process.returncode != 0:
            self.errors.append(stderr[-2000:])


def parse_value(value: bytes) -> tuple[int, tuple[int, int]]:
    """Parse a record value into (worker, (transaction, index))."""
    worker, transaction, record = map(int, value.split(b"/"))
    return worker, (transaction, record)


class TransactionLoad:
    """A set of workers that produce to one topic."""

    def __init__(self, bootstrap: str, topic: str, partitions: int, workers: int) -> None:
        self.bootstrap, self.topic, self.partitions = bootstrap, topic, partitions
        self.rng = random.Random(SEED)
        self.workers = [Worker(bootstrap, topic, partitions, n) for n in range(workers)]

    def start(self) -> None:
        for worker in self.workers:
            worker.start()

    def kill_one(self) -> None:
        """Kill a random worker and restart it."""
        worker = self.rng.choice(self.workers)
        worker.end(kill=True)
        worker.start()

    def stop(self) -> None:
        for worker in self.workers:
            worker.end(kill=False)
        assert not [error for worker in self.workers for error in worker.errors]

    def all_completed(self) -> bool:
        """Return whether the last stable offset equals the high watermark on all partitions."""
        ends = []
        for isolation in ("read_committed", "read_uncommitted"):
            consumer = Consumer(
                {
                    "bootstrap.servers": self.bootstrap,
                    "group.id": "torture-watcher",
                    "isolation.level": isolation,
                }
            )
            try:
                partitions = [TopicPartition(self.topic, p) for p in range(self.partitions)]
                watermarks = [consumer.get_watermark_offsets(tp, READ_SECONDS) for tp in partitions]
            except KafkaException as error:
                if error.args[0].code() not in LEADER_CHANGE_ERRORS:
                    raise
                return False
            finally:
                consumer.close()
            ends.append([high for _, high in watermarks])
        return ends[0] == ends[1]

    def check(self) -> int:
        """Assert that only committed records are visible, once each and in order.

        Return the number of committed transactions.
        """
        eventually(self.all_completed, "all transactions complete", READ_SECONDS)
        topic = read_back(self.bootstrap, self.topic, "read_committed")
        check_once_and_in_order(topic, parse_value)
        seen = defaultdict(list)
        for value in values(topic).values():
            worker_id, (transaction, record) = parse_value(value)
            seen[worker_id, transaction].append(record)
        complete = list(range(RECORDS))
        for worker in self.workers:
            for n in range(worker.next):
                records = sorted(seen.get((worker.number, n), []))
                name = f"worker {worker.number}, transaction {n}"
                if n in worker.committed:
                    assert records == complete, f"{name} was committed: {records}"
                elif n in worker.unknown:
                    assert records in ([], complete), f"{name} is partial or duplicated: {records}"
                else:
                    assert not records, f"{name} is visible but was not committed: {records}"
        return sum(len(worker.committed) for worker in self.workers)
