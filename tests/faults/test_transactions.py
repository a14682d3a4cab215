"""Committed records are read exactly once despite producer and broker crashes."""

from __future__ import annotations

import random
import time

import pytest

from support.clients.records import eventually
from support.clients.steadyload import make_topic
from support.clients.transactionload import TransactionLoad
from support.inputs.seed import SEED, cases

TOPIC = "tortured"
PARTITIONS = 6
WORKERS = cases(sample=5, search=20)
# Each round kills one producer and one broker.
ROUNDS = cases(sample=3, search=60)


@pytest.mark.random
def test_torture(start_cluster):
    cluster, rng = start_cluster(3), random.Random(SEED)
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    load = TransactionLoad(cluster.bootstrap, TOPIC, PARTITIONS, WORKERS)
    load.start()

    def wait_for_commits() -> None:
        def count() -> int:
            return sum(len(worker.committed) for worker in load.workers)

        target = count() + WORKERS
        eventually(lambda: count() > target, "more commits")

    for number in range(ROUNDS):
        wait_for_commits()
        load.kill_one()
        time.sleep(rng.uniform(0, 1))
        cluster.kill(number % 3)
        time.sleep(rng.uniform(0, 3))
        cluster.restart_stopped()
    wait_for_commits()
    load.stop()
    committed = load.check()
    assert committed > ROUNDS * WORKERS, "too few transactions were committed"
    assert not cluster.unexpected_log_lines()
