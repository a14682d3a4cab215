"""Fetch positions of streams that follow whole topics without a consumer group."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from headrace.cluster.errors import NO_TOPIC, KafkaError, RequestError
from headrace.cluster.transport import EARLIEST, Positions, TopicPartition, partitions_in

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.bridge.generated.models import FetchedPartition
    from headrace.cluster.kafka import Kafka


METADATA_MAX_AGE_S = 4.0
RETRY_S = 0.1


async def partitions_of(kafka: Kafka, topics: Iterable[str]) -> list[TopicPartition]:
    """List the topics' partitions in order. Raises RequestError."""
    return sorted(tp for topic in await kafka.topics(set(topics)) for tp in partitions_in(topic))


async def with_new_partitions(kafka: Kafka, positions: Positions) -> Positions:
    """Add new partitions at their first record. Raises RequestError if a topic was deleted."""
    partitions = await partitions_of(kafka, (topic for topic, _ in positions))
    if deleted := positions.keys() - partitions:
        raise RequestError(NO_TOPIC, f"Topic {min(deleted).topic} was deleted.")
    return {partition: positions.get(partition, 0) for partition in partitions}


async def recover(kafka: Kafka, responses: list[FetchedPartition]) -> Positions:
    """Handle the partition errors of a fetch and return the positions that were reset.

    Backs off once if no partition can make progress. Raises RequestError if an error is permanent.
    """
    out_of_range, unknown = [], set()
    for response in responses:
        if not response["error"]:
            continue
        partition = TopicPartition(response["topic"], response["partition"])
        error = KafkaError(response["error"], about=f"{partition.topic}-{partition.partition}")
        if error.name == "OFFSET_OUT_OF_RANGE":
            out_of_range.append(partition)
        elif error.code == NO_TOPIC:
            unknown.add(partition.topic)
        elif not error.is_retriable:
            raise error
    if unknown:
        # Raises for a deleted topic. Otherwise a new partition has not reached its leader yet.
        await kafka.topics(unknown)
    if responses and all(response["error"] for response in responses):
        await asyncio.sleep(RETRY_S)
    return await kafka.offsets(dict.fromkeys(out_of_range, EARLIEST)) if out_of_range else {}
