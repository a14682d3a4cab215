"""Acknowledged records survive SIGKILL without loss or duplication."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, elected_leaders, make_topic
from support.nodes.grouplag import metric
from support.nodes.nodeprocess import is_healthy

TOPIC = "numbers"
PARTITIONS = 6
RECORDS_BETWEEN_FAULTS = 4_000


def wait_until_healthy(cluster) -> None:
    for node in cluster.info["nodes"]:
        eventually(
            lambda n=node: is_healthy(n["admin"]), f"node {node['id']} sees a healthy cluster"
        )


def test_killing_all_nodes_causes_no_loss_or_duplicates(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    with SteadyLoad(cluster.bootstrap, TOPIC) as load:
        for _ in range(2):
            load.wait_for(RECORDS_BETWEEN_FAULTS)
            for node in cluster.info["nodes"]:
                cluster.kill(node["id"])
            cluster.restart_stopped()
        load.wait_for(RECORDS_BETWEEN_FAULTS)
    load.check()
    wait_until_healthy(cluster)
    assert not cluster.unexpected_log_lines()


def test_killing_all_nodes_loses_no_cached_write(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS, write_caching="true")
    with SteadyLoad(cluster.bootstrap, TOPIC) as load:
        for _ in range(3):
            load.wait_for(RECORDS_BETWEEN_FAULTS)
            for node in cluster.info["nodes"]:
                cluster.kill(node["id"])
            cluster.restart_stopped()
        load.wait_for(RECORDS_BETWEEN_FAULTS)
    load.check()
    wait_until_healthy(cluster)
    assert not cluster.unexpected_log_lines()


def test_a_reboot_of_all_nodes_is_reported_for_cached_topics(start_cluster):
    """Only the boot ID changes here. The simulation also drops the unsynced writes."""
    cluster = start_cluster(3)
    nodes = cluster.info["nodes"]
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS, write_caching="true")
    make_topic(cluster.bootstrap, "durable", 1)
    with SteadyLoad(cluster.bootstrap, TOPIC) as load:
        load.wait_for(RECORDS_BETWEEN_FAULTS)
        for node in nodes:
            cluster.kill(node["id"])
        for node in nodes:
            for marker in Path(node["dir"]).glob("data/*/boot"):
                marker.write_text("an earlier boot")
        cluster.restart_stopped()
        load.wait_for(RECORDS_BETWEEN_FAULTS)
    load.check()
    wait_until_healthy(cluster)
    errors = cluster.unexpected_log_lines()
    reports = [re.search(r"may be lost partition=(\S+) from_offset=\d+", line) for line in errors]
    assert all(reports), errors
    assert {report[1] for report in reports} == {f"kafka/{TOPIC}/{n}" for n in range(PARTITIONS)}
    assert sum(metric(nodes, "headrace_cache_losses_total")) == len(reports)


def test_killing_the_busiest_leader_causes_no_producer_errors(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    with SteadyLoad(cluster.bootstrap, TOPIC) as load:
        load.wait_for(RECORDS_BETWEEN_FAULTS)
        ((busiest, _),) = Counter(elected_leaders(cluster.bootstrap, TOPIC).values()).most_common(1)
        cluster.kill(busiest)
        load.wait_for(RECORDS_BETWEEN_FAULTS)
        cluster.restart_stopped()
        load.wait_for(RECORDS_BETWEEN_FAULTS)
    load.check()
    wait_until_healthy(cluster)
    assert not cluster.unexpected_log_lines()


def test_killing_each_node_in_turn_loses_nothing(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    with SteadyLoad(cluster.bootstrap, TOPIC) as load:
        for node in (0, 1, 2):
            load.wait_for(RECORDS_BETWEEN_FAULTS // 2)
            cluster.kill(node)
            cluster.restart_stopped()
            wait_until_healthy(cluster)
    load.check()
    assert not cluster.unexpected_log_lines()
