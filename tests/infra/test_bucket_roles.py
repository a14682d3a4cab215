"""`headrace_storage_url` and restore.yml, run locally against dev clusters."""

from __future__ import annotations

import json
import os
import shlex
import sys

import pytest
import yaml
from confluent_kafka import Consumer

from support.clients.records import eventually, produce
from support.hosts.playbooks import PlaybookResult, play
from support.nodes.devcluster import DevCluster, headrace

pytestmark = pytest.mark.long
TIERED = {"clicks": {"partitions": 1, "config": {"remote.storage.enable": True}}}


@pytest.fixture
def bucket(tmp_path):
    (tmp_path / "bucket").mkdir()
    return tmp_path / "bucket"


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Return a function that runs a playbook, or the role headrace_cluster, against a cluster."""
    program = tmp_path / "headrace"
    program.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m headrace "$@"\n')
    program.chmod(0o755)
    # The role's entry point skips its tasks without the package.
    task = {"import_role": {"name": "headrace_cluster", "tasks_from": "apply"}}
    role = tmp_path / "role.yml"
    role.write_text(yaml.safe_dump([{"hosts": "all", "gather_facts": False, "tasks": [task]}]))

    def run(cluster: DevCluster, playbook: str, *options: str, **variables) -> PlaybookResult:
        host = {
            "ansible_connection": "local",
            "ansible_become": False,
            "ansible_python_interpreter": sys.executable,
            **{f"headrace_{name}": value for name, value in variables.items()},
        }
        (tmp_path / "hosts.yml").write_text(yaml.safe_dump({"headrace": {"hosts": {"a": host}}}))
        with monkeypatch.context() as patch:
            patch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
            patch.setenv("HEADRACE_ADMIN", cluster.node(0)["admin"])
            patch.setenv("HEADRACE_BROKERS", cluster.bootstrap)
            return play(role if playbook == "role" else playbook, tmp_path / "hosts.yml", *options)

    return run


def storage(cluster: DevCluster, *arguments: str) -> dict:
    admin = f"--admin={cluster.node(0)['admin']}"
    return json.loads(headrace("storage", *arguments, admin, "--format=json"))


def state(cluster: DevCluster) -> tuple[str | None, list[str]]:
    """Return the cluster's bucket and its users' topics."""
    status = storage(cluster, "status")
    return status["url"], sorted(t["name"] for t in status["topics"] if t["name"][0] != "_")


def test_the_bucket_is_set_before_topics_and_its_failure_does_not_block_them(
    run, start_cluster, bucket
):
    cluster = start_cluster(1)
    inventory = {"storage_url": str(bucket), "topics": TIERED}
    assert run(cluster, "role", "--check", **inventory).must_pass().changed == {"a": 2}
    assert state(cluster) == (None, [])
    assert run(cluster, "role", **inventory).must_pass().changed == {"a": 2}
    assert run(cluster, "role", **inventory).must_pass().changed == {"a": 0}
    failed = run(cluster, "role", storage_url=f"{bucket}-typo", topics={"more": {}}).must_fail()
    assert "not an accessible directory" in failed.one_line.rpartition("fatal:")[2]
    assert state(cluster) == (bucket.as_uri(), ["clicks", "more"])


def test_a_cluster_is_restored_once(run, start_cluster, bucket):
    source, target = start_cluster(1), start_cluster(1)
    storage(source, "set", str(bucket))
    brokers = f"--brokers={source.bootstrap}"
    headrace("topic", "create", "clicks", "-c", "remote.storage.enable=true", brokers)
    produce(source.bootstrap, "clicks", [b"saved"] * 3)
    storage(source, "flush")
    point_ms = storage(source, "history")["points_ms"][-1]
    produce(source.bootstrap, "clicks", [b"saved later"])
    storage(source, "flush")
    inventory = {
        "restore_at": point_ms,
        "storage_url": str(bucket),
        "restore_from": str(bucket),
        "restore_cluster_id": storage(source, "status")["cluster_uuid"],
        "restore_topic_config": {"retention.ms": 987654321},
    }
    brokers = f"--brokers={target.bootstrap}"
    headrace("topic", "create", "used", brokers)
    assert "--skip-tags" in run(target, "restore.yml", **inventory).must_fail().one_line
    headrace("topic", "delete", "used", brokers)
    empty = run(target, "restore.yml", restore_from="").must_fail()
    assert "headrace_restore_from is empty" in empty.one_line
    preview = run(target, "restore.yml", "--check", **inventory).must_pass().one_line
    assert "would restore cluster" in preview
    assert "has no bucket" not in preview
    assert state(target) == (None, [])

    restored = run(target, "restore.yml", **inventory).must_pass()
    assert "topic clicks: partitions=" in restored.one_line
    assert restored.changed == {"a": 2}
    assert headrace("topic", "consume", "clicks", "--until-end", brokers).count("saved") == 3
    assert "987654321" in headrace("topic", "describe", "clicks", brokers)
    assert state(target) == (bucket.as_uri(), ["clicks"])
    assert run(target, "restore.yml", **inventory).must_pass().changed == {"a": 0}


def test_a_file_is_imported_only_if_it_is_named_and_can_be_applied_whole(
    run, start_cluster, tmp_path
):
    cluster = start_cluster(1, "headrace.offsets_topic_num_partitions=1")
    brokers = f"--brokers={cluster.bootstrap}"
    headrace("topic", "create", "ledger", "-p", "1", "-c", "retention.ms=1234567", brokers)
    backup = {
        "topics": {"ledger": {"config": {"retention.ms": 7654321}}},
        "groups": {"readers": {"ledger": {0: 0}}},
    }
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(backup))
    named = {"backup_folder": str(tmp_path)}
    assert "no backup is named" in run(cluster, "restore.yml").must_fail().one_line
    typo = run(cluster, "restore.yml", restore_url="file:///backup", **named).must_fail()
    assert "headrace_restore_url is not a variable" in typo.one_line
    named["backup_hour"] = 3  # An inventory's own variable is no obstacle.
    preview = run(cluster, "restore.yml", "--check", **named).must_pass().one_line
    assert "retention.ms=7654321" in preview
    assert "offsets of group readers" in preview
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "readers"})
    try:
        consumer.subscribe(["ledger"])
        eventually(lambda: consumer.poll(0.1) or consumer.assignment(), "the consumer has joined")
        assert "stop its consumers" in run(cluster, "restore.yml", **named).must_fail().one_line
    finally:
        consumer.close()
    assert "1234567" in headrace("topic", "describe", "ledger", brokers)
    run(cluster, "restore.yml", **named).must_pass()
    assert "7654321" in headrace("topic", "describe", "ledger", brokers)
