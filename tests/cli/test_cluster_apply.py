"""`headrace cluster apply` against a live cluster."""

from __future__ import annotations

import json

import pytest

from support.nodes.devcluster import DevCluster, headrace

pytestmark = pytest.mark.node


@pytest.fixture
def apply(tmp_path):
    """Yield a function that applies a manifest to a new cluster and returns the changes."""
    cluster = DevCluster.up(tmp_path / "cluster", 1)
    file = tmp_path / "manifest.yaml"
    addresses = ("--admin", cluster.node(0)["admin"], "--brokers", cluster.bootstrap)

    def run(text: str, *options: str) -> list[str]:
        file.write_text(text)
        output = headrace("cluster", "apply", str(file), *options, *addresses, "--format", "json")
        return json.loads(output)["changes"]

    yield run
    cluster.down()


MANIFEST = """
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


def test_apply_is_idempotent(apply):
    assert apply(MANIFEST, "--dry-run") == CHANGES
    assert apply(MANIFEST) == CHANGES
    assert apply(MANIFEST) == []
    # Omitted settings are kept, and numbers need no quotes.
    update = "topics: {orders: {partitions: 5, config: {retention.ms: 1000}}}"
    changes = ["topic orders: 5 partitions (was 3)", "topic orders: retention.ms=1000"]
    assert apply(update, "--dry-run") == changes
    assert apply(update) == changes
    assert apply(update) == []
    assert apply("properties: {log.retention.ms: 48h}") == []


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("topics: {orders: {partitions: 1}}", "cannot be reduced"),
        ("properties: {log.retention.sm: 5}", "unknown cluster property: log.retention.sm"),
        ("properties: {log.retention.ms: soon}", "'soon'"),
        ("topic: {orders: {}}", "topic"),
        ("topics: [orders]", "topics"),
        ("topics: {", "line 1"),
    ],
)
def test_invalid_manifest_is_rejected(apply, text, message):
    apply("topics: {orders: {partitions: 2}}")
    with pytest.raises(AssertionError, match=message):
        apply(text)
