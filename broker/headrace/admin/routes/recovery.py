"""Recovery from quorum loss, acknowledgment of lost records, and replica verification."""

from typing import Annotated

from fastapi import APIRouter, Query

from headrace.admin.dependencies import State
from headrace.admin.errors import CONFLICT, NOT_FOUND
from headrace.admin.models import LostOffsets
from headrace.admin.recovery_models import (
    Recovered,
    RecoveryStep,
    ReplicaLog,
    ReplicaLogs,
    VerificationStep,
)
from headrace.admin.routes.partitions import Index, Namespace, TopicName, not_found, resolve_group
from headrace.cluster import recovery
from headrace.cluster.recovery import Outcome, Recovery

router = APIRouter(prefix="/v1", tags=["partitions"])

TopicFilter = Annotated[
    str | None, Query(min_length=1, max_length=249, description="Only this topic's partitions.")
]


@router.get("/cluster/recovery_plan", responses=NOT_FOUND)
async def recovery_plan(
    state: State,
    *,
    topic: TopicFilter = None,
    empty: Annotated[
        bool, Query(description="Plan to restart partitions empty if no records remain.")
    ] = False,
) -> list[RecoveryStep]:
    """Plan the recovery of the controller, if it has no leader, and of all leaderless partitions.

    Changes nothing. Waits up to ten election timeouts for those that may be in an election.
    """
    timeout_ms = state.settings.raft_election_timeout_ms
    steps = await recovery.plan(state.engine, topic, timeout_ms, allow_empty=empty)
    return [RecoveryStep.model_validate(step._asdict()) for step in steps]


@router.post("/cluster/acknowledge_losses", responses=NOT_FOUND | CONFLICT)
async def acknowledge_losses(state: State, topic: TopicFilter = None) -> list[LostOffsets]:
    """Remove all lost offsets from the health overview, and return them."""
    losses = await recovery.acknowledge_losses(state.engine, topic)
    return [LostOffsets.model_validate(loss) for loss in losses]


@router.get("/partitions/{ns}/{topic}/{partition}/copies", responses=NOT_FOUND)
async def replica_logs(
    ns: Namespace, topic: TopicName, partition: Index, state: State
) -> ReplicaLogs:
    """List the recoverable data of each replica of a partition.

    For the controller, use `headrace/controller/0`.
    """
    leader, logs = await Recovery(state.engine, resolve_group(ns, topic, partition)).inspect()
    replicas = [ReplicaLog.model_validate({"node_id": node, **log}) for node, log in logs.items()]
    return ReplicaLogs(leader_id=leader, copies=replicas)


@router.post("/partitions/{ns}/{topic}/{partition}/recover", responses=NOT_FOUND | CONFLICT)
async def recover(
    ns: Namespace,
    topic: TopicName,
    partition: Index,
    state: State,
    source: Annotated[int, Query(ge=0, le=2**31 - 1, description="The node to recover from.")],
) -> Recovered:
    """Recover a leaderless partition from one replica, overruling all other replicas.

    That replica becomes the leader, and the partition is then replicated to live nodes again.
    """
    return _recovered(await Recovery(state.engine, resolve_group(ns, topic, partition)).run(source))


@router.post(
    "/partitions/{ns}/{topic}/{partition}/recover_recommended", responses=NOT_FOUND | CONFLICT
)
async def recover_recommended(
    ns: Namespace, topic: TopicName, partition: Index, state: State
) -> Recovered:
    """Recover a leaderless partition from its recommended replica.

    Refused if a majority of the replicas is running and intact, or if no records remain.
    """
    group = resolve_group(ns, topic, partition)
    return _recovered(await Recovery(state.engine, group).run_recommended())


@router.post("/partitions/{ns}/{topic}/{partition}/recover_empty", responses=NOT_FOUND | CONFLICT)
async def recover_empty(
    ns: Namespace,
    topic: TopicName,
    partition: Index,
    state: State,
    source: Annotated[
        int | None,
        Query(ge=0, le=2**31 - 1, description="The new leader. Default: a lost node's successor."),
    ] = None,
) -> Recovered:
    """Restart a leaderless partition empty.

    Refused if a running node has any of its records, or cannot be inspected.
    """
    group = resolve_group(ns, topic, partition)
    return _recovered(await Recovery(state.engine, group).run_empty(source))


def _recovered(outcome: Outcome) -> Recovered:
    source, replicas, log, lost = outcome
    copy = ReplicaLog.model_validate({"node_id": source, "log_start": 0, "log_end": 0, **log})
    return Recovered(leader_id=source, replicas=replicas, copy=copy, lost=lost)


@router.post(
    "/partitions/{ns}/{topic}/{partition}/acknowledge_loss", responses=NOT_FOUND | CONFLICT
)
async def acknowledge_loss(
    ns: Namespace, topic: TopicName, partition: Index, state: State
) -> list[LostOffsets]:
    """Remove a partition's lost offsets from the health overview, and return them."""
    losses = await Recovery(state.engine, resolve_group(ns, topic, partition)).acknowledge_loss()
    return [LostOffsets.model_validate(loss) for loss in losses]


@router.post("/partitions/{ns}/{topic}/{partition}/verify", responses=NOT_FOUND)
async def verify(
    ns: Namespace,
    topic: TopicName,
    partition: Index,
    state: State,
    *,
    bytes_per_second: Annotated[
        int, Query(ge=2**20, le=2**53, description="The most that each replica reads.")
    ] = 32 * 2**20,
    resume: Annotated[
        str | None, Query(max_length=64, description="`resume` from the previous response.")
    ] = None,
) -> VerificationStep:
    """Compare a partition's replicas for up to three seconds.

    Until there is a `result`, repeat the request on the same node with `resume`. After a minute
    without a request, the comparison starts over.
    """
    if resolve_group(ns, topic, partition).topic is None:
        raise not_found(ns, topic, partition)
    step = await state.cluster.partitions.verify(topic, partition, bytes_per_second, resume)
    return VerificationStep.model_validate(step)
