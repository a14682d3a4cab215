"""List, describe and delete consumer, share and streams groups."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypedDict

from headrace.cluster.errors import CONFLICT, NO_GROUP, KafkaError, RequestError, raise_for_error
from headrace.cluster.transport import TopicPartition, by_partition
from headrace.words import counted

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.cluster.transport import Transport

DESCRIBE_APIS = {
    "consumer": "ConsumerGroupDescribe",
    "classic": "DescribeGroups",
    "share": "ShareGroupDescribe",
    "streams": "StreamsGroupDescribe",
}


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
    # A key of DESCRIBE_APIS.
    type: str
    assignor: str
    members: list[GroupMember]

    def check_empty(self) -> None:
        if self.members:
            members = counted(len(self.members), "member")
            raise RequestError(
                CONFLICT, f"group '{self.group_id}' has {members}; stop its consumers first"
            )


@dataclass(frozen=True)
class Groups:
    _kafka: Transport

    async def list_on(self, node: int | None = None) -> list[GroupListing]:
        """Return the groups that a broker coordinates; default: this broker."""
        response = await self._kafka.call("ListGroups", {}, node=node)
        raise_for_error(response)
        groups: list[GroupListing] = response["groups"]
        return groups

    async def list_all(self) -> tuple[list[GroupListing], list[int]]:
        """Return all groups sorted by ID, and the brokers that did not respond."""
        responses, unreachable = await self._kafka.broadcast("ListGroups", {})
        # A coordinator that is still loading its groups leaves them out.
        unreachable += [node for node, response in responses.items() if response["error_code"]]
        groups = [group for response in responses.values() for group in response["groups"]]
        return sorted(groups, key=lambda group: group["group_id"]), unreachable

    async def find(
        self, group_id: str, types: Iterable[str] = DESCRIBE_APIS
    ) -> GroupDescription | None:
        """Describe a group of one of the types. Each wrong guess appears in the error metrics."""
        for group_type in types:
            request = {"groups" if group_type == "classic" else "group_ids": [group_id]}
            try:
                group = await self._kafka.call_coordinator(
                    DESCRIBE_APIS[group_type], request, group_id
                )
            except KafkaError as error:
                if error.code != NO_GROUP and error.name != "UNSUPPORTED_VERSION":
                    raise
                continue
            if group["group_state"] != "Dead":
                assignor = group.get("protocol_data") or group.get("assignor_name") or ""
                members = [_member(group, member) for member in group["members"]]
                return GroupDescription(
                    group_id, group["group_state"], group_type, assignor, members
                )
        return None

    async def describe(
        self, group_id: str, types: Iterable[str] = ("consumer", "classic")
    ) -> GroupDescription:
        if (description := await self.find(group_id, types)) is None:
            raise RequestError(NO_GROUP, f"Consumer group {group_id} cannot be found.")
        return description

    async def delete(self, group: GroupDescription, *, validate_only: bool = False) -> None:
        """Delete a group that has no members, with its offsets."""
        group.check_empty()
        if not validate_only:
            request = {"groups_names": [group.group_id]}
            await self._kafka.call_coordinator("DeleteGroups", request, group.group_id)

    async def committed_offsets(self, group_id: str) -> dict[TopicPartition, int]:
        """Return all committed offsets of a group, without waiting for open transactions."""
        request = {"group_id": group_id, "topics": None}
        return _offsets(await self._kafka.call_coordinator("OffsetFetch", request, group_id))

    async def local_offsets(self, group_ids: list[str]) -> dict[str, dict[TopicPartition, int]]:
        """Return the committed offsets of groups that this broker coordinates.

        Group errors are ignored, so that a group that is still loading does not hide the others.
        """
        offsets = {}
        for group_id in group_ids:
            request = {"group_id": group_id, "topics": None}
            response = await self._kafka.call("OffsetFetch", request)
            offsets[group_id] = _offsets(response)
        return offsets


def _offsets(group: dict[str, Any]) -> dict[TopicPartition, int]:
    entries = by_partition(group["topics"])
    return {tp: p["committed_offset"] for tp, p in entries if p["committed_offset"] >= 0}


def _member(group: dict[str, Any], member: dict[str, Any]) -> GroupMember:
    if "member_assignment" in member:
        topics = [(t["topic"], t["partitions"]) for t in member["member_assignment"]]
    elif "topology" in group:
        sources = {
            s["subtopology_id"]: s["source_topics"]
            + [t["name"] for t in s["repartition_source_topics"]]
            for s in (group["topology"] or {}).get("subtopologies") or ()
        }
        topics = [
            (topic, tasks["partitions"])
            for tasks in member["assignment"]["active_tasks"]
            for topic in sources.get(tasks["subtopology_id"], ())
        ]
    else:
        topics = [
            (t["topic_name"], t["partitions"]) for t in member["assignment"]["topic_partitions"]
        ]
    return GroupMember(
        member["member_id"],
        member.get("group_instance_id", member.get("instance_id")),
        member["client_id"],
        member["client_host"],
        [TopicPartition(topic, index) for topic, indexes in topics for index in indexes],
    )
