"""Plan, start, track and cancel partition reassignments."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated import models


@dataclass(frozen=True)
class Reassignments:
    _engine: EngineApi

    async def status(self) -> models.ReassignmentStatus:
        return await self._engine.reassignment_status()

    async def plan_rebalance(self) -> list[models.PlannedReassignment]:
        return await self._engine.plan_reassignments(goal="rebalance")

    async def plan_drain(self, node_id: int) -> list[models.PlannedReassignment]:
        return await self._engine.plan_reassignments(goal={"drain": node_id})

    async def plan_replication_factor(
        self, topic: str, factor: int
    ) -> list[models.PlannedReassignment]:
        return await self._engine.plan_reassignments(goal={"replication_factor": (topic, factor)})

    async def start(self, topic: str, partition: int, replicas: list[int]) -> None:
        await self._engine.reassign(topic=topic, partition=partition, replicas=replicas)

    async def start_all(self, assignments: Iterable[models.Assignment]) -> list[str]:
        """Start the valid reassignments and return an error message for each rejected one."""
        return await self._engine.reassign_each(changes=list(assignments))

    async def cancel_all(self) -> int:
        """Cancel all ongoing reassignments and return their number."""
        return await self._engine.cancel_reassignments()

    async def release_manual_placements(self) -> None:
        """Allow the balancer to reassign partitions that were placed manually."""
        await self._engine.release_partitions()
