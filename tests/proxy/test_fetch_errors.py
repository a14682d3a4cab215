"""A fetch with many failed partitions costs one offset lookup and at most one backoff."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock

import pytest

from headrace.cluster.kafka import Kafka
from headrace.cluster.transport import TopicPartition
from headrace.proxy.consumer import Consumer, ConsumerConfig
from headrace.proxy.formats import Decoder
from headrace.proxy.positions import recover

OFFSET_OUT_OF_RANGE, KAFKA_STORAGE_ERROR = 1, 56
RESPONSES = [
    {
        "topic": "t",
        "partition": index,
        "error": error,
        "records": [],
        "decode_error": None,
        "next_offset": 0,
    }
    for index, error in enumerate([OFFSET_OUT_OF_RANGE, KAFKA_STORAGE_ERROR] * 50)
]


async def poll_stream(kafka) -> None:
    assert len(await recover(kafka, RESPONSES)) == 50


async def poll_consumer(kafka) -> None:
    consumer = Consumer(kafka, "group", ConsumerConfig(), Decoder(AsyncMock(), "binary"))
    await consumer.assign([TopicPartition("t", index) for index in range(100)])
    kafka.offsets.reset_mock()
    assert await consumer.records(0, 1) == []


@pytest.mark.parametrize("poll", [poll_stream, poll_consumer])
def test_failed_partitions_are_handled_together(poll, monkeypatch):
    # Test doubles: a real cluster would show the number of calls only as elapsed time.
    kafka, sleep = AsyncMock(Kafka), AsyncMock()
    kafka.fetch.return_value = RESPONSES
    kafka.committed.return_value = {}
    kafka.offsets.side_effect = lambda partitions: dict.fromkeys(partitions, 5)
    monkeypatch.setattr(asyncio, "sleep", sleep)
    asyncio.run(poll(kafka))
    assert (kafka.offsets.await_count, sleep.await_count) == (1, 1)


@pytest.mark.parametrize("undelivered", [(3, 7), (7, 3)])
def test_overlapping_abandoned_polls_rewind_to_the_earliest_record(undelivered):
    # A test double: over HTTP the order of the two rewinds cannot be chosen.
    kafka, partition = AsyncMock(Kafka), TopicPartition("t", 0)
    kafka.committed.return_value = {partition: {"committed_offset": 9}}
    kafka.fetch.return_value = []

    async def poll_after_rewinds():
        consumer = Consumer(kafka, "group", ConsumerConfig(), Decoder(AsyncMock(), "binary"))
        await consumer.assign([partition])
        for offset in undelivered:
            consumer.rewind({partition: offset, TopicPartition("revoked", 0): offset})
        await consumer.records(0, 1)

    asyncio.run(poll_after_rewinds())
    assert kafka.fetch.await_args.args == ({partition: 3},)
