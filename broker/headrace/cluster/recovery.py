"""Forced recovery of groups that cannot elect a leader, and acknowledgment of their losses.

The engine recovers from any node that it is given, so all safety checks are in this package.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from headrace.cluster.api import Cluster
from headrace.cluster.recovery_plan import ReplicaGroup, Step, Survey
from headrace.errors import DeadlineError, NotFoundError, RefusedError
from headrace.retry import attempts_async
from headrace.words import NOTHING_TO_RECOVER

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import LostOffsets, ReassignmentProgress, ReplicaLog

CONTROLLER = ReplicaGroup(None, 0)
# Salvaging a corrupt log reads and rewrites its quarantined segments.
SALVAGE_TIMEOUT_S = 600
# For leader elections and metadata propagation.
STEP_TIMEOUT_S = 30
# A node announces its losses with its next heartbeat.
REPORT_TIMEOUT_S = 3
POLL_INTERVAL_S = 0.2
# The slowest election, after a power loss with write caching, takes fewer election timeouts.
ELECTION_TIMEOUTS = 10
MAX_INSPECTIONS = 8
MAX_LOSSES = 1_000_000


class Outcome(NamedTuple):
    """A completed recovery. `lost` has the source's unacknowledged losses."""

    source: int
    replicas: list[int]
    log: ReplicaLog
    lost: list[tuple[int, int]]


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

    async def run(self, source: int) -> Outcome:
        """Recover from the replica on node `source`."""
        survey = await self._require_survey()
        survey.check_source(source)
        return await self._force(survey, source)

    async def run_recommended(self) -> Outcome:
        """Recover from the best replica, unless the group can elect a leader."""
        survey = await self._require_survey()
        return await self._force(survey, survey.recommended_source())

    async def run_empty(self, source: int | None) -> Outcome:
        """Restart a partition of which no running node has any record."""
        survey = await self._require_survey()
        return await self._force(survey, survey.empty_source(source))

    async def acknowledge_loss(self) -> list[LostOffsets]:
        """Remove the group's lost offsets from the health overview, and return them."""
        losses: list[LostOffsets] = await self._engine.acknowledge_loss(**self._group._asdict())
        return losses

    async def survey(self, moves: list[ReassignmentProgress]) -> Survey:
        """Inspect the group on all nodes. `moves` are the cluster's ongoing reassignments."""
        _, replicas = await self._leader_and_replicas()
        original = target = replicas
        if self._group == CONTROLLER:
            original = target = (await self._cluster.nodes.cluster_info())["controller_voters"]
        for move in moves:
            if (move["topic"], move["partition_id"]) == self._group:
                original = [node for node in replicas if node not in move["to"]]
                target = [node for node in replicas if node not in move["from"]]
        nodes = {broker["id"]: broker for broker in await self._cluster.nodes.brokers()}
        # Separate requests, so that a former replica is never the recommended one.
        logs = await self._logs(replicas)
        logs |= await self._logs([n for n in nodes if nodes[n]["is_alive"] and n not in replicas])
        return Survey(self._group, replicas, original, target, nodes, logs)

    async def _require_survey(self) -> Survey:
        await self._check_leaderless()
        survey = await self.survey((await self._cluster.reassignments.status())["moves"])
        # Inspecting a damaged log can take longer than an election.
        await self._check_leaderless()
        return survey

    async def _check_leaderless(self) -> None:
        group = self._group
        leader, replicas = await self._leader_and_replicas()
        if leader is None:
            return
        message = f"node {leader} leads {group}: {NOTHING_TO_RECOVER}"
        if group.topic is not None and replicas == [leader]:
            message += (
                ". It has the only replica; add others with: "
                f"headrace cluster reassign {group.topic} {group.partition} NODES"
            )
        raise RefusedError("refused", message)

    async def _force(self, survey: Survey, source: int) -> Outcome:
        group = self._group
        if group != CONTROLLER and (await self._cluster.nodes.health(0))["controller_id"] is None:
            message = f"the cluster has no controller; recover it first with: {CONTROLLER.command}"
            raise RefusedError("refused", message)
        replicas = await self._engine.recover(
            **group._asdict(), node_id=source, timeout_s=SALVAGE_TIMEOUT_S
        )

        async def has_leader() -> bool:
            return (await self._leader_and_replicas())[0] is not None

        if not await _wait_until(has_leader, STEP_TIMEOUT_S):
            message = f"timed out after {STEP_TIMEOUT_S} s waiting until {group} has a leader"
            raise DeadlineError("timed_out", f"{message}; run the command again")
        # The other replicas may have supplied records that the source had lost.
        missing = (await self._logs([source]))[source].get("missing", [])
        log: ReplicaLog = {**survey.logs[source], "missing": missing, "is_damaged": False}
        tail = [(start, end) for start, end in survey.loss(source) if start == end]
        return Outcome(source, replicas, log, await self._reported_loss(source, missing + tail))

    async def _reported_loss(
        self, source: int, expected: list[tuple[int, int]]
    ) -> list[tuple[int, int]]:
        """Return the source's report, or the `expected` one if that does not arrive."""
        ranges: list[tuple[int, int]] = []

        async def has_arrived() -> bool:
            for loss in (await self._cluster.nodes.health(MAX_LOSSES))["lost_offsets"]:
                if (loss["partition"], loss["node_id"]) == (self._group.name, source):
                    ranges.extend(loss["ranges"])
            return bool(ranges) or not expected

        await _wait_until(has_arrived, REPORT_TIMEOUT_S)
        return ranges or expected

    async def _leader_and_replicas(self) -> tuple[int | None, list[int]]:
        topic, index = self._group
        if topic is None:
            if (await self._cluster.nodes.cluster_info())["node_uuid"] is None:
                reason = "this node has not joined a cluster"
                message = f"{reason}; run the command on a node that still has its data"
                raise RefusedError("refused", message)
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


