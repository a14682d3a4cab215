"""Committed records are read exactly once despite producer and broker crashes.

`HEADRACE_TORTURE_SECONDS` overrides the duration.
"""

from __future__ import annotations

import os
import random
import time

import pytest

from support.clients.records import eventually
from support.clients.steadyload import make_topic
from support.clients.transactionload import TransactionLoad
from support.inputs.seed import SEED

TOPIC = "tortured"
PARTITIONS = 6
WORKERS = 20
SECONDS_BETWEEN_FAULTS = 3


def torture(cluster, seconds: float) -> None:
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    load = TransactionLoad(cluster.bootstrap, TOPIC, PARTITIONS, WORKERS)
    load.start()
    deadline = time.monotonic() + float(os.environ.get("HEADRACE_TORTURE_SECONDS", seconds))
    rng = random.Random(SEED)
    broker = 0
    while time.monotonic() < deadline:
        for _ in range(3):
            time.sleep(SECONDS_BETWEEN_FAULTS)
            load.kill_one()
        cluster.kill(broker)
        time.sleep(rng.uniform(0, 3))
        cluster.restart_stopped()
        broker = (broker + 1) % 3
    eventually(
        lambda: sum(len(worker.committed) for worker in load.workers) > WORKERS, "enough commits"
    )
    load.stop()
    committed = load.check()
    assert committed > WORKERS, "too few transactions were committed"
    assert not cluster.unexpected_log_lines()


def test_torture(start_cluster):
    torture(start_cluster(3), seconds=30)


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_torture_for_five_minutes(start_cluster):
    torture(start_cluster(3), seconds=300)
