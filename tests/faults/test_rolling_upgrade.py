"""A cluster of an earlier release is upgraded node by node under transactional load."""

import json
import os
import signal
import subprocess

import pytest
from devcluster import DevCluster, has_exited
from nodeprocess import admin_get
from records import eventually
from releasedpackage import released_command
from steadyload import SteadyLoad, make_topic
from transactionload import TransactionLoad

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
PARTITIONS, WORKERS, SECONDS = 6, 8, 120
COMMITS_PER_STEP = 30


@pytest.fixture
def cluster(tmp_path, commit):
    up = ["dev", "up", "--nodes=3", f"--dir={tmp_path}", "--base-port=0", "--format=json"]
    output = subprocess.check_output([*released_command(commit), *up])
    cluster = DevCluster(tmp_path, json.loads(output))
    yield cluster
    cluster.down()


def feature_level(cluster):
    return admin_get(cluster.node(0)["admin"], "/v1/cluster/info")["feature_level"]


def wait_for_commits(load):
    targets = {worker: len(worker.committed) + COMMITS_PER_STEP for worker in load.workers}
    eventually(
        lambda: all(len(worker.committed) >= target for worker, target in targets.items()),
        "commits of every producer",
        SECONDS,
    )


def upgrade(cluster, node_id):
    pid = cluster.node(node_id)["pid"]
    os.kill(pid, signal.SIGTERM)
    eventually(lambda: has_exited(pid), "the old node to stop", SECONDS)
    cluster.restart_stopped()


@pytest.mark.parametrize(("commit", "old_level"), [("ea5c173", 2), ("66cce3b3", 3)])
def test_no_record_is_lost_or_duplicated(cluster, old_level):
    for topic in ("transactional", "plain"):
        make_topic(cluster.bootstrap, topic, PARTITIONS)
    transactions = TransactionLoad(cluster.bootstrap, "transactional", PARTITIONS, WORKERS)
    with SteadyLoad(cluster.bootstrap, "plain", rate=200) as plain:
        transactions.start()
        try:
            for node_id in range(3):
                wait_for_commits(transactions)
                assert feature_level(cluster) == old_level
                upgrade(cluster, node_id)
            eventually(lambda: feature_level(cluster) >= 3, "the new feature level", SECONDS)
            wait_for_commits(transactions)
        finally:
            transactions.stop()
    plain.check()
    assert transactions.check() >= 4 * WORKERS * COMMITS_PER_STEP
    assert not cluster.unexpected_log_lines()
