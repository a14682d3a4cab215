"""How far consumer groups have read, and how long what they have not read has been there."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import EARLIEST, LATEST, TopicPartition
from headrace.console.lists import of_each_node
from headrace.proxy.errors import ProxyError

if TYPE_CHECKING:
    from headrace.console.page import Asked


@dataclass
class Read:
    """One partition, as a group has read it."""

    place: TopicPartition
    committed: int
    end: int
    first: int
    # When the next record was written, Unix ms; None: nothing waits, or it cannot be read.
    waiting_since_ms: int | None = None
    member: dict[str, Any] | None = None

    @property
    def lag(self) -> int:
        """Records that wait."""
        return max(0, self.end - self.committed)


@dataclass
class Reads:
    """All that a group has committed."""

    group: str
    state: str = ""
    kind: str = ""
    places: list[Read] = field(default_factory=list)

    @property
    def lag(self) -> int:
        """Records that wait."""
        return sum(read.lag for read in self.places)


async def groups_of(asked: Asked) -> tuple[list[dict[str, Any]], list[int]]:
    """All groups, by name, and the nodes whose groups are missing."""
    answers, silent = await of_each_node(asked, "ListGroups", {})
    found = [group for answer in answers.values() for group in answer["groups"]]
    return sorted(found, key=lambda one: one["group_id"]), silent


async def committed(asked: Asked, group: str) -> dict[TopicPartition, int]:
    """What a group has committed. Raises ProxyError."""
    request = {"groups": [{"group_id": group, "topics": None}], "require_stable": False}
    answer = await asked.kafka.of_group("OffsetFetch", request, group, inside="groups")
    return {
        TopicPartition(topic["name"], one["partition_index"]): one["committed_offset"]
        for topic in answer["topics"]
        for one in topic["partitions"]
        if one["committed_offset"] >= 0
    }


async def reads(asked: Asked, group: str, topic: str | None = None) -> list[Read]:
    """By partition. The end is read after the commits, so that nobody is ahead of it."""
    offsets = await committed(asked, group)
    places = sorted(place for place in offsets if topic in {None, place.topic})
    if not places:
        return []
    first, end = await asyncio.gather(
        asked.kafka.offsets(dict.fromkeys(places, EARLIEST)),
        asked.kafka.offsets(dict.fromkeys(places, LATEST)),
    )
    return [Read(place, offsets[place], end[place], first[place]) for place in places]


async def waiting_since(asked: Asked, found: list[Read]) -> None:
    """Reads the next record of each, for its time."""
    late = {read.place: read for read in found if read.lag}
    if not late:
        return
    ranges = {place: (max(read.committed, read.first), read.end) for place, read in late.items()}
    for one in await asked.kafka.scan(ranges, "", newest=False, keep=1):
        if one["records"]:
            place = TopicPartition(one["topic"], one["partition"])
            late[place].waiting_since_ms = one["records"][0][1]


async def reads_of(asked: Asked, topic: str) -> list[Reads]:
    """The groups that have committed offsets of a topic."""
    listed, _ = await groups_of(asked)

    async def look(one: dict[str, Any]) -> Reads | None:
        try:
            found = await reads(asked, one["group_id"], topic)
        except ProxyError:
            return None
        if not found:
            return None
        return Reads(one["group_id"], one["group_state"], one["group_type"], found)

    found = await asyncio.gather(*map(look, listed))
    return sorted((one for one in found if one), key=lambda one: -one.lag)
