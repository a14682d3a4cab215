"""Client behavior during broker failover. These tests kill nodes of the shared cluster."""

from __future__ import annotations

import os
import signal
import threading
import time
from pathlib import Path

from confluent_kafka import KafkaError, Producer, TopicPartition
from kafka.protocol.admin import DeleteRecordsRequest
from kafka.protocol.consumer import OffsetForLeaderEpochRequest
from kafka.protocol.metadata import MetadataRequest

from headrace.cli.clients.consumer import GroupConsumer

from support.clients import steadyload
from support.clients.anyrequest import fetch, only_partition, send_request
from support.clients.rawkafka import Produced, RawConnection, batch
from support.clients.records import WAIT_SECONDS, consume, eventually, produce, read_partition


def broker_on(cluster, address):
    return next(node["id"] for node in cluster.info["nodes"] if node["kafka"] == address)


def is_stopped(pid):
    tasks = Path(f"/proc/{pid}/task").glob("*/stat")
    return all(task.read_text().rpartition(") ")[2].startswith("T") for task in tasks)


def leader_address(bootstrap, topic, seconds=WAIT_SECONDS, exclude=()):
    def find():
        for address in bootstrap.split(","):
            if address in exclude:
                continue
            try:
                with RawConnection(address, timeout=5) as connection:
                    leader = connection.leader_of(topic)
            except OSError:
                continue
            if leader is not None and leader not in exclude:
                return leader
        return None

    return eventually(find, f"a leader of {topic}", seconds)


def test_producer_survives_leader_failover(failover_cluster, make_topic):
    topic = make_topic(min_insync_replicas="2")
    producer = Producer(
        {
            "bootstrap.servers": failover_cluster.bootstrap,
            "enable.idempotence": True,
            "linger.ms": 1,
            "delivery.timeout.ms": 120_000,
        }
    )
    failed = []
    killed = threading.Event()

    def kill():
        failover_cluster.kill(
            broker_on(failover_cluster, leader_address(failover_cluster.bootstrap, topic))
        )
        killed.set()

    thread = threading.Thread(target=kill)
    total = 4000
    for n in range(total):
        if n == total // 4:
            thread.start()
        producer.produce(
            topic, b"%d" % n, on_delivery=lambda error, _: failed.append(error) if error else None
        )
        producer.poll(0)
        time.sleep(0.001)
    assert producer.flush(120) == 0
    thread.join()
    assert killed.is_set()
    assert not failed
    messages = read_partition(failover_cluster.bootstrap, topic, total)
    assert [int(message.value()) for message in messages] == list(range(total))


def test_acks_all_requires_min_insync_replicas(failover_cluster, make_topic):
    topic = make_topic(min_insync_replicas="3")
    address = leader_address(failover_cluster.bootstrap, topic)
    # Establish the ISR first: a new leader waits for its followers instead of rejecting writes.
    with RawConnection(address) as broker:
        assert broker.produce(topic, batch([b"all three"])).error == 0
    victim = next(n for n in failover_cluster.info["nodes"] if n["kafka"] != address)
    failover_cluster.kill(victim["id"])
    isr_errors = {KafkaError.NOT_ENOUGH_REPLICAS, KafkaError.NOT_ENOUGH_REPLICAS_AFTER_APPEND}

    def rejected():
        leader = leader_address(failover_cluster.bootstrap, topic, exclude=(victim["kafka"],))
        with RawConnection(leader) as broker:
            return broker.produce(topic, batch([b"two"])).error in isr_errors

    eventually(rejected, "acks=all is rejected while one replica is down")
    leader = leader_address(failover_cluster.bootstrap, topic, exclude=(victim["kafka"],))
    with RawConnection(leader) as broker:
        assert broker.produce(topic, batch([b"one is enough"]), acks=1).error == 0
    failover_cluster.restart_stopped()

    def accepted():
        with RawConnection(leader_address(failover_cluster.bootstrap, topic)) as broker:
            return broker.produce(topic, batch([b"three again"])).error == 0

    eventually(accepted, "acks=all is accepted again")


def end_of_epoch(broker, topic, epoch):
    """Return the epoch and end offset from OffsetForLeaderEpoch."""
    partition = {"partition": 0, "current_leader_epoch": -1, "leader_epoch": epoch}
    topics = [{"topic": topic, "partitions": [partition]}]
    response = send_request(broker, OffsetForLeaderEpochRequest, 4, replica_id=-1, topics=topics)
    epoch_end = only_partition(response)
    assert epoch_end.error_code == 0
    return epoch_end.leader_epoch, epoch_end.end_offset


def epoch_of(broker, topic):
    topics = [{"name": topic}]
    response = send_request(
        broker, MetadataRequest, 9, topics=topics, allow_auto_topic_creation=False
    )
    return only_partition(response).leader_epoch


