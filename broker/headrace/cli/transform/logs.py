"""Lines that transforms have logged, from the topic in which the cluster keeps them."""

import time
from collections import deque
from collections.abc import Iterator
from datetime import datetime
from functools import partial
from typing import Any

from headrace.cli.clients.kafka import Session
from headrace.transforms.logs import line_of

POLL_S = 0.2
# Lines of others that are passed over for those of one.
READ_MAX = 200_000


def read_lines(
    brokers: str | None, topic: str, name: str, *, last: int, follow: bool, timeout_s: float
) -> Iterator[dict[str, Any]]:
    """The newest lines of a transform, and with `follow` those that come. Raises CliError."""
    from confluent_kafka import TopicPartition

    session = Session(brokers, timeout_s)
    consumer = session.consumer(**{"group.id": "headrace-cli", "enable.auto.commit": False})
    try:
        metadata = session.call(partial(consumer.list_topics, topic, timeout=timeout_s))
        if metadata.topics[topic].error is not None:
            # nothing was ever logged
            return
        place = TopicPartition(topic, 0)
        low, high = session.call(partial(consumer.get_watermark_offsets, place, timeout=timeout_s))
        consumer.assign([TopicPartition(topic, 0, max(low, high - READ_MAX))])
        newest: deque[dict[str, Any]] = deque(maxlen=last)
        deadline = time.monotonic() + timeout_s
        at = low
        while at < high and time.monotonic() < deadline:
            message = consumer.poll(POLL_S)
            if message is None:
                at = max(at, consumer.position([place])[0].offset)
            elif (error := message.error()) is not None:
                session.fail(error, topic)
            else:
                at = (message.offset() or 0) + 1
                newest.extend(_lines(message, name))
        yield from newest
        while follow:
            message = consumer.poll(POLL_S)
            if message is not None and message.error() is None:
                yield from _lines(message, name)
    finally:
        consumer.close()


def _lines(message: Any, name: str) -> Iterator[dict[str, Any]]:
    if (message.key() or b"").decode("utf-8", "replace") != name:
        return
    line = line_of(message.value())
    yield {
        "time": datetime.fromtimestamp(line.at_ms / 1000)
        .astimezone()
        .isoformat(timespec="milliseconds"),
        "node": line.node,
        "partition": line.partition,
        "offset": line.offset,
        "severity": line.severity,
        "text": line.text,
    }
