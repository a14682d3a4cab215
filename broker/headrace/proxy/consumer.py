"""A consumer that the proxy keeps for a client: its partitions, positions and commits."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import EARLIEST, LATEST, TopicPartition
from headrace.proxy.errors import (
    FAILED,
    SUBSCRIBED,
    WRONG_STATE,
    KafkaError,
    ProxyError,
)
from headrace.proxy.formats import Delivery, readable
from headrace.proxy.member import Member

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.cluster.kafka import Kafka
    from headrace.proxy.formats import Decoder

RESET = {"earliest": EARLIEST, "latest": LATEST}
# A request of the engine's waits no longer.
FETCH_S = 10.0
AUTO_COMMIT_S = 5.0
RETRY_S = 0.1


log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Options:
    """What a client chose when it made its consumer."""

    format: str = "binary"
    reset: str = "latest"
    auto_commit: bool = True
    min_bytes: int = 1
    timeout_ms: int = 1_000
    read_committed: bool = False


@dataclass
class Position:
    """How far a partition was read."""

    next: int
    # The offset after the last record that was returned to the client.
    returned: int | None = None
    # `returned` as of the client's latest poll: it has finished with everything before this.
    processed: int | None = None
    committed: int | None = None


def _uncommitted(positions: dict[TopicPartition, Position]) -> dict[TopicPartition, int]:
    """Return the processed offsets that are not committed yet."""
    return {
        place: position.processed
        for place, position in positions.items()
        if position.processed is not None and position.processed != position.committed
    }


class Consumer:
    """One instance. Its requests take turns."""

    def __init__(self, kafka: Kafka, group: str, options: Options, decode: Decoder) -> None:
        """Neither subscribed nor assigned."""
        self.kafka = kafka
        self.group = group
        self.options = options
        self.used = time.monotonic()
        self.busy = 0
        self._decode = decode
        self._positions: dict[TopicPartition, Position] = {}
        self._member: Member | None = None
        self._topics: list[str] = []
        # Of each topic, when the consumer subscribed.
        self._partition_counts: dict[str, int] = {}
        self._is_assigned = False
        self._turn = asyncio.Lock()
        self._changed = asyncio.Event()
        self._committed_at = time.monotonic()

    # -- what it reads --

    async def subscribe(self, topics: list[str], pattern: str | None) -> None:
        """Joins the group. Raises ProxyError."""
        names = [{"name": topic} for topic in topics] if pattern is None else None
        request = {"topics": names, "allow_auto_topic_creation": False}
        metadata = (await self.kafka.call("Metadata", request))["topics"]
        if self._is_assigned:
            why = "Subscription to topics, partitions and pattern are mutually exclusive."
            raise ProxyError(WRONG_STATE, why)
        if self._member is not None and (pattern is not None or topics == self._topics):
            raise ProxyError(SUBSCRIBED, "This consumer has subscribed already.")
        await self.unsubscribe()
        if pattern is None:
            fields: dict[str, Any] = {"subscribed_topic_names": topics}
        else:
            fields = {"subscribed_topic_regex": pattern, "subscribed_topic_names": []}
        self._topics = topics
        self._partition_counts = {
            topic["name"]: len(topic["partitions"]) for topic in metadata if not topic["error_code"]
        }
        self._member = Member(self.kafka, self.group, fields, self._take)

    async def unsubscribe(self) -> None:
        """Leaves the group, and forgets its partitions."""
        await self.close(is_done=True)

    async def close(self, *, is_done: bool) -> None:
        """Leave the group. `is_done`: the client has processed every record that it received."""
        if is_done:
            self._mark_processed()
        await self._settle(self._positions)
        if self._member is not None:
            member, self._member = self._member, None
            await member.leave()
        self._positions, self._topics, self._is_assigned = {}, [], False
        self._partition_counts = {}

    def subscription(self) -> list[str]:
        """The topics that it reads as a member of its group."""
        if self._topics:
            return self._topics
        return sorted({place.topic for place in self._positions}) if self._member else []

    async def assign(self, places: list[TopicPartition]) -> None:
        """Reads these partitions, whoever else of the group does. Raises ProxyError."""
        if self._member is not None:
            why = "Subscription to topics, partitions and pattern are mutually exclusive."
            raise ProxyError(WRONG_STATE, why)
        self._mark_processed()
        await self._take(set(places))
        self._is_assigned = True

    def assignment(self) -> list[TopicPartition]:
        """The partitions that it has now."""
        return sorted(self._positions)

    async def _take(self, places: set[TopicPartition]) -> None:
        """Keeps what it has of these, gives back the rest, and begins others where they stand."""
        gone = {place: self._positions[place] for place in self._positions.keys() - places}
        await self._settle(gone)
        new = places - self._positions.keys()
        begun = await self._begin(new) if new else {}
        kept = {place: found for place, found in self._positions.items() if place in places}
        self._positions = kept | begun
        self._changed.set()

    async def _begin(self, places: Iterable[TopicPartition]) -> dict[TopicPartition, Position]:
        stored = await self.kafka.committed(self.group, places)
        begun = {
            place: Position(one["committed_offset"], committed=one["committed_offset"])
            for place, one in stored.items()
        }
        if self.options.reset in RESET:
            # Every record of a partition that was added later is newer than the subscription.
            for place in places:
                if place.partition >= self._partition_counts.get(place.topic, math.inf):
                    begun.setdefault(place, Position(0))
        rest = [place for place in places if place not in begun]
        return begun | await self._reset(rest)

    async def _reset(self, places: list[TopicPartition]) -> dict[TopicPartition, Position]:
        """Where nothing is stored, or what is stored is gone."""
        if not places:
            return {}
        if (timestamp := RESET.get(self.options.reset)) is None:
            why = f"no offset is stored for {places[0].topic}-{places[0].partition}"
            raise ProxyError(FAILED, f"{why}, and auto.offset.reset is none")
        found = await self.kafka.offsets(dict.fromkeys(places, timestamp))
        return {place: Position(offset) for place, offset in found.items()}

    # -- records --

    async def records(self, timeout_ms: int | None, max_bytes: int) -> list[Delivery]:
        """The next records as JSON, or none if there are none so long. Raises ProxyError."""
        if self._member is None and not self._is_assigned:
            raise ProxyError(WRONG_STATE, "Consumer is not subscribed to any topics or assigned.")
        limit = self.options.timeout_ms
        wait_s = (limit if timeout_ms is None else min(limit, timeout_ms)) / 1000
        until = time.monotonic() + wait_s
        self._mark_processed()
        async with self._turn:
            await self._commit_now_and_then()
            while True:
                found = await self._fetch(until, max_bytes)
                if found or time.monotonic() >= until:
                    return found

    async def _fetch(self, until: float, max_bytes: int) -> list[Delivery]:
        positions = {place: one.next for place, one in self._positions.items()}
        if self._member is not None and self._member.error is not None:
            raise self._member.error
        left = max(0.0, until - time.monotonic())
        if not positions:
            # the group is still about to give it some
            self._changed.clear()
            try:
                async with asyncio.timeout(left):
                    await self._changed.wait()
            except TimeoutError:
                pass
            return []
        found = await self.kafka.fetch(
            positions,
            wait_s=min(left, FETCH_S),
            max_bytes=max(1, max_bytes),
            min_bytes=self.options.min_bytes,
            read_committed=self.options.read_committed,
        )
        return await self._deliver(found, positions)

    async def _deliver(
        self, responses: list[dict[str, Any]], offsets: dict[TopicPartition, int]
    ) -> list[Delivery]:
        """Decode the responses to a fetch at `offsets` and advance. Raises ProxyError."""
        decoded: dict[TopicPartition, list[str]] = {}
        advanced: dict[TopicPartition, int] = {}
        out_of_range: list[TopicPartition] = []
        for response in await self._decode(responses):
            place = TopicPartition(response["topic"], response["partition"])
            try:
                if response["error"]:
                    error = KafkaError(response["error"], about=f"{place.topic}-{place.partition}")
                    if error.name == "OFFSET_OUT_OF_RANGE":
                        out_of_range.append(place)
                    elif not error.is_passing:
                        raise error
                    continue
                for offset, record in readable(place, response):
                    decoded.setdefault(place, []).append(record)
                    advanced[place] = offset + 1
                advanced[place] = response["next"]
            except ProxyError:
                # It is reported once no record precedes it.
                if not decoded:
                    raise
        advanced |= {key: reset.next for key, reset in (await self._reset(out_of_range)).items()}
        if responses and all(response["error"] for response in responses):
            await asyncio.sleep(RETRY_S)
        return self._advance(offsets, advanced, decoded)

    def _advance(
        self,
        offsets: dict[TopicPartition, int],
        advanced: dict[TopicPartition, int],
        decoded: dict[TopicPartition, list[str]],
    ) -> list[Delivery]:
        """Move all positions in one step, so that none passes a record that is not returned."""
        records = []
        for place, offset in advanced.items():
            position = self._positions.get(place)
            if position is None or position.next != offsets[place]:
                # revoked or repositioned during the fetch
                continue
            position.next = offset
            if place in decoded:
                position.returned = offset
                records.append(Delivery(*place, offsets[place], ",".join(decoded[place])))
        return records

    # -- positions --

    def seek(self, offsets: dict[TopicPartition, int]) -> None:
        """Reads on from there. Raises ProxyError where it does not read at all."""
        self._check_has(offsets)
        for place, offset in offsets.items():
            # Commits follow the seek; otherwise they would skip records that are to be reread.
            position = self._positions[place]
            position.next = position.returned = position.processed = offset

    def rewind(self, offsets: dict[TopicPartition, int]) -> None:
        """Seek to undelivered records, unless an overlapping poll has rewound further."""
        assigned = offsets.keys() & self._positions.keys()
        self.seek({key: min(offsets[key], self._positions[key].next) for key in assigned})

    async def seek_to(self, times: dict[TopicPartition, int]) -> None:
        """The same by time; where no record is as late as that, at the end. Raises ProxyError."""
        self._check_has(times)
        found = await self.kafka.offsets(times)
        if late := {place: LATEST for place, offset in found.items() if offset < 0}:
            found |= await self.kafka.offsets(late)
        self.seek(found)

    def _check_has(self, places: Iterable[TopicPartition]) -> None:
        for place in places:
            if place not in self._positions:
                why = f"No current assignment for partition {place.topic}-{place.partition}"
                raise ProxyError(WRONG_STATE, why)

    def _mark_processed(self) -> None:
        for position in self._positions.values():
            position.processed = position.returned

    async def commit(
        self,
        offsets: dict[TopicPartition, int] | None = None,
        metadata: dict[TopicPartition, str] | None = None,
    ) -> None:
        """Commit the given offsets, or else all returned records. Raises ProxyError."""
        if offsets is None:
            self._mark_processed()
            offsets = _uncommitted(self._positions)
        await self._commit(offsets, metadata)
        for place in offsets.keys() & self._positions.keys():
            # A rebalance must not overwrite this commit with an older position.
            self._positions[place].processed = None

    async def _commit(
        self, offsets: dict[TopicPartition, int], metadata: dict[TopicPartition, str] | None = None
    ) -> None:
        if not offsets:
            return
        member = self._member
        try:
            id_, epoch = (member.id, member.epoch) if member is not None else ("", -1)
            await self.kafka.commit(self.group, offsets, id_, epoch, metadata)
        except KafkaError as error:
            if error.name != "STALE_MEMBER_EPOCH" or member is None:
                raise
            # the group has moved on a moment ago
            await asyncio.sleep(RETRY_S)
            await self.kafka.commit(self.group, offsets, member.id, member.epoch, metadata)
        for place, offset in offsets.items():
            if place in self._positions:
                self._positions[place].committed = offset
        self._committed_at = time.monotonic()

    async def _commit_now_and_then(self) -> None:
        """Who comes back has done with what it got before."""
        is_due = time.monotonic() - self._committed_at >= AUTO_COMMIT_S
        if self.options.auto_commit and is_due:
            await self._commit(_uncommitted(self._positions))

    async def _settle(self, given_back: dict[TopicPartition, Position]) -> None:
        """Auto-commit the processed records of partitions that are being revoked."""
        if not self.options.auto_commit:
            return
        try:
            await self._commit(_uncommitted(given_back))
        except ProxyError as error:
            # whoever gets them next reads some records again
            log.info("offsets of group %s are not stored: %s", self.group, error)
