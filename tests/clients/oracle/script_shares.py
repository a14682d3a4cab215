"""Oracle steps for share groups (KIP-932)."""

from __future__ import annotations

import base64
import uuid
from typing import TYPE_CHECKING, Any

from conversation import api_step
from script_admin import RETAIN_FOREVER, SET, UNKNOWN_ID, create, resource, wait_for_topics
from script_groups import GROUP_RESOURCE
from script_records import TIMESTAMP_MS, produce

from support.clients.rawkafka import batch

if TYPE_CHECKING:
    from conversation import Body, State, Step

GROUP, TOPIC, MEMBER = "sharers", "shared", "AAAAAAAAAAAAAAAAAAAAAQ"
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
JOIN, LEAVE = 0, -1
OPEN, CLOSE = 0, -1


def heartbeat(name: str, epoch: int | None = None, **extra: Any) -> Step:
    """Build a heartbeat; `epoch` defaults to the member's current epoch."""
    until = extra.pop("until", None)

    def body(state: State) -> Body:
        fields = {"GroupId": GROUP, "MemberId": MEMBER}
        fields["MemberEpoch"] = state.get("share epoch", 0) if epoch is None else epoch
        return fields | extra

    def keep(state: State, response: Body) -> None:
        if response["ErrorCode"] == 0 and not {"GroupId", "MemberId"} & set(extra):
            state["share epoch"] = response["MemberEpoch"]

    return api_step("ShareGroupHeartbeat", 1, name, body, keep=keep, until=until)


def topics(state: State, partition: int = 0, topic: str = TOPIC, **extra: Any) -> list[Body]:
    """Return a topic list with one partition, addressed by topic ID."""
    return [
        {
            "TopicId": state["ids"].get(topic, UNKNOWN_ID),
            "Partitions": [{"PartitionIndex": partition, **extra}],
        }
    ]


