"""Recovery from quorum loss, acknowledgment of lost records, and replica verification."""

from typing import Annotated

from fastapi import APIRouter, Query

from headrace.admin.dependencies import State
from headrace.admin.errors import CONFLICT, NOT_FOUND
from headrace.admin.models import Copies, Copy, LostOffsets, Recovered, VerificationStep
from headrace.admin.routes.partitions import Index, Namespace, TopicName, not_found, resolve_group
from headrace.cluster.recovery import Recovery

router = APIRouter(prefix="/v1", tags=["partitions"])


@router.get("/partitions/{ns}/{topic}/{partition}/copies", responses=NOT_FOUND)
async def copies(ns: Namespace, topic: TopicName, partition: Index, state: State) -> Copies:
    """List the recoverable data of each replica of a partition.

    For the controller, use `headrace/controller/0`.
    """
    leader, logs = await Recovery(state.engine, resolve_group(ns, topic, partition)).inspect()
    replicas = [Copy.model_validate({"node_id": node, **log}) for node, log in logs.items()]
    return Copies(leader_id=leader, copies=replicas)


@router.post("/partitions/{ns}/{topic}/{partition}/recover", responses=NOT_FOUND | CONFLICT)
async def recover(
    ns: Namespace,
    topic: TopicName,
    partition: Index,
    state: State,
    source: Annotated[int, Query(ge=0, le=2**31 - 1, description="The node to recover from.")],
) -> Recovered:
    """Recover a leaderless partition from one replica, discarding all other replicas.

    That replica becomes the leader, and the partition is then replicated to live nodes again.
    """
    replicas, log = await Recovery(state.engine, resolve_group(ns, topic, partition)).run(source)
    recovered = Copy.model_validate({"node_id": source, **log})
    return Recovered(leader_id=source, replicas=replicas, copy=recovered)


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
