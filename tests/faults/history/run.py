"""The course of a run: start the clients, let a test inject faults, and check the history."""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING

from . import checker, consumers, offsets, producers, transactions
from .workload import EVENT_PARTITIONS, PARTITIONS, TABLE_PARTITION, WAIT_SECONDS, partition_name
from support.clients.members import CLASSIC, CONSUMER_PROTOCOL
from support.clients.records import eventually
from support.inputs.seed import SEED
from support.nodes.nodeprocess import is_healthy

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from .workload import Workload

# For each client: the operation that shows its progress, its function, and the arguments.
CLIENTS = {
    "plain": ("produce", producers.run_plain),
    "idempotent": ("produce", producers.run_idempotent),
    "transactional": ("commit_transaction", transactions.run, None),
    "transactional-offsets": ("commit_transaction", transactions.run, "transactional"),
    "read-committed": ("read", consumers.run_reader, True),
    "read-uncommitted": ("read", consumers.run_reader, False),
    "classic-1": ("commit_offset", consumers.run_member, CLASSIC),
    "classic-2": ("commit_offset", consumers.run_member, CLASSIC),
    "consumer-1": ("commit_offset", consumers.run_member, CONSUMER_PROTOCOL),
    "consumer-2": ("commit_offset", consumers.run_member, CONSUMER_PROTOCOL),
}
GROUPS = ("classic", "consumer", "transactional")


def wait_for_progress(workload: Workload) -> None:
    """Wait for a new success of every client, in every partition and in every group."""
    since, deadline = time.monotonic_ns(), time.monotonic() + WAIT_SECONDS
    missing = {(goal, name) for name, (goal, *_) in CLIENTS.items()}
    missing |= {("produce", partition_name(*partition)) for partition in PARTITIONS}
    missing |= {("commit_offset", group) for group in GROUPS}
    while missing:
        assert time.monotonic() < deadline, f"no progress in {WAIT_SECONDS} s: {sorted(missing)}"
        time.sleep(0.5)
        workload.raise_client_error()
        for op in workload.recorder.succeeded(since):
            missing -= {(op["type"], op.get(field)) for field in ("client", "partition", "group")}


def end_faults(workload: Workload, admins: list[str]) -> None:
    """Wait for recovery, fetch the offsets committed during the faults, and wait for progress."""
    workload.frozen = {index for _, index in EVENT_PARTITIONS}
    eventually(
        lambda: all(map(is_healthy, admins)), "all nodes see a healthy cluster", WAIT_SECONDS
    )
    workload.recorder.observe("admin", "faults_ended", time.monotonic_ns())
    for group in GROUPS:
        offsets.fetch_committed(workload, group)
    workload.frozen = set()
    wait_for_progress(workload)


def read_final_state(workload: Workload) -> None:
    for group in GROUPS:
        offsets.fetch_committed(workload, group)
    for partition in EVENT_PARTITIONS:
        consumers.read_all(workload, partition, is_final=True)
    table = partition_name(*TABLE_PARTITION)
    written = {
        (op["offset"], op["id"])
        for op in workload.recorder.succeeded()
        if op["client"] == "idempotent" and op["partition"] == table and op["offset"] is not None
    }
    eventually(
        lambda: written.difference(consumers.read_all(workload, TABLE_PARTITION, is_final=True)),
        "compaction removes a record",
        WAIT_SECONDS,
        interval=5,
    )


@contextlib.contextmanager
def checked_clients(workload: Workload, path: Path) -> Iterator[None]:
    """Run all clients, write their history to `path`, and check it.

    The block injects the faults, and must then call `end_faults`.
    """
    try:
        try:
            for name, (_, *client) in CLIENTS.items():
                workload.start(name, *client)
            wait_for_progress(workload)
            yield
        finally:
            workload.stop()
        read_final_state(workload)
    finally:
        checker.write(workload.recorder.snapshot(), path)
    report = checker.violations(path)
    assert not report, f"seed {SEED}, history {path}:\n{report}"
