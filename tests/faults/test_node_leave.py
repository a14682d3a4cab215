"""`headrace node drain` lets nodes stop one at a time, or all together."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time

import httpx

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, make_topic
from support.nodes.devcluster import ROOT, has_exited, headrace
from support.nodes.nodeprocess import admin_get, is_healthy

SECONDS = 90


def leave(cluster, node: int, timeout: int = SECONDS) -> subprocess.Popen:
    """Start `headrace node drain` in the background."""
    command = [sys.executable, "-m", "headrace", "node", "drain", "--timeout", str(timeout)]
    return subprocess.Popen(
        [*command, "--admin", cluster.node(node)["admin"]],
        env={**os.environ, "PYTHONPATH": str(ROOT / "broker")},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def stop(cluster, node: int) -> None:
    """Send SIGTERM and wait for the node to exit."""
    pid = cluster.node(node)["pid"]
    os.kill(pid, signal.SIGTERM)
    eventually(lambda: has_exited(pid), "the node exits", SECONDS)


def permit(cluster, node: int):
    """Return the restart permit, or None if it is not held."""
    url = f"http://{cluster.node(node)['admin']}/v1/restart_permit"
    return httpx.get(url, timeout=30).json()


def test_one_node_at_a_time_may_stop(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, "orders", 12, min_insync_replicas="2")
    make_topic(cluster.bootstrap, "single", 3, replicas=1)
    admin = cluster.node(0)["admin"]
    eventually(lambda: is_healthy(admin), "the cluster is healthy", SECONDS)
    with SteadyLoad(cluster.bootstrap, "orders", rate=500) as load:
        load.wait_for(100)
        first = leave(cluster, 1)
        stdout, _ = first.communicate(timeout=SECONDS)
        assert first.returncode == 0, stdout
        assert stdout.startswith("this node can stop now"), stdout
        # Single-replica partitions are reported but do not block the stop.
        unreplicated = [
            partition
            for partition in admin_get(admin, "/v1/partitions/kafka/single")
            if partition["replicas"] == [1]
        ]
        assert ("kafka/single/" in stdout) == bool(unreplicated)

        def refusal() -> str:
            second = leave(cluster, 2, timeout=8)
            _, stderr = second.communicate(timeout=SECONDS)
            assert second.returncode == 3, stderr
            return stderr

        # Followers that lag after the leadership transfers are reported first.
        eventually(lambda: "node at 127.0.0.1:" in refusal(), "the permit's holder is named")
        stop(cluster, 1)
        second = leave(cluster, 2)
        time.sleep(3)
        assert second.poll() is None, second.communicate()
        cluster.restart_stopped()
        stdout, stderr = second.communicate(timeout=SECONDS)
        assert second.returncode == 0, stderr
        assert permit(cluster, 0)["node_id"] == 2
        headrace("node", "drain", "--cancel", "--admin", cluster.node(2)["admin"])
        assert permit(cluster, 0) is None
        # A crashed node blocks the stop too, even immediately after the crash.
        cluster.kill(0)
        third = leave(cluster, 1, timeout=10)
        _, stderr = third.communicate(timeout=SECONDS)
        assert third.returncode == 3, stderr
        cluster.restart_stopped()
        load.wait_for(500)
    load.check()


def test_all_may_stop_together(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, "orders", 12)
    processes = [leave(cluster, node) for node in range(3)]
    outputs = [process.communicate(timeout=SECONDS)[0] for process in processes]
    assert outputs == ["this node can stop now: all nodes are stopping\n"] * 3
    assert permit(cluster, 0) is None
