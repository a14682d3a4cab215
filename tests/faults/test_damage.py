"""Corrupt segments are repaired from peers, or salvaged if there is no other replica."""

from __future__ import annotations

from pathlib import Path

import pytest

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, elected_leaders, make_topic, read_topic
from support.nodes.damage import (
    flip_bit,
    largest_segment,
    overwrite,
    produce_and_stop,
    truncate_half,
    truncate_tail,
)
from support.nodes.devcluster import headrace
from support.nodes.nodeprocess import admin_get, is_healthy

TOPIC = "numbers"
RECORDS = 6_000


@pytest.mark.parametrize("damage", [truncate_half, overwrite])
def test_nothing_acknowledged_is_lost_with_a_damaged_segment(start_cluster, damage):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 1)
    with SteadyLoad(cluster.bootstrap, TOPIC) as load:
        load.wait_for(RECORDS)
    victim = elected_leaders(cluster.bootstrap, TOPIC)[0]
    cluster.kill(victim)
    damage(largest_segment(Path(cluster.node(victim)["dir"])))
    cluster.restart_stopped()
    load.check()
    for node in cluster.info["nodes"]:
        eventually(lambda n=node: is_healthy(n["admin"]), "the damaged replica is repaired")
    # Kill the other nodes in turn so that the repaired replica is needed for a quorum.
    for other in {0, 1, 2} - {victim}:
        cluster.kill(other)
        load.check()
        cluster.restart_stopped()


def test_two_damaged_replicas_are_repaired_from_the_third(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 1)
    load = produce_and_stop(cluster, TOPIC, 2_000)
    for node in (0, 1):
        truncate_tail(largest_segment(Path(cluster.node(node)["dir"])), load)
    cluster.restart_stopped()
    load.check()
    for node in cluster.info["nodes"]:
        eventually(lambda n=node: is_healthy(n["admin"]), "the damaged replicas are repaired")


def test_bit_flip_is_repaired_online(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 1)
    leader = elected_leaders(cluster.bootstrap, TOPIC)[0]
    load = produce_and_stop(cluster, TOPIC, 2_000)
    flip_bit(largest_segment(Path(cluster.node(leader)["dir"])))
    cluster.restart_stopped()
    eventually(
        lambda: elected_leaders(cluster.bootstrap, TOPIC)[0] == leader,
        "the node regains leadership",
    )
    load.check()
    assert "corrupt segment repaired" in (Path(cluster.node(leader)["dir"]) / "log").read_text()


def test_single_replica_loses_only_the_damaged_batch(start_cluster):
    cluster = start_cluster(1)
    make_topic(cluster.bootstrap, TOPIC, 1, replicas=1)
    load = produce_and_stop(cluster, TOPIC, 2_000)
    truncate_tail(largest_segment(Path(cluster.node(0)["dir"])), load)
    cluster.restart_stopped()
    records = read_topic(cluster.bootstrap, TOPIC)
    lost = sorted(offset for _, offset in load.acked.keys() - records.keys())
    assert 0 < len(lost) < 500, "only the last batch is lost"
    assert lost == list(range(lost[0], load.sent)), "the lost records are at the end"
    assert all(load.acked[position] == value for position, value in records.items())
    with SteadyLoad(cluster.bootstrap, TOPIC) as later:
        later.wait_for(10)
    assert min(offset for _, offset in later.acked) >= load.sent, "offsets are not reused"


def test_health_names_lost_offsets_until_they_are_acknowledged(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 1, replicas=1)
    host = elected_leaders(cluster.bootstrap, TOPIC)[0]
    admin = cluster.node((host + 1) % 3)["admin"]
    with SteadyLoad(cluster.bootstrap, TOPIC, batch_records=200) as load:
        load.wait_for(2_000)
    cluster.down()
    segment = largest_segment(Path(cluster.node(host)["dir"]))
    flip_bit(segment)
    original = segment.read_bytes()
    cluster.restart_stopped()
    lost = sorted(
        offset for _, offset in load.acked.keys() - read_topic(cluster.bootstrap, TOPIC).keys()
    )
    (quarantined,) = segment.parent.glob("*.aside")
    assert quarantined.read_bytes().startswith(original)

    def reported():
        return admin_get(admin, "/v1/cluster/health_overview")["lost_offsets"]

    cluster.kill(host)
    cluster.restart_stopped()
    loss = {"partition": f"kafka/{TOPIC}/0", "node_id": host, "ranges": [[lost[0], lost[-1] + 1]]}
    eventually(lambda: reported() == [loss], "another node reports the loss")
    summary = f"kafka/{TOPIC}/0 lost {len(lost)} offset"
    assert summary in headrace("cluster", "health", "--watch", "--admin", admin)
    assert summary in headrace("partition", "acknowledge-loss", TOPIC, "0", "--admin", admin)
    assert not reported()
    cluster.kill(host)
    cluster.restart_stopped()
    assert "reports a loss" in headrace("partition", "acknowledge-loss", TOPIC, "0", "-a", admin)
