"""Recovers a partition that has lost its quorum from a replica that the operator chooses.

The controller assigns the partition to that node alone, and the node forces a single-member group.
Other nodes get a replica again only after deleting their old logs, which may have diverged.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from headrace.cluster.api import Cluster
from headrace.errors import DeadlineError, NotFoundError, RefusedError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import LostOffsets, ReplicaLog

# Salvaging a corrupt log reads and rewrites its quarantined segments.
SALVAGE_TIMEOUT_S = 600
# For leader elections and metadata propagation.
STEP_TIMEOUT_S = 30
POLL_INTERVAL_S = 0.2


class ReplicaGroup(NamedTuple):
    """A partition, or the controller if `topic` is None."""

    topic: str | None
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}/{self.partition}" if self.topic else "the controller"


class Recovery:
    """Runs with the node's own privileges. Methods raise EngineError."""

    def __init__(self, engine: EngineApi, group: ReplicaGroup) -> None:
        self._engine = engine
        self._cluster = Cluster(engine)
        self._group = group

    async def inspect(self) -> tuple[int | None, dict[int, ReplicaLog]]:
        """Return the leader, and the recoverable data on each replica's node."""
        leader, replicas = await self._leader_and_replicas()
        return leader, await self._logs(replicas)

    async def run(self, source: int) -> tuple[list[int], ReplicaLog]:
        """Recover from node `source`; return the new assignment and the recovered log."""
        group = self._group
        leader, replicas = await self._leader_and_replicas()
        if leader is not None:
            message = f"node {leader} leads {group}: there is nothing to recover"
            if group.topic is not None and replicas == [leader]:
                message += (
                    ". It has the only replica. If a recovery was interrupted, add replicas with: "
                    f"headrace cluster reassign {group.topic} {group.partition} NODES"
                )
            raise RefusedError("refused", message)
        logs = await self._logs(replicas)
        self._check_source(source, logs)
        if group.topic is not None:
            await self._cluster.reassignments.start(group.topic, group.partition, [source])
        term = max(log["term"] for log in logs.values() if "term" in log)
        await self._engine.force_single_member(
            **group._asdict(), node_id=source, above_term=term, timeout_s=SALVAGE_TIMEOUT_S
        )

        async def is_leader() -> bool:
            return (await self._leader_and_replicas())[0] == source

        await _wait_until(is_leader, f"node {source} leads {group}")
        # The other replicas may have supplied records that the source had lost.
        recovered = (await self._logs([source]))[source]
        logs[source]["missing"] = recovered.get("missing", logs[source]["missing"])
        logs[source]["is_damaged"] = False
        if group.topic is None:
            return [source], logs[source]
        try:
            return await self._replicate(group.topic, source, replicas), logs[source]
        except DeadlineError as error:
            # A second recovery would be rejected, because the partition now has a leader.
            raise DeadlineError(
                error.code,
                f"{error.message}. Node {source} leads {group} and has its only replica: "
                "add replicas with: headrace cluster reassign",
            ) from error

    async def acknowledge_loss(self) -> list[LostOffsets]:
        """Remove the group's lost offsets from the health overview, and return them."""
        losses: list[LostOffsets] = await self._engine.acknowledge_loss(**self._group._asdict())
        return losses

    async def _leader_and_replicas(self) -> tuple[int | None, list[int]]:
        topic, index = self._group
        if topic is None:
            health = await self._cluster.nodes.health()
            return health["controller_id"], health["all_nodes"]
        partitions = await self._cluster.partitions.states(topic)
        if index >= len(partitions):
            raise NotFoundError("not_found", f"partition {self._group} not found")
        return partitions[index]["leader_id"], partitions[index]["replicas"]

    async def _logs(self, nodes: list[int]) -> dict[int, ReplicaLog]:
        logs = await self._engine.inspect_replicas(
            **self._group._asdict(), nodes=nodes, timeout_s=SALVAGE_TIMEOUT_S
        )
        return {node: logs[str(node)] for node in nodes}

    def _check_source(self, source: int, logs: dict[int, ReplicaLog]) -> None:
        group = self._group
        if source not in logs:
            raise RefusedError("refused", f"node {source} holds no replica of {group}")
        ends = {node: log["log_end"] for node, log in logs.items() if "log_end" in log}
        if source not in ends:
            reason = logs[source]["error"] or "no data remains"
            raise RefusedError("refused", f"cannot recover {group} from node {source}: {reason}")
        longest = max(ends, key=lambda node: (ends[node], node == source))
        if group.topic is None and longest != source and not logs[source]["is_recommended"]:
            # Nodes keep their controller logs, which would conflict with a shorter one.
            raise RefusedError(
                "refused", f"node {longest} has a longer controller log than node {source}"
            )

    async def _replicate(self, topic: str, source: int, previous: list[int]) -> list[int]:
        """Restore the replication factor once the live nodes have deleted their old replicas."""
        group = self._group

        async def is_sole_replica() -> bool:
            return (await self._leader_and_replicas())[1] == [source]

        await _wait_until(is_sole_replica, f"node {source} is the only replica of {group}")
        health = await self._cluster.nodes.health()
        nodes = health["all_nodes"]
        live = [node for node in nodes if node not in [source, *health["nodes_down"]]]
        # Prefer the previous replicas; other nodes replace the dead ones.
        live.sort(key=lambda node: (node not in previous, (node + group.partition) % len(nodes)))
        followers = live[: len(previous) - 1]

        async def are_empty() -> bool:
            logs = (await self._logs(followers)).values()
            return all("log_end" not in log and log["error"] is None for log in logs)

        await _wait_until(are_empty, f"nodes {followers} have deleted their replicas of {group}")
        if followers:
            await self._cluster.reassignments.start(topic, group.partition, [source, *followers])
        return [source, *followers]


async def _wait_until(condition: Callable[[], Awaitable[bool]], description: str) -> None:
    try:
        async with asyncio.timeout(STEP_TIMEOUT_S):
            while not await condition():  # noqa: ASYNC110 - the change happens on other nodes
                await asyncio.sleep(POLL_INTERVAL_S)
    except TimeoutError:
        message = f"timed out after {STEP_TIMEOUT_S} s waiting until {description}"
        raise DeadlineError("timed_out", message) from None
