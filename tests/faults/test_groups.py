"""Consumer groups survive broker crashes without skipping records."""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from support.clients.members import assigned_partitions, member
from support.clients.steadyload import SteadyLoad, make_topic

if TYPE_CHECKING:
    from collections.abc import Callable

    from confluent_kafka import Consumer

TOPIC = "shared"
PARTITIONS = 6
MEMBERS = 3
RATE = 500
# Records to consume between faults.
RECORDS = 1_000
SECONDS = 90


class Readers:
    """The members of a group and the records they have consumed."""

    def __init__(self, members: list[Consumer]) -> None:
        self.members = members
        self.records: dict[tuple[int, int], bytes] = {}
        self.next_offsets: Counter[int] = Counter()
        self.errors: Counter[str] = Counter()

    def read_until(self, done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + SECONDS
        while not done():
            assert time.monotonic() < deadline, (
                f"stalled at offsets {dict(self.next_offsets)} with assignments "
                f"{list(map(assigned_partitions, self.members))} and errors {dict(self.errors)}"
            )
            for consumer in self.members:
                self._poll(consumer)

    def read(self, count: int) -> None:
        target = len(self.records) + count
        self.read_until(lambda: len(self.records) >= target)

    def _poll(self, reader: Consumer) -> None:
        """Poll one member. Uncommitted records may repeat after a rebalance; gaps are errors."""
        for message in reader.consume(500, 0.05):
            if message.error() is not None:
                self.errors[message.error().str()] += 1
                continue
            partition, offset = message.partition(), message.offset()
            assert offset <= self.next_offsets[partition], (
                f"partition {partition} skips to {offset}"
            )
            self.next_offsets[partition] = max(self.next_offsets[partition], offset + 1)
            self.records[partition, offset] = message.value()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_group_survives_a_crash_of_each_broker(start_cluster, protocol):
    cluster = start_cluster(3)
    make_topic(cluster.bootstrap, TOPIC, PARTITIONS)
    options = {"group.protocol": protocol, "enable.auto.commit": True, "log_level": 2}
    with contextlib.ExitStack() as stack:
        members = [member(cluster.bootstrap, "g", TOPIC, **options) for _ in range(MEMBERS)]
        for consumer in members:
            stack.callback(consumer.close)
        readers = Readers(members)
        with SteadyLoad(cluster.bootstrap, TOPIC, RATE) as load:
            readers.read(RECORDS)
            for broker in range(3):
                cluster.kill(broker)
                readers.read(RECORDS)
                cluster.restart_stopped()
                readers.read(RECORDS)
        load.check()
        readers.read_until(lambda: len(readers.records) >= len(load.acked))
        readers.read_until(lambda: all(assigned_partitions(consumer) for consumer in members))
        assigned = [number for consumer in members for number in assigned_partitions(consumer)]
    assert sorted(assigned) == list(range(PARTITIONS))
    assert readers.records == load.acked
    assert not cluster.unexpected_log_lines()
