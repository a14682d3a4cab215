"""Nodes come, leave and are lost for good while clients write."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING

import yaml
from devcluster import ROOT, headrace
from freeport import free_port
from nodeprocess import admin_get, is_whole
from records import eventually
from steadyload import SteadyLoad, make_topic

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from devcluster import DevCluster

TOPIC, PARTITIONS = "orders", 36
SECONDS = 150


@contextmanager
def newcomer(cluster: DevCluster, folder: Path) -> Iterator[str]:
    """One more node, which finds the cluster by its seeds; its admin API's address."""
    file = cluster.folder / "node-0" / "headrace.yaml"
    settings = yaml.safe_load(file.read_text())["headrace"]
    del settings["node_id"]
    for name in ("rpc_server", "admin", "schema_registry", "http_proxy", "console"):
        settings[name]["port"] = free_port()
    settings["kafka_api"][0]["port"] = free_port()
    settings["data_directory"] = str(folder / "data")
    folder.mkdir()
    (folder / "headrace.yaml").write_text(yaml.safe_dump({"headrace": settings}))
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", "headrace", "start", "--config", folder / "headrace.yaml"],
            env={**os.environ, "PYTHONPATH": str(ROOT / "broker")},
            stdout=log,
            stderr=log,
        )
    address = f"127.0.0.1:{settings['admin']['port']}"
    try:
        eventually(lambda: admin_get(address, "/v1/status/ready"), "the new node", SECONDS)
        yield address
    finally:
        process.terminate()
        process.wait(SECONDS)


def replicas(admin: str) -> dict[int, int]:
    """How many of the topic's replicas each node has; empty while some move."""
    partitions = admin_get(admin, f"/v1/partitions/kafka/{TOPIC}") or []
    held = [node for partition in partitions for node in partition["replicas"]]
    has_all = len(held) == 3 * PARTITIONS and is_whole(admin)
    return {node: held.count(node) for node in set(held)} if has_all else {}


def test_nodes_come_leave_and_are_lost_while_clients_write(start_cluster, tmp_path):
    cluster = start_cluster(4)
    admin = cluster.node(0)["admin"]
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    with SteadyLoad(cluster.bootstrap, TOPIC, rate=500) as load:
        load.wait_for(500)
        headrace("cluster", "decommission", "3", "--admin", admin)
        assert replicas(admin).keys() == {0, 1, 2}
        # Its process has nothing left to do, and says so.
        log = cluster.folder / "node-3" / "log"
        eventually(lambda: "taken out of its cluster" in log.read_text(), "its end", SECONDS)
        with newcomer(cluster, tmp_path / "new") as new:
            new_id = admin_get(new, "/v1/cluster/info")["node_id"]

            def is_even() -> bool:
                return replicas(admin).get(new_id, 0) >= PARTITIONS * 3 // 4 * 0.8

            eventually(is_even, "a share for the new node", SECONDS)
            load.wait_for(500)
            cluster.kill(2)
            eventually(lambda: not admin_get(admin, "/v1/brokers/2")["is_alive"], "its death", 60)
            headrace("cluster", "replace", "2", str(new_id), "--admin", admin)
            wanted = dict.fromkeys((0, 1, new_id), PARTITIONS)
            eventually(lambda: replicas(admin) == wanted, "all copies in sync", SECONDS)
            load.wait_for(500)
            load_ends = load
    load_ends.check()
