"""A worker's memory does not grow with its table."""

import random

import pytest

from support.clients.records import produce
from support.nodes.devcluster import headrace, peak_mib
from support.nodes.tabling import Tables

pytestmark = pytest.mark.integration
# The guide states it.
LIMIT_MIB = 512
ROWS, ROW_BYTES = 4_000, 10_000


def test_ten_times_the_rows_stay_within_the_limit(start_cluster):
    cluster, rng = start_cluster(1), random.Random(0)
    tables = Tables(cluster)
    headrace("topic", "create", "wide", "--brokers", cluster.bootstrap)
    tables.create("wide", "--raw", "--commit-interval=10s")
    for step in range(1, 11):
        produce(cluster.bootstrap, "wide", [rng.randbytes(ROW_BYTES) for _ in range(ROWS)])
        if step in {1, 10}:
            assert peak_mib(tables.wait("wide", rows=step * ROWS)["pid"]) < LIMIT_MIB
