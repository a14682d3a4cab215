"""Offset commits and fetches. Unique metadata identifies each commit."""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING

from confluent_kafka import Consumer, KafkaException, TopicPartition

from .workload import EVENT_PARTITIONS, EVENTS, WAIT_SECONDS, partition_name
from support.clients.records import eventually

if TYPE_CHECKING:
    from .recorder import Operation, Recorder
    from .workload import Workload


def value_of(offset: TopicPartition) -> str | None:
    return f"{offset.offset}/{offset.metadata}" if offset.offset >= 0 else None


def begin_commit(
    recorder: Recorder,
    name: str,
    group: str,
    index: int,
    position: int,
    *,
    transaction: int | None = None,
) -> tuple[Operation, TopicPartition]:
    """Record a commit for a partition of the events topic; also return the offset to send."""
    offset = TopicPartition(EVENTS, index, position, str(recorder.next_id()))
    operation = recorder.begin(
        name,
        "commit_offset",
        group=group,
        partition=partition_name(EVENTS, index),
        value=value_of(offset),
        # librdkafka does not expose the generation in which it sends a commit.
        generation=None,
        transaction=transaction,
    )
    return operation, offset


def fetch_committed(workload: Workload, group: str) -> None:
    """Record a group's stable offsets. During faults, the result could be stale."""
    name = "offset-fetcher"
    config = {"group.id": group, "isolation.level": "read_committed"}

    def fetch(consumer: Consumer) -> bool:
        start = time.monotonic_ns()
        try:
            offsets = consumer.committed([TopicPartition(*p) for p in EVENT_PARTITIONS], 10)
        except KafkaException:
            return False
        if any(offset.error for offset in offsets):
            return False
        for offset in offsets:
            partition = partition_name(offset.topic, offset.partition)
            workload.recorder.observe(
                name,
                "fetch_offset",
                start,
                group=group,
                partition=partition,
                value=value_of(offset),
            )
        return True

    with contextlib.closing(Consumer(workload.config(name) | config)) as consumer:
        eventually(lambda: fetch(consumer), f"the offsets of {group}", WAIT_SECONDS)
