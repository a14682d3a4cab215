"""`headrace cluster verify` names a replica that differs, and never calls a missing one equal."""

from __future__ import annotations

import json
from pathlib import Path

from confluent_kafka import Producer

from support.clients.rawkafka import crc32c
from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, make_topic, read_topic
from support.nodes.damage import largest_segment, wait_until_replicated
from support.nodes.devcluster import headrace
from support.nodes.forkedcli import run_cli
from support.nodes.nodeprocess import admin_get, is_healthy

TOPIC = "numbers"
# Positions in a record batch.
LENGTH, MAGIC, CRC, ATTRIBUTES = 8, 16, 17, 21


def alter(segment: Path, value: bytes) -> tuple[int, int]:
    """Change a value and its batch's checksum. Return the batch's first and last offset."""
    data = bytearray(segment.read_bytes())
    # A value follows its null key and its length, and precedes its header count.
    position = data.index(bytes([1, 2 * len(value)]) + value + b"\0") + 2

    def number(start: int, size: int = 4) -> int:
        return int.from_bytes(data[start : start + size])

    def checksum(start: int) -> int:
        return crc32c(bytes(data[start + ATTRIBUTES : start + 12 + number(start + LENGTH)]))

    starts = (start for start in range(position, 0, -1) if data[start + MAGIC] == 2)
    start = next(start for start in starts if number(start + CRC) == checksum(start))
    data[position] ^= 1
    data[start + CRC : start + ATTRIBUTES] = checksum(start).to_bytes(4)
    segment.write_bytes(data)
    return number(start, 8), number(start, 8) + number(start + ATTRIBUTES + 2)


def test_verify_names_a_differing_replica_and_its_advice_repairs_it(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 1)
    admin = ("--admin", cluster.node(0)["admin"])

    def verify(*arguments: str):
        return run_cli("cluster", "verify", *arguments, *admin, timeout=120)

    def wait_until_healthy():
        for node in cluster.info["nodes"]:
            eventually(lambda n=node: is_healthy(n["admin"]), "the cluster is healthy")

    with SteadyLoad(cluster.bootstrap, TOPIC, batch_records=200) as load:
        load.wait_for(2_000)
        wait_until_healthy()
        assert "0 different, 0 not compared" in headrace("cluster", "verify", *admin)
    wait_until_replicated(cluster, load)
    assert "not found" in verify("missing").stderr

    cluster.down()
    first, last = alter(largest_segment(Path(cluster.node(1)["dir"])), b"1234")
    cluster.restart_stopped()
    wait_until_healthy()
    completed = verify(TOPIC, "--format", "json")
    (partition,) = json.loads(completed.stdout)["partitions"]
    difference = {"kind": "records", "offsets": [first, last + 1], "nodes": [1]}
    assert (completed.returncode, partition["differences"]) == (3, [difference])

    text = verify(TOPIC).stdout
    assert f"{TOPIC}/0: records differ on node 1, first at offset" in text
    for command in text.split("`")[1::2]:
        headrace(*command.split()[1:], *admin)
        headrace("cluster", "reassignments", "--watch", *admin)
    assert "1 partition: 1 equal" in headrace("cluster", "verify", TOPIC, *admin)

    cluster.kill(2)
    completed = verify(TOPIC)
    assert completed.returncode == 4
    assert f"{TOPIC}/0: node 2 was not compared" in completed.stdout


def test_verify_resumes_across_requests(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    # At the lowest rate, this takes more than one step.
    for _ in range(10):
        producer.produce(TOPIC, b"x" * 500_000)
    assert producer.flush(60) == 0
    arguments = (TOPIC, "--rate", "1MiB/s", "--format", "json", "--admin", cluster.node(0)["admin"])
    (partition,) = json.loads(headrace("cluster", "verify", *arguments))["partitions"]
    assert partition["status"] == "equal"
    assert partition["bytes_read"] > 5_000_000


def test_verifying_until_equal_makes_a_reassignment_to_one_replica_safe(start_cluster):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, 1, internal_segment_bytes="8192")
    admin = ("--admin", cluster.node(0)["admin"])
    with SteadyLoad(cluster.bootstrap, TOPIC, batch_records=100) as load:
        load.wait_for(4_000)
    wait_until_replicated(cluster, load)
    group = admin_get(cluster.node(0)["admin"], f"/v1/partitions/kafka/{TOPIC}/0")["raft_group_id"]
    cluster.down()
    segments = Path(cluster.node(0)["dir"]).glob(f"data/shard-*/groups/{group:016x}/*.log")
    # Startup does not read closed segments, so only a verification finds this corruption.
    for segment in sorted(segments)[:3]:
        data = bytearray(segment.read_bytes())
        data[-1] ^= 1
        segment.write_bytes(data)
    cluster.restart_stopped()

    def is_equal() -> bool:
        return run_cli("cluster", "verify", TOPIC, *admin, timeout=120).returncode == 0

    eventually(is_equal, "every corrupt batch is repaired", 120)
    headrace("cluster", "reassign", TOPIC, "0", "0", *admin)
    headrace("cluster", "reassignments", "--watch", *admin)
    assert read_topic(cluster.bootstrap, TOPIC) == load.acked
