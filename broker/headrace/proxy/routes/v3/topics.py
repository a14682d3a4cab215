"""REST v3: topics, partitions and replicas."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

from fastapi import APIRouter, Response
from pydantic import Field

from headrace.cluster.kafka import TopicPartition
from headrace.proxy.errors import KafkaError, ProxyError
from headrace.proxy.routes import INT_MAX, Model, PartitionNumber, TopicName, partition_of
from headrace.proxy.routes.v3.cluster import PREFIX, Named
from headrace.proxy.routes.v3.clusters import BrokerId
from headrace.proxy.routes.v3.configs import Text
from headrace.web.numbers import NUMBER

if TYPE_CHECKING:
    from headrace.proxy.routes.v3.cluster import Cluster

router = APIRouter(tags=["v3: topics"])
TIMEOUT_MS = 30_000
OK = 200


class Setting(Model):
    """A setting of a new topic."""

    name: str
    value: Text = None


class Assignment(Model):
    """Where a partition's replicas are to be."""

    partition_id: Annotated[int, NUMBER] = Field(ge=0, le=INT_MAX)
    broker_ids: list[Annotated[int, NUMBER]] = Field(max_length=100)


class NewTopic(Model):
    """A topic that is to be made."""

    topic_name: str = Field(max_length=1_000)
    partitions_count: Annotated[int, Field(ge=1, le=INT_MAX), NUMBER] | None = None
    replication_factor: Annotated[int, Field(ge=1, le=2**15 - 1), NUMBER] | None = None
    replicas_assignments: list[Assignment] = Field(default=[], max_length=100_000)
    configs: list[Setting] = Field(default=[], max_length=1_000)
    validate_only: bool = False


class Partitions(Model):
    """How many there are to be."""

    partitions_count: Annotated[int, NUMBER] = Field(ge=1, le=INT_MAX)


def _topic(cluster: Cluster, topic: dict[str, Any]) -> dict[str, Any]:
    name, partitions = topic["name"], topic["partitions"]
    at: list[object] = ["topics", name]
    return cluster.item(
        "Topic",
        at,
        f"topic={name}",
        topic_name=name,
        is_internal=topic["is_internal"],
        replication_factor=len(partitions[0]["replica_nodes"]) if partitions else 0,
        partitions_count=len(partitions),
        partitions=cluster.related(*at, "partitions"),
        configs=cluster.related(*at, "configs"),
        partition_reassignments=cluster.related(*at, "partitions", "-", "reassignment"),
        authorized_operations=[],
    )


@router.get(f"{PREFIX}/topics", summary="Topics")
async def topics(cluster: Named) -> dict[str, Any]:
    """That the caller may see."""
    found = sorted(await cluster.kafka.topics(), key=lambda topic: topic["name"])
    return cluster.items("Topic", ["topics"], [_topic(cluster, topic) for topic in found])


@router.post(f"{PREFIX}/topics", status_code=201, summary="Make a topic")
async def create(cluster: Named, body: NewTopic, response: Response) -> dict[str, Any]:
    """Or try whether it could be made (200)."""
    given = body.replicas_assignments
    asked = {
        "name": body.topic_name,
        "num_partitions": -1 if given else body.partitions_count or -1,
        "replication_factor": -1 if given else body.replication_factor or -1,
        "assignments": [
            {"partition_index": one.partition_id, "broker_ids": one.broker_ids} for one in given
        ],
        "configs": [{"name": one.name, "value": one.value} for one in body.configs],
    }
    request = {"topics": [asked], "timeout_ms": TIMEOUT_MS, "validate_only": body.validate_only}
    made = (await cluster.kafka.call("CreateTopics", request))["topics"][0]
    if made["error_code"]:
        raise KafkaError(made["error_code"], made["error_message"])
    if body.validate_only:
        response.status_code = OK
    response.headers["location"] = cluster.url("topics", body.topic_name)
    replicas = [0] * max(0, made["replication_factor"])
    partitions = [{"replica_nodes": replicas}] * max(0, made["num_partitions"])
    return _topic(
        cluster, {"name": body.topic_name, "is_internal": False, "partitions": partitions}
    )


