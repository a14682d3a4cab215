"""Plan, start, track and cancel partition reassignments."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated import models


@dataclass(frozen=True)
class Reassignments:
    _engine: EngineApi

    async def status(self) -> models.ReassignmentStatus:
        return await self._engine.reassignment_status()

    async def explained_status(self) -> dict[str, Any]:
        """Return the status, with `waiting_for` in each reassignment and decommission."""
        status = await self.status()
        unavailable = {
            node["id"]: "in maintenance mode" if node["is_alive"] else "down"
            for node in await self._engine.brokers()
            if node["maintenance"] or not node["is_alive"]
        }
        states = await self._engine.partitions() if status["moves"] else []
        partitions = {(state["topic"], state["partition_id"]): state for state in states}
        moves = [
            (move, _blockers(move, state, unavailable))
            for move in status["moves"]
            if (state := partitions.get((move["topic"], move["partition_id"])))
        ]
        leaving = {node["node_id"] for node in status["leaving"]}

        def decommission_blockers(node: int) -> list[str]:
            if own := [blockers for move, blockers in moves if node in move["from"]]:
                return sorted({blocker for blockers in own for blocker in blockers})
            # Its replicas have no destination, or its controller vote cannot be removed.
            return _name(unavailable.keys() - leaving, unavailable)

        return {
            **status,
            "moves": [_waiting(move, blockers) for move, blockers in moves],
            "leaving": [
                _waiting(node, decommission_blockers(node["node_id"])) for node in status["leaving"]
            ],
        }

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


def _blockers(
    move: models.ReassignmentProgress, state: models.PartitionState, unavailable: dict[int, str]
) -> list[str]:
    """Name what a reassignment needs: a leader, all new replicas, and a majority of the target."""
    down = {node for node in state["replicas"] if unavailable.get(node) == "down"}
    if state["leader_id"] is None:
        return ["a leader", *_name(down, unavailable)]
    target = set(state["replicas"]) - set(move["from"])
    unready = target.intersection(unavailable) - {state["leader_id"]}
    has_majority = 2 * len(unready) < len(target)
    return _name(down.intersection(move["to"]) if has_majority else unready, unavailable)


def _name(nodes: set[int], unavailable: dict[int, str]) -> list[str]:
    return [f"node {node} ({unavailable[node]})" for node in sorted(nodes)]


def _waiting(progress: Mapping[str, Any], blockers: list[str]) -> dict[str, Any]:
    return {**progress, "waiting_for": ", ".join(blockers) or None}
