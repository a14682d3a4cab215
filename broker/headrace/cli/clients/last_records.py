"""Find where the last N records of a partition start.

Transaction markers, aborted records and compaction leave offsets without a readable record, so
this reads backward in growing windows.
"""

from collections import deque
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from headrace.cli.clients.kafka import Session
from headrace.cli.errors import FAILED, CliError

Partition = tuple[str, int]
MIN_WINDOW = 100
WINDOW_GROWTH = 4
CONSUMER_CONFIG = {
    "group.id": "headrace-cli",
    "enable.auto.commit": False,
    "enable.partition.eof": True,
    "auto.offset.reset": "earliest",
    "fetch.wait.max.ms": 10,
}


@dataclass
class _Window:
    start: int
    end: int
    # The offsets of the window's last records.
    offsets: deque[int]


def start_offsets(
    session: Session, watermarks: dict[Partition, tuple[int, int]], count: int
) -> dict[Partition, int]:
    """Return the offset in each partition from which a consumer gets at most `count` records."""
    starts = {partition: high for partition, (_, high) in watermarks.items()}
    missing = dict.fromkeys(watermarks, count)
    size = count + MIN_WINDOW
    with closing(session.consumer(**CONSUMER_CONFIG)) as consumer:
        while missing:
            windows = {}
            for partition, needed in missing.items():
                low, end = watermarks[partition][0], starts[partition]
                if end - low <= needed:
                    starts[partition] = low
                else:
                    windows[partition] = _Window(max(low, end - size), end, deque(maxlen=needed))
            _read(session, consumer, windows)
            missing = {
                partition: needed
                for partition, window in windows.items()
                if (needed := missing[partition] - len(window.offsets))
            }
            for partition, window in windows.items():
                starts[partition] = window.start if partition in missing else window.offsets[0]
            size *= WINDOW_GROWTH
    return starts


def _read(session: Session, consumer: Any, windows: dict[Partition, _Window]) -> None:
    from confluent_kafka import TopicPartition

    pending = dict(windows)
    consumer.incremental_assign([TopicPartition(*key, windows[key].start) for key in windows])
    while pending:
        if (message := consumer.poll(session.timeout_s)) is None:
            names = ", ".join(f"{topic}/{number}" for topic, number in pending)
            raise CliError(f"no records for {session.timeout_s:g} s from {names}", FAILED)
        error, partition = message.error(), (message.topic(), message.partition())
        if error is not None and error.name() != "_PARTITION_EOF":
            if not error.retriable():
                session.fail(error, "consume")
        elif window := pending.get(partition):
            if error is None and message.offset() < window.end:
                window.offsets.append(message.offset())
            else:
                consumer.incremental_unassign([TopicPartition(*partition)])
                del pending[partition]
