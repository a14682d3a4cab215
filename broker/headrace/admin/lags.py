"""How far behind consumer groups are, for the metrics: in records, and in seconds.

Each node asks for the groups that it coordinates. How old the first record is that a group has not
read is known from when the partition's end passed it.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import defaultdict, deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import LATEST, Kafka, TopicPartition, User
from headrace.errors import EngineError
from headrace.proxy.errors import ProxyError

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi

log = logging.getLogger(__name__)

POLL_INTERVAL_S = 15.0
# What is looked at of one node: beyond it the metrics have the first ones.
MOST_GROUPS = 1_000
MOST_PLACES = 50_000
# Ends that are remembered of each partition: half an hour of them.
REMEMBERED = 120


@dataclass
class Lag:
    """Of one group in one topic."""

    records: int = 0
    seconds: float = 0.0


@dataclass
class Ends:
    """When a partition's end was where."""

    seen: deque[tuple[float, int]] = field(default_factory=lambda: deque(maxlen=REMEMBERED))

    def note(self, now: float, end: int) -> None:
        """Only changes are of interest."""
        if not self.seen or self.seen[-1][1] != end:
            self.seen.append((now, end))

    def age(self, now: float, offset: int) -> float:
        """For how long there has been a record at this offset, as far as is remembered."""
        return next((now - at for at, end in self.seen if end > offset), 0.0)


class GroupLags:
    """Looks now and then; `text` is what was found last."""

    def __init__(self, engine: EngineApi) -> None:
        """Asks nothing yet."""
        self._engine = engine
        self._ends: dict[TopicPartition, Ends] = {}
        self._lags: dict[tuple[str, str], Lag] = {}

    async def follow(self) -> None:
        """Until it is cancelled."""
        while True:
            try:
                await self._look()
            except (EngineError, ProxyError, TimeoutError) as error:
                log.debug("consumer groups cannot be looked at: %s", error)
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _look(self) -> None:
        kafka = Kafka(self._engine, await self._who_may())
        listed = (await kafka.call("ListGroups", {}))["groups"][:MOST_GROUPS]
        stored: dict[str, dict[TopicPartition, int]] = {}
        for group in [str(one["group_id"]) for one in listed]:
            request = {"groups": [{"group_id": group, "topics": None}], "require_stable": False}
            answer = (await kafka.call("OffsetFetch", request))["groups"][0]
            stored[group] = dict(_offsets(answer))
        places = sorted({place for offsets in stored.values() for place in offsets})[:MOST_PLACES]
        ends = await kafka.offsets(dict.fromkeys(places, LATEST)) if places else {}
        now = time.monotonic()
        self._ends = {place: self._ends.get(place, Ends()) for place in ends}
        for place, end in ends.items():
            self._ends[place].note(now, end)
        lags: dict[tuple[str, str], Lag] = defaultdict(Lag)
        for group, offsets in stored.items():
            for place, offset in offsets.items():
                if place not in ends:
                    continue
                lag = lags[group, place.topic]
                lag.records += max(0, ends[place] - offset)
                lag.seconds = max(lag.seconds, self._ends[place].age(now, offset))
        self._lags = dict(lags)

    async def _who_may(self) -> User:
        """A superuser, where access rules decide."""
        properties = await self._engine.call("cluster_config")
        named = next((one["value"] for one in properties if one["name"] == "super.users"), "")
        return User((named.split(";")[0] or "User:ANONYMOUS",), "127.0.0.1")

    def by_group(self) -> dict[str, Lag]:
        """Of each group in all its topics."""
        found: dict[str, Lag] = defaultdict(Lag)
        for (group, _), lag in self._lags.items():
            found[group].records += lag.records
            found[group].seconds = max(found[group].seconds, lag.seconds)
        return found

    def text(self) -> str:
        """OpenMetrics text, without its end mark."""
        name = "headrace_consumer_group_lag"
        lines = [f"# HELP {name}_records Records that a group has not read yet."]
        lines.append(f"# TYPE {name}_records gauge")
        lines += [f"{name}_records{_labels(key)} {lag.records}" for key, lag in self._lags.items()]
        lines.append(f"# HELP {name}_seconds How long the oldest of them has been there.")
        lines.append(f"# TYPE {name}_seconds gauge")
        lines.append(f"# UNIT {name}_seconds seconds")
        lines += [
            f"{name}_seconds{_labels(key)} {lag.seconds:.3f}" for key, lag in self._lags.items()
        ]
        return "\n".join(lines) + "\n"


def _offsets(answer: dict[str, Any]) -> list[tuple[TopicPartition, int]]:
    return [
        (TopicPartition(topic["name"], one["partition_index"]), one["committed_offset"])
        for topic in answer["topics"]
        for one in topic["partitions"]
        if one["committed_offset"] >= 0
    ]


def _labels(key: tuple[str, str]) -> str:
    """A group's name may be anything."""
    group, topic = (
        text.replace("\\", r"\\").replace('"', r"\"").replace("\n", r"\n") for text in key
    )
    return f'{{group="{group}",topic="{topic}"}}'
