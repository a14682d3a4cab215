"""Run a transform function in an exactly-once consume-transform-produce loop.

bench/scrubber.py BOOTSTRAP INPUT OUTPUT DIR      DIR contains transform.py
"""

from __future__ import annotations

import importlib
import signal
import sys
from typing import TYPE_CHECKING

from confluent_kafka import Consumer, KafkaException, Producer

from headrace.transforms import Record

if TYPE_CHECKING:
    from collections.abc import Callable

GROUP = "scrubber"
RECORDS = 10_000


def main() -> None:
    bootstrap, source, target, directory = sys.argv[1:]
    sys.path.insert(0, directory)
    transform = importlib.import_module("transform").transform
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": GROUP,
            "isolation.level": "read_committed",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "fetch.wait.max.ms": 5,
            "log_level": 2,
        }
    )
    config = {"transactional.id": GROUP, "linger.ms": 5, "log_level": 2}
    producer = Producer({"bootstrap.servers": bootstrap, **config})
    while True:
        try:
            producer.init_transactions()
            break
        except KafkaException as error:
            # A new cluster's coordinators may not be available yet.
            if not error.args[0].retriable():
                raise
    consumer.subscribe([source])
    # Leave the group on SIGTERM, so that the next run does not wait for a session timeout.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    try:
        scrub(consumer, producer, transform, target)
    finally:
        consumer.close()


def scrub(
    consumer: Consumer,
    producer: Producer,
    transform: Callable[[Record], Record | None],
    target: str,
) -> None:
    """Transform all available records in one transaction, repeatedly."""
    while True:
        first = consumer.poll(1)
        if first is None or first.error():
            continue
        messages = [first, *consumer.consume(RECORDS, 0)]
        producer.begin_transaction()
        for message in messages:
            if message.error():
                continue
            record = Record(
                message.value(),
                key=message.key(),
                headers=[*(message.headers() or ())],
                timestamp=message.timestamp()[1],
            )
            result = transform(record)
            if result is not None:
                producer.produce(
                    target,
                    result.value,
                    result.key,
                    message.partition() or 0,
                    timestamp=result.timestamp,
                    headers=list(result.headers),
                )
        positions = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(
            [tp for tp in positions if tp.offset >= 0], consumer.consumer_group_metadata()
        )
        producer.commit_transaction()


if __name__ == "__main__":
    main()
