"""librdkafka resumes from its committed offsets if it requests them from a former coordinator."""

from __future__ import annotations

import os
import signal
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from kafka.protocol.consumer import OffsetFetchRequest

from support.clients.anyrequest import send_request
from support.clients.members import poll_all
from support.clients.rawkafka import API_VERSIONS, RawConnection
from support.clients.records import WAIT_SECONDS, eventually
from support.clients.steadyload import make_topic
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.grouplag import commit, fill

pytestmark = pytest.mark.node

TOPIC, GROUP = "orders", "billing"
RD_KAFKA_OFFSET_STORED = -1000


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Yield a cluster whose group has one record left to read in each of two partitions."""
    cluster = DevCluster.up(
        tmp_path_factory.mktemp("move"), 3, "headrace.offsets_topic_num_partitions=1"
    )
    try:
        make_topic(cluster.bootstrap, TOPIC, 2)
        fill(Producer({"bootstrap.servers": cluster.bootstrap}), TOPIC, 3, 3)
        commit(cluster.bootstrap, GROUP, TOPIC, 2, 2)
        yield cluster
    finally:
        cluster.down()


def fetch_offsets(cluster, node_id: int, software: bytes = b"raw", version: int = 7):
    """Return the group's part of a node's OffsetFetch response."""
    group = {"group_id": GROUP, "topics": [{"name": TOPIC, "partition_indexes": [1]}]}
    with RawConnection(cluster.node(node_id)["kafka"]) as broker:
        names = bytes([len(software) + 1]) + software + b"\x041.0\0"
        broker.request(API_VERSIONS, 3, names, flexible=True)
        if version < 8:
            return send_request(broker, OffsetFetchRequest, version, **group)
        return send_request(broker, OffsetFetchRequest, version, groups=[group]).groups[0]


def move_coordinator(cluster, target: int) -> None:
    admin = ("--admin", cluster.node(target)["admin"])
    headrace("cluster", "reassign", "__consumer_offsets", "0", str(target), *admin)
    expected = [0 if node == target else KafkaError.NOT_COORDINATOR for node in range(3)]
    eventually(
        lambda: [fetch_offsets(cluster, node).error_code for node in range(3)] == expected,
        f"node {target} is the coordinator",
    )


@pytest.mark.parametrize(
    ("steps", "names"),
    [
        pytest.param([(0, 1)], {}, id="at once"),
        pytest.param([(0,), (1,)], {}, id="incrementally"),
        pytest.param([(0, 1)], {"client.software.name": "app", "client.id": "app"}, id="own names"),
    ],
)
def test_consumer_starts_after_its_coordinator_has_moved(cluster, steps, names):
    move_coordinator(cluster, 0)
    config = {"bootstrap.servers": cluster.bootstrap, "group.id": GROUP, **names}
    config |= {"enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with closing(Consumer(config)) as consumer:
        # Without heartbeats, the consumer learns of the move only from its next OffsetFetch.
        consumer.committed([TopicPartition(TOPIC, 0)], WAIT_SECONDS)
        move_coordinator(cluster, 1)
        # Delay the response until the assignment is complete.
        os.kill(cluster.node(0)["pid"], signal.SIGSTOP)
        try:
            for step in steps:
                consumer.incremental_assign([TopicPartition(TOPIC, index) for index in step])
        finally:
            os.kill(cluster.node(0)["pid"], signal.SIGCONT)
        (messages,) = poll_all([consumer], lambda received: len(received[0]) == 2)
    assert sorted((m.partition(), m.offset()) for m in messages) == [(0, 2), (1, 2)]


@pytest.mark.parametrize("version", [7, 9])
def test_only_librdkafka_gets_partitions_from_a_former_coordinator(cluster, version):
    move_coordinator(cluster, 1)
    unstable = (1, KafkaError.UNSTABLE_OFFSET_COMMIT, RD_KAFKA_OFFSET_STORED)
    for software, expected in ((b"librdkafka", [unstable]), (b"apache-kafka-java", [])):
        response = fetch_offsets(cluster, 0, software, version)
        assert response.error_code == KafkaError.NOT_COORDINATOR
        partitions = [partition for topic in response.topics for partition in topic.partitions]
        assert [
            (p.partition_index, p.error_code, p.committed_offset) for p in partitions
        ] == expected
