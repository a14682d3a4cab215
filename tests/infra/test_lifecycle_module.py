"""The module that drains and waits, against a cluster of three local nodes."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from support.clients.records import eventually
from support.hosts.ansibleplugins import ROOT, load
from support.nodes.devcluster import DevCluster, headrace

pytestmark = pytest.mark.node

lifecycle = load("modules.headrace_lifecycle")
Admin = load("module_utils.headrace_admin").Admin
DEFAULTS = {
    "timeout": 60, "timeout_variable": None, "node_id": 1, "accepted_topics": [], "samples": 1,
    "accepted_partitions": 0, "holder": "ann", "permit_seconds": 600, "sample_seconds": 0,
}  # fmt: skip


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("cluster"), 3)
    try:
        headrace("topic", "create", "orders", "-p", "3", "-r", "3", "-b", cluster.bootstrap)
        yield cluster
    finally:
        cluster.down()


def url(cluster):
    return "http://" + cluster.node(1)["admin"].removeprefix("http://")


@pytest.fixture
def step(cluster):
    def step(name, **params):
        return getattr(lifecycle.Node(Admin(url(cluster)), DEFAULTS | params), name)()

    step("wait_healthy")
    return step


def in_maintenance(cluster):
    return Admin(url(cluster)).get("/v1/cluster/health_overview").body["nodes_in_maintenance"]


def test_a_node_is_drained_only_by_the_holder_of_the_permit(cluster, step):
    assert step("acquire_permit") == {"holder": "ann"}
    refused = step("acquire_permit", holder="bob, run 7")
    assert refused["holder"] == "ann"
    assert "ann" in refused["refusal"]
    with pytest.raises(lifecycle.StepError, match="ann"):
        step("enter_maintenance", holder="bob, run 7", timeout=0)
    assert step("wait_safe") == {"is_indispensable": False, "accepted_partitions": 0}
    step("enter_maintenance")
    step("wait_drained")
    assert in_maintenance(cluster) == [1]
    step("wait_in_sync")
    step("exit_maintenance")
    step("release_permit")
    eventually(lambda: not Admin(url(cluster)).get("/v1/restart_permit").body, "no permit")
    eventually(lambda: not in_maintenance(cluster), "the node is back in service")


def test_a_topic_goes_offline_only_if_it_is_accepted(cluster, step):
    headrace("topic", "create", "one.copy", "-p", "3", "-r", "1", "-b", cluster.bootstrap)
    try:
        step("wait_healthy")
        with pytest.raises(
            lifecycle.StepError, match=r"1 partitions unavailable: kafka/one\.copy/"
        ):
            step("wait_safe", timeout=2, accepted_topics=["one", "one_copy", "one.cop."])
        assert step("wait_safe", accepted_topics=["one.copy"])["accepted_partitions"] == 1
    finally:
        headrace("topic", "delete", "one.copy", "-b", cluster.bootstrap)


def test_the_smoke_test_creates_its_topic_once_and_names_a_failure(cluster, step, monkeypatch):
    monkeypatch.setenv("PATH", str(ROOT / "tools"), prepend=os.pathsep)
    record = {"topic": "probe", "replicas": 3, "retention_ms": 3600000, "key": "a", "value": "b"}
    record |= {"brokers": cluster.bootstrap, "timeout": 60}
    assert [step("smoke_test", record=record)["changed"] for _ in range(2)] == [True, False]
    with pytest.raises(lifecycle.StepError, match="headrace topic create wide"):
        step("smoke_test", record=record | {"topic": "wide", "replicas": 4})


def test_a_step_ends_with_its_playbook(cluster, step):
    """Otherwise it would drain the node as soon as the other operator has finished."""
    step("acquire_permit")
    arguments = DEFAULTS | {"holder": "bob", "timeout": 3600}
    code = (
        "from support.hosts import ansibleplugins; "
        "module = ansibleplugins.load('modules.headrace_lifecycle'); "
        f"module.Node(module.Admin({url(cluster)!r}), {arguments!r}).enter_maintenance()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", code],
        env={**os.environ, "PYTHONPATH": str(ROOT / "tests")},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as module:
        try:
            module.stdout.close()
            module.wait(120)
        finally:
            module.kill()
            step("release_permit")
        assert "StepError: the playbook has ended" in module.stderr.read()
    assert in_maintenance(cluster) == []
