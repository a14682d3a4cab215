"""Topics and their configuration. They are created and configured through the Kafka API."""

from fastapi import APIRouter

from headrace.admin.dependencies import State
from headrace.admin.errors import CONFLICT, NOT_FOUND
from headrace.admin.models import PlannedReassignment, ReplicationFactor, Topic, TopicDetail
from headrace.admin.routes.partitions import TopicName
from headrace.bridge import audit
from headrace.errors import RefusedError
from headrace.words import abridged

router = APIRouter(prefix="/v1/topics", tags=["topics"])


@router.get("")
async def topics(state: State) -> list[Topic]:
    """List topics, ordered by name."""
    return [Topic.model_validate(raw) for raw in await state.cluster.partitions.topics()]


@router.get("/{topic}", responses=NOT_FOUND)
async def topic_detail(topic: TopicName, state: State) -> TopicDetail:
    """Get a topic and its effective configuration."""
    return TopicDetail.model_validate(await state.cluster.partitions.topic(topic))


@router.put("/{topic}/replication_factor", responses=NOT_FOUND | CONFLICT)
async def set_replication_factor(
    topic: TopicName, body: ReplicationFactor, state: State
) -> list[PlannedReassignment]:
    """Start the reassignments that give a topic this replication factor, and return them."""
    reassignments = state.cluster.reassignments
    plan = await reassignments.plan_replication_factor(topic, body.replication_factor)
    audit.add_resource("topic", topic, {"replication_factor": body.replication_factor})
    if body.dry_run:
        audit.discard()
    elif rejected := await reassignments.start_all(
        {"topic": topic, "partition": change["partition"], "replicas": change["replicas"]}
        for change in plan
    ):
        raise RefusedError(
            "refused",
            f"{len(rejected)} of {len(plan)} reassignments were rejected: {abridged(rejected)}",
        )
    return [
        PlannedReassignment(partition=c["partition"], before=c["before"], replicas=c["replicas"])
        for c in plan
    ]
