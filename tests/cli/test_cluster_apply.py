"""`headrace cluster apply`: properties and topics as a file says, changed once, never deleted."""

from __future__ import annotations

import json

import pytest
from devcluster import DevCluster, headrace


@pytest.fixture
def apply(tmp_path):
    """Applies a text to a cluster of its own; returns what has changed."""
    cluster = DevCluster.up(tmp_path / "cluster", 1)
    file = tmp_path / "wanted.yaml"
    at = ("--admin", cluster.node(0)["admin"], "--brokers", cluster.bootstrap)

    def run(text: str, *options: str) -> list[str]:
        file.write_text(text)
        told = headrace("cluster", "apply", str(file), *options, *at, "--format", "json")
        return json.loads(told)["changes"]

    yield run
    cluster.down()


WANTED = """
properties:
  log_retention_ms: 2d
  min.insync.replicas: 1
topics:
  orders: {partitions: 3, config: {retention.ms: 7d, min.insync.replicas: 1}}
  plain:
"""
CHANGES = [
    "log.retention.ms=172800000 (was 604800000)",
    "min.insync.replicas=1 (was 1)",
    "created topic orders",
    "created topic plain",
]


def test_a_file_is_applied_once(apply):
    assert apply(WANTED, "--dry-run") == CHANGES
    assert apply(WANTED) == CHANGES
    assert apply(WANTED) == []
    # what is left out stays, and numbers need no quotes
    more = "topics: {orders: {partitions: 5, config: {retention.ms: 1000}}}"
    changes = ["topic orders: 5 partitions (had 3)", "topic orders: retention.ms=1000"]
    assert apply(more, "--dry-run") == changes
    assert apply(more) == changes
    assert apply(more) == []
    assert apply("properties: {log.retention.ms: 48h}") == []


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("topics: {orders: {partitions: 1}}", "cannot lose any"),
        ("properties: {log.retention.sm: 5}", "no property log.retention.sm"),
        ("properties: {log.retention.ms: soon}", "'soon'"),
        ("topic: {orders: {}}", "topic"),
        ("topics: [orders]", "topics"),
        ("topics: {", "line 1"),
    ],
)
def test_what_cannot_be_is_named(apply, text, why):
    apply("topics: {orders: {partitions: 2}}")
    with pytest.raises(AssertionError, match=why):
        apply(text)
