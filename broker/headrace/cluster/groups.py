"""List and describe consumer groups of both the classic and the KIP-848 protocol."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, TypedDict

from headrace.cluster.errors import NO_GROUP, KafkaError, RequestError, raise_for_error
from headrace.cluster.kafka import TopicPartition

if TYPE_CHECKING:
    from headrace.cluster.kafka import Kafka


class GroupListing(TypedDict):
    group_id: str
    group_state: str
    group_type: str
    protocol_type: str


@dataclass(frozen=True)
class GroupMember:
    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    assignment: list[TopicPartition]


@dataclass(frozen=True)
class GroupDescription:
    group_id: str
    state: str
    type: Literal["classic", "consumer"]
    assignor: str
    members: list[GroupMember]


@dataclass(frozen=True)
class Groups:
    _kafka: Kafka

    async def list_on(self, node: int | None = None) -> list[GroupListing]:
        """Return the groups that a broker coordinates; default: this broker."""
        response = await self._kafka.call("ListGroups", {}, node=node)
        raise_for_error(response)
        return response["groups"]

    async def list_all(self) -> tuple[list[GroupListing], list[int]]:
        """Return all groups sorted by ID, and the brokers that did not respond."""
        responses, unreachable = await self._kafka.broadcast("ListGroups", {})
        groups = [group for response in responses.values() for group in response["groups"]]
        return sorted(groups, key=lambda group: group["group_id"]), unreachable

    async def describe(self, group_id: str) -> GroupDescription:
        try:
            group = await self._kafka.call_coordinator(
                "ConsumerGroupDescribe", {"group_ids": [group_id]}, group_id
            )
        except KafkaError as error:
            if error.code != NO_GROUP:
                raise
            return await self.describe_classic(group_id)
        members = [
            _member(member, "instance_id", member["assignment"]["topic_partitions"], "topic_name")
            for member in group["members"]
        ]
        return GroupDescription(
            group_id, group["group_state"], "consumer", group["assignor_name"], members
        )

    async def describe_classic(self, group_id: str) -> GroupDescription:
        """Describe a classic group without the failed request that `describe` sends first."""
        group = await self._kafka.call_coordinator(
            "DescribeGroups", {"groups": [group_id]}, group_id
        )
        if group["group_state"] == "Dead":
            raise RequestError(NO_GROUP, f"Consumer group {group_id} cannot be found.")
        members = [
            _member(member, "group_instance_id", member["member_assignment"], "topic")
            for member in group["members"]
        ]
        return GroupDescription(
            group_id, group["group_state"], "classic", group["protocol_data"], members
        )

    async def committed_offsets(self, group_id: str) -> dict[TopicPartition, int]:
        """Return all committed offsets of a group, without waiting for open transactions."""
        request = {"groups": [{"group_id": group_id, "topics": None}], "require_stable": False}
        return _offsets(await self._kafka.call_coordinator("OffsetFetch", request, group_id))

    async def local_offsets(self, group_ids: list[str]) -> dict[str, dict[TopicPartition, int]]:
        """Return the committed offsets of groups that this broker coordinates.

        Group errors are ignored, so that a group that is still loading does not hide the others.
        """
        offsets = {}
        for group_id in group_ids:
            request = {"groups": [{"group_id": group_id, "topics": None}], "require_stable": False}
            response = await self._kafka.call("OffsetFetch", request)
            offsets[group_id] = _offsets(response["groups"][0])
        return offsets


def _offsets(group: dict[str, Any]) -> dict[TopicPartition, int]:
    return {
        TopicPartition(topic["name"], partition["partition_index"]): partition["committed_offset"]
        for topic in group["topics"]
        for partition in topic["partitions"]
        if partition["committed_offset"] >= 0
    }


def _member(
    member: dict[str, Any], instance_key: str, topics: list[dict[str, Any]], topic_key: str
) -> GroupMember:
    assignment = [
        TopicPartition(topic[topic_key], index) for topic in topics for index in topic["partitions"]
    ]
    return GroupMember(
        member["member_id"],
        member[instance_key],
        member["client_id"],
        member["client_host"],
        assignment,
    )
