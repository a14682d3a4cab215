"""All nodes are one registry, also while they are asked at once and one of them dies."""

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
from devcluster import ROOT, DevCluster
from records import eventually
from registryclient import RegistryClient

from headrace.cli.dev.ports import is_free

if TYPE_CHECKING:
    from collections.abc import Iterator

SUBJECTS = 60


def schema(number: int) -> str:
    return json.dumps({"type": "record", "name": f"Once{number}", "fields": []})


def test_registrations_at_the_same_time_give_one_id(registry, subject):
    """Three times each, at whichever node is next."""
    with ThreadPoolExecutor(12) as threads:
        asked = [number for number in range(SUBJECTS) for _ in range(3)]
        found = list(
            threads.map(lambda n: (n, registry.register(f"{subject}-{n}", schema(n))["id"]), asked)
        )
    ids = dict(found)
    assert all(ids[number] == id_ for number, id_ in found)
    assert len(set(ids.values())) == SUBJECTS
    for number in range(SUBJECTS):
        assert registry.get(f"/subjects/{subject}-{number}/versions") == [1]


def test_versions_written_at_the_same_time_are_all_there(registry, subject):
    registry.ask("PUT", f"/config/{subject}", {"compatibility": "NONE"})
    with ThreadPoolExecutor(12) as threads:
        answers = list(threads.map(lambda n: registry.register(subject, schema(n)), range(30)))
    assert sorted(answer["version"] for answer in answers) == list(range(1, 31))
    assert registry.get(f"/subjects/{subject}/versions") == list(range(1, 31))


def serves(url: str) -> bool:
    try:
        return httpx.get(f"{url}/status/ready").status_code == 200
    except httpx.TransportError:
        return False


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[DevCluster]:
    running = DevCluster.up(tmp_path / "cluster", 3)
    yield running
    running.down()


def test_a_port_that_is_taken_is_used_when_it_is_free(cluster):
    """The registry that ran there before may still hold it."""
    node = cluster.info["nodes"][0]
    address = urlsplit(node["registry"])
    cluster.kill(node["id"])
    # The kernel closes a killed process's ports a moment after it has gone.
    eventually(lambda: is_free(address.port), "the port is given up")
    with socket.socket() as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind((address.hostname, address.port))
        other.listen()
        folder = Path(node["dir"])
        command = [sys.executable, "-m", "headrace", "start", "--config", folder / "headrace.yaml"]
        environment = {**os.environ, "PYTHONPATH": str(ROOT / "broker")}
        with (folder / "log").open("a") as log:
            process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        said = "no schema registry on this node yet"
        eventually(lambda: said in (folder / "log").read_text(), "the node says why")
    eventually(lambda: serves(node["registry"]), "clients find the registry")
    process.terminate()
    assert process.wait(60) == 0


def test_any_node_may_die(cluster):
    """Registrations go on at the others, and nothing that was answered is lost."""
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
        cluster.restart_ended()
        eventually(lambda url=url: serves(url), "the node that was killed serves again")
    assert len(set(ids.values())) == len(ids)
    for url in urls:
        with RegistryClient([url]) as client:
            found = {n: client.get(f"/subjects/s{n}/versions/1")["id"] for n in ids}
        assert found == ids
