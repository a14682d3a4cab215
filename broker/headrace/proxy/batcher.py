"""Combines the records of concurrent produce requests into one call to the engine."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from headrace.bridge.generated.models import ProduceResult
from headrace.cluster.kafka import Kafka

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.cluster.kafka import User

ProduceResults = list[ProduceResult]


class ProduceBatcher:
    """Batches records by user and topic for one iteration of the event loop."""

    def __init__(self, engine: EngineApi) -> None:
        self._engine = engine
        self._batches: dict[tuple[User, str], tuple[list[Any], asyncio.Task[ProduceResults]]] = {}

    async def produce(self, user: User, topic: str, records: list[Any]) -> ProduceResults:
        """Add records to the current batch and return their results, like `Kafka.produce`."""
        key = (user, topic)
        if key not in self._batches:
            self._batches[key] = ([], asyncio.create_task(self._flush(key)))
        batch, flush = self._batches[key]
        first = len(batch)
        batch += records
        # Canceling one request must not cancel the whole batch.
        results = await asyncio.shield(flush)
        return results[first : first + len(records)]

    async def _flush(self, key: tuple[User, str]) -> ProduceResults:
        user, topic = key
        await asyncio.sleep(0)
        records, _ = self._batches.pop(key)
        return await Kafka(self._engine, user).produce(topic, records)
