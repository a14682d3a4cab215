"""REST v3: consumer groups, their members, and how far behind they are."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any

from fastapi import APIRouter, Path

from headrace.cluster.kafka import LATEST, TopicPartition
from headrace.proxy.errors import NO_GROUP, KafkaError, ProxyError
from headrace.proxy.routes import PartitionNumber, TopicName
from headrace.proxy.routes.v3.cluster import PREFIX, Named

if TYPE_CHECKING:
    from headrace.proxy.routes.v3.cluster import Cluster

router = APIRouter(tags=["v3: consumer groups"])
GROUP = f"{PREFIX}/consumer-groups/{{group:quoted}}"
PARTITION = "{topic:quoted}/partitions/{partition}"
Group = Annotated[str, Path(description="The group.")]
Consumer = Annotated[str, Path(description="The member.")]


@dataclass(frozen=True)
class Member:
    """A consumer of a group."""

    id: str
    instance: str | None
    client: str
    places: list[TopicPartition]


@dataclass(frozen=True)
class Known:
    """A group, whichever protocol its members speak."""

    id: str
    state: str
    type: str
    assignor: str
    members: list[Member]


async def _find(cluster: Cluster, group: str) -> Known:
    """A group. Raises ProxyError."""
    try:
        request = {"group_ids": [group]}
        found = await cluster.kafka.of_group(
            "ConsumerGroupDescribe", request, group, inside="groups"
        )
    except KafkaError as error:
        if error.code != NO_GROUP:
            raise
        return await _classic(cluster, group)
    members = [
        Member(
            one["member_id"],
            one["instance_id"],
            one["client_id"],
            [
                TopicPartition(topic["topic_name"], partition)
                for topic in one["assignment"]["topic_partitions"]
                for partition in topic["partitions"]
            ],
        )
        for one in found["members"]
    ]
    return Known(group, found["group_state"], "CONSUMER", found["assignor_name"], members)


async def _classic(cluster: Cluster, group: str) -> Known:
    found = await cluster.kafka.of_group(
        "DescribeGroups", {"groups": [group]}, group, inside="groups"
    )
    if found["group_state"] == "Dead":
        raise ProxyError(NO_GROUP, f"Consumer group {group} cannot be found.")
    members = [
        Member(
            one["member_id"],
            one["group_instance_id"],
            one["client_id"],
            [
                TopicPartition(topic["topic"], partition)
                for topic in one["member_assignment"]
                for partition in topic["partitions"]
            ],
        )
        for one in found["members"]
    ]
    return Known(group, found["group_state"], "CLASSIC", found["protocol_data"], members)


def _group(cluster: Cluster, group: Known) -> dict[str, Any]:
    at: list[object] = ["consumer-groups", group.id]
    return cluster.item(
        "ConsumerGroup",
        at,
        f"consumer-group={group.id}",
        consumer_group_id=group.id,
        is_simple=not group.assignor and not group.members,
        partition_assignor=group.assignor,
        state=_state(group.state),
        type=group.type,
        consumers=cluster.related(*at, "consumers"),
        lag_summary=cluster.related(*at, "lag-summary"),
    )


def _state(name: str) -> str:
    """`PreparingRebalance` as PREPARING_REBALANCE."""
    return "".join(f"_{c}" if c.isupper() and at else c for at, c in enumerate(name)).upper()


@router.get(f"{PREFIX}/consumer-groups", summary="Consumer groups")
async def groups(cluster: Named) -> dict[str, Any]:
    """That the caller may see."""
    found: list[dict[str, Any]] = []
    for broker in cluster.about["brokers"]:
        # each coordinates some
        answer = await cluster.kafka.call("ListGroups", {}, node=broker["broker_id"])
        if answer["error_code"]:
            raise KafkaError(answer["error_code"])
        found += [one for one in answer["groups"] if one["protocol_type"] in {"consumer", ""}]
    shown = [
        _group(
            cluster,
            Known(one["group_id"], one["group_state"], one["group_type"].upper(), "", []),
        )
        for one in sorted(found, key=lambda one: one["group_id"])
    ]
    return cluster.items("ConsumerGroup", ["consumer-groups"], shown)


@router.get(GROUP, summary="A consumer group")
async def one(cluster: Named, group: Group) -> dict[str, Any]:
    """With its state."""
    return _group(cluster, await _find(cluster, group))


def _member(cluster: Cluster, group: str, member: Member) -> dict[str, Any]:
    at: list[object] = ["consumer-groups", group, "consumers", member.id]
    return cluster.item(
        "Consumer",
        at,
        f"consumer-group={group}/consumer={member.id}",
        consumer_group_id=group,
        consumer_id=member.id,
        instance_id=member.instance,
        client_id=member.client,
        assignments=cluster.related(*at, "assignments"),
    )


@router.get(f"{GROUP}/consumers", summary="A group's consumers")
async def consumers(cluster: Named, group: Group) -> dict[str, Any]:
    """Its members."""
    found = await _find(cluster, group)
    shown = [_member(cluster, group, member) for member in found.members]
    return cluster.items("Consumer", ["consumer-groups", group, "consumers"], shown)


async def _find_member(cluster: Cluster, group: str, consumer: str) -> Member:
    for member in (await _find(cluster, group)).members:
        if member.id == consumer:
            return member
    raise ProxyError(404, f"Consumer {consumer} cannot be found.")


@router.get(f"{GROUP}/consumers/{{consumer:quoted}}", summary="A consumer")
async def consumer(cluster: Named, group: Group, consumer: Consumer) -> dict[str, Any]:
    """With a link to what it reads."""
    return _member(cluster, group, await _find_member(cluster, group, consumer))


@router.get(f"{GROUP}/consumers/{{consumer:quoted}}/assignments", summary="What it reads")
async def assignments(cluster: Named, group: Group, consumer: Consumer) -> dict[str, Any]:
    """A consumer's partitions."""
    member = await _find_member(cluster, group, consumer)
    at: list[object] = ["consumer-groups", group, "consumers", consumer, "assignments"]
    shown = [
        cluster.item(
            "ConsumerAssignment",
            [*at, place.topic, "partitions", place.partition],
            f"consumer-group={group}/consumer={consumer}/assignment={'-'.join(map(str, place))}",
            consumer_group_id=group,
            consumer_id=consumer,
            topic_name=place.topic,
            partition_id=place.partition,
            partition=cluster.related("topics", place.topic, "partitions", place.partition),
            lag=cluster.related(*at[:2], "lags", place.topic, "partitions", place.partition),
        )
        for place in sorted(member.places)
    ]
    return cluster.items("ConsumerAssignment", at, shown)