def test_new_leader_reports_end_offsets_of_older_epochs(failover_cluster, make_topic):
    """Consumers rely on this to detect log truncation (KIP-320)."""
    topic = make_topic()
    old_address = leader_address(failover_cluster.bootstrap, topic)
    with RawConnection(old_address) as broker:
        for _ in range(3):
            assert broker.produce(topic, batch([b"v"])).error == 0
        old = epoch_of(broker, topic)
        assert end_of_epoch(broker, topic, old) == (old, 3)
    failover_cluster.kill(broker_on(failover_cluster, old_address))
    address = leader_address(failover_cluster.bootstrap, topic, exclude=(old_address,))
    with RawConnection(address) as broker:
        assert broker.produce(topic, batch([b"w"])).error == 0
        new = epoch_of(broker, topic)
        assert new > old
        assert end_of_epoch(broker, topic, old) == (old, 3)
        assert end_of_epoch(broker, topic, new) == (new, 4)
        fenced = fetch(broker, topic, 3, current_leader_epoch=old)
        assert fenced.error_code == KafkaError.FENCED_LEADER_EPOCH
        ahead = fetch(broker, topic, 3, current_leader_epoch=new + 1)
        assert ahead.error_code == KafkaError.UNKNOWN_LEADER_EPOCH
        assert fetch(broker, topic, 3, current_leader_epoch=new).error_code == 0
        # Consumers can still resume after all records of the old epoch are deleted.
        partition = {"partition_index": 0, "offset": 3}
        topics = [{"name": topic, "partitions": [partition]}]
        deleted = send_request(broker, DeleteRecordsRequest, 2, topics=topics, timeout_ms=30_000)
        assert only_partition(deleted).low_watermark == 3
        assert end_of_epoch(broker, topic, old) == (old, 3)
        following = fetch(broker, topic, 3, last_fetched_epoch=old)
        assert following.error_code == 0
        assert not following.diverging_epoch or following.diverging_epoch.end_offset == -1
        assert following.records
    settings = {"bootstrap.servers": address, "group.id": "unused", "auto.offset.reset": "latest"}
    consumer = GroupConsumer(settings)
    try:
        consumer.assign([TopicPartition(topic, 0, 3, leader_epoch=old)])
        assert [message.value() for message in consume(consumer, 1)] == [b"w"]
    finally:
        consumer.close()


def test_unreplicated_records_are_not_visible(start_cluster):
    """The high watermark requires a majority, regardless of the producer's acks."""
    # A leader without followers steps down after the election timeout.
    cluster, topic = start_cluster(3, "headrace.raft_election_timeout_ms=15000"), "t"
    steadyload.make_topic(cluster.bootstrap, topic, 1)
    address = leader_address(cluster.bootstrap, topic)
    followers = [node["pid"] for node in cluster.info["nodes"] if node["kafka"] != address]
    with RawConnection(address) as broker:
        assert broker.produce(topic, batch([b"everywhere"])).error == 0
        try:
            for pid in followers:
                os.kill(pid, signal.SIGSTOP)
            # On a busy machine, threads do not stop immediately.
            eventually(lambda: all(map(is_stopped, followers)), "the followers to stop")
            assert broker.produce(topic, batch([b"here alone"]), acks=1) == Produced(0, 1)
            response = fetch(broker, topic, 1)
            assert (response.error_code, response.high_watermark) == (0, 1)
            assert not response.records
            assert broker.end_offset(topic) == 1
        finally:
            for pid in followers:
                os.kill(pid, signal.SIGCONT)
    produce(cluster.bootstrap, topic, [b"everywhere again"])
    assert read_partition(cluster.bootstrap, topic, 1)[0].value() == b"everywhere"


def test_group_survives_coordinator_failover(failover_cluster, make_topic, unique):
    topic, group = make_topic(partitions=2), unique("group")
    settings = {
        "bootstrap.servers": failover_cluster.bootstrap,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
    producer = Producer({"bootstrap.servers": failover_cluster.bootstrap})
    consumer = GroupConsumer(settings)
    consumer.subscribe([topic])
    try:
        seen = []

        def read(count):
            for n in range(count):
                producer.produce(topic, b"%d" % n, partition=n % 2)
            assert producer.flush(WAIT_SECONDS) == 0

            def enough():
                message = consumer.poll(0.2)
                if message is not None and message.error() is None:
                    seen.append((message.partition(), message.offset()))
                return len(seen) >= count

            eventually(enough, f"{count} records", interval=0)

        read(10)
        consumer.commit(asynchronous=False)
        # Killing each node in turn also kills the coordinator.
        for node in list(failover_cluster.info["nodes"]):
            failover_cluster.kill(node["id"])
            time.sleep(1)
            failover_cluster.restart_stopped()

            def committed():
                partitions = [TopicPartition(topic, p) for p in range(2)]
                try:
                    return [p.offset for p in consumer.committed(partitions, timeout=10)] == [5, 5]
                except Exception:  # noqa: BLE001  coordinator failover in progress
                    return False

            eventually(committed, "the committed offsets are known again")
        seen.clear()
        read(10)
        assert len(seen) == len(set(seen))
    finally:
        consumer.close()
