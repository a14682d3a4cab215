"""Memory use of an idle node with many schemas."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.clients.records import eventually
from support.clients.registryclient import RegistryClient
from support.nodes.devcluster import DevCluster, resident_mib

SUBJECTS = 20_000
THREADS = 8
# A subject takes about 1 KiB, and the node's total varies by 3 MiB between starts.
GROWTH_MIB_MAX = 25


def schema(number):
    """Return a schema of typical size."""
    fields = [
        {"name": f"field_{index}", "type": ["null", "string"], "default": None, "doc": "field docs"}
        for index in range(8)
    ]
    return json.dumps({"type": "record", "name": f"Order{number}", "fields": fields})


def allocated_mib(cluster):
    """Exclude mapped code, whose resident size depends on the page cache."""
    return resident_mib(cluster.node(0)["pid"], "RssAnon")


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_memory_stays_bounded_with_twenty_thousand_subjects(tmp_path):
    cluster = DevCluster.up(tmp_path / "cluster", 1, forked=False)
    try:
        url = cluster.info["nodes"][0]["registry"]
        with RegistryClient([url]) as client, ThreadPoolExecutor(THREADS) as threads:
            assert client.get("/subjects") == []
            limit = allocated_mib(cluster) + GROWTH_MIB_MAX
            responses = threads.map(
                lambda n: client.register(f"com.acme.topic{n}-value", schema(n)), range(SUBJECTS)
            )
            assert len({response["id"] for response in responses}) == SUBJECTS
        cluster.kill(0)
        cluster.restart_stopped()
        with RegistryClient([url]) as client:
            eventually(lambda: len(client.get("/subjects")) == SUBJECTS, "all subjects are loaded")
            # Memory used during startup is released within seconds.
            eventually(lambda: allocated_mib(cluster) < limit, f"memory is below {limit:.0f} MiB")
    finally:
        cluster.down()
