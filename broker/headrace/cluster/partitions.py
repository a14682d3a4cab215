"""The state of topics and partitions in the cluster metadata, and leadership transfer."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated import models


@dataclass(frozen=True)
class Partitions:
    _engine: EngineApi

    async def topics(self) -> list[models.TopicSummary]:
        return await self._engine.topics()

    async def topic(self, name: str) -> models.TopicDetail:
        return await self._engine.topic(name=name)

    async def states(self, topic: str | None = None) -> list[models.PartitionState]:
        """Return the partitions of one topic, or of all topics."""
        return await self._engine.partitions(topic=topic)

    async def local_replicas(self) -> list[models.Replica]:
        return await self._engine.replicas()

    async def local_appended_records(self) -> dict[str, int]:
        """Return, per topic, the records that this node has appended as leader since it started."""
        return await self._engine.appended_records()

    async def transfer_leadership(
        self, topic: str | None, partition: int, target: int | None
    ) -> int:
        """Transfer leadership and return the new leader. A `topic` of None is the controller."""
        return await self._engine.transfer_leadership(
            topic=topic, partition=partition, target=target
        )

    async def verify(
        self, topic: str, partition: int, bytes_per_s: int, resume: str | None
    ) -> models.VerificationStep:
        """Compare a partition's replicas for a few seconds, continuing the step `resume`."""
        return await self._engine.verify_partition(
            topic=topic, partition=partition, bytes_per_s=bytes_per_s, resume=resume
        )
