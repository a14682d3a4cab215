"""Links while a node of either cluster is down."""

from __future__ import annotations

import httpx
import pytest

from support.clients.records import eventually
from support.nodes.freeport import free_port
from support.nodes.linking import Link, Side


def test_unreachable_source_creates_no_link(link):
    address = f"127.0.0.1:{free_port()}"
    assert address in link.refusal("create", "--from", address)
    assert "not found" in link.refusal("status")


def test_source_outage_and_failover(start_cluster, target_cluster, link_name):
    source = start_cluster(1)
    with Link(link_name, Side(source.bootstrap), target_cluster).removed_afterward() as link:
        topic = link.topic()
        link.source.send(topic, 3)
        link.create("--standby")
        link.wait_for_end(topic, 3)
        source.kill(0)
        assert "cannot read from the source" in link.refusal("switch", "--force")
        eventually(
            lambda: {"source_unavailable", "partition_failing"} <= link.problems().keys(),
            "the status shows the outage",
        )
        assert len(link.target.records(topic)) == 3

        source.restart_stopped()
        link.source.send(topic, 2)
        link.wait_for_end(topic, 5)
        eventually(lambda: link.json("status")["health"] == "healthy", "the link recovers")

        source.kill(0)
        (partition,) = link.json("failover", "--yes")["partitions"]
        assert (partition["end"], partition["source_end"], partition["records"]) == (5, 5, None)
        assert link.target.send(topic, 1) == [5]
        assert link.json("delete", "--yes")["warnings"] == []


@pytest.mark.long
def test_link_survives_a_restart(start_cluster, source_cluster, link_name):
    link = Link(link_name, Side(source_cluster.bootstrap), start_cluster(1))
    topic = link.topic()
    link.source.send(topic, 3)
    link.create()
    link.wait_for_end(topic, 3)
    link.cluster.kill(0)
    link.source.send(topic, 2)
    later = link.topic("later")
    link.cluster.restart_stopped()
    link.wait_for_end(topic, 5)
    link.wait_for_end(later, 0)
    assert link.target.send(topic, 1) == [5]
    link.wait_until_equal(topic)
    assert not link.cluster.unexpected_log_lines()


@pytest.mark.long
def test_sync_moves_with_the_controller(start_cluster, source_cluster, link_name):
    link = Link(link_name, Side(source_cluster.bootstrap), start_cluster(3))
    topic = link.topic(partitions=6)
    link.create()
    (mirror,) = link.json("status")["topics"]
    assert len(mirror["partitions"]) == 6
    assert len({partition["leader_id"] for partition in mirror["partitions"]}) > 1
    url = f"http://{link.cluster.node(0)['admin']}/v1/cluster/info"
    controller = httpx.get(url, timeout=60).json()["controller_id"]
    link.cluster.kill(controller)
    for partition in range(6):
        link.source.send(topic, 2, partition)
        link.wait_for_end(topic, 2, partition)
    link.source.commit(link.name, topic, 1)
    eventually(lambda: link.json("status")["synced_ms_ago"] is not None, "another node syncs")
    link.run("switch", "--force", "--no-reverse")
    link.run("delete", "--yes")
    assert link.target.committed(link.name, topic) == 1
    assert not link.cluster.unexpected_log_lines()
