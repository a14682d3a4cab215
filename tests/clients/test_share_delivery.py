"""Share groups skip nothing, with the librdkafka and Java clients."""

from __future__ import annotations

import pytest
from confluent_kafka import Producer, ShareConsumer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
)

from support.clients.javatools import JavaTools
from support.clients.readback import read_back, values
from support.clients.records import WAIT_SECONDS, eventually
from support.clients.steadyload import leaders, make_topic


@pytest.fixture
def bootstrap(start_cluster):
    return start_cluster(1).bootstrap


@pytest.fixture(params=["librdkafka", pytest.param("java", marks=pytest.mark.integration)])
def receive(request, bootstrap):
    """Return a function that runs a member until it has a number of records, and returns them."""

    def with_java(count: int) -> list[str]:
        printed = JavaTools.assemble("4.4.0").output(
            "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
            *("--bootstrap-server", bootstrap, "--topic", "jobs", "--group", "workers"),
            *("--max-messages", str(count), "--timeout-ms", str(1000 * WAIT_SECONDS)),
        )
        return sorted(line for line in printed.splitlines() if line.startswith("job"))

    return with_java if request.param == "java" else lambda count: work(bootstrap, count)


def work(bootstrap: str, count: int) -> list[str]:
    consumer, received = ShareConsumer({"bootstrap.servers": bootstrap, "group.id": "workers"}), []

    def has_all() -> bool:
        received.extend(message.value().decode() for message in consumer.poll(0.2))
        return len(received) >= count

    try:
        consumer.subscribe(["jobs"])
        eventually(has_all, f"{count} records")
        consumer.commit_sync()
    finally:
        consumer.close()
    return sorted(received)


def send(producer: Producer, partition: int, jobs: list[str]) -> list[str]:
    errors = []
    for job in jobs:
        producer.produce("jobs", job, job, partition, on_delivery=lambda e, _: errors.append(e))
    producer.flush(WAIT_SECONDS)
    assert errors == [None] * len(jobs)
    return sorted(set(jobs))


def start_at(admin: AdminClient, position: str) -> None:
    entry = ConfigEntry(
        "share.auto.offset.reset", position, incremental_operation=AlterConfigOpType.SET
    )
    group = ConfigResource("group", "workers", incremental_configs=[entry])
    admin.incremental_alter_configs([group])[group].result(WAIT_SECONDS)


def test_added_partitions_and_recreated_topics_start_at_zero(bootstrap, receive):
    client = {"bootstrap.servers": bootstrap}
    admin, producer = (
        AdminClient(client),
        Producer(client | {"enable.idempotence": True, "retries": 3}),
    )
    make_topic(bootstrap, "jobs", 1, replicas=1)
    start_at(admin, "earliest")
    assert send(producer, 0, ["job-first"]) == work(bootstrap, 1)
    start_at(admin, "latest")
    admin.create_partitions([NewPartitions("jobs", 2)])["jobs"].result(WAIT_SECONDS)
    assert send(Producer(client), 1, [f"job-added-{n}" for n in range(100)]) == receive(100)
    admin.delete_topics(["jobs"])["jobs"].result(WAIT_SECONDS)
    make_topic(bootstrap, "jobs", 1, replicas=1)
    eventually(lambda: leaders(bootstrap, "jobs") == {0: 0}, "the new topic has a leader")
    # This producer continues its sequence on the empty partition.
    assert send(producer, 0, [f"job-again-{n}" for n in range(100)]) == receive(100)


def test_a_sparse_compacted_topic_is_delivered_completely(bootstrap, receive):
    compaction = {"segment_ms": "1000", "min_cleanable_dirty_ratio": "0"}
    make_topic(bootstrap, "jobs", 1, replicas=1, cleanup_policy="compact", **compaction)
    client = {"bootstrap.servers": bootstrap}
    start_at(AdminClient(client), "earliest")
    producer = Producer(client | {"linger.ms": 2000, "compression.type": "lz4"})
    jobs = send(producer, 0, [f"job-{n if n % 3000 == 2999 else 0}" for n in range(30_000)])
    eventually(
        lambda: len(values(read_back(bootstrap, "jobs"))) == len(jobs), "compaction", interval=1
    )
    assert receive(len(jobs)) == jobs
