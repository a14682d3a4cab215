"""What librdkafka clients observe under random faults satisfies Kafka's guarantees.

`HEADRACE_TORTURE_SECONDS` overrides the duration of the faults.
"""

from __future__ import annotations

import os
import random
import time
from collections import Counter

import pytest
from members import CLASSIC, CONSUMER_PROTOCOL
from nodeprocess import is_healthy
from records import eventually
from seed import SEED

from .history import checker, consumers, faults, offsets, producers, transactions
from .history.workload import (
    EVENT_PARTITIONS,
    PARTITIONS,
    TABLE_PARTITION,
    WAIT_SECONDS,
    Workload,
    partition_name,
)

pytestmark = [pytest.mark.long, pytest.mark.random, pytest.mark.timeout(2400)]

FAULT_SECONDS = 120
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
# Required between the first fault and the last. On a slow machine, the faults last longer.
MINIMUMS = Counter(
    {
        "faults": len(faults.ROUND),
        "acknowledged records": 500,
        "acknowledged tombstones": 10,
        "committed transactions": 20,
        "aborted transactions": 5,
        **{f"offset commits of {group}": 5 for group in GROUPS},
    }
)


def count(workload: Workload, since: int) -> Counter[str]:
    """Count the successful operations that started after `since`."""
    counts, written = Counter(), {}
    for operation in workload.recorder.succeeded(since):
        if operation["type"] == "produce":
            counts["acknowledged records"] += 1
            counts["acknowledged tombstones"] += operation["tombstone"]
            if operation["transaction"] is not None:
                written.setdefault(operation["client"], set()).add(operation["transaction"])
        elif operation["type"] == "commit_transaction":
            counts["committed transactions"] += 1
        elif operation["type"] == "commit_offset":
            counts[f"offset commits of {operation['group']}"] += 1
    history = workload.recorder.snapshot()
    requested = {op["transaction"] for op in history if op["type"] == "commit_transaction"}
    # A client's last transaction may still be open.
    counts["aborted transactions"] = sum(
        len(ids - requested - {max(ids)}) for ids in written.values()
    )
    return counts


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


def inject_faults(cluster, workload: Workload, seconds: float) -> None:
    since, start = time.monotonic_ns(), time.monotonic()
    nodes = [node["id"] for node in cluster.info["nodes"]]
    for number, fault in enumerate(faults.schedule(random.Random(SEED), nodes), 1):
        time.sleep(fault.delay_seconds)
        # Freeze up to half of the partitions, each just before a fault.
        elapsed = time.monotonic() - start
        workload.frozen = set(range(int(min(elapsed / seconds, 1) * len(EVENT_PARTITIONS) * 0.6)))
        print(f"{time.monotonic_ns()}: {fault}")  # noqa: T201 - shown if the test fails
        fault.inject(cluster)
        workload.raise_client_error()
        counts = count(workload, since) + Counter(faults=number)
        elapsed = time.monotonic() - start
        if elapsed >= seconds and counts >= MINIMUMS:
            print(dict(counts))  # noqa: T201
            return
        assert elapsed < seconds + WAIT_SECONDS, f"too little load, missing {MINIMUMS - counts}"


def end_faults(cluster, workload: Workload) -> None:
    """Wait for recovery, and fetch the offsets that were committed during the faults."""
    workload.frozen = {index for _, index in EVENT_PARTITIONS}
    eventually(
        lambda: all(is_healthy(node["admin"]) for node in cluster.info["nodes"]),
        "all nodes see a healthy cluster",
        WAIT_SECONDS,
    )
    workload.recorder.observe("admin", "faults_ended", time.monotonic_ns())
    for group in GROUPS:
        offsets.fetch_committed(workload, group)
    workload.frozen = set()


def read_final_state(workload: Workload) -> None:
    for group in GROUPS:
        offsets.fetch_committed(workload, group)
    for partition in EVENT_PARTITIONS:
        consumers.read_final(workload, partition)
    table = partition_name(*TABLE_PARTITION)
    written = {
        (op["offset"], op["id"])
        for op in workload.recorder.succeeded()
        if op["client"] == "idempotent" and op["partition"] == table and op["offset"] is not None
    }
    eventually(
        lambda: written.difference(consumers.read_final(workload, TABLE_PARTITION)),
        "compaction removes a record",
        WAIT_SECONDS,
        interval=5,
    )


def remove_acknowledged_record(history: list[dict]) -> int:
    """Remove a record from the final read of an uncompacted partition and return its ID."""
    partition = partition_name(*EVENT_PARTITIONS[0])
    operations = [op for op in history if op.get("partition") == partition]
    acknowledged = [
        op["id"] for op in operations if op["client"] == "idempotent" and op["outcome"] == "ok"
    ]
    record_id = random.Random(SEED).choice(acknowledged)
    (read,) = (op for op in operations if op.get("is_final"))
    read["records"] = [record for record in read["records"] if record[1] != record_id]
    return record_id


def test_history_under_random_faults(start_cluster, tmp_path):
    seconds = float(os.environ.get("HEADRACE_TORTURE_SECONDS", FAULT_SECONDS))
    cluster = start_cluster(3)
    workload, path = Workload(cluster.bootstrap), tmp_path / "history.jsonl"
    workload.create_topics()
    try:
        try:
            for name, (_, *client) in CLIENTS.items():
                workload.start(name, *client)
            wait_for_progress(workload)
            inject_faults(cluster, workload, seconds)
            end_faults(cluster, workload)
            wait_for_progress(workload)
        finally:
            workload.stop()
        read_final_state(workload)
    finally:
        history = workload.recorder.snapshot()
        checker.write(history, path)
    report = checker.violations(path)
    assert not report, f"seed {SEED}, history {path}:\n{report}"

    record_id = remove_acknowledged_record(history)
    checker.write(history, tmp_path / "altered.jsonl")
    report = checker.violations(tmp_path / "altered.jsonl")
    assert f"LostRecord: final-reader missed record {record_id} " in report
    assert not cluster.unexpected_log_lines()
