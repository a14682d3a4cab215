"""Helpers for librdkafka consumer group members."""

from __future__ import annotations

import itertools
import time
from typing import TYPE_CHECKING, Any

from headrace.cli.clients.consumer import GroupConsumer

from support.clients.records import WAIT_SECONDS

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from confluent_kafka import Consumer, Message

CLASSIC = {"group.protocol": "classic", "session.timeout.ms": 10_000}
# With KIP-848, the broker sets the timeouts and the assignor.
CONSUMER_PROTOCOL = {"group.protocol": "consumer"}


def member(bootstrap: str, group: str, topic: str, **config: Any) -> Consumer:
    """Return a subscribed consumer that starts at the earliest offset."""
    protocol = CONSUMER_PROTOCOL if config.get("group.protocol") == "consumer" else CLASSIC
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        **protocol,
        **config,
    }
    consumer = GroupConsumer(settings)
    consumer.subscribe([topic])
    return consumer


def poll_all(
    consumers: Sequence[Consumer],
    done: Callable[[list[list[Message]]], bool],
    seconds: float = WAIT_SECONDS,
) -> list[list[Message]]:
    """Poll the members in turn until `done` returns true; return the messages of each."""
    received: list[list[Message]] = [[] for _ in consumers]
    deadline = time.monotonic() + seconds
    for index in itertools.cycle(range(len(consumers))):
        if done(received):
            return received
        assert time.monotonic() < deadline, [len(messages) for messages in received]
        message = consumers[index].poll(0.1)
        if message is not None and message.error() is None:
            received[index].append(message)
    raise AssertionError("unreachable")


def assigned_partitions(consumer: Consumer) -> set[int]:
    """Return the partition numbers assigned to a consumer, across all topics."""
    return {assigned.partition for assigned in consumer.assignment()}
