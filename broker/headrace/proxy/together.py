"""Records of requests that come at the same moment go to the engine in one call."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import Kafka

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.cluster.kafka import User

Written = list[dict[str, Any]]


class Together:
    """Those of one turn of the event loop, by user and topic."""

    def __init__(self, engine: EngineApi) -> None:
        """Nothing waits yet."""
        self._engine = engine
        self._open: dict[tuple[User, str], tuple[list[Any], asyncio.Task[Written]]] = {}

    async def produce(self, user: User, topic: str, records: list[Any]) -> Written:
        """As `Kafka.produce`."""
        key = (user, topic)
        if key not in self._open:
            self._open[key] = ([], asyncio.create_task(self._write(key)))
        waiting, writing = self._open[key]
        first = len(waiting)
        waiting += records
        # one that goes away leaves the others' records alone
        written = await asyncio.shield(writing)
        return written[first : first + len(records)]

    async def _write(self, key: tuple[User, str]) -> Written:
        user, topic = key
        await asyncio.sleep(0)
        records, _ = self._open.pop(key)
        return await Kafka(self._engine, user).produce(topic, records)
