"""Partition routes in Redpanda's format, where replicas are objects.

`/v1/partitions/kafka/TOPIC` lists replicas as plain node IDs. The `redpanda` namespace serves the
same topics in Redpanda's format.
"""

from typing import Annotated

from fastapi import Path, Query, Response

from headrace.admin.dependencies import State
from headrace.admin.models import TransferResult, leader_or_minus_one
from headrace.admin.redpanda.errors import CONFLICT, NOT_FOUND, redpanda_router
from headrace.admin.redpanda.models import (
    LocalSummary,
    MajorityLost,
    PartitionName,
    RedpandaPartition,
    ReplicaLocation,
)
from headrace.admin.routes.partitions import (
    CONTROLLER,
    KAFKA,
    REDPANDA,
    Index,
    Namespace,
    Target,
    TopicName,
    not_found,
    resolve_group,
)
from headrace.admin.state import AdminState
from headrace.cluster.recovery_plan import ReplicaGroup
from headrace.errors import RefusedError

router = redpanda_router("/v1", "for Redpanda's tools")

Disabled = Annotated[
    bool | None, Query(description="Filter by disabled state. No partition is ever disabled.")
]


async def _controller(state: AdminState) -> RedpandaPartition:
    health = await state.cluster.nodes.health()
    return RedpandaPartition(
        ns=REDPANDA,
        topic=CONTROLLER,
        partition_id=0,
        status="done",
        leader_id=leader_or_minus_one(health["controller_id"]),
        raft_group_id=0,
        replicas=ReplicaLocation.all(health["all_nodes"]),
    )


async def _partitions(state: AdminState, ns: str, topic: str) -> list[RedpandaPartition]:
    if (ns, topic) == (REDPANDA, CONTROLLER):
        return [await _controller(state)]
    if ns not in {KAFKA, REDPANDA}:
        raise not_found(ns, topic)
    states = await state.cluster.partitions.states(topic)
    return [RedpandaPartition.from_engine(raw, ns) for raw in states]


@router.get("/partitions/redpanda/{topic}", responses=NOT_FOUND, response_model_exclude_none=True)
async def partitions_of(topic: TopicName, state: State) -> list[RedpandaPartition]:
    """List the partitions of a topic, or of `controller`, with replicas as objects."""
    return await _partitions(state, REDPANDA, topic)


@router.get(
    "/partitions/redpanda/{topic}/{partition}",
    responses=NOT_FOUND,
    response_model_exclude_none=True,
)
async def partition_of(topic: TopicName, partition: Index, state: State) -> RedpandaPartition:
    """Get a partition. `rpk` finds the active controller through `controller/0`."""
    partitions = await _partitions(state, REDPANDA, topic)
    if partition >= len(partitions):
        raise not_found(REDPANDA, topic, partition)
    return partitions[partition]


@router.get("/cluster/partitions", response_model_exclude_none=True)
async def cluster_partitions(
    state: State,
    disabled: Disabled = None,
    with_internal: Annotated[bool, Query(description="Include the controller partition.")] = False,
) -> list[RedpandaPartition]:
    """List all partitions, with replicas as objects."""
    if disabled:
        return []
    partitions = [
        RedpandaPartition.from_engine(raw, KAFKA) for raw in await state.cluster.partitions.states()
    ]
    return [await _controller(state), *partitions] if with_internal else partitions


@router.get(
    "/cluster/partitions/{ns}/{topic}", responses=NOT_FOUND, response_model_exclude_none=True
)
async def cluster_partitions_of(
    ns: Namespace, topic: TopicName, state: State, disabled: Disabled = None
) -> list[RedpandaPartition]:
    """List the partitions of a topic, with replicas as objects."""
    partitions = await _partitions(state, ns, topic)
    return [] if disabled else partitions


@router.get("/partitions/local_summary")
async def local_summary(state: State) -> LocalSummary:
    """Count the partitions that have a replica on this node."""
    node_id = state.node_id()
    hosted = [p for p in await state.cluster.partitions.states() if node_id in p["replicas"]]
    return LocalSummary(
        count=len(hosted),
        leaderless=sum(p["leader_id"] is None for p in hosted),
        under_replicated=sum(p["leader_id"] == node_id and p["under_replicated"] for p in hosted),
    )


@router.get("/partitions/majority_lost")
async def majority_lost(
    state: State,
    dead_nodes: Annotated[
        str,
        Query(
            pattern="^[0-9]{1,10}(,[0-9]{1,10})*$",
            max_length=10_000,
            description="Comma-separated IDs of the permanently lost nodes.",
        ),
    ],
) -> list[MajorityLost]:
    """List the partitions that have no quorum without the given nodes."""
    dead = {int(node) for node in dead_nodes.split(",")}
    return [
        MajorityLost(
            ntp=PartitionName(ns=p["ns"], topic=p["topic"], partition=p["partition_id"]),
            replicas=ReplicaLocation.all(p["replicas"]),
            dead_nodes=sorted(dead.intersection(p["replicas"])),
        )
        for p in await state.cluster.partitions.states()
        if 2 * len(dead.intersection(p["replicas"])) >= len(p["replicas"])
    ]


@router.post(
    "/partitions/{ns}/{topic}/{partition}/replicas",
    response_class=Response,
    responses=NOT_FOUND | CONFLICT,
)
async def move_partition(
    ns: Namespace, topic: TopicName, partition: Index, replicas: list[ReplicaLocation], state: State
) -> None:
    """Start reassigning a partition to the given nodes."""
    group = resolve_group(ns, topic, partition)
    if group.topic is None:
        raise RefusedError("refused", "the controller's replicas are assigned automatically")
    nodes = [replica.node_id for replica in replicas]
    await state.cluster.reassignments.start(group.topic, partition, nodes)


@router.post("/raft/{group_id}/transfer_leadership", responses=NOT_FOUND | CONFLICT)
async def transfer_leadership(
    group_id: Annotated[
        int,
        Path(
            ge=0,
            le=2**63 - 1,
            description="A partition's `raft_group_id`, or 0 for the controller.",
        ),
    ],
    state: State,
    target: Target = None,
) -> TransferResult:
    """Transfer the leadership of a replica group to another in-sync replica."""
    groups = {0: ReplicaGroup(None, 0)} | {
        p["group"]: ReplicaGroup(p["topic"], p["partition_id"])
        for p in await state.cluster.partitions.states()
    }
    if group_id not in groups:
        raise not_found("raft", str(group_id))
    leader = await state.cluster.partitions.transfer_leadership(*groups[group_id], target)
    return TransferResult(leader_id=leader)
