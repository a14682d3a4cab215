"""A stack, an inventory and a cluster of the previous release. The tests run in file order."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import httpx
import pytest

from headrace_infra import down, up
from headrace_infra.local import podman

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, make_topic
from support.hosts.playbooks import ROOT, play
from support.hosts.singlehost import newest_package
from support.released.releasedpackage import COMMIT, released_package

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(5400)]
STACK, RATE, SECONDS = "upgrade", 200, 180
INVENTORY = ROOT / "inventories" / STACK
HOSTS = INVENTORY / "hosts.yml"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory) -> dict:
    """Run the release's own Pulumi program and playbooks, and yield their cluster.json."""
    package, source = released_package(), tmp_path_factory.mktemp("released") / "source"
    subprocess.run(["git", "clone", "--quiet", ROOT, source], check=True)
    subprocess.run(["git", "checkout", "--quiet", COMMIT], check=True, cwd=source)
    options = [f"--stack={STACK}", f"--inventory={INVENTORY}", f"--package={package}"]
    down.down(STACK, INVENTORY)
    try:
        subprocess.run(
            [sys.executable, "-m", "headrace_infra.up", *options],
            check=True,
            cwd=source,
            env={**os.environ, "PYTHONPATH": str(source / "pulumi")},
        )
        yield json.loads((INVENTORY / "cluster.json").read_text())
    finally:
        down.down(STACK, INVENTORY)


def admin_get(cluster: dict, path: str):
    return httpx.get(f"http://{cluster['nodes'][0]['admin']}{path}", timeout=10).json()


def is_at_latest_level(cluster: dict) -> bool:
    features = admin_get(cluster, "/v1/features")
    return features["cluster_version"] == features["node_latest_version"]


def brokers_started(cluster: dict) -> set[tuple[int, str]]:
    return {(node["node_id"], node["started_at"]) for node in admin_get(cluster, "/v1/brokers")}


def hosts_started(cluster: dict) -> list[str]:
    hosts = [podman.inspect("container", node["host"]) for node in cluster["nodes"]]
    return [host["State"]["StartedAt"] for host in hosts]


def test_the_stack_and_the_inventory_converge_without_a_restart(cluster):
    before = hosts_started(cluster), brokers_started(cluster)
    assert set(play("site.yml", HOSTS).must_pass().changed.values()) == {0}
    up.up(STACK, INVENTORY, None, machines_only=True)
    assert (hosts_started(cluster), brokers_started(cluster)) == before


def test_the_cluster_is_upgraded_under_load(cluster):
    """The inventory is now the regenerated one."""
    make_topic(cluster["bootstrap"], "kept", 12)
    before = brokers_started(cluster)
    option = f"--extra-vars=headrace_package_file={newest_package()}"
    with SteadyLoad(cluster["bootstrap"], "kept", rate=RATE) as load:
        load.wait_for(5 * RATE)
        play(
            "roll-upgrade.yml", HOSTS, option, "-e", "headrace_upgrade_bake_seconds=10"
        ).must_pass()
        load.wait_for(5 * RATE)
    load.check()
    assert not brokers_started(cluster) & before
    assert set(play("site.yml", HOSTS, option).must_pass().changed.values()) == {0}


def test_the_cluster_reaches_the_latest_feature_level(cluster):
    eventually(lambda: is_at_latest_level(cluster), "the latest level", SECONDS)
