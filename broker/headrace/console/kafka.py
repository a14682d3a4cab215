"""The cluster as the console shows it: without the fields that nobody shall see."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import Kafka, TopicPartition, User

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi

READING = frozenset({"fetch", "scan"})


class Masked(Kafka):
    """Has the engine hide them before anybody looks at a record, a search included."""

    def __init__(self, engine: EngineApi, user: User, masks: dict[str, list[str]]) -> None:
        """`masks`: fields by topic, where `*` stands for anything."""
        super().__init__(engine, user)
        self._masks = masks

    def hidden(self, topic: str) -> list[str]:
        """What is hidden of a topic."""
        fitting = (fields for name, fields in self._masks.items() if fnmatchcase(topic, name))
        return [field for fields in fitting for field in fields]

    async def _engine(self, operation: str, timeout_s: float = 30.0, **arguments: Any) -> Any:
        if operation in READING and self._masks:
            parts = arguments.get("partitions") or arguments["ranges"]
            topics = {part["topic"] for part in parts}
            arguments["masks"] = {topic: self.hidden(topic) for topic in topics}
        return await super()._engine(operation, timeout_s, **arguments)

    async def scan(
        self, ranges: dict[TopicPartition, tuple[int, int]], like: str, *, newest: bool, keep: int
    ) -> list[dict[str, Any]]:
        """Records in these ranges of offsets that fit, `keep` of each partition at most."""
        asked = [
            {"topic": place.topic, "partition": place.partition, "from": first, "to": end}
            for place, (first, end) in ranges.items()
        ]
        how = {"newest": newest, "keep": keep, "keep_bytes": KEEP_BYTES}
        found: list[dict[str, Any]] = await self._engine(
            "scan", SCAN_S, ranges=asked, like=like, how=how
        )
        return found

    async def last_written(self, places: list[TopicPartition]) -> list[TopicPartition]:
        """The same, in which there is the latest record first; empty ones are left out."""
        partitions = [
            {"topic": place.topic, "partition": place.partition, "timestamp": LATEST_RECORD}
            for place in places
        ]
        found = await self._engine("offsets", partitions=partitions)
        written = [one for one in found if not one["error"] and one["offset"] >= 0]
        written.sort(key=lambda one: -one["timestamp"])
        return [TopicPartition(one["topic"], one["partition"]) for one in written]


# What one partition may bring at a time.
KEEP_BYTES = 4 << 20
SCAN_S = 60.0
# Asks for the record with the latest time.
LATEST_RECORD = -3