@router.get(
    f"{GROUP}/consumers/{{consumer:quoted}}/assignments/{PARTITION}", summary="Get an assignment"
)
async def assignment(
    cluster: Named, group: Group, consumer: Consumer, topic: TopicName, partition: PartitionNumber
) -> dict[str, Any]:
    """Return one partition of a consumer's assignment."""
    items = (await assignments(cluster, group, consumer))["data"]
    return _select(items, topic, partition, f"Consumer {consumer} has no assignment")


def _select(
    items: list[dict[str, Any]], topic: str, partition: int, missing: str
) -> dict[str, Any]:
    for item in items:
        if (item["topic_name"], item["partition_id"]) == (topic, partition):
            return item
    raise ProxyError(404, f"{missing} for {topic}-{partition}.")


async def _lags(cluster: Cluster, group: str) -> list[dict[str, Any]]:
    """Of each partition of which the group has stored an offset."""
    found = await _find(cluster, group)
    request = {"groups": [{"group_id": group, "topics": None}], "require_stable": False}
    answer = await cluster.kafka.of_group("OffsetFetch", request, group, inside="groups")
    stored = {
        TopicPartition(topic["name"], one["partition_index"]): one["committed_offset"]
        for topic in answer["topics"]
        for one in topic["partitions"]
        if one["committed_offset"] >= 0
    }
    ends = await cluster.kafka.offsets(dict.fromkeys(stored, LATEST)) if stored else {}
    readers = {place: member for member in found.members for place in member.places}
    shown = []
    for place, offset in sorted(stored.items()):
        reader = readers.get(place)
        shown.append(
            {
                "consumer_group_id": group,
                "topic_name": place.topic,
                "partition_id": place.partition,
                "consumer_id": reader.id if reader else "",
                "instance_id": reader.instance if reader else None,
                "client_id": reader.client if reader else "",
                "current_offset": offset,
                "log_end_offset": ends[place],
                "lag": max(0, ends[place] - offset),
            }
        )
    return shown


@router.get(f"{GROUP}/lags", summary="How far behind a group is")
async def lags(cluster: Named, group: Group) -> dict[str, Any]:
    """By partition."""
    at: list[object] = ["consumer-groups", group, "lags"]
    shown = [
        cluster.item(
            "ConsumerLag",
            [*at, lag["topic_name"], "partitions", lag["partition_id"]],
            f"consumer-group={group}/lag={lag['topic_name']}-{lag['partition_id']}",
            **lag,
        )
        for lag in await _lags(cluster, group)
    ]
    return cluster.items("ConsumerLag", at, shown)


@router.get(f"{GROUP}/lags/{PARTITION}", summary="Get the lag on a partition")
async def partition_lag(
    cluster: Named, group: Group, topic: TopicName, partition: PartitionNumber
) -> dict[str, Any]:
    """Return the group's committed offset and lag on one partition."""
    items = (await lags(cluster, group))["data"]
    return _select(items, topic, partition, f"Consumer group {group} has no committed offset")


@router.get(f"{GROUP}/lag-summary", summary="How far behind a group is at most")
async def lag_summary(cluster: Named, group: Group) -> dict[str, Any]:
    """And in all."""
    found = await _lags(cluster, group)
    if not found:
        raise ProxyError(NO_GROUP, f"Consumer group {group} has stored no offsets.")
    worst = max(found, key=lambda lag: int(lag["lag"]))
    at: list[object] = ["consumer-groups", group]
    partition = ["topics", worst["topic_name"], "partitions", worst["partition_id"]]
    consumer = cluster.related(*at, "consumers", worst["consumer_id"])
    return cluster.item(
        "ConsumerGroupLagSummary",
        [*at, "lag-summary"],
        f"consumer-group={group}/lag-summary",
        consumer_group_id=group,
        max_lag_consumer_id=worst["consumer_id"],
        max_lag_instance_id=worst["instance_id"],
        max_lag_client_id=worst["client_id"],
        max_lag_topic_name=worst["topic_name"],
        max_lag_partition_id=worst["partition_id"],
        max_lag=worst["lag"],
        total_lag=sum(lag["lag"] for lag in found),
        max_lag_consumer=consumer if worst["consumer_id"] else None,
        max_lag_partition=cluster.related(*partition),
    )
