"""Copy the committed offsets of consumer groups."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from headrace.cluster.errors import KafkaError, RequestError
from headrace.cluster.groups import Groups
from headrace.cluster.kafka import LATEST, TopicPartition
from headrace.cluster.links import Links
from headrace.errors import EngineError
from headrace.links.remote import explain

if TYPE_CHECKING:
    from headrace.bridge.models import MirrorTopicView
    from headrace.cluster.kafka import Kafka, Positions
    from headrace.links.problems import Problems
    from headrace.links.remote import Remote

GROUPS_IN_FLIGHT = 8
FAILED = "offsets_not_synced"
NEVER_COPIED = {"failing_over", "failed_over"}
# The group has members in this cluster, which commit their own offsets.
HAS_MEMBERS = {"UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "REBALANCE_IN_PROGRESS"}


class Commit(NamedTuple):
    offset: int
    metadata: str


class OffsetSync:
    """One pass over the groups of the source."""

    def __init__(self, kafka: Kafka, remote: Remote, name: str, problems: Problems) -> None:
        self._kafka = kafka
        self._remote = remote
        self._name = name
        self._problems = problems
        self._slots = asyncio.Semaphore(GROUPS_IN_FLIGHT)

    async def run(self, brokers: list[int], topics: set[str]) -> dict[str, list[str]]:
        """Copy offsets of `topics`. Return the topics of each group with members at the source."""
        states: dict[str, str] = {}
        for listed in await asyncio.gather(*map(self._list_groups, brokers)):
            states |= listed
        fetched = await asyncio.gather(*(self._fetch(group, topics) for group in states))
        commits = {group: entry for group, entry in zip(states, fetched, strict=True) if entry}
        partitions = {tp for entries in commits.values() for tp in entries}
        ends = await self._kafka.available_offsets((tp, LATEST) for tp in partitions)
        # Read last, because a topic may have failed over while the source was slow.
        link = await Links(self._kafka.engine).get(self._name)
        mirrors = {t["name"]: t for t in link["topics"] if t["state"] not in NEVER_COPIED}
        limits = {
            tp: _limit(mirrors[tp.topic], tp.partition, end)
            for (tp, _), (end, _) in ends.items()
            if tp.topic in mirrors
        }
        mirrored = {name for name, topic in mirrors.items() if topic["state"] == "mirroring"}
        await asyncio.gather(*(self._commit(g, commits[g], limits, mirrored) for g in commits))
        return {
            group: sorted({tp.topic for tp in entries})
            for group, entries in commits.items()
            if states[group] not in {"Empty", "Dead", ""}
        }

    async def _list_groups(self, broker: int) -> dict[str, str]:
        """Return the state of each group that a broker coordinates."""
        try:
            response = await self._remote.call("ListGroups", {}, broker=broker)
        except EngineError as error:
            self._problems.error(FAILED, f"cannot list the groups of broker {broker}: {error}")
            return {}
        if code := response["error_code"]:
            cause = explain(code, "Describe on the groups")
            self._problems.error(FAILED, f"cannot list the groups of broker {broker}: {cause}")
        groups = response["groups"]
        return {g["group_id"]: g["group_state"] for g in groups if g["protocol_type"] != "share"}

    async def _fetch(self, group: str, topics: set[str]) -> dict[TopicPartition, Commit]:
        try:
            async with self._slots:
                request = {"group_id": group, "topics": None}
                response = await self._remote.call("OffsetFetch", request, group=group)
        except EngineError as error:
            self._problems.error(FAILED, f"cannot read committed offsets: {error}", group)
            return {}
        if code := response["error_code"]:
            cause = explain(code, "Describe on the group")
            self._problems.error(FAILED, f"cannot read committed offsets: {cause}", group)
        return {
            TopicPartition(topic["name"], p["partition_index"]): Commit(
                p["committed_offset"], p["metadata"] or ""
            )
            for topic in response["topics"]
            if topic["name"] in topics
            for p in topic["partitions"]
            if p["committed_offset"] >= 0 and not p["error_code"]
        }

    async def _commit(
        self,
        group: str,
        source: dict[TopicPartition, Commit],
        limits: Positions,
        mirrored: set[str],
    ) -> None:
        """Overwrite the offsets of `mirrored` topics, and only advance the others."""
        offsets = {tp: min(c.offset, limits[tp]) for tp, c in source.items() if tp in limits}
        try:
            async with self._slots:
                local = await Groups(self._kafka).committed_offsets(group) if offsets else {}
                if changed := {
                    tp: offset
                    for tp, offset in offsets.items()
                    if offset > local.get(tp, -1) or (offset < local[tp] and tp.topic in mirrored)
                }:
                    metadata = {tp: source[tp].metadata for tp in changed}
                    await self._kafka.commit(group, changed, metadata=metadata)
        except RequestError as error:
            if not (isinstance(error, KafkaError) and error.name in HAS_MEMBERS):
                self._problems.error(FAILED, f"cannot commit offsets: {error}", group)


def _limit(topic: MirrorTopicView, partition: int, high_watermark: int) -> int:
    """Return the offset up to which both clusters have the same records."""
    if topic["state"] == "switched" or topic["error"]:
        # After reverse copying has ended, that offset is unknown.
        return min(high_watermark, topic["ends"].get(str(partition), high_watermark))
    return high_watermark
