"""Consumer lag, for the metrics, the console, the CLI and the HTTP proxy.

Partition leaders measure it in their logs (see docs/decisions/0013-lag-from-the-log.md).
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from headrace.cluster.groups import Groups

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from headrace.cluster.transport import Positions, TopicPartition, Transport

# Given this timestamp plus a committed offset, ListOffsets returns the lag in place of an offset,
# and the timestamp of the first unread record.
LAG_FROM = 0x4C47 << 48


@dataclass(frozen=True, slots=True)
class PartitionLag:
    """A group's lag on one partition. Values are None while the partition is unavailable."""

    tp: TopicPartition
    committed: int
    start: int | None = None
    end: int | None = None
    lag: int | None = None
    # The timestamp of the first unread record.
    next_timestamp_ms: int | None = None
    # A share group's records that have failed and are still to be retried.
    waiting: int = 0

    @property
    def position(self) -> int:
        """Return the first unread offset that has not been deleted."""
        return max(self.committed, self.start or 0)

    @property
    def seconds(self) -> float | None:
        """Return the age of the first unread record."""
        if self.next_timestamp_ms is None:
            return 0.0 if self.lag == 0 else None
        return max(0.0, time.time() - self.next_timestamp_ms / 1000)


@dataclass(frozen=True)
class Lag:
    """The lag on several partitions. It leaves out the `unknown` ones."""

    records: int = 0
    seconds: float = 0.0
    unknown: int = 0
    partitions: int = 0

    @property
    def is_known(self) -> bool:
        return not self.unknown or self.unknown < self.partitions


def total(partitions: Iterable[PartitionLag]) -> Lag:
    lags = list(partitions)
    return Lag(
        records=sum(partition.lag or 0 for partition in lags),
        seconds=max((partition.seconds or 0.0 for partition in lags), default=0.0),
        unknown=sum(partition.lag is None for partition in lags),
        partitions=len(lags),
    )


def lag_queries(committed: Positions, ends: Positions) -> list[tuple[TopicPartition, int]]:
    """Return the ListOffsets queries for the partitions that may have lag."""
    return [(tp, LAG_FROM + offset) for tp, offset in committed.items() if offset < ends.get(tp, 0)]


def partition_lags(
    committed: Positions,
    starts: Positions,
    ends: Positions,
    responses: Mapping[tuple[TopicPartition, int], tuple[int, int]],
) -> list[PartitionLag]:
    """Combine log bounds with the responses to `lag_queries`. Both omit unavailable partitions."""

    def measure(tp: TopicPartition, offset: int) -> PartitionLag:
        if tp not in starts or tp not in ends:
            return PartitionLag(tp, offset)
        span = ends[tp] - max(offset, starts[tp])
        if span <= 0:
            return PartitionLag(tp, offset, starts[tp], ends[tp], 0)
        if (response := responses.get((tp, LAG_FROM + offset))) is None:
            return PartitionLag(tp, offset)
        records, timestamp_ms = response
        # Apache Kafka responds with -1. The count may include records appended after `ends`.
        lag = span if records < 0 else min(records, span)
        next_timestamp_ms = timestamp_ms if timestamp_ms >= 0 else None
        return PartitionLag(tp, offset, starts[tp], ends[tp], lag, next_timestamp_ms)

    return [measure(tp, offset) for tp, offset in sorted(committed.items())]


@dataclass(frozen=True)
class ConsumerLag:
    _kafka: Transport

    async def of_group(self, group: str) -> list[PartitionLag]:
        """Return the lag on each partition that has a committed offset, in order."""
        offsets = await Groups(self._kafka).committed_offsets(group)
        return (await self.of_offsets({group: offsets}))[group]

    async def of_offsets(
        self, groups: Mapping[str, Positions], *, read_committed: bool = False
    ) -> dict[str, list[PartitionLag]]:
        """Return the lag of several groups. With `read_committed`, up to the last stable offset."""
        partitions = {tp for offsets in groups.values() for tp in offsets}
        starts, ends = await self._kafka.available_bounds(partitions, read_committed=read_committed)
        queries = {query for offsets in groups.values() for query in lag_queries(offsets, ends)}
        responses = await self._kafka.available_offsets(queries, read_committed=read_committed)
        return {
            group: partition_lags(offsets, starts, ends, responses)
            for group, offsets in groups.items()
        }
