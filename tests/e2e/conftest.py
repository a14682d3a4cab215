"""A `make up` cluster that is installed once, and reset for each module of end-to-end tests."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest

from headrace_infra import stacks
from headrace_infra.local import podman

from support.hosts.hostsnapshot import Snapshot
from support.hosts.playbooks import PlaybookResult, encrypt, play, play_until

ROOT = Path(__file__).parents[2]
# test_cluster.py and test_upgrade.py cover the default of several health checks per restart.
ONE_SAMPLE = "--extra-vars=headrace_roll_samples=1"
UP_TIMEOUT_SECONDS = 1800
HEALTH_TIMEOUT_SECONDS = 180


@dataclass
class Hosts:
    """The contents of cluster.json, with helpers to query and operate the cluster."""

    stack: str
    cluster: dict[str, Any]

    @property
    def inventory(self) -> Path:
        return stacks.inventory_directory(self.stack) / "hosts.yml"

    @property
    def private(self) -> Path:
        return self.inventory.with_name("private")

    @property
    def bootstrap(self) -> str:
        return self.cluster["bootstrap"]

    @property
    def names(self) -> list[str]:
        return [node["host"] for node in self.cluster["nodes"]]

    def play(self, playbook: str, *options: str) -> PlaybookResult:
        return play(playbook, self.inventory, ONE_SAMPLE, *options)

    def play_until(self, task: str, playbook: str, *options: str) -> None:
        play_until(task, playbook, self.inventory, ONE_SAMPLE, *options)

    def client(self, **changes: str) -> dict[str, str]:
        """Return the generated librdkafka configuration with `changes` applied."""
        lines = (self.private / "client.properties").read_text().splitlines()
        properties = dict(line.split("=", 1) for line in lines if not line.startswith("#"))
        return properties | {key.replace("_", "."): value for key, value in changes.items()}

    def run(self, host: str, command: str) -> str:
        """Run a shell command on a host and return its output."""
        return podman.exec_in(host, ["sh", "-c", command])

    def shell(self, command: str) -> str:
        """Run a README command locally, adapted to this stack, and return its output."""
        adapted = command.replace("inventories/local/", f"inventories/{self.stack}/")
        adapted = adapted.replace(" hr-a1 ", f" {self.names[0]} ")
        process = subprocess.run(
            ["bash", "-c", adapted],
            check=False,
            cwd=ROOT,
            capture_output=True,
            text=True,
            timeout=120,
        )
        assert process.returncode == 0, f"{adapted}: {process.stdout}{process.stderr}"
        return process.stdout

    def exists(self, host: str, path: str) -> bool:
        return self.run(host, f"if test -e {path}; then echo yes; fi") != ""

    def processes(self, host: str) -> list[str]:
        """Return the PIDs of the service user, which still exists after package removal."""
        user = self.run(host, "id --user headrace").strip()
        # pgrep exits with 1 if nothing matches. Any other failure is an error.
        return self.run(host, f"pgrep --uid {user} || test $? = 1").split()

    def started(self) -> dict[int, str]:
        """Return each node's process start time."""
        return {node["node_id"]: node["started_at"] for node in self.admin("/v1/brokers")}

    def node(self, node_id: int) -> dict[str, Any]:
        return next(node for node in self.cluster["nodes"] if node["id"] == node_id)

    def admin(self, path: str) -> Any:
        """GET a path from the first node that responds successfully."""
        for node in self.cluster["nodes"]:
            try:
                response = httpx.get(f"http://{node['admin']}{path}", timeout=5)
            except httpx.TransportError:
                continue
            if response.status_code == 200:
                return response.json()
        raise AssertionError(f"GET {path} failed on all nodes")

    def wait_healthy(self) -> dict[str, Any]:
        deadline = time.monotonic() + HEALTH_TIMEOUT_SECONDS
        while True:
            health = self.admin("/v1/cluster/health_overview")
            if health["is_healthy"] and not health["under_replicated_partitions"]:
                return health
            assert time.monotonic() < deadline, health
            time.sleep(1)

    def busiest_node(self, topic: str) -> int:
        """Return the ID of the node that leads the most partitions of a topic."""
        partitions = [p for p in self.admin("/v1/partitions") if p["topic"] == topic]
        leaders = [p["leader_id"] for p in partitions]
        return max(set(leaders), key=leaders.count)


def make(target: str, stack: str) -> None:
    process = subprocess.run(
        ["make", "--no-print-directory", target],
        check=False,
        cwd=ROOT,
        env={**os.environ, "HEADRACE_STACK": stack},
        capture_output=True,
        text=True,
        timeout=UP_TIMEOUT_SECONDS,
    )
    assert process.returncode == 0, (
        f"make {target}:\n{process.stdout[-4000:]}\n{process.stderr[-4000:]}"
    )


@pytest.fixture(scope="session")
def installed(worker_id, tmp_path_factory):
    """Install this test process's cluster, and yield it with a snapshot of its stopped hosts."""
    stack, directory = f"e2e-hosts-{worker_id}", tmp_path_factory.mktemp("snapshot")
    # An interrupted run leaves its hosts behind.
    make("down", stack)
    try:
        make("up", stack)
        inventory = stacks.inventory_directory(stack)
        cluster = Hosts(stack, json.loads((inventory / "cluster.json").read_text()))
        snapshot = Snapshot(directory, cluster.names, inventory)
        snapshot.save()
        yield cluster, snapshot
    finally:
        shutil.rmtree(directory)
        shutil.rmtree(stacks.inventory_directory(stack) / "group_vars", ignore_errors=True)
        make("down", stack)


@pytest.fixture(scope="module")
def hosts(installed):
    """Boot the cluster as `make up` left it, whatever earlier modules did to it."""
    cluster, snapshot = installed
    snapshot.restore()
    try:
        for name in cluster.names:
            cluster.run(name, "systemctl start headrace.service")
        cluster.wait_healthy()
        yield cluster
    finally:
        snapshot.stop()


@pytest.fixture
def second_clone(hosts, tmp_path):
    """Return a function that runs a playbook from a copy of the inventory without `private/`.

    With `vault`, the copy has the three secrets that security.md tells a team to share.
    """

    def run(playbook: str, *options: str, vault: bool) -> PlaybookResult:
        shutil.copy(hosts.inventory, tmp_path)
        if vault:
            private = tmp_path / "private"
            private.mkdir(exist_ok=True)
            for name in ("ca.crt", "ca.key", "admin.password"):
                shutil.copy(hosts.private / name, private)
            options += (encrypt(tmp_path, private / "ca.key", private / "admin.password"),)
        return play(playbook, tmp_path / "hosts.yml", ONE_SAMPLE, *options)

    return run
