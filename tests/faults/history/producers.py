"""Plain and idempotent producers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from confluent_kafka import KafkaError, Message, Producer

from .workload import (
    EVENT_PARTITIONS,
    ID_HEADER,
    TABLE,
    TABLE_PARTITION,
    WAIT_SECONDS,
    partition_name,
)

if TYPE_CHECKING:
    from random import Random

    from .workload import Workload

SEND_INTERVAL_SECONDS = 0.025
# The timeouts are shorter than most pauses, so requests are retried while the original is pending.
RETRYING = {
    "acks": "all",
    "request.timeout.ms": 2_000,
    "socket.timeout.ms": 2_000,
    "queue.buffering.max.messages": 500,
}


def send(
    workload: Workload,
    name: str,
    rng: Random,
    producer: Producer,
    partition: tuple[str, int],
    *,
    sequence: str | None = None,
    transaction: int | None = None,
) -> None:
    """Queue one record. Its delivery report completes the operation."""
    recorder, (topic, index) = workload.recorder, partition
    record_id = recorder.next_id()
    # The range of keys moves, so that values from all stages of the test survive compaction.
    key = f"key-{record_id // 100 + rng.randrange(5)}" if topic == TABLE else None
    tombstone = topic == TABLE and rng.random() < 0.25
    operation = recorder.begin(
        name,
        "produce",
        id=record_id,
        partition=partition_name(topic, index),
        key=key,
        tombstone=tombstone,
        sequence=sequence,
        transaction=transaction,
    )

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        # An error does not rule out that an earlier attempt was written.
        if error is None:
            offset = message.offset()
            recorder.finish(operation, offset=None if offset is None or offset < 0 else offset)

    value = None if tombstone else rng.randbytes(rng.randrange(1, 200))
    headers = {ID_HEADER: str(record_id)}
    try:
        producer.produce(topic, value, key, index, on_delivery=on_delivery, headers=headers)
    except BufferError:
        recorder.finish(operation, "rejected")


def run_plain(workload: Workload, name: str, rng: Random) -> None:
    """Produce with retries that may duplicate and reorder records."""
    config = {"enable.idempotence": False, "message.timeout.ms": 6_000}
    producer = Producer(workload.config(name) | RETRYING | config)
    while not workload.stopping.wait(SEND_INTERVAL_SECONDS):
        # Not the compacted topic: there, a duplicate that no client saw could replace a later
        # value of its key, which is indistinguishable from a lost record.
        send(workload, name, rng, producer, rng.choice(EVENT_PARTITIONS))
        producer.poll(0)
    assert producer.flush(WAIT_SECONDS) == 0


def run_idempotent(workload: Workload, name: str, rng: Random) -> None:
    """Produce a single sequence."""
    # librdkafka starts a new epoch after a record fails, and does not report it. With these
    # settings, records never expire and any other failure is fatal.
    config = {"enable.idempotence": True, "enable.gapless.guarantee": True, "message.timeout.ms": 0}
    producer = Producer(workload.config(name) | RETRYING | config)
    while not workload.stopping.wait(SEND_INTERVAL_SECONDS):
        partition = TABLE_PARTITION if rng.random() < 0.3 else rng.choice(EVENT_PARTITIONS)
        send(workload, name, rng, producer, partition, sequence=name)
        producer.poll(0)
    assert producer.flush(WAIT_SECONDS) == 0
