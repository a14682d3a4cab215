"""Backup and restore of cluster metadata, and debug bundles."""

from __future__ import annotations

import json
import tarfile

import yaml
from confluent_kafka import Consumer, TopicPartition

from support.nodes.devcluster import headrace


def test_backup_restores_into_a_new_cluster(start_cluster, tmp_path):
    old, new = (start_cluster(1, "headrace.offsets_topic_num_partitions=1") for _ in range(2))

    def endpoint_flags(cluster) -> list[str]:
        node = cluster.node(0)
        return [
            f"--admin={node['admin']}",
            f"--registry={node['registry']}",
            f"--brokers={node['kafka']}",
        ]

    admin, registry, brokers = endpoint_flags(old)
    schema = tmp_path / "note.avsc"
    schema.write_text('{"type": "string"}')
    headrace("topic", "create", "notes", "-p", "2", "-r", "1", "-c", "retention.ms=7d", brokers)
    headrace("registry", "schema", "register", "notes-value", str(schema), registry)
    headrace("acl", "create", "ann", "read", "topic:notes", admin)
    headrace("role", "create", "support", admin)
    headrace("role", "assign", "support", "ann", admin)
    headrace("quota", "set", "user:ann", "producer_byte_rate=1MiB", admin)
    consumer = Consumer({"bootstrap.servers": old.bootstrap, "group.id": "readers"})
    consumer.commit(offsets=[TopicPartition("notes", 1, 7)], asynchronous=False)
    consumer.close()
    saved, restored = tmp_path / "saved.yaml", tmp_path / "again.yaml"
    headrace("cluster", "backup", str(saved), *endpoint_flags(old))
    headrace("cluster", "restore", str(saved), *endpoint_flags(new))
    headrace("cluster", "restore", str(saved), *endpoint_flags(new))
    headrace("cluster", "backup", str(restored), *endpoint_flags(new))
    before, after = (yaml.safe_load(file.read_text()) for file in (saved, restored))
    assert before.pop("cluster") != after.pop("cluster")
    assert after == before
    assert after["topics"]["notes"]["config"] == {"retention.ms": "604800000"}
    assert after["groups"] == {"readers": {"notes": {"1": 7}}}
    for part in ("rules", "roles", "quotas", "schemas"):
        assert after[part], part


def test_debug_bundle_has_diagnostics_and_lists_missing_parts(start_cluster, tmp_path):
    cluster = start_cluster(1)
    file = tmp_path / "bundle.tar.gz"
    summary = json.loads(
        headrace(
            "debug", "bundle", "-o", str(file), "--admin", cluster.node(0)["admin"], "--format=json"
        )
    )
    with tarfile.open(file) as bundle:
        names = {name.partition("/")[2] for name in bundle.getnames()}
        health = json.load(bundle.extractfile("headrace-bundle/health.json"))
    assert names == set(summary["parts"])
    assert {"metrics.txt", "partitions.json", "missing.json"} <= names
    assert health["all_nodes"]
    assert not health["nodes_down"]
    assert file.stat().st_mode & 0o077 == 0