def acknowledged(first: int, last: int, *kinds: int) -> dict[str, list[Body]]:
    """Return an acknowledgment of an offset range."""
    ack_batch = {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": list(kinds)}
    return {"AcknowledgementBatches": [ack_batch]}


def session(api: str, version: int, name: str, target: Body | None, **extra: Any) -> Step:
    """Build a share session request; each success increments the session epoch."""
    until = extra.pop("until", None)
    session_fields = {"GroupId", "MemberId", "ShareSessionEpoch"}

    def body(state: State) -> Body:
        fields: Body = {
            "GroupId": GROUP,
            "MemberId": MEMBER,
            "ShareSessionEpoch": state.get("share session", 0),
            "Topics": [] if target is None else topics(state, **target),
        }
        if api == "ShareFetch":
            fields |= {"MaxWaitMs": 300, "MinBytes": 1, "MaxBytes": 1_000_000}
            fields |= {"MaxRecords": 500, "BatchSize": 500}
        return fields | extra

    def keep(state: State, response: Body) -> None:
        if response["ErrorCode"] == 0 and not session_fields & set(extra):
            state["share session"] = state.get("share session", 0) + 1

    return api_step(api, version, name, body, keep=keep, until=until)


def fetch(version: int, name: str, target: Body | None = None, **extra: Any) -> Step:
    return session("ShareFetch", version, name, target, **extra)


def acknowledge(version: int, name: str, target: Body | None, **extra: Any) -> Step:
    return session("ShareAcknowledge", version, name, target, **extra)


def has_records(response: Body) -> bool:
    partitions = [part for topic in response["Responses"] for part in topic["Partitions"]]
    return any(part["AcquiredRecords"] for part in partitions)


def is_assigned(response: Body) -> bool:
    return bool(response["Assignment"] and response["Assignment"]["TopicPartitions"])


def setup_steps() -> list[Step]:
    """Create and fill a topic, and configure the group to start at the earliest offset."""
    earliest = [{"Name": "share.auto.offset.reset", "Value": "earliest", "ConfigOperation": SET}]
    change = {"Resources": [resource(GROUP_RESOURCE, GROUP, Configs=earliest)]}
    values = [b"a", b"b", b"c", b"d", b"e"]
    return [
        create(7, "shared", TOPIC, validate=False, Configs=RETAIN_FOREVER),
        wait_for_topics("the share group's topic", [TOPIC]),
        produce(12, "five to share", batch(values, timestamp_ms=TIMESTAMP_MS), topic=TOPIC),
        produce(12, "one to share", batch([b"f"], timestamp_ms=TIMESTAMP_MS), topic=TOPIC),
        api_step("IncrementalAlterConfigs", 1, "a share group reads all", change),
    ]


def invalid_requests() -> list[Step]:
    """Send invalid keys and heartbeats, and describe nonexistent groups."""
    ids = {"GroupIds": ["no-sharers"]}
    topic = "A" * 21 + "g"
    keys = [f"{GROUP}:{topic}:0", "no key", f"{GROUP}:no-id:0", f"{GROUP}:{topic}:x"]
    keys += [
        f"{GROUP}:{topic}:-1",
        f":{topic}:0",
        f"{GROUP}:{UNKNOWN_ID}:0",
        f"a:{GROUP}:{topic}:0",
    ]
    script = [
        api_step(
            "FindCoordinator", 6, f"share key {index}", {"KeyType": 2, "CoordinatorKeys": [key]}
        )
        for index, key in enumerate(keys)
    ]
    invalid: list[tuple[str, int, Body]] = [
        ("no group", JOIN, {"GroupId": ""}),
        ("no member id", JOIN, {"MemberId": ""}),
        ("a short member id", JOIN, {"MemberId": "m"}),
        ("epoch -2", -2, {}),
        ("an empty rack", JOIN, {"RackId": ""}),
        ("joins without a subscription", JOIN, {}),
        ("joins with an empty subscription", JOIN, {"SubscribedTopicNames": []}),
        ("an unknown member", 5, {"SubscribedTopicNames": [TOPIC]}),
        ("leaves an unknown group", LEAVE, {"GroupId": "no-sharers"}),
    ]
    script += [heartbeat(name, epoch, **body) for name, epoch, body in invalid]
    script += [
        api_step("ShareGroupDescribe", 1, "no such group", ids),
        api_step("ShareGroupDescribe", 1, "an empty id", {"GroupIds": [""]}),
        api_step("ShareGroupDescribe", 1, "no groups"),
        api_step("ShareGroupDescribe", 1, "of a classic group", {"GroupIds": ["readers"]}),
    ]
    return script


def join_steps() -> list[Step]:
    """Join the group and query it through each group API."""
    return [
        heartbeat("joins", JOIN, SubscribedTopicNames=[TOPIC]),
        heartbeat("joins again", JOIN, SubscribedTopicNames=[TOPIC], until=is_assigned),
        heartbeat("steady state"),
        heartbeat("a future epoch", 1000),
        heartbeat("another subscription", SubscribedTopicNames=[TOPIC, "absent"]),
        heartbeat("has settled again"),
        heartbeat("a classic group's name", JOIN, GroupId="readers", SubscribedTopicNames=[TOPIC]),
        *describe("with a member"),
        api_step("DescribeGroups", 6, "a share group", {"Groups": [GROUP]}),
        api_step("ConsumerGroupDescribe", 1, "a share group", {"GroupIds": [GROUP]}),
        api_step("StreamsGroupDescribe", 0, "a share group", {"GroupIds": [GROUP]}),
        api_step("DeleteGroups", 3, "a share group with members", {"GroupsNames": [GROUP]}),
        api_step("DeleteGroups", 2, "a share group with members", {"GroupsNames": [GROUP]}),
        api_step(
            *("ConsumerGroupHeartbeat", 1, "a share group's name"),
            {
                "GroupId": GROUP,
                "MemberId": "m",
                "RebalanceTimeoutMs": 1000,
                "SubscribedTopicNames": [TOPIC],
                "TopicPartitions": [],
            },
        ),
    ]


def describe(label: str) -> list[Step]:
    body = {"GroupIds": [GROUP], "IncludeAuthorizedOperations": True}
    return [
        api_step("ShareGroupDescribe", 1, label, body),
        api_step("ListGroups", 5, f"share groups, {label}", {"TypesFilter": ["share"]}),
    ]


def fetch_steps() -> list[Step]:
    """Open a share session, then fetch and acknowledge records."""
    target: Body = {}
    script = [
        fetch(2, f"wrong: {name}", target, **body)
        for name, body in (
            ("no group", {"GroupId": None}),
            ("an empty group", {"GroupId": "", "ShareSessionEpoch": 7}),
            ("no member id", {"MemberId": None}),
            ("an empty member id", {"MemberId": ""}),
            ("an unknown member", {"MemberId": "m", "ShareSessionEpoch": 7}),
            ("no session yet", {"ShareSessionEpoch": 7}),
            ("closes an unknown session", {"ShareSessionEpoch": CLOSE}),
            ("an unexpected renew flag", {"IsRenewAck": True}),
        )
    ]
    opened = fetch(2, "opens and acknowledges", acknowledged(0, 0, ACCEPT), ShareSessionEpoch=OPEN)
    script += [
        opened,
        acknowledge(2, "wrong: no session", acknowledged(0, 0, ACCEPT), ShareSessionEpoch=3),
        acknowledge(2, "wrong: opens", acknowledged(0, 0, ACCEPT), ShareSessionEpoch=OPEN),
        acknowledge(2, "wrong: no group", acknowledged(0, 0, ACCEPT), GroupId=None),
        acknowledge(2, "wrong: no member id", acknowledged(0, 0, ACCEPT), MemberId=""),
        fetch(2, "opens", target, MaxRecords=2, BatchSize=1, until=has_records),
        fetch(1, "nothing is left of the first batch", target, MaxRecords=1),
        fetch(2, "a stale session epoch", target, ShareSessionEpoch=1),
    ]
    return script + acknowledge_steps()


def acknowledge_steps() -> list[Step]:
    """Send valid and invalid acknowledgments."""
    cases: list[tuple[str, Body]] = [
        ("accepts one", acknowledged(0, 0, ACCEPT)),
        ("accepts it again", acknowledged(0, 0, ACCEPT)),
        ("releases one", acknowledged(1, 1, RELEASE)),
        ("rejects one", acknowledged(2, 2, REJECT)),
        ("a gap", acknowledged(3, 3, GAP)),
        ("an unknown type", acknowledged(3, 3, 9)),
        ("a negative type", acknowledged(3, 3, -1)),
        ("renews without the flag", acknowledged(3, 3, RENEW)),
        ("no types", acknowledged(3, 3)),
        ("types that do not fit the range", acknowledged(3, 4, ACCEPT, ACCEPT, ACCEPT)),
        ("a range backwards", acknowledged(4, 3, ACCEPT)),
        ("negative offsets", acknowledged(-3, -2, ACCEPT)),
        ("beyond the end", acknowledged(100, 101, ACCEPT)),
        ("an unknown partition", {"partition": 99, **acknowledged(0, 0, ACCEPT)}),
    ]
    script = [acknowledge(2, name, target) for name, target in cases]
    script += [
        acknowledge(2, "nothing", None),
        acknowledge(2, "renews", acknowledged(4, 4, RENEW), IsRenewAck=True),
        acknowledge(1, "the previous version", acknowledged(4, 4, ACCEPT)),
        fetch(2, "released records are redelivered", {}, until=has_records),
        fetch(2, "acknowledges and closes", acknowledged(1, 1, ACCEPT), ShareSessionEpoch=CLOSE),
        fetch(2, "the session is over", {}),
        acknowledge(2, "the session is over", None, ShareSessionEpoch=CLOSE),
        fetch(2, "begins with an unknown partition", {"partition": 99}, ShareSessionEpoch=OPEN),
        fetch(2, "reopens the session", {}, ShareSessionEpoch=OPEN),
        acknowledge(
            *(2, "an unknown topic", {"topic": "absent", **acknowledged(0, 0, ACCEPT)}),
            ShareSessionEpoch=1,
        ),
        fetch(2, "an acquire mode that is none", {}, ShareSessionEpoch=OPEN, ShareAcquireMode=7),
        fetch(2, "begins with an unknown topic", {"topic": "absent"}, ShareSessionEpoch=OPEN),
    ]
    return script


def describe_offsets(
    version: int, name: str, group: str, partitions: list[int] | None, **extra: Any
) -> Step:
    topic_list = None
    if partitions is not None:
        topic_list = [{"TopicName": extra.pop("topic", TOPIC), "Partitions": partitions}]
    body = {"Groups": [{"GroupId": group, "Topics": topic_list}]}
    return api_step("DescribeShareGroupOffsets", version, name, body, **extra)


def alter_offsets(
    name: str, group: str = GROUP, topic: str = TOPIC, position: tuple[int, int] = (0, 1)
) -> Step:
    partition, offset = position
    partitions = [{"PartitionIndex": partition, "StartOffset": offset}]
    body = {"GroupId": group, "Topics": [{"TopicName": topic, "Partitions": partitions}]}
    return api_step("AlterShareGroupOffsets", 0, name, body)


def delete_offsets(name: str, group: str = GROUP, topic: str = TOPIC) -> Step:
    body = {"GroupId": group, "Topics": [{"TopicName": topic}]}
    return api_step("DeleteShareGroupOffsets", 0, name, body)


def offsets() -> list[Step]:
    """Describe, alter and delete offsets, with and without members."""
    script = [
        alter_offsets("with a member"),
        delete_offsets("with a member"),
        *(describe_offsets(v, "with a member", GROUP, [0]) for v in (0, 1)),
        heartbeat("leaves", LEAVE),
        heartbeat("has left", LEAVE),
        *describe("without a member"),
        describe_offsets(1, "all", GROUP, None),
        describe_offsets(1, "no such group", "no-sharers", [0]),
        describe_offsets(1, "no such group, all", "no-sharers", None),
        describe_offsets(1, "an empty group id", "", [0]),
        describe_offsets(1, "no such partition", GROUP, [99]),
        describe_offsets(1, "no such topic", GROUP, [0], topic="absent"),
        describe_offsets(1, "a topic that it does not read", GROUP, [0], topic="records"),
        describe_offsets(1, "a classic group", "readers", [0]),
        api_step("DescribeShareGroupOffsets", 1, "no groups"),
        alter_offsets("to offset 1"),
        describe_offsets(1, "altered", GROUP, [0]),
        alter_offsets("beyond the end", position=(0, 1_000)),
        alter_offsets("a negative offset", position=(0, -5)),
        alter_offsets("no such partition", position=(99, 0)),
        alter_offsets("no such topic", topic="absent"),
        alter_offsets("an empty group id", ""),
        alter_offsets("of a classic group", "readers"),
        alter_offsets("of a group that is not there", "new-sharers"),
        api_step("AlterShareGroupOffsets", 0, "no topics", {"GroupId": GROUP}),
        delete_offsets("no such topic", topic="absent"),
        delete_offsets("a topic that it does not read", topic="records"),
        delete_offsets("no such group", "no-sharers"),
        delete_offsets("an empty group id", ""),
        delete_offsets("of a classic group", "readers"),
        api_step("DeleteShareGroupOffsets", 0, "no topics", {"GroupId": GROUP}),
        delete_offsets("one topic"),
        describe_offsets(1, "deleted", GROUP, [0]),
        delete_offsets("it is gone"),
    ]
    script += [
        api_step("DeleteGroups", 2, f"the share group {group}", {"GroupsNames": [group]})
        for group in (GROUP, "new-sharers")
    ]
    return script


def state_request(api: str, version: int, name: str, group: str = "states", **extra: Any) -> Step:
    """Build an inter-broker request for a share partition's state."""
    topic = extra.pop("topic", TOPIC)

    def body(state: State) -> Body:
        partition = {"Partition": 0, **extra}
        topic_data = {"TopicId": state["ids"].get(topic, UNKNOWN_ID), "Partitions": [partition]}
        return {"GroupId": group, "Topics": [topic_data]}

    return api_step(api, version, name, body)


def states() -> list[Step]:
    """Exercise the share coordinator APIs that partition leaders call."""
    batches = [{"FirstOffset": 2, "LastOffset": 3, "DeliveryState": 0, "DeliveryCount": 1}]
    script = [
        api_step("FindCoordinator", 6, "of a state", coordinator),
        state_request("ReadShareGroupStateSummary", 1, "uninitialized", LeaderEpoch=0),
        state_request("ReadShareGroupState", 0, "uninitialized", LeaderEpoch=0),
        state_request("InitializeShareGroupState", 0, "begins", StateEpoch=1, StartOffset=2),
        state_request(
            "InitializeShareGroupState", 0, "an older epoch", StateEpoch=0, StartOffset=9
        ),
        *(state_request("ReadShareGroupStateSummary", v, "began", LeaderEpoch=0) for v in (0, 1)),
        state_request("ReadShareGroupState", 0, "began", LeaderEpoch=0),
    ]
    for version in (0, 1):
        extra = {"DeliveryCompleteCount": 1} if version else {}
        fields = {
            "StateEpoch": 1,
            "LeaderEpoch": 0,
            "StartOffset": 2,
            "StateBatches": batches,
            **extra,
        }
        script.append(state_request("WriteShareGroupState", version, "the next write", **fields))
        fenced = {**fields, "StateEpoch": 0}
        script.append(state_request("WriteShareGroupState", version, "an older epoch", **fenced))
    script += [
        state_request("ReadShareGroupState", 0, "after a write", LeaderEpoch=1),
        state_request("ReadShareGroupState", 0, "a stale leader epoch", LeaderEpoch=0),
        state_request("ReadShareGroupStateSummary", 1, "after a write", LeaderEpoch=1),
        state_request("DeleteShareGroupState", 0, "ends"),
        state_request("DeleteShareGroupState", 0, "has ended"),
        state_request("ReadShareGroupState", 0, "has ended", LeaderEpoch=1),
    ]
    for api, extra in (
        ("InitializeShareGroupState", {"StateEpoch": 1, "StartOffset": 2}),
        ("ReadShareGroupState", {}),
        ("WriteShareGroupState", {}),
        ("ReadShareGroupStateSummary", {}),
        ("DeleteShareGroupState", {}),
    ):
        script.append(state_request(api, 0, "an empty group id", "", **extra))
        script.append(state_request(api, 0, "no such topic", topic="absent", **extra))
        script.append(state_request(api, 0, "no such partition", **{**extra, "Partition": 99}))
        script.append(state_request(api, 0, "partition -1", **{**extra, "Partition": -1}))
        script.append(api_step(api, 0, "no topics", {"GroupId": "states"}))
    return script


def coordinator(state: State) -> Body:
    """Return a FindCoordinator body for the share partition."""
    topic = uuid.UUID(state["ids"][TOPIC]).bytes
    name = base64.urlsafe_b64encode(topic).decode().rstrip("=")
    return {"KeyType": 2, "CoordinatorKeys": [f"states:{name}:0"]}


def steps() -> list[Step]:
    return [
        *setup_steps(),
        *invalid_requests(),
        *join_steps(),
        *fetch_steps(),
        *offsets(),
        *states(),
    ]
