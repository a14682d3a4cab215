"""Oracle steps for classic consumer groups and their offsets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from conversation import Step, api_step

if TYPE_CHECKING:
    from conversation import Body, State

GROUP, TOPIC = "readers", "records"
PROTOCOLS = [{"Name": "range", "Metadata": b"\0\0"}, {"Name": "roundrobin", "Metadata": b"\0\1"}]

NO_SUBSCRIPTION = {"Name": "range", "Metadata": b""}
GROUP_RESOURCE = 32


def join(version: int, name: str, **extra: Any) -> Step:
    """Build a JoinGroup step that saves the member ID and generation."""

    def body(state: State) -> Body:
        return {
            "GroupId": GROUP,
            "SessionTimeoutMs": 30_000,
            "RebalanceTimeoutMs": 30_000,
            "MemberId": state.get("member", "") if extra.get("again") else "",
            "ProtocolType": "consumer",
            "Protocols": PROTOCOLS,
            **{key: value for key, value in extra.items() if key != "again"},
        }

    def keep(state: State, response: Body) -> None:
        if response["MemberId"]:
            state["member"] = response["MemberId"]
        state["generation"] = response["GenerationId"]

    return Step(f"JoinGroup v{version}: {name}", "JoinGroup", version, body, keep)


def member(api: str, version: int, name: str, **extra: Any) -> Step:
    """Build a request from the member that last joined."""

    def body(state: State) -> Body:
        epoch = "GenerationIdOrMemberEpoch" if api == "OffsetCommit" else "GenerationId"
        fields: Body = {"GroupId": GROUP, "MemberId": state["member"]}
        if api != "LeaveGroup":
            fields[epoch] = state["generation"]
        if api == "SyncGroup":
            fields["Assignments"] = [{"MemberId": state["member"], "Assignment": b"mine"}]
            fields |= {"ProtocolType": "consumer", "ProtocolName": "range"}
        if api == "LeaveGroup" and version >= 3:
            fields["Members"] = [{"MemberId": state["member"]}]
        if api == "OffsetCommit":
            fields["Topics"] = committed(state)
        return fields | extra

    return Step(f"{api} v{version}: {name}", api, version, body)


def committed(state: State, **extra: Any) -> list[Body]:
    """Return the topics of a single-partition commit, with both name and ID."""
    partition = {"PartitionIndex": 0, "CommittedOffset": 3, "CommittedMetadata": "note", **extra}
    return [{"Name": TOPIC, "TopicId": state["ids"][TOPIC], "Partitions": [partition]}]


def simple_commit(version: int, name: str, group: str = "simple", **extra: Any) -> Step:
    """Build an OffsetCommit from a client that is not a group member."""

    def body(state: State) -> Body:
        return {
            "GroupId": group,
            "GenerationIdOrMemberEpoch": -1,
            "Topics": committed(state),
            **{key: value(state) if callable(value) else value for key, value in extra.items()},
        }

    return Step(f"OffsetCommit v{version}: {name}", "OffsetCommit", version, body)


def offset_fetch(version: int, name: str, group: str, partitions: list[int] | None) -> Step:
    """Build an OffsetFetch in the layout of the given version."""

    def body(state: State) -> Body:
        topics: list[Body] | None = None
        if partitions is not None:
            topic = {"Name": TOPIC, "PartitionIndexes": partitions}
            topics = [topic if version < 8 else {**topic, "TopicId": state["ids"][TOPIC]}]
        if version < 8:
            return {"GroupId": group, "Topics": topics}
        return {"Groups": [{"GroupId": group, "MemberEpoch": -1, "Topics": topics}]}

    return Step(f"OffsetFetch v{version}: {name}", "OffsetFetch", version, body)


def coordinator(version: int, name: str, **body: Any) -> Step:
    return Step(f"FindCoordinator v{version}: {name}", "FindCoordinator", version, body)


def find_coordinator_steps() -> list[Step]:
    script = [coordinator(v, "a group", Key=GROUP) for v in range(4)]
    script += [coordinator(v, "two groups", CoordinatorKeys=[GROUP, "other"]) for v in (4, 5, 6)]
    script += [
        coordinator(3, "an empty key", Key=""),
        coordinator(6, "no keys"),
        coordinator(6, "an empty key", CoordinatorKeys=[""]),
        coordinator(3, "type 9", Key="x", KeyType=9),
        coordinator(6, "type 9", CoordinatorKeys=["x"], KeyType=9),
        coordinator(3, "a transactional id", Key="t", KeyType=1),
    ]
    return script


def member_lifecycle() -> list[Step]:
    script = [
        join(9, "no group id", GroupId=""),
        *(join(v, "session timeout too short", SessionTimeoutMs=1) for v in range(10)),
        join(9, "session timeout too long", SessionTimeoutMs=10_000_000),
        join(9, "no protocols", Protocols=[]),
        join(9, "no protocol type", ProtocolType=""),
        join(9, "an invalid subscription", GroupId="odd", Protocols=[NO_SUBSCRIPTION]),
        join(9, "an unknown member", MemberId="nobody"),
        join(5, "a new member gets an id"),
        join(5, "rejoins with its id", again=True),
        api_step("DescribeGroups", 6, "in its first rebalance", {"Groups": [GROUP]}),
        member("SyncGroup", 3, "the leader's assignment"),
        member("Heartbeat", 3, "steady state"),
    ]
    script += [member("Heartbeat", v, "steady state") for v in (0, 1, 2, 4)]
    script += [member("Heartbeat", 4, "an old generation", GenerationId=0)]
    script += [member("Heartbeat", 4, "an unknown member", MemberId="nobody")]
    script += [member("Heartbeat", 4, "an unknown group", GroupId="nothing")]
    script += [member("SyncGroup", v, "again") for v in (0, 1, 2, 4, 5)]
    script += [
        member("SyncGroup", 5, "an old generation", GenerationId=0),
        member("SyncGroup", 5, "another protocol", ProtocolName="roundrobin"),
        member("SyncGroup", 5, "another type", ProtocolType="connect"),
        member("SyncGroup", 5, "an unknown member", MemberId="nobody"),
        join(9, "another type of protocol", ProtocolType="connect"),
        join(9, "no protocol in common", Protocols=[{"Name": "other", "Metadata": b""}]),
    ]
    script += [member("OffsetCommit", v, "of the member") for v in range(2, 11)]
    script += [
        member("OffsetCommit", 9, "an old generation", GenerationIdOrMemberEpoch=0),
        member("OffsetCommit", 9, "an unknown member", MemberId="nobody"),
        simple_commit(9, "not a member of a group with members", GROUP),
        Step("DeleteGroups v3: with members", "DeleteGroups", 3, {"GroupsNames": [GROUP]}),
        Step("DeleteGroups v2: with members", "DeleteGroups", 2, {"GroupsNames": [GROUP]}),
        Step(
            "OffsetDelete v0: a topic that is read",
            "OffsetDelete",
            0,
            {"GroupId": GROUP, "Topics": [{"Name": TOPIC, "Partitions": [{"PartitionIndex": 0}]}]},
        ),
    ]
    script += describe(GROUP, "with a member")
    script += [
        *(
            member("LeaveGroup", v, "an unknown member", Members=[{"MemberId": "nobody"}])
            for v in (3, 4, 5)
        ),
        *(member("LeaveGroup", v, "an unknown member", MemberId="nobody") for v in (0, 1, 2)),
        member("LeaveGroup", 5, "an unknown instance", Members=[{"GroupInstanceId": "i"}]),
        member("LeaveGroup", 5, "goes"),
        member("LeaveGroup", 5, "has already left"),
        member("LeaveGroup", 1, "has already left"),
        join(4, "an instance id is for later versions", GroupInstanceId="inst", GroupId="fixed"),
        join(9, "a static member", GroupInstanceId="inst", GroupId="fixed"),
        member("SyncGroup", 5, "a static member", GroupId="fixed", GroupInstanceId="inst"),
        member(
            *("Heartbeat", 4, "a static member under another id"),
            GroupId="fixed",
            GroupInstanceId="inst",
            MemberId="nobody",
        ),
    ]
    return script


def describe(group: str, label: str) -> list[Step]:
    """Describe and list the group in every version."""
    script = [
        Step(f"DescribeGroups v{v}: {label}", "DescribeGroups", v, {"Groups": [group]})
        for v in range(7)
    ]
    script += [Step(f"ListGroups v{v}: {label}", "ListGroups", v) for v in range(6)]
    script += [
        Step(f"ListGroups v5: {label}, {name}", "ListGroups", 5, body)
        for name, body in (
            ("empty ones", {"StatesFilter": ["Empty"]}),
            ("stable ones", {"StatesFilter": ["Stable"]}),
            ("a lowercase state", {"StatesFilter": ["stable"]}),
            ("no such state", {"StatesFilter": ["Nowhere"]}),
            ("classic ones", {"TypesFilter": ["classic"]}),
            ("no such type", {"TypesFilter": ["odd"]}),
        )
    ]
    return script


def offset_steps() -> list[Step]:
    """Commit, fetch and delete offsets of a group without members."""
    script = [simple_commit(v, "simple") for v in range(2, 11)]
    script += [
        simple_commit(9, "no group", ""),
        simple_commit(9, "no such topic", Topics=lambda _: [topic_offset("absent", 0)]),
        simple_commit(9, "no such partition", Topics=lambda _: [topic_offset(TOPIC, 99)]),
        simple_commit(
            9, "metadata too long", Topics=lambda s: committed(s, CommittedMetadata="n" * 5000)
        ),
        simple_commit(9, "null metadata", Topics=lambda s: committed(s, CommittedMetadata=None)),
        simple_commit(9, "offset -1", Topics=lambda s: committed(s, CommittedOffset=-1)),
        simple_commit(9, "no topics", Topics=lambda _: []),
        simple_commit(9, "a generation without a group", "empty", GenerationIdOrMemberEpoch=5),
    ]
    for version in range(1, 11):
        script += [
            offset_fetch(version, "one partition", "simple", [0]),
            offset_fetch(version, "nothing committed", "simple", [1]),
        ]
        if version >= 2:
            script.append(offset_fetch(version, "all", "simple", None))
    script += [
        offset_fetch(9, "no such group", "nothing", [0]),
        offset_fetch(9, "no such group, all", "nothing", None),
        offset_fetch(9, "no such partition", "simple", [99]),
        offset_fetch(5, "an empty group id", "", [0]),
    ]
    script += describe("simple", "without members")
    script += describe("nothing", "an unknown group")
    script += [
        Step(
            f"OffsetDelete v0: {name}",
            "OffsetDelete",
            0,
            {"GroupId": group, "Topics": [{"Name": t, "Partitions": [{"PartitionIndex": p}]}]},
        )
        for name, group, t, p in (
            ("no such group", "nothing", TOPIC, 0),
            ("no such topic", "simple", "absent", 0),
            ("no such partition", "simple", TOPIC, 99),
            ("one offset", "simple", TOPIC, 0),
        )
    ]
    for version in range(4):
        names = ["simple", "nothing", ""]
        body = {"GroupsNames": names}
        script.append(Step(f"DeleteGroups v{version}: three", "DeleteGroups", version, body))
    return script


def configure_group(name: str, group: str, settings: dict[str, str]) -> Step:
    configs = [{"Name": key, "Value": value} for key, value in settings.items()]
    resource = {"ResourceType": GROUP_RESOURCE, "ResourceName": group, "Configs": configs}
    return Step(
        f"IncrementalAlterConfigs v1: {name}",
        "IncrementalAlterConfigs",
        1,
        {"Resources": [resource]},
    )


def group_settings(name: str, group: str, settings: dict[str, str]) -> list[Step]:
    """Configure a group and wait until the broker has applied the change."""
    keys = list(settings)
    resource = {"ResourceType": GROUP_RESOURCE, "ResourceName": group, "ConfigurationKeys": keys}

    def is_applied(response: Body) -> bool:
        configs = response["Results"][0]["Configs"]
        return {config["Name"]: config["Value"] for config in configs} == settings

    body = {"Resources": [resource]}
    return [
        configure_group(name, group, settings),
        Step(f"DescribeConfigs v4: {name}", "DescribeConfigs", 4, body, until=is_applied),
    ]


def topic_offset(topic: str, partition: int) -> Body:
    return {"Name": topic, "Partitions": [{"PartitionIndex": partition, "CommittedOffset": 1}]}


def steps() -> list[Step]:
    return [*find_coordinator_steps(), *offset_steps(), *member_lifecycle()]
