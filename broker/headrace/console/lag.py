"""Consumer lag, in records and as the age of the oldest unconsumed record."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from headrace.cluster.errors import RequestError
from headrace.cluster.kafka import EARLIEST, LATEST, TopicPartition

if TYPE_CHECKING:
    from headrace.cluster.groups import GroupListing, GroupMember
    from headrace.console.context import RequestContext


@dataclass
class PartitionLag:
    tp: TopicPartition
    committed: int
    end: int
    start: int
    # The timestamp of the next record; None if there is no lag or it cannot be read.
    next_timestamp_ms: int | None = None
    member: GroupMember | None = None

    @property
    def lag(self) -> int:
        return max(0, self.end - self.committed)


@dataclass
class GroupLag:
    group: str
    state: str = ""
    kind: str = ""
    partitions: list[PartitionLag] = field(default_factory=list)

    @property
    def lag(self) -> int:
        return sum(partition.lag for partition in self.partitions)


async def partition_lags(
    context: RequestContext, group: str, topic: str | None = None
) -> list[PartitionLag]:
    """Return a group's lag by partition. End offsets are read last, so no commit exceeds them."""
    offsets = await context.admin.groups.committed_offsets(group)
    partitions = sorted(tp for tp in offsets if topic in {None, tp.topic})
    if not partitions:
        return []
    start, end = await asyncio.gather(
        context.kafka.offsets(dict.fromkeys(partitions, EARLIEST)),
        context.kafka.offsets(dict.fromkeys(partitions, LATEST)),
    )
    return [PartitionLag(tp, offsets[tp], end[tp], start[tp]) for tp in partitions]


async def load_next_timestamps(context: RequestContext, lags: list[PartitionLag]) -> None:
    """Set `next_timestamp_ms` on each partition that has lag."""
    lagging = {partition.tp: partition for partition in lags if partition.lag}
    if not lagging:
        return
    ranges = {
        tp: (max(partition.committed, partition.start), partition.end)
        for tp, partition in lagging.items()
    }
    for response in await context.kafka.scan(ranges, "", newest=False, limit=1):
        if response["records"]:
            tp = TopicPartition(response["topic"], response["partition"])
            lagging[tp].next_timestamp_ms = response["records"][0][1]


async def topic_groups(context: RequestContext, topic: str) -> list[GroupLag]:
    """Return the groups with committed offsets for a topic, highest lag first."""
    listings, _ = await context.admin.groups.list_all()

    async def measure(listing: GroupListing) -> GroupLag | None:
        try:
            lags = await partition_lags(context, listing["group_id"], topic)
        except RequestError:
            return None
        if not lags:
            return None
        return GroupLag(listing["group_id"], listing["group_state"], listing["group_type"], lags)

    groups = await asyncio.gather(*map(measure, listings))
    return sorted(filter(None, groups), key=lambda group: -group.lag)
