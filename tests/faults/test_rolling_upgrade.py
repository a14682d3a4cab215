"""The previous release is upgraded and rolled back node by node, under transactional load."""

import json
import os
import signal
import subprocess

import pytest

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, make_topic
from support.clients.transactionload import TransactionLoad
from support.nodes.devcluster import DevCluster, has_exited
from support.nodes.nodeprocess import admin_get
from support.released.releasedpackage import COMMIT, released_command

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]
PARTITIONS, WORKERS, SECONDS = 6, 8, 120
COMMITS_PER_STEP = 30
RELEASED_LEVEL = 5


def start_release(folder, *options):
    """Start the stopped nodes with the previous release."""
    up = ["dev", "up", f"--dir={folder}", "--format=json", *options]
    return json.loads(subprocess.check_output([*released_command(COMMIT), *up]))


@pytest.fixture
def cluster(tmp_path):
    cluster = DevCluster(tmp_path, start_release(tmp_path, "--nodes=3", "--base-port=0"))
    yield cluster
    cluster.down()


def feature_level(cluster):
    return admin_get(cluster.node(0)["admin"], "/v1/cluster/info")["feature_level"]


def is_at_latest_level(cluster):
    features = admin_get(cluster.node(0)["admin"], "/v1/features")
    return features["cluster_version"] == features["node_latest_version"]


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


def test_no_record_is_lost_or_duplicated(cluster):
    for topic in ("transactional", "plain"):
        make_topic(cluster.bootstrap, topic, PARTITIONS)
    transactions = TransactionLoad(cluster.bootstrap, "transactional", PARTITIONS, WORKERS)
    with SteadyLoad(cluster.bootstrap, "plain", rate=200) as plain:
        transactions.start()
        try:
            for node_id in range(3):
                wait_for_commits(transactions)
                assert feature_level(cluster) == RELEASED_LEVEL
                upgrade(cluster, node_id)
            eventually(lambda: is_at_latest_level(cluster), "the latest level", SECONDS)
            wait_for_commits(transactions)
        finally:
            transactions.stop()
    plain.check()
    assert transactions.check() >= 4 * WORKERS * COMMITS_PER_STEP
    assert not cluster.unexpected_log_lines()


def test_killed_nodes_are_rolled_back_without_loss(cluster):
    for topic in ("transactional", "plain"):
        make_topic(cluster.bootstrap, topic, PARTITIONS)
    transactions = TransactionLoad(cluster.bootstrap, "transactional", PARTITIONS, WORKERS)
    with SteadyLoad(cluster.bootstrap, "plain", rate=2_000) as plain:
        transactions.start()
        try:
            # The last node holds back the feature level.
            for node_id in range(2):
                upgrade(cluster, node_id)
                wait_for_commits(transactions)
            # Both at once, so that a majority depends on the journals that the new release wrote.
            cluster.kill(0)
            cluster.kill(1)
            cluster.info = start_release(cluster.folder)
            wait_for_commits(transactions)
            cluster.kill(2)
            wait_for_commits(transactions)
            cluster.info = start_release(cluster.folder)
        finally:
            transactions.stop()
    plain.check()
    assert transactions.check() >= 4 * WORKERS * COMMITS_PER_STEP
    assert not cluster.unexpected_log_lines()
