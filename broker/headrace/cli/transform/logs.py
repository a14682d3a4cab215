"""Read a transform's log lines from the cluster's transform log topic."""

import time
from collections import deque
from collections.abc import Iterator
from datetime import datetime
from functools import partial
from typing import Any

from headrace.cli.clients.kafka import Session
from headrace.transforms.logs import LOGS_TOPIC, parse_line

POLL_INTERVAL_S = 0.2
# All transforms share the topic, so limit how far back to scan.
MAX_SCANNED_RECORDS = 200_000


def read_lines(
    brokers: str | None, name: str, *, last: int, follow: bool, timeout_s: float
) -> Iterator[dict[str, Any]]:
    """Yield the last lines of a transform's log and, with `follow`, new lines as they arrive."""
    from confluent_kafka import TopicPartition

    session = Session(brokers, timeout_s)
    consumer = session.consumer(**{"group.id": "headrace-cli", "enable.auto.commit": False})
    try:
        metadata = session.call(partial(consumer.list_topics, LOGS_TOPIC, timeout=timeout_s))
        if metadata.topics[LOGS_TOPIC].error is not None:
            # The topic does not exist until a transform logs something.
            return
        partition = TopicPartition(LOGS_TOPIC, 0)
        low, high = session.watermarks(consumer, LOGS_TOPIC, 0)
        consumer.assign([TopicPartition(LOGS_TOPIC, 0, max(low, high - MAX_SCANNED_RECORDS))])
        newest: deque[dict[str, Any]] = deque(maxlen=last)
        deadline = time.monotonic() + timeout_s
        position = low
        while position < high and time.monotonic() < deadline:
            message = consumer.poll(POLL_INTERVAL_S)
            if message is None:
                position = max(position, consumer.position([partition])[0].offset)
            elif (error := message.error()) is not None:
                session.fail(error, LOGS_TOPIC)
            else:
                position = (message.offset() or 0) + 1
                newest.extend(_matching_lines(message, name))
        yield from newest
        while follow:
            message = consumer.poll(POLL_INTERVAL_S)
            if message is not None and message.error() is None:
                yield from _matching_lines(message, name)
    finally:
        consumer.close()


def _matching_lines(message: Any, name: str) -> Iterator[dict[str, Any]]:
    if (message.key() or b"").decode("utf-8", "replace") != name:
        return
    line = parse_line(message.value())
    logged_at = datetime.fromtimestamp(line.at_ms / 1000).astimezone()
    yield {
        "time": logged_at.isoformat(timespec="milliseconds"),
        "node": line.node,
        "partition": line.partition,
        "offset": line.offset,
        "severity": line.severity,
        "text": line.text,
    }
