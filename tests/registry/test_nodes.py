"""Consistency across nodes under concurrent requests and node failures."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import httpx
import pytest

from support.clients.records import eventually
from support.clients.registryclient import RegistryClient
from support.nodes.devcluster import ROOT, DevCluster

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.node

SUBJECTS = 60


def schema(number: int) -> str:
    return json.dumps({"type": "record", "name": f"Once{number}", "fields": []})


def test_concurrent_registrations_get_the_same_id(registry, subject):
    """Register each schema three times, through different nodes."""
    with ThreadPoolExecutor(12) as threads:
        numbers = [number for number in range(SUBJECTS) for _ in range(3)]
        assigned = list(
            threads.map(
                lambda n: (n, registry.register(f"{subject}-{n}", schema(n))["id"]), numbers
            )
        )
    ids = dict(assigned)
    assert all(ids[number] == id_ for number, id_ in assigned)
    assert len(set(ids.values())) == SUBJECTS
    for number in range(SUBJECTS):
        assert registry.get(f"/subjects/{subject}-{number}/versions") == [1]


def test_concurrent_versions_are_all_stored(registry, subject):
    registry.request("PUT", f"/config/{subject}", {"compatibility": "NONE"})
    with ThreadPoolExecutor(12) as threads:
        responses = list(threads.map(lambda n: registry.register(subject, schema(n)), range(30)))
    assert sorted(response["version"] for response in responses) == list(range(1, 31))
    assert registry.get(f"/subjects/{subject}/versions") == list(range(1, 31))


def is_ready(url: str) -> bool:
    try:
        return httpx.get(f"{url}/status/ready", timeout=60).status_code == 200
    except httpx.TransportError:
        return False


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[DevCluster]:
    running = DevCluster.up(tmp_path / "cluster", 3)
    yield running
    running.down()


def test_registry_starts_once_its_port_is_free(cluster):
    """During a migration, the previous registry may still hold the port."""
    node = cluster.info["nodes"][0]
    address = urlsplit(node["registry"])
    cluster.kill(node["id"])
    with socket.socket() as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind((address.hostname, address.port))
        other.listen()
        directory = Path(node["dir"])
        command = [
            sys.executable,
            "-m",
            "headrace",
            "start",
            "--config",
            directory / "headrace.yaml",
        ]
        environment = {**os.environ, "PYTHONPATH": str(ROOT / "broker")}
        with (directory / "log").open("a") as log:
            process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        message = "schema registry not started, retrying"
        # Unlike a forked node, this one first imports all of its services.
        eventually(
            lambda: message in (directory / "log").read_text(), "the conflict's warning", 240
        )
    eventually(lambda: is_ready(node["registry"]), "clients find the registry")
    process.terminate()
    assert process.wait(60) == 0


def test_registry_survives_the_loss_of_any_node(cluster):
    """Registration continues on the other nodes, and no acknowledged write is lost."""
    urls = [node["registry"] for node in cluster.info["nodes"]]
    ids = {}

    def register(client: RegistryClient, count: int) -> None:
        for number in range(len(ids), len(ids) + count):
            ids[number] = client.register(f"s{number}", schema(number))["id"]
            assert client.get(f"/schemas/ids/{ids[number]}")

    for node, url in zip(cluster.info["nodes"], urls, strict=True):
        with RegistryClient(urls) as client:
            register(client, 5)
        cluster.kill(node["id"])
        with RegistryClient([other for other in urls if other != url]) as client:
            register(client, 10)
        cluster.restart_stopped()
        eventually(lambda url=url: is_ready(url), "the node that was killed serves again")
    assert len(set(ids.values())) == len(ids)
    for url in urls:
        with RegistryClient([url]) as client:
            assigned = {n: client.get(f"/subjects/s{n}/versions/1")["id"] for n in ids}
        assert assigned == ids
