"""Two single-node clusters that the tests share, and a link between them for each test."""

from __future__ import annotations

import itertools

import pytest

from support.nodes.devcluster import DevCluster
from support.nodes.linking import Link, Side
from support.plugins import shared

SERIAL = itertools.count()
QUICK_GROUPS = (
    "headrace.group_initial_rebalance_delay_ms=0",
    "headrace.offsets_topic_num_partitions=2",
)


def shared_cluster(directory, *settings):
    cluster = DevCluster.up(directory, 1, *QUICK_GROUPS, *settings)
    try:
        yield cluster
    finally:
        cluster.down()
    # Tests provoke this error, and check it in the link's status.
    assert not [line for line in cluster.unexpected_log_lines() if "link stopped" not in line]


@shared.fixture
def source_cluster(directory):
    yield from shared_cluster(directory)


@shared.fixture
def target_cluster(directory):
    yield from shared_cluster(directory)


@pytest.fixture
def link_name():
    return f"link-{next(SERIAL)}"


@pytest.fixture
def link(link_name, source_cluster, target_cluster):
    with Link(link_name, Side(source_cluster.bootstrap), target_cluster).removed_afterward() as new:
        yield new
