"""An earlier release is upgraded and rolled back node by node, under transactional load."""

import json
import os
import signal
import subprocess
from pathlib import Path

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


def start_release(commit, folder, *options):
    """Start the stopped nodes with an earlier release."""
    up = ["dev", "up", f"--dir={folder}", "--format=json", *options]
    return json.loads(subprocess.check_output([*released_command(commit), *up]))


@pytest.fixture
def cluster(tmp_path, commit):
    cluster = DevCluster(tmp_path, start_release(commit, tmp_path, "--nodes=3", "--base-port=0"))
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
    # After this line, 0.3.0 logs a traceback if it was answering a peer when it stopped.
    log = Path(cluster.node(node_id)["dir"]) / "log"
    log.write_text("".join(log.read_text().partition("headrace.node: stopped\n")[:2]))
    cluster.restart_stopped()


@pytest.mark.parametrize(
    ("commit", "old_level"), [("ea5c173", 2), ("66cce3b3", 3), ("1810c16a", 4)]
)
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
            eventually(lambda: feature_level(cluster) >= 5, "the new feature level", SECONDS)
            wait_for_commits(transactions)
        finally:
            transactions.stop()
    plain.check()
    assert transactions.check() >= 4 * WORKERS * COMMITS_PER_STEP
    assert not cluster.unexpected_log_lines()


@pytest.mark.parametrize("commit", ["ea5c173", "66cce3b3", "1810c16a"])
def test_killed_nodes_are_rolled_back_without_loss(cluster, commit):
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
            cluster.info = start_release(commit, cluster.folder)
            wait_for_commits(transactions)
            cluster.kill(2)
            wait_for_commits(transactions)
            cluster.info = start_release(commit, cluster.folder)
        finally:
            transactions.stop()
    plain.check()
    assert transactions.check() >= 4 * WORKERS * COMMITS_PER_STEP
    assert not cluster.unexpected_log_lines()