async def _find(cluster: Cluster, topic: str) -> dict[str, Any]:
    return (await cluster.kafka.topics([topic]))[0]


@router.get(f"{PREFIX}/topics/{{topic:quoted}}", summary="A topic")
async def one(cluster: Named, topic: TopicName) -> dict[str, Any]:
    """With links to its parts."""
    return _topic(cluster, await _find(cluster, topic))


@router.patch(f"{PREFIX}/topics/{{topic:quoted}}", summary="Add partitions")
async def grow(cluster: Named, topic: TopicName, body: Partitions) -> dict[str, Any]:
    """A topic's partitions can get more, not fewer."""
    asked = {"name": topic, "count": body.partitions_count, "assignments": None}
    request = {"topics": [asked], "timeout_ms": TIMEOUT_MS}
    result = (await cluster.kafka.call("CreatePartitions", request))["results"][0]
    if result["error_code"]:
        raise KafkaError(result["error_code"], result["error_message"])
    return _topic(cluster, await _find(cluster, topic))


@router.delete(f"{PREFIX}/topics/{{topic:quoted}}", status_code=204, summary="Delete a topic")
async def delete(cluster: Named, topic: TopicName) -> None:
    """With all of its records."""
    request = {"topics": [{"name": topic}], "timeout_ms": TIMEOUT_MS}
    result = (await cluster.kafka.call("DeleteTopics", request))["responses"][0]
    if result["error_code"]:
        raise KafkaError(result["error_code"], result["error_message"], topic)


def _partition(cluster: Cluster, topic: str, partition: dict[str, Any]) -> dict[str, Any]:
    number, leader = partition["partition_index"], partition["leader_id"]
    at: list[object] = ["topics", topic, "partitions", number]
    return cluster.item(
        "Partition",
        at,
        f"topic={topic}/partition={number}",
        topic_name=topic,
        partition_id=number,
        leader=cluster.related(*at, "replicas", leader) if leader >= 0 else None,
        replicas=cluster.related(*at, "replicas"),
        reassignment=cluster.related(*at, "reassignment"),
    )


@router.get(f"{PREFIX}/topics/{{topic:quoted}}/partitions", summary="A topic's partitions")
async def partitions(cluster: Named, topic: TopicName) -> dict[str, Any]:
    """With links to their leaders."""
    found = (await _find(cluster, topic))["partitions"]
    shown = [_partition(cluster, topic, partition) for partition in found]
    return cluster.items("Partition", ["topics", topic, "partitions"], shown)


async def _moves(cluster: Cluster, topic: str | None) -> list[dict[str, Any]]:
    asked = None
    if topic is not None:
        numbers = [one["partition_index"] for one in (await _find(cluster, topic))["partitions"]]
        asked = [{"name": topic, "partition_indexes": numbers}]
    request = {"topics": asked, "timeout_ms": TIMEOUT_MS}
    answer = await cluster.kafka.call("ListPartitionReassignments", request)
    if answer["error_code"]:
        raise KafkaError(answer["error_code"], answer["error_message"])
    return [
        _move(cluster, moving["name"], one)
        for moving in answer["topics"]
        for one in moving["partitions"]
    ]


def _move(cluster: Cluster, topic: str, partition: dict[str, Any]) -> dict[str, Any]:
    number = partition["partition_index"]
    at: list[object] = ["topics", topic, "partitions", number]
    return cluster.item(
        "Reassignment",
        [*at, "reassignment"],
        f"topic={topic}/partition={number}/reassignment",
        topic_name=topic,
        partition_id=number,
        adding_replicas=partition["adding_replicas"],
        removing_replicas=partition["removing_replicas"],
        replicas=cluster.related(*at, "replicas"),
    )


