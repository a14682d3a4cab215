"""What librdkafka clients observe under random faults satisfies Kafka's guarantees.

`HEADRACE_TORTURE_SECONDS` overrides the duration of the faults.
"""

from __future__ import annotations

import os
import random
import time
from collections import Counter

import pytest

from .history import checker, faults
from .history.run import GROUPS, checked_clients, end_faults
from .history.workload import EVENT_PARTITIONS, WAIT_SECONDS, Workload, partition_name
from support.inputs.seed import SEED

pytestmark = [pytest.mark.long, pytest.mark.random, pytest.mark.timeout(2400)]

FAULT_SECONDS = 120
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
    with checked_clients(workload, path):
        inject_faults(cluster, workload, seconds)
        end_faults(workload, [node["admin"] for node in cluster.info["nodes"]])

    history = workload.recorder.snapshot()
    record_id = remove_acknowledged_record(history)
    checker.write(history, tmp_path / "altered.jsonl")
    report = checker.violations(tmp_path / "altered.jsonl")
    assert f"LostRecord: final-reader missed record {record_id} " in report
    assert not cluster.unexpected_log_lines()
