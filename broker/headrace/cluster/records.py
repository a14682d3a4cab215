"""Record search and field masking, both of which run in the engine."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import Kafka, TopicPartition, User

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi

MASKED_OPERATIONS = frozenset({"fetch", "scan"})
# The most that one scan returns per partition.
SCAN_BYTES_MAX = 4 << 20
SCAN_TIMEOUT_S = 60.0
# Makes ListOffsets return the record with the highest timestamp (KIP-734).
MAX_TIMESTAMP = -3


class MaskedKafka(Kafka):
    """A client whose records are masked before they are returned or matched by a search."""

    def __init__(self, engine: EngineApi, user: User, masks: dict[str, list[str]]) -> None:
        """`masks` maps topic name globs to the fields to mask."""
        super().__init__(engine, user)
        self._masks = masks

    def masked_fields(self, topic: str) -> list[str]:
        matching = (fields for name, fields in self._masks.items() if fnmatchcase(topic, name))
        return [field for fields in matching for field in fields]

    async def _engine(self, operation: str, timeout_s: float = 30.0, **arguments: Any) -> Any:
        if operation in MASKED_OPERATIONS and self._masks:
            parts = arguments.get("partitions") or arguments["ranges"]
            topics = {part["topic"] for part in parts}
            arguments["masks"] = {topic: self.masked_fields(topic) for topic in topics}
        return await super()._engine(operation, timeout_s, **arguments)

    async def scan(
        self, ranges: dict[TopicPartition, tuple[int, int]], query: str, *, newest: bool, limit: int
    ) -> list[dict[str, Any]]:
        """Return up to `limit` matching records from each partition's offset range."""
        entries = [
            {"topic": tp.topic, "partition": tp.partition, "from": start, "to": end}
            for tp, (start, end) in ranges.items()
        ]
        options = {"newest": newest, "keep": limit, "keep_bytes": SCAN_BYTES_MAX}
        return await self._engine("scan", SCAN_TIMEOUT_S, ranges=entries, like=query, how=options)

    async def matches(self, query: str, records: list[Any]) -> list[bool]:
        """Return whether each decoded record matches the query. Raises EngineError."""
        return await self.engine.call("fitting", {"like": query, "records": records})

    async def last_written(self, partitions: list[TopicPartition]) -> list[TopicPartition]:
        """Return the non-empty partitions, ordered by their highest timestamp, newest first."""
        queries = [
            {"topic": tp.topic, "partition": tp.partition, "timestamp": MAX_TIMESTAMP}
            for tp in partitions
        ]
        responses = await self._engine("offsets", partitions=queries)
        non_empty = [
            response for response in responses if not response["error"] and response["offset"] >= 0
        ]
        non_empty.sort(key=lambda response: -response["timestamp"])
        return [TopicPartition(response["topic"], response["partition"]) for response in non_empty]
