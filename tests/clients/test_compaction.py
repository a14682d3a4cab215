"""Log compaction and tombstone removal, as seen by each client."""

from __future__ import annotations

import asyncio
import random

import pytest
from aiokafka import AIOKafkaConsumer
from aiokafka import TopicPartition as AioPartition
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from kafka import KafkaConsumer
from kafka import TopicPartition as KpPartition

from support.clients.javatools import JavaTools
from support.clients.records import WAIT_SECONDS, eventually

COMPACTED = {
    "cleanup_policy": "compact",
    "segment_bytes": "1048576",
    "min_cleanable_dirty_ratio": "0.01",
    "delete_retention_ms": "100",
}
# Compaction waits for closed segments and the state checkpoint (every ten seconds).
COMPACTION_SECONDS = 90


def read_to_end(bootstrap: str, topic: str):
    """Read partition 0 to its end, asserting that offsets increase."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
        }
    )
    messages = []
    try:
        consumer.assign([TopicPartition(topic, 0, 0)])
        while True:
            message = consumer.poll(WAIT_SECONDS)
            assert message is not None, "the reader is stuck"
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF
                return messages
            assert not messages or message.offset() > messages[-1].offset()
            messages.append(message)
    finally:
        consumer.close()


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_compaction_keeps_the_latest_value_of_each_key(bootstrap, make_topic, codec):
    topic = make_topic(**COMPACTED)
    config = {"bootstrap.servers": bootstrap, "compression.type": codec, "linger.ms": 5}
    producer = Producer(config | {"enable.idempotence": True})
    newest: dict[bytes, bytes | None] = {}
    last_offsets: dict[bytes, int] = {}

    def put(key: bytes, value: bytes | None) -> None:
        newest[key] = value

        def delivered(error, message) -> None:
            assert error is None
            last_offsets[message.key()] = message.offset()

        producer.produce(topic, value, key=key, partition=0, on_delivery=delivered)
        producer.poll(0)

    noise = random.Random(1).randbytes
    for n in range(3000):
        put(b"key-%d" % (n % 17), b"%d " % n + noise(2000))
    for deleted_key in (b"key-3", b"key-11"):
        put(deleted_key, None)
    put(b"only once", b"kept")
    for n in range(1500):
        put(b"filler-%d" % (n % 3), b"%d " % n + noise(4000))
    assert producer.flush(WAIT_SECONDS) == 0

    def cleaned():
        messages = read_to_end(bootstrap, topic)
        return messages if len(messages) < 1500 else None

    # Each attempt reads the whole partition.
    messages = eventually(cleaned, "the topic is compacted", COMPACTION_SECONDS, interval=1)
    state: dict[bytes, bytes | None] = {}
    for message in messages:
        state[message.key()] = message.value()
        if message.offset() == last_offsets[message.key()]:
            assert message.value() == newest[message.key()]
    assert {k: v for k, v in state.items() if v is not None} == {
        k: v for k, v in newest.items() if v is not None
    }


def test_a_compacted_topic_needs_keys(bootstrap, make_topic):
    topic = make_topic(**COMPACTED)
    producer = Producer({"bootstrap.servers": bootstrap})
    failed = []
    producer.produce(topic, b"v", partition=0, on_delivery=lambda error, _: failed.append(error))
    assert producer.flush(WAIT_SECONDS) == 0
    assert failed[0].code() == KafkaError.INVALID_RECORD


def kp_read(bootstrap: str, topic: str) -> dict[bytes, bytes | None]:
    partition = KpPartition(topic, 0)
    consumer = KafkaConsumer(bootstrap_servers=bootstrap.split(","), enable_auto_commit=False)
    consumer.assign([partition])
    consumer.seek_to_beginning(partition)
    end = consumer.end_offsets([partition])[partition]
    state = {}

    def at_end() -> bool:
        for record in consumer.poll(timeout_ms=500).get(partition, ()):
            state[record.key] = record.value
        return consumer.position(partition) >= end

    eventually(at_end, "kafka-python reads to the end", interval=0)
    consumer.close()
    return state


async def aio_read(bootstrap: str, topic: str) -> dict[bytes, bytes | None]:
    partition = AioPartition(topic, 0)
    state = {}
    async with AIOKafkaConsumer(bootstrap_servers=bootstrap, enable_auto_commit=False) as consumer:
        consumer.assign([partition])
        await consumer.seek_to_beginning(partition)
        end = (await consumer.end_offsets([partition]))[partition]
        async with asyncio.timeout(WAIT_SECONDS):
            while await consumer.position(partition) < end:
                for record in (await consumer.getmany(partition, timeout_ms=500)).get(
                    partition, ()
                ):
                    state[record.key] = record.value
    return state


def java_read(version: str, bootstrap: str, topic: str, last: bytes) -> dict[bytes, bytes | None]:
    """Read with the console consumer until it prints the value `last`."""
    formatting = ("--property", "print.key=true", "--property", "null.literal=NULL")
    output = JavaTools.assemble(version).output(
        "org.apache.kafka.tools.consumer.ConsoleConsumer",
        *("--bootstrap-server", bootstrap, "--topic", topic, "--partition", "0"),
        *("--offset", "earliest", *formatting),
        until=f"{last.decode()}\n",
    )
    pairs = [line.split("\t") for line in output.splitlines() if "\t" in line]
    return {key.encode(): None if v == "NULL" else v.encode() for key, v in pairs}


@pytest.mark.integration
def test_every_client_reads_a_compacted_topic(bootstrap, make_topic):
    topic = make_topic(**COMPACTED)
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    noise = random.Random(2)
    newest: dict[bytes, bytes | None] = {}

    def put(key: bytes, value: bytes | None) -> None:
        newest[key] = value
        producer.produce(topic, value, key=key, partition=0)
        producer.poll(0)

    def fill(name: bytes, records: int) -> None:
        for n in range(records):
            put(b"%s-%d" % (name, n % 5), b"%d " % n + noise.randbytes(1000).hex().encode())
            if n % 20 == 0:
                # Use small batches, so that compaction empties many of them completely.
                producer.flush()
        assert producer.flush(WAIT_SECONDS) == 0

    fill(b"a", 1500)
    put(b"a-0", None)
    put(b"a-1", None)
    fill(b"b", 1500)

    def tombstones_removed():
        # Keep producing, so that segments roll and compaction runs again.
        fill(b"c", 700)
        keys = {message.key() for message in read_to_end(bootstrap, topic)}
        return not keys & {b"a-0", b"a-1"}

    eventually(
        tombstones_removed, "deleted keys have no record left", 2 * COMPACTION_SECONDS, interval=5
    )
    expected = {key: value for key, value in newest.items() if value is not None}
    messages = read_to_end(bootstrap, topic)
    assert {m.key(): m.value() for m in messages} == expected
    assert kp_read(bootstrap, topic) == expected
    assert asyncio.run(aio_read(bootstrap, topic)) == expected
    for version in ("3.9.1", "4.4.0"):
        assert java_read(version, bootstrap, topic, messages[-1].value()) == expected
