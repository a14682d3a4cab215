"""A node failure under load loses no acknowledged record, and other consumers continue."""

from __future__ import annotations

import contextlib
import threading
from typing import TYPE_CHECKING

import httpx
import pytest

from support.clients.proxyclient import ProxyClient, media
from support.nodes.devcluster import DevCluster, headrace

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

WRITERS = 8


@pytest.fixture
def cluster(tmp_path) -> Iterator[DevCluster]:
    running = DevCluster.up(tmp_path / "cluster", 3)
    yield running
    running.down()


def write_all(url: str, numbers: range, acknowledged: list[int]) -> None:
    """Produce one record per request and collect the acknowledged values."""
    with httpx.Client(base_url=url, timeout=60) as client:
        for number in numbers:
            body = {"records": [{"value": number}]}
            headers = {"content-type": media("json")}
            try:
                response = client.post("/topics/t", json=body, headers=headers)
            except httpx.TransportError:
                continue
            if response.status_code == 200 and response.json()["offsets"][0]["error_code"] is None:
                acknowledged.append(number)


@pytest.fixture
def client() -> Iterator[Callable[..., ProxyClient]]:
    """Return a factory for clients of the given nodes."""
    with contextlib.ExitStack() as clients:
        yield lambda *nodes: clients.enter_context(ProxyClient([n["proxy"] for n in nodes]))


@pytest.mark.node
def test_node_failure_loses_no_acknowledged_record(cluster, client):
    headrace("topic", "create", "t", "--partitions", "6", "--brokers", cluster.bootstrap)
    survivors, victim = cluster.info["nodes"][:2], cluster.info["nodes"][2]
    all_nodes = client(*cluster.info["nodes"])
    surviving_nodes = client(*survivors)
    surviving_consumer = client(survivors[0]).consumer("g", "t")
    lost_consumer = client(victim).consumer("gone", "t")
    assert all_nodes.get(f"{lost_consumer}/subscription") == {"topics": ["t"]}
    acknowledged: list[int] = []
    writers = [
        threading.Thread(
            target=write_all,
            args=(cluster.info["nodes"][n % 3]["proxy"], range(n, 4_000, WRITERS), acknowledged),
        )
        for n in range(WRITERS)
    ]
    for writer in writers:
        writer.start()
    seen = [record["value"] for record in surviving_nodes.read(surviving_consumer, 200)]
    cluster.kill(victim["id"])
    for writer in writers:
        writer.join()
    assert surviving_nodes.expect_error("GET", f"{lost_consumer}/records")[0] == 40403
    assert len(acknowledged) > 2_000
    while missing := set(acknowledged) - set(seen):
        records = surviving_nodes.read(surviving_consumer, 1)
        assert records, f"lost: {sorted(missing)[:20]}"
        seen += [record["value"] for record in records]