async def plan(
    engine: EngineApi, topic: str | None, election_timeout_ms: int, *, allow_empty: bool
) -> list[Step]:
    """Plan the recovery of the leaderless groups, controller first, without changing anything.

    Groups that may be in an election get the time to finish it.
    """
    cluster = Cluster(engine)
    offline = await _leaderless(cluster, topic)
    surveys = await _survey_all(engine, offline)
    electing = {survey.group for survey in surveys if survey.may_elect()}

    async def have_elected() -> bool:
        leaderless = set(await _leaderless(cluster, topic))
        offline[:] = [group for group in offline if group in leaderless]
        return electing.isdisjoint(offline)

    if electing:
        await _wait_until(have_elected, ELECTION_TIMEOUTS * election_timeout_ms / 1000)
        surveys = await _survey_all(engine, offline)
    return [survey.step(allow_empty=allow_empty) for survey in surveys]


async def acknowledge_losses(engine: EngineApi, topic: str | None) -> list[LostOffsets]:
    """Acknowledge the losses of one topic, or of all topics and the controller. Return them."""
    cluster = Cluster(engine)
    groups = [
        ReplicaGroup(p["topic"], p["partition_id"]) for p in await cluster.partitions.states(topic)
    ]
    if topic is None:
        groups.append(CONTROLLER)
    names = {loss["partition"] for loss in (await cluster.nodes.health(MAX_LOSSES))["lost_offsets"]}
    losses = []
    for group in groups:
        if group.name in names:
            losses += await Recovery(engine, group).acknowledge_loss()
    return losses


async def _leaderless(cluster: Cluster, topic: str | None) -> list[ReplicaGroup]:
    partitions = await cluster.partitions.states(topic)
    groups = [
        ReplicaGroup(p["topic"], p["partition_id"]) for p in partitions if p["leader_id"] is None
    ]
    has_controller = (await cluster.nodes.health(0))["controller_id"] is not None
    return groups if has_controller else [CONTROLLER, *groups]


async def _survey_all(engine: EngineApi, groups: list[ReplicaGroup]) -> list[Survey]:
    moves = (await Cluster(engine).reassignments.status())["moves"]
    slots = asyncio.Semaphore(MAX_INSPECTIONS)

    async def survey(group: ReplicaGroup) -> Survey | None:
        async with slots:
            try:
                return await Recovery(engine, group).survey(moves)
            except NotFoundError:
                # Its topic has just been deleted.
                return None

    return [result for result in await asyncio.gather(*map(survey, groups)) if result]


async def _wait_until(condition: Callable[[], Awaitable[bool]], timeout_s: float) -> bool:
    async for _ in attempts_async(timeout_s, POLL_INTERVAL_S):
        if await condition():
            return True
    return False
