"""Plan, start, track and cancel partition reassignments."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.bridge import models
    from headrace.bridge.client import EngineApi


@dataclass(frozen=True)
class Reassignments:
    _engine: EngineApi

    async def status(self) -> models.ReassignmentStatus:
        return await self._engine.call("moves")

    async def plan_rebalance(self) -> list[models.PlannedReassignment]:
        return await self._engine.call("propose", {"aim": "even"})

    async def plan_drain(self, node_id: int) -> list[models.PlannedReassignment]:
        return await self._engine.call("propose", {"aim": {"empty": node_id}})

    async def plan_replication_factor(
        self, topic: str, factor: int
    ) -> list[models.PlannedReassignment]:
        return await self._engine.call("propose", {"aim": {"copies": [topic, factor]}})

    async def start(self, topic: str, partition: int, replicas: list[int]) -> None:
        arguments = {"topic": topic, "partition": partition, "replicas": replicas}
        await self._engine.call("reassign", arguments)

    async def start_all(self, assignments: Iterable[models.Assignment]) -> list[str]:
        """Start the valid reassignments and return an error message for each rejected one."""
        return (await self._engine.call("reassign_each", {"changes": list(assignments)}))["refused"]

    async def cancel_all(self) -> int:
        """Cancel all ongoing reassignments and return their number."""
        return (await self._engine.call("cancel_moves"))["cancelled"]

    async def release_manual_placements(self) -> None:
        """Allow the balancer to reassign partitions that were placed manually."""
        await self._engine.call("release_partitions")
