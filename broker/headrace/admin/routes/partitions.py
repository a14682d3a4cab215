"""Partitions, replicas and leadership transfer."""

from typing import Annotated

from fastapi import APIRouter, Path, Query

from headrace.admin.dependencies import State
from headrace.admin.errors import CONFLICT, NOT_FOUND
from headrace.admin.models import Partition, Replica, TransferResult
from headrace.cluster.recovery_plan import ReplicaGroup
from headrace.errors import NotFoundError

router = APIRouter(prefix="/v1", tags=["partitions"])

Namespace = Annotated[
    str, Path(max_length=64, description="`kafka`, or `headrace` for the controller.")
]
TopicName = Annotated[str, Path(min_length=1, max_length=249, description="The topic's name.")]
Index = Annotated[int, Path(ge=0, le=2**31 - 1, description="The partition's index.")]
Target = Annotated[
    int | None,
    Query(
        ge=0,
        le=2**31 - 1,
        description="The new leader. Default: the most suitable in-sync replica.",
    ),
]
KAFKA = "kafka"
# The namespace of the controller for Redpanda's tools, and of topics in Redpanda's format.
REDPANDA = "redpanda"
CONTROLLER = "controller"


def not_found(ns: str, topic: str, partition: int | None = None) -> NotFoundError:
    name = f"{ns}/{topic}" if partition is None else f"{ns}/{topic}/{partition}"
    return NotFoundError("not_found", f"{name} not found")


def resolve_group(ns: str, topic: str, partition: int) -> ReplicaGroup:
    """Return the replica group that a path refers to. Raises NotFoundError."""
    if topic == CONTROLLER and ns in {"headrace", REDPANDA}:
        if partition == 0:
            return ReplicaGroup(None, 0)
    elif ns in {KAFKA, REDPANDA}:
        return ReplicaGroup(topic, partition)
    raise not_found(ns, topic, partition)


@router.get("/partitions")
async def partitions(state: State) -> list[Partition]:
    """List all partitions, ordered by topic and index."""
    return [Partition.from_engine(raw) for raw in await state.cluster.partitions.states()]


@router.get("/partitions/{ns}/{topic}", responses=NOT_FOUND)
async def partitions_of(ns: Namespace, topic: TopicName, state: State) -> list[Partition]:
    """List the partitions of a topic."""
    if ns != KAFKA:
        raise not_found(ns, topic)
    states = await state.cluster.partitions.states(topic)
    return [Partition.from_engine(raw) for raw in states]


@router.get("/partitions/{ns}/{topic}/{partition}", responses=NOT_FOUND)
async def partition_of(
    ns: Namespace, topic: TopicName, partition: Index, state: State
) -> Partition:
    """Get a partition."""
    if ns != KAFKA:
        raise not_found(ns, topic, partition)
    states = await state.cluster.partitions.states(topic)
    if partition >= len(states):
        raise not_found(ns, topic, partition)
    return Partition.from_engine(states[partition])


@router.post(
    "/partitions/{ns}/{topic}/{partition}/transfer_leadership", responses=NOT_FOUND | CONFLICT
)
async def transfer_leadership(
    ns: Namespace, topic: TopicName, partition: Index, state: State, target: Target = None
) -> TransferResult:
    """Transfer leadership to another in-sync replica.

    For the controller, use `headrace/controller/0`.
    """
    group = resolve_group(ns, topic, partition)
    leader = await state.cluster.partitions.transfer_leadership(*group, target)
    return TransferResult(leader_id=leader)


@router.get("/replicas")
async def replicas(state: State) -> list[Replica]:
    """List the replicas on this node, with their offsets and sizes."""
    return [Replica.model_validate(raw) for raw in await state.cluster.partitions.local_replicas()]
