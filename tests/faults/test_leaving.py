"""Nodes ask whether they may stop: one at a time does, or all together."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import httpx
from devcluster import ROOT, headrace
from nodeprocess import admin_get, is_whole
from records import eventually
from steadyload import SteadyLoad, make_topic

SECONDS = 90


def leave(cluster, node: int, timeout: int = SECONDS) -> subprocess.Popen:
    """`headrace node leave` for a node, under way."""
    command = [sys.executable, "-m", "headrace", "node", "leave", "--timeout", str(timeout)]
    return subprocess.Popen(
        [*command, "--admin", cluster.node(node)["admin"]],
        env={**os.environ, "PYTHONPATH": str(ROOT / "broker")},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def stop(cluster, node: int) -> None:
    """SIGTERM, and waits for the end."""
    pid = cluster.node(node)["pid"]
    os.kill(pid, signal.SIGTERM)
    eventually(lambda: not Path(f"/proc/{pid}/exe").exists(), "its end", SECONDS)


def permit(cluster, node: int):
    """Who has the permission to restart nodes; None: nobody."""
    url = f"http://{cluster.node(node)['admin']}/v1/restart_permit"
    return httpx.get(url, timeout=30).json()


def test_one_node_at_a_time_may_stop(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, "orders", 12, min_insync_replicas="2")
    make_topic(cluster.bootstrap, "single", 3, replicas=1)
    admin = cluster.node(0)["admin"]
    eventually(lambda: is_whole(admin), "a whole cluster", SECONDS)
    with SteadyLoad(cluster.bootstrap, "orders", rate=500) as load:
        load.wait_for(100)
        first = leave(cluster, 1)
        said, _ = first.communicate(timeout=SECONDS)
        assert first.returncode == 0, said
        assert said.startswith("this node may stop now"), said
        # Topics with a single replica are named and hold up nobody.
        alone = [
            one for one in admin_get(admin, "/v1/partitions/kafka/single") if one["replicas"] == [1]
        ]
        assert ("kafka/single/" in said) == bool(alone)
        second = leave(cluster, 2, timeout=8)
        _, why = second.communicate(timeout=SECONDS)
        assert second.returncode == 3, why
        assert "node at 127.0.0.1:" in why, why
        stop(cluster, 1)
        second = leave(cluster, 2)
        time.sleep(3)
        assert second.poll() is None, second.communicate()
        cluster.restart_ended()
        said, why = second.communicate(timeout=SECONDS)
        assert second.returncode == 0, why
        assert permit(cluster, 0)["node_id"] == 2
        headrace("node", "leave", "--end", "--admin", cluster.node(2)["admin"])
        assert permit(cluster, 0) is None
        # One that died without a word counts as well, also right away.
        cluster.kill(0)
        third = leave(cluster, 1, timeout=10)
        _, why = third.communicate(timeout=SECONDS)
        assert third.returncode == 3, why
        cluster.restart_ended()
        load.wait_for(500)
        load_ends = load
    load_ends.check()


def test_all_may_stop_together(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, "orders", 12)
    begun = [leave(cluster, node) for node in range(3)]
    said = [one.communicate(timeout=SECONDS)[0] for one in begun]
    assert said == ["this node may stop now: all nodes stop\n"] * 3
    assert permit(cluster, 0) is None
