"""REST v2: brokers, topics, and records written to them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

from fastapi import APIRouter, Query, Request
from fastapi.responses import Response

from headrace.cluster.kafka import TopicPartition
from headrace.proxy import produce
from headrace.proxy.errors import KafkaError, ProxyError
from headrace.proxy.formats import json_array, readable
from headrace.proxy.frame import WANTED
from headrace.proxy.routes import (
    LONG_MAX,
    AsUser,
    PartitionNumber,
    TopicName,
    Who,
    partition_of,
    proxy_of,
)

if TYPE_CHECKING:
    from headrace.cluster.kafka import Kafka

router = APIRouter(tags=["v2: topics"])
TOPIC = 2
READ_BYTES = 1 << 20
READ_BYTES_MAX = 64 << 20
READ_MS_MAX = 30_000


@router.post("/topics/{topic:quoted}", summary="Write records", openapi_extra=produce.DESCRIBED)
async def write(request: Request, topic: TopicName) -> Response:
    """Each record is answered for itself, in the order of the request.

    The status is 200 also if some were refused: look at `error_code` of each.
    """
    return await produce.from_request(request, topic)


@router.post(
    "/topics/{topic:quoted}/partitions/{partition}",
    summary="Write records to a partition",
    openapi_extra=produce.DESCRIBED,
)
async def write_there(request: Request, topic: TopicName, partition: PartitionNumber) -> Response:
    """As for a topic."""
    return await produce.from_request(request, topic, partition)


@router.get("/brokers", summary="The nodes' ids")
async def brokers(kafka: AsUser) -> dict[str, list[int]]:
    """Of those that are up."""
    found = await kafka.call("DescribeCluster", {})
    return {"brokers": sorted(broker["broker_id"] for broker in found["brokers"])}


@router.get("/topics", summary="The topics' names")
async def topics(kafka: AsUser) -> list[str]:
    """Without those that belong to the cluster itself."""
    return sorted(topic["name"] for topic in await kafka.topics() if not topic["is_internal"])


@router.get("/topics/{topic:quoted}", summary="A topic")
async def one(kafka: AsUser, topic: TopicName) -> dict[str, Any]:
    """With its settings and partitions."""
    found = (await kafka.topics([topic]))[0]
    return {
        "name": topic,
        "configs": await _configs(kafka, topic),
        "partitions": [_shown(partition) for partition in found["partitions"]],
    }


async def _configs(kafka: Kafka, topic: str) -> dict[str, str | None]:
    asked = {"resources": [{"resource_type": TOPIC, "resource_name": topic}]}
    result = (await kafka.call("DescribeConfigs", asked))["results"][0]
    if result["error_code"]:
        raise KafkaError(result["error_code"], result["error_message"])
    return {config["name"]: config["value"] for config in result["configs"]}


def _shown(partition: dict[str, Any]) -> dict[str, Any]:
    leader, in_sync = partition["leader_id"], partition["isr_nodes"]
    return {
        "partition": partition["partition_index"],
        "leader": leader,
        "replicas": [
            {"broker": node, "leader": node == leader, "in_sync": node in in_sync}
            for node in partition["replica_nodes"]
        ],
    }


@router.get("/topics/{topic:quoted}/partitions", summary="A topic's partitions")
async def partitions(kafka: AsUser, topic: TopicName) -> list[dict[str, Any]]:
    """With leaders and replicas."""
    found = (await kafka.topics([topic]))[0]
    return [_shown(partition) for partition in found["partitions"]]


@router.get("/topics/{topic:quoted}/partitions/{partition}", summary="A partition")
async def partition(kafka: AsUser, topic: TopicName, partition: PartitionNumber) -> dict[str, Any]:
    """With its leader and replicas."""
    return _shown(partition_of((await kafka.topics([topic]))[0], partition))


@router.get("/topics/{topic:quoted}/partitions/{partition}/offsets", summary="Where it ends")
async def offsets(kafka: AsUser, topic: TopicName, partition: PartitionNumber) -> dict[str, int]:
    """The first offset, and the one that the next record gets."""
    partition_of((await kafka.topics([topic]))[0], partition)
    place = TopicPartition(topic, partition)
    first, end = await kafka.bounds(place)
    return {"beginning_offset": first, "end_offset": end}


@router.get(
    "/topics/{topic:quoted}/partitions/{partition}/records",
    summary="Read records",
    response_model=list[dict[str, Any]],
)
async def read(
    request: Request,
    who: Who,
    kafka: AsUser,
    topic: TopicName,
    partition: PartitionNumber,
    offset: Annotated[int, Query(description="The first one's offset.", ge=0, le=LONG_MAX)],
    wait_ms: Annotated[
        int, Query(alias="timeout", description="Wait so many ms.", ge=0, le=READ_MS_MAX)
    ] = 1_000,
    max_bytes: Annotated[
        int, Query(description="No more than this.", ge=1, le=READ_BYTES_MAX)
    ] = READ_BYTES,
) -> Response:
    """From an offset on, without a consumer: any node answers, and nothing is remembered."""
    partition_of((await kafka.topics([topic]))[0], partition)
    decode = proxy_of(request).decoder(who, request.scope[WANTED] or "binary")
    place = TopicPartition(topic, partition)
    found = await kafka.fetch({place: offset}, wait_s=wait_ms / 1000, max_bytes=max_bytes)
    records: list[str] = []
    for answer in await decode(found):
        if answer["error"]:
            raise KafkaError(answer["error"], about=f"{topic}-{partition}")
        try:
            for _, record in readable(place, answer):
                records.append(record)
        except ProxyError:
            if not records:
                raise
    return Response(json_array(records), media_type="application/json")
