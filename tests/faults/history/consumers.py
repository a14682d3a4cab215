"""Readers with a manual assignment, group members, and reads of whole partitions."""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING, Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, TopicPartition

from headrace.cli.clients.consumer import GroupConsumer

from .offsets import begin_commit
from .workload import EVENTS, ID_HEADER, PARTITIONS, WAIT_SECONDS, partition_name
from support.clients.records import eventually

if TYPE_CHECKING:
    from random import Random

    from .workload import Workload

POLL_INTERVAL_SECONDS = 0.2
MAX_POLL_RECORDS = 1_000


def connect(
    workload: Workload, name: str, read_committed: bool, config: dict[str, Any]
) -> Consumer:
    defaults = {
        "group.id": "unused",
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "isolation.level": "read_committed" if read_committed else "read_uncommitted",
        "check.crcs": True,
    }
    return GroupConsumer(workload.config(name) | defaults | config)


def is_record(message: Message) -> bool:
    """Return whether a message is a record; raise errors that no fault explains."""
    error = message.error()
    if error is None:
        return True
    unexpected = (KafkaError._AUTO_OFFSET_RESET, KafkaError._LOG_TRUNCATION, KafkaError._BAD_MSG)
    if error.fatal() or error.code() in unexpected:
        raise KafkaException(error)
    return False


def offset_and_id(message: Message) -> tuple[int, int]:
    return message.offset(), int(dict(message.headers())[ID_HEADER])


class Reads:
    """Records what a consumer receives as one read per partition and poll."""

    def __init__(self, workload: Workload, name: str, read_committed: bool) -> None:
        self.recorder, self.name, self.read_committed = workload.recorder, name, read_committed
        # Each read begins with the last record of the previous one and keeps its start time. The
        # overlap lets the checker see gaps and repetitions between polls.
        self._previous: dict[tuple[str, int], tuple[int, tuple[int, int]]] = {}
        self._received: dict[tuple[str, int], list[tuple[int, int]]] = {}
        self._start = time.monotonic_ns()

    def poll(self, consumer: Consumer) -> dict[tuple[str, int], int]:
        """Record the available records and return the positions that advanced."""
        self._start = time.monotonic_ns()
        # Unlike `consume`, `poll` never returns records from both sides of a rebalance.
        for _ in range(MAX_POLL_RECORDS):
            message = consumer.poll(0)
            if message is None:
                break
            if is_record(message):
                partition = (message.topic(), message.partition())
                self._received.setdefault(partition, []).append(offset_and_id(message))
        return self._flush()

    def on_rebalance(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        """End the reads of partitions that will resume from their committed offsets."""
        self._flush()
        for partition in partitions:
            self._previous.pop((partition.topic, partition.partition), None)

    def _flush(self) -> dict[tuple[str, int], int]:
        positions = {}
        for partition, received in self._received.items():
            start, records = self._start, received
            if partition in self._previous:
                start, last = self._previous[partition]
                records = [last, *received]
            self._previous[partition] = (self._start, records[-1])
            positions[partition] = records[-1][0] + 1
            fields = {"from": records[0][0], "to": positions[partition], "records": records}
            fields |= {
                "partition": partition_name(*partition),
                "read_committed": self.read_committed,
            }
            self.recorder.observe(self.name, "read", start, **fields)
        self._received = {}
        return positions


def run_reader(workload: Workload, name: str, _: Random, read_committed: bool) -> None:
    """Follow all partitions from the beginning."""
    reads = Reads(workload, name, read_committed)
    with contextlib.closing(connect(workload, name, read_committed, {})) as consumer:
        consumer.assign([TopicPartition(*partition, 0) for partition in PARTITIONS])
        while not workload.stopping.wait(POLL_INTERVAL_SECONDS):
            reads.poll(consumer)


def run_member(workload: Workload, name: str, rng: Random, protocol: dict[str, Any]) -> None:
    """Consume and commit in a group named after its protocol, and rejoin from time to time."""
    group = protocol["group.protocol"]
    config = {"group.id": group, "auto.offset.reset": "earliest", **protocol}
    while not workload.stopping.is_set():
        reads, leave_at = Reads(workload, name, True), time.monotonic() + rng.uniform(20, 60)
        with contextlib.closing(connect(workload, name, True, config)) as consumer:
            consumer.subscribe([EVENTS], on_assign=reads.on_rebalance, on_revoke=reads.on_rebalance)
            while time.monotonic() < leave_at and not workload.stopping.wait(POLL_INTERVAL_SECONDS):
                for (_, index), position in reads.poll(consumer).items():
                    if index in workload.frozen:
                        continue
                    operation, offset = begin_commit(
                        workload.recorder, name, group, index, position
                    )
                    # After an error, the outcome is unknown: an earlier attempt may have succeeded.
                    with contextlib.suppress(KafkaException):
                        (result,) = consumer.commit(offsets=[offset], asynchronous=False)
                        if result.error is None:
                            workload.recorder.finish(operation)


def high_watermark(workload: Workload, name: str, partition: tuple[str, int]) -> int:
    def query(consumer: Consumer) -> tuple[int, int] | None:
        # Leaders may still move after the faults, to restore the balance.
        with contextlib.suppress(KafkaException):
            return consumer.get_watermark_offsets(TopicPartition(*partition), 10)
        return None

    # A read_committed consumer would get the last stable offset instead.
    with contextlib.closing(connect(workload, name, False, {})) as consumer:
        return eventually(lambda: query(consumer), f"the end of {partition}", WAIT_SECONDS)[1]


def read_all(
    workload: Workload, partition: tuple[str, int], *, is_final: bool
) -> list[tuple[int, int]]:
    """Record a read of a whole partition, and return its offsets and record IDs."""
    name, start, records = "final-reader" if is_final else "full-reader", time.monotonic_ns(), []
    end = high_watermark(workload, name, partition)
    deadline, position = time.monotonic() + WAIT_SECONDS, 0
    config = {"enable.partition.eof": True, "fetch.wait.max.ms": 50}
    with contextlib.closing(connect(workload, name, True, config)) as consumer:
        consumer.assign([TopicPartition(*partition, 0)])
        while position < end:
            assert time.monotonic() < deadline, f"{partition} is not stable up to offset {end}"
            message = consumer.poll(POLL_INTERVAL_SECONDS)
            if message is None:
                continue
            if is_record(message):
                records.append(offset_and_id(message))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                position = message.offset()
    fields = {"from": 0, "to": position, "records": records, "read_committed": True}
    workload.recorder.observe(
        name, "read", start, partition=partition_name(*partition), is_final=is_final, **fields
    )
    return records
