"""Adding, decommissioning and replacing nodes under load."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING

import yaml

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, make_topic
from support.nodes.devcluster import ROOT, headrace
from support.nodes.freeport import free_port
from support.nodes.nodeprocess import admin_get, is_healthy

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from support.nodes.devcluster import DevCluster

TOPIC, PARTITIONS = "orders", 36
SECONDS = 150


@contextmanager
def extra_node(cluster: DevCluster, directory: Path) -> Iterator[str]:
    """Start a node that joins through the seed servers; yield its admin address."""
    file = cluster.folder / "node-0" / "headrace.yaml"
    settings = yaml.safe_load(file.read_text())["headrace"]
    del settings["node_id"]
    for name in ("rpc_server", "admin", "schema_registry", "http_proxy", "console"):
        settings[name]["port"] = free_port()
    settings["kafka_api"][0]["port"] = free_port()
    settings["data_directory"] = str(directory / "data")
    directory.mkdir()
    (directory / "headrace.yaml").write_text(yaml.safe_dump({"headrace": settings}))
    with (directory / "log").open("wb") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", "headrace", "start", "--config", directory / "headrace.yaml"],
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
    """Return the topic's replica count per node, or {} during a reassignment."""
    partitions = admin_get(admin, f"/v1/partitions/kafka/{TOPIC}") or []
    node_ids = [node for partition in partitions for node in partition["replicas"]]
    is_settled = len(node_ids) == 3 * PARTITIONS and is_healthy(admin)
    return {node: node_ids.count(node) for node in set(node_ids)} if is_settled else {}


def test_decommission_add_and_replace_nodes_under_load(start_cluster, tmp_path):
    cluster = start_cluster(4)
    admin = cluster.node(0)["admin"]
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    with SteadyLoad(cluster.bootstrap, TOPIC, rate=500) as load:
        load.wait_for(500)
        headrace("cluster", "decommission", "3", "--admin", admin)
        assert replicas(admin).keys() == {0, 1, 2}
        # The decommissioned node logs why it exits.
        log = cluster.folder / "node-3" / "log"
        eventually(
            lambda: "this node was decommissioned" in log.read_text(), "node 3 exits", SECONDS
        )
        with extra_node(cluster, tmp_path / "new") as new_admin:
            new_id = admin_get(new_admin, "/v1/cluster/info")["node_id"]

            def is_balanced() -> bool:
                return replicas(admin).get(new_id, 0) >= PARTITIONS * 3 // 4 * 0.8

            eventually(is_balanced, "the new node has its share of replicas", SECONDS)
            load.wait_for(500)
            cluster.kill(2)
            eventually(
                lambda: not admin_get(admin, "/v1/brokers/2")["is_alive"], "node 2 is down", 60
            )
            headrace("cluster", "replace", "2", str(new_id), "--admin", admin)
            expected = dict.fromkeys((0, 1, new_id), PARTITIONS)
            eventually(lambda: replicas(admin) == expected, "all replicas in sync", SECONDS)
            load.wait_for(500)
    load.check()