@router.get(f"{PREFIX}/topics/-/partitions/-/reassignment", summary="All moves")
async def all_moves(cluster: Named) -> dict[str, Any]:
    """Of replicas that are on their way."""
    at: list[object] = ["topics", "-", "partitions", "-", "reassignment"]
    return cluster.items("Reassignment", at, await _moves(cluster, None))


@router.get(f"{PREFIX}/topics/{{topic:quoted}}/partitions/-/reassignment", summary="Its moves")
async def moves(cluster: Named, topic: TopicName) -> dict[str, Any]:
    """Of a topic's replicas."""
    at: list[object] = ["topics", topic, "partitions", "-", "reassignment"]
    return cluster.items("Reassignment", at, await _moves(cluster, topic))


PARTITION = f"{PREFIX}/topics/{{topic:quoted}}/partitions/{{partition}}"


@router.get(PARTITION, summary="A partition")
async def partition(cluster: Named, topic: TopicName, partition: PartitionNumber) -> dict[str, Any]:
    """With a link to its leader."""
    return _partition(cluster, topic, partition_of(await _find(cluster, topic), partition))


@router.get(f"{PARTITION}/offset", summary="Where a partition ends")
async def offset(cluster: Named, topic: TopicName, partition: PartitionNumber) -> dict[str, Any]:
    """Its first offset, and the one that the next record gets."""
    partition_of(await _find(cluster, topic), partition)
    place = TopicPartition(topic, partition)
    first, end = await cluster.kafka.bounds(place)
    return cluster.item(
        "PartitionOffset",
        ["topics", topic, "partitions", partition, "offset"],
        f"topic={topic}/partition={partition}/offset",
        topic_name=topic,
        partition_id=partition,
        earliest_offset=first,
        latest_offset=end,
    )


@router.get(f"{PARTITION}/reassignment", summary="A partition's move")
async def move(cluster: Named, topic: TopicName, partition: PartitionNumber) -> dict[str, Any]:
    """Without replicas if none is on its way."""
    partition_of(await _find(cluster, topic), partition)
    for found in await _moves(cluster, topic):
        if found["partition_id"] == partition:
            return found
    still = {"partition_index": partition, "adding_replicas": [], "removing_replicas": []}
    return _move(cluster, topic, still)


def replica(
    cluster: Cluster, topic: str, partition: dict[str, Any], broker_id: int
) -> dict[str, Any]:
    """A partition's copy on a broker."""
    number = partition["partition_index"]
    at: list[object] = ["topics", topic, "partitions", number, "replicas", broker_id]
    return cluster.item(
        "Replica",
        at,
        f"topic={topic}/partition={number}/replica={broker_id}",
        topic_name=topic,
        partition_id=number,
        broker_id=broker_id,
        is_leader=partition["leader_id"] == broker_id,
        is_in_sync=broker_id in partition["isr_nodes"],
        broker=cluster.related("brokers", broker_id),
    )


@router.get(f"{PARTITION}/replicas", summary="A partition's replicas")
async def replicas(cluster: Named, topic: TopicName, partition: PartitionNumber) -> dict[str, Any]:
    """On which brokers, and which are in sync."""
    found = partition_of(await _find(cluster, topic), partition)
    shown = [replica(cluster, topic, found, broker) for broker in found["replica_nodes"]]
    at: list[object] = ["topics", topic, "partitions", partition, "replicas"]
    return cluster.items("Replica", at, shown)


@router.get(f"{PARTITION}/replicas/{{broker_id}}", summary="A replica")
async def one_replica(
    cluster: Named, topic: TopicName, partition: PartitionNumber, broker_id: BrokerId
) -> dict[str, Any]:
    """On one broker."""
    found = partition_of(await _find(cluster, topic), partition)
    if broker_id not in found["replica_nodes"]:
        raise ProxyError(404, f"Replica {broker_id} cannot be found.")
    return replica(cluster, topic, found, broker_id)
