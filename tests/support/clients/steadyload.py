"""A background workload for fault tests: numbered records from an idempotent producer."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING, Self

from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from support.clients.readback import check_once_and_in_order, read_back, values
from support.clients.records import eventually

if TYPE_CHECKING:
    from types import TracebackType

WAIT_SECONDS = 90
# The default rate in records per second, and a limit that outlasts a test's timeout at that rate.
RATE = 2_000
MAX_RECORDS = 600_000


class SteadyLoad:
    """Produces with acks=all while the context is active, and flushes on exit."""

    def __init__(
        self,
        bootstrap: str,
        topic: str,
        rate: int = RATE,
        batch_records: int = 10_000,
        record_bytes: int = 0,
        **config: str,
    ) -> None:
        self.bootstrap, self.topic, self.rate, self.config = bootstrap, topic, rate, config
        self.record_bytes = record_bytes
        self.acked: dict[tuple[int, int], bytes] = {}
        self.failed: list[KafkaError] = []
        self.sent = 0
        # Acknowledgment latencies in seconds.
        self.latencies: list[float] = []
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name="steady load")
        self._producer = Producer(
            {
                "bootstrap.servers": bootstrap,
                "acks": "all",
                "enable.idempotence": True,
                "linger.ms": 5,
                "batch.num.messages": batch_records,
                "delivery.timeout.ms": 120_000,
                "log_level": 2,
                **config,
            }
        )

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        _: BaseException | None,
        __: TracebackType | None,
    ) -> None:
        self._stop.set()
        self._thread.join()
        pending = self._producer.flush(WAIT_SECONDS)
        if exc_type is None:
            assert pending == 0, f"{pending} records were not acknowledged in {WAIT_SECONDS} s"

    def wait_for(self, count: int) -> None:
        """Wait until `count` more records are acknowledged."""
        target = len(self.acked) + count
        description = f"{count} more acknowledgements; failed: {self.failed[:3]}"
        eventually(lambda: len(self.acked) >= target or self.failed, description, WAIT_SECONDS)
        assert not self.failed, self.failed[0]

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        if error is not None:
            self.failed.append(error)
        else:
            self.acked[message.partition(), message.offset()] = message.value()
            self.latencies.append(message.latency())

    def _run(self) -> None:
        started = time.monotonic()
        while not self._stop.is_set() and self.sent < MAX_RECORDS:
            due = int((time.monotonic() - started) * self.rate)
            while self.sent < due and not self._stop.is_set():
                try:
                    value = (b"%d" % self.sent).ljust(self.record_bytes)
                    self._producer.produce(self.topic, value, on_delivery=self._on_delivery)
                    self.sent += 1
                except BufferError:
                    break
            self._producer.poll(0.01)

    def check(self) -> None:
        """Assert that no send failed and each record appears once, at its acknowledged offset."""
        assert self.sent < MAX_RECORDS, "the load ended before the test did"
        assert not self.failed, f"{len(self.failed)} failed, the first with {self.failed[0]}"
        assert len(self.acked) == self.sent
        topic = read_back(self.bootstrap, self.topic, **self.config)
        stored = values(topic)
        missing = {
            position: value
            for position, value in self.acked.items()
            if stored.get(position) != value
        }
        assert not missing, f"{len(missing)} acknowledged records are lost or moved"
        assert len(stored) == self.sent, "duplicate records"
        check_once_and_in_order(topic, lambda value: ("the load", int(value)))


def make_topic(
    bootstrap: str, name: str, partitions: int, *, replicas: int = 3, **config: str
) -> None:
    """Create a topic and wait for the response."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 2})
    settings = {key.replace("_", "."): value for key, value in config.items()}
    admin.create_topics([NewTopic(name, partitions, replicas, config=settings)])[name].result(60)


def leaders(bootstrap: str, topic: str) -> dict[int, int]:
    """Return the leader of each partition, or -1 if it has none."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 2})
    partitions = admin.list_topics(topic, timeout=WAIT_SECONDS).topics[topic].partitions
    return {number: partition.leader for number, partition in partitions.items()}


def elected_leaders(bootstrap: str, topic: str) -> dict[int, int]:
    """Wait until a broker knows the topic and the leader of each partition, and return those."""

    def known() -> dict[int, int]:
        current = leaders(bootstrap, topic)
        return {} if -1 in current.values() else current

    return eventually(known, f"every partition of {topic} has a leader")


def read_topic(bootstrap: str, topic: str) -> dict[tuple[int, int], bytes]:
    """Return record values keyed by (partition, offset)."""
    return values(read_back(bootstrap, topic))
