"""Oracle steps for KIP-848 consumer groups and KIP-1071 streams groups."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from conversation import api_step
from script_groups import committed, configure_group, group_settings

if TYPE_CHECKING:
    from conversation import Body, State, Step

TOPIC = "records"
CONSUMERS, MEMBER = "new-readers", "AAAAAAAAAAAAAAAAAAAAAg"
STREAMS, WORKER = "workers", "AAAAAAAAAAAAAAAAAAAAAw"
JOIN, LEAVE, STATIC_LEAVE = 0, -1, -2
JOIN_FIELDS: Body = {
    "RebalanceTimeoutMs": 30_000,
    "SubscribedTopicNames": [TOPIC],
    "TopicPartitions": [],
}


def heartbeat(version: int, name: str, epoch: int | None = None, **extra: Any) -> Step:
    """Build a consumer heartbeat; `epoch` defaults to the member's current epoch."""
    until = extra.pop("until", None)

    def body(state: State) -> Body:
        fields: Body = {"GroupId": CONSUMERS, "MemberId": MEMBER, "RebalanceTimeoutMs": -1}
        fields |= {"SubscribedTopicNames": None, "TopicPartitions": None}
        fields["MemberEpoch"] = state.get("consumer epoch", 0) if epoch is None else epoch
        return fields | extra

    def keep(state: State, response: Body) -> None:
        if response["ErrorCode"] == 0 and not {"GroupId", "MemberId"} & set(extra):
            state["consumer epoch"] = response["MemberEpoch"]

    return api_step("ConsumerGroupHeartbeat", version, name, body, keep=keep, until=until)


def owned(state: State) -> list[Body]:
    """Return an assignment of both partitions."""
    return [{"TopicId": state["ids"][TOPIC], "Partitions": [0, 1]}]


def consumers() -> list[Step]:
    return [
        *invalid_requests(),
        *join_steps(),
        *offset_steps(),
        *static_membership(),
        *leave_steps(),
    ]


def invalid_requests() -> list[Step]:
    """Send invalid heartbeats and describe nonexistent groups."""
    invalid: list[tuple[str, int, Body]] = [
        ("no group", JOIN, {"GroupId": ""}),
        ("no member id", JOIN, {"MemberId": ""}),
        ("epoch -3", -3, {}),
        ("no subscription", JOIN, {"SubscribedTopicNames": None}),
        ("an empty subscription", JOIN, {"SubscribedTopicNames": []}),
        ("no rebalance timeout", JOIN, {"RebalanceTimeoutMs": -1}),
        ("no partitions named", JOIN, {"TopicPartitions": None}),
        (
            *("joins with partitions", JOIN),
            {"TopicPartitions": [{"TopicId": "00000000-0000-0000-0000-000000000001"}]},
        ),
        ("an unknown assignor", JOIN, {"ServerAssignor": "odd"}),
        ("an empty instance id", JOIN, {"InstanceId": ""}),
        ("an empty rack", JOIN, {"RackId": ""}),
        ("a bad regular expression", JOIN, {"SubscribedTopicRegex": "a("}),
        ("static leave without an instance id", STATIC_LEAVE, {}),
        ("an unknown member", 5, {}),
        ("leaves an unknown group", LEAVE, {"GroupId": "no-consumers"}),
    ]
    script = [
        heartbeat(1, f"wrong: {name}", epoch, **{**JOIN_FIELDS, **body})
        for name, epoch, body in invalid
    ]
    script += [
        api_step("ConsumerGroupDescribe", version, name, {"GroupIds": groups})
        for version in (0, 1)
        for name, groups in (
            ("no such group", ["no-consumers"]),
            ("a classic group", ["readers"]),
            ("an empty id", [""]),
            ("no groups", []),
        )
    ]
    return script


def join_steps() -> list[Step]:
    """Join the group and query it through each group API."""
    return [
        # Kafka would otherwise defer an assignment that follows another within a second.
        *group_settings("of consumers", CONSUMERS, {"consumer.assignment.interval.ms": "0"}),
        heartbeat(1, "joins", JOIN, **JOIN_FIELDS),
        api_step(
            *("ConsumerGroupHeartbeat", 1, "owns its partitions"),
            lambda state: {
                "GroupId": CONSUMERS,
                "MemberId": MEMBER,
                "MemberEpoch": state["consumer epoch"],
                "TopicPartitions": owned(state),
                "RebalanceTimeoutMs": -1,
                "SubscribedTopicNames": None,
            },
        ),
        heartbeat(0, "steady state"),
        heartbeat(1, "steady state"),
        heartbeat(1, "a future epoch", 1000),
        heartbeat(1, "a stale epoch", 0, TopicPartitions=None),
        heartbeat(1, "another assignor", ServerAssignor="range"),
        heartbeat(1, "has settled"),
        heartbeat(1, "a classic group's name", JOIN, **JOIN_FIELDS, GroupId="readers"),
        *describe("with a member"),
        api_step("DescribeGroups", 6, "a KIP-848 group", {"Groups": [CONSUMERS]}),
        api_step("DescribeGroups", 5, "a KIP-848 group", {"Groups": [CONSUMERS]}),
        api_step("DeleteGroups", 2, "a KIP-848 group with members", {"GroupsNames": [CONSUMERS]}),
        api_step("ShareGroupDescribe", 1, "a KIP-848 group", {"GroupIds": [CONSUMERS]}),
        api_step("StreamsGroupDescribe", 0, "a KIP-848 group", {"GroupIds": [CONSUMERS]}),
        api_step(
            *("ShareGroupHeartbeat", 1, "a KIP-848 group's name"),
            {"GroupId": CONSUMERS, "MemberId": WORKER, "SubscribedTopicNames": [TOPIC]},
        ),
        api_step("Heartbeat", 4, "in a newer group", {"GroupId": CONSUMERS, "MemberId": MEMBER}),
        api_step(
            *("SyncGroup", 5, "in a newer group"),
            {"GroupId": CONSUMERS, "MemberId": MEMBER, "GenerationId": 1},
        ),
        api_step(
            *("LeaveGroup", 5, "in a newer group"),
            {"GroupId": CONSUMERS, "Members": [{"MemberId": "nobody"}]},
        ),
    ]


def describe(label: str) -> list[Step]:
    body = {"GroupIds": [CONSUMERS], "IncludeAuthorizedOperations": True}
    return [
        *(api_step("ConsumerGroupDescribe", v, label, body) for v in (0, 1)),
        api_step("ListGroups", 5, f"newer groups, {label}", {"TypesFilter": ["Consumer"]}),
    ]


def offset_steps() -> list[Step]:
    """Commit and fetch offsets with valid and invalid member IDs and epochs."""
    script = []
    for name, member, epoch in (
        ("KIP-848, current epoch", MEMBER, None),
        ("KIP-848, stale epoch", MEMBER, 0),
        ("KIP-848, future epoch", MEMBER, 1000),
        ("KIP-848, unknown member", "nobody", 1),
        ("KIP-848, no member id", "", -1),
    ):

        def identity(state: State, member: str = member, epoch: int | None = epoch) -> Body:
            member_epoch = state["consumer epoch"] if epoch is None else epoch
            return {
                "GroupId": CONSUMERS,
                "MemberId": member,
                "GenerationIdOrMemberEpoch": member_epoch,
            }

        def commit(state: State, identity: Any = identity) -> Body:
            return {**identity(state), "Topics": committed(state)}

        def fetch(state: State, identity: Any = identity) -> Body:
            ids = identity(state)
            topic = {"Name": TOPIC, "TopicId": state["ids"][TOPIC], "PartitionIndexes": [0]}
            fields = {"GroupId": CONSUMERS, "MemberId": ids["MemberId"], "Topics": [topic]}
            return {"Groups": [{**fields, "MemberEpoch": ids["GenerationIdOrMemberEpoch"]}]}

        script += [api_step("OffsetCommit", v, name, commit) for v in (8, 9, 10)]
        script += [api_step("OffsetFetch", v, name, fetch) for v in (9, 10)]
    return script


def static_membership() -> list[Step]:
    """Rejoin as a static member with a new member ID."""
    group = {"GroupId": "fixed-readers"}
    joining = {**JOIN_FIELDS, **group, "InstanceId": "instance"}
    first, second = {"MemberId": "first"}, {"MemberId": "second"}
    instance = {"GroupId": "fixed-readers", "InstanceId": "instance"}
    return [
        heartbeat(1, "a static member joins", JOIN, **joining, **first),
        heartbeat(1, "its instance id is taken", JOIN, **joining, **second),
        heartbeat(1, "a static member's other id", 1, **instance, **second),
        heartbeat(1, "an unknown instance", 1, **{**instance, "InstanceId": "other"}, **first),
        heartbeat(1, "leaves temporarily", STATIC_LEAVE, **instance, **first),
        heartbeat(1, "a static member comes back", JOIN, **joining, **second),
        heartbeat(1, "the id that it had before", 1, **instance, **first),
        heartbeat(1, "leaves permanently", LEAVE, **instance, **second),
        api_step("DeleteGroups", 2, "static readers", {"GroupsNames": ["fixed-readers"]}),
    ]


def leave_steps() -> list[Step]:
    """Leave and delete the group."""
    return [
        heartbeat(1, "a regular expression", SubscribedTopicRegex="rec.*"),
        heartbeat(1, "leaves", LEAVE),
        heartbeat(1, "has left", LEAVE),
        *describe("without a member"),
        api_step("DeleteGroups", 2, "a KIP-848 group", {"GroupsNames": [CONSUMERS]}),
    ]


def topology(*, epoch: int = 1, **extra: Any) -> Body:
    """Return a stateless topology with one task per partition."""
    subtopology = {"SubtopologyId": "0", "SourceTopics": [TOPIC], **extra}
    return {"Epoch": epoch, "Subtopologies": [subtopology]}


STREAMS_JOIN_FIELDS: Body = {
    "RebalanceTimeoutMs": 30_000,
    "Topology": topology(),
    "ProcessId": "process",
    "ActiveTasks": [],
    "StandbyTasks": [],
    "WarmupTasks": [],
}


def streams_heartbeat(name: str, epoch: int | None = None, **extra: Any) -> Step:
    until, version = extra.pop("until", None), extra.pop("version", 0)

    def body(state: State) -> Body:
        fields: Body = {"GroupId": STREAMS, "MemberId": WORKER, "RebalanceTimeoutMs": -1}
        fields["MemberEpoch"] = state.get("streams epoch", 0) if epoch is None else epoch
        return fields | extra

    def keep(state: State, response: Body) -> None:
        if response["ErrorCode"] == 0 and not {"GroupId", "MemberId"} & set(extra):
            state["streams epoch"] = response["MemberEpoch"]

    return api_step("StreamsGroupHeartbeat", version, name, body, keep=keep, until=until)


def changelog(**extra: Any) -> list[Body]:
    return [{"Name": "changes", "Partitions": 0, "ReplicationFactor": 1, **extra}]


def streams() -> list[Step]:
    invalid: list[tuple[str, int, Body]] = [
        ("no group", JOIN, {"GroupId": ""}),
        ("no member id", JOIN, {"MemberId": ""}),
        ("epoch -3", -3, {}),
        ("no topology", JOIN, {"Topology": None}),
        ("no rebalance timeout", JOIN, {"RebalanceTimeoutMs": -1}),
        ("no process id", JOIN, {"ProcessId": None}),
        ("tasks not named", JOIN, {"ActiveTasks": None}),
        ("joins with tasks", JOIN, {"ActiveTasks": [{"SubtopologyId": "0", "Partitions": [0]}]}),
        ("an empty instance id", JOIN, {"InstanceId": ""}),
        ("an instance id", JOIN, {"InstanceId": "i"}),
        ("an empty rack", JOIN, {"RackId": ""}),
        ("an unknown member", 5, {}),
        ("leaves an unknown group", LEAVE, {"GroupId": "no-streams"}),
        (
            "reads an internal topic",
            JOIN,
            {"Topology": topology(SourceTopics=["__consumer_offsets"])},
        ),
        (
            "a changelog with partitions",
            JOIN,
            {"Topology": topology(StateChangelogTopics=changelog(Partitions=3))},
        ),
        ("a bad name of a source", JOIN, {"Topology": topology(SourceTopics=["no good!"])}),
        (
            "a bad name of a changelog",
            JOIN,
            {"Topology": topology(StateChangelogTopics=changelog(Name="no good!"))},
        ),
        ("a bad regular expression", JOIN, {"Topology": topology(SourceTopicRegex=["a("])}),
        ("a pattern", JOIN, {"Topology": topology(SourceTopicRegex=["rec.*"])}),
        ("no subtopologies", JOIN, {"Topology": {"Epoch": 1, "Subtopologies": []}}),
        ("process id empty", JOIN, {"ProcessId": ""}),
        ("a classic group's name", JOIN, {"GroupId": "readers"}),
    ]
    script = [
        streams_heartbeat(
            f"wrong: {name}", epoch, **{**STREAMS_JOIN_FIELDS, "GroupId": f"wrong-{number}", **body}
        )
        for number, (name, epoch, body) in enumerate(invalid)
    ]
    script += [
        api_step("StreamsGroupDescribe", 0, name, {"GroupIds": groups})
        for name, groups in (
            ("no such group", ["no-streams"]),
            ("a classic group", ["readers"]),
            ("an empty id", [""]),
            ("no groups", []),
        )
    ]
    # Leave the groups whose join succeeded, because their later state depends on timing.
    script += [
        streams_heartbeat(f"leaves group {number}", LEAVE, GroupId=f"wrong-{number}")
        for number in (5, 9, 19, 20)
    ]
    return script + streams_lifecycle() + static_streams_members()


def has_tasks(response: Body) -> bool:
    return bool(response["ActiveTasks"])


def describe_streams(name: str, group: str = STREAMS, *, description: bool = False) -> Step:
    body = {"GroupIds": [group], "IncludeTopologyDescription": description}
    return api_step("StreamsGroupDescribe", 1, name, body)


def descriptions() -> list[Step]:
    """Push and describe a topology description (KIP-1331)."""
    source = {"Name": "source", "NodeType": 1, "SourceTopics": [TOPIC], "Successors": ["count"]}
    count = {"Name": "count", "NodeType": 2, "Stores": ["counts"], "Successors": ["sink"]}
    sink = {"Name": "sink", "NodeType": 3, "SinkTopic": "small"}

    def push(name: str, last: Body = sink, processor: Body = count, **extra: Any) -> Step:
        graph = {
            "Subtopologies": [{"SubtopologyId": "0", "Nodes": [source, count, last]}],
            "GlobalStores": [{"Source": source, "Processor": processor}],
        }
        body = {"GroupId": STREAMS, "MemberId": WORKER, "TopologyEpoch": 1, **extra}
        api = "StreamsGroupTopologyDescriptionUpdate"
        return api_step(api, 0, name, {**body, "TopologyDescription": graph})

    return [
        streams_heartbeat("is asked for the description", version=1),
        streams_heartbeat("is not asked twice", version=1),
        describe_streams("before the description", description=True),
        describe_streams("no such group", "no-streams", description=True),
        push("no group", GroupId=""),
        push("no member id", MemberId=""),
        push("no such group", GroupId="no-streams"),
        push("a classic group", GroupId="readers"),
        push("an unknown member", MemberId="nobody"),
        push("another topology epoch", TopologyEpoch=2),
        push("an unknown node type", {**sink, "NodeType": 9}),
        push("a global store without a processor", processor=sink),
        push("a description"),
        streams_heartbeat("has pushed the description", version=1),
        describe_streams("with the description", description=True),
        describe_streams("without the description"),
    ]


def task_offsets(tasks: list[Body]) -> list[Step]:
    """Report changelog offsets and warm-up tasks."""
    offset = {"SubtopologyId": "0", "Partition": 1, "Offset": 5}
    owned = {"ActiveTasks": tasks, "StandbyTasks": [], "version": 1}
    unknown = [{"SubtopologyId": "9", "Partitions": [0]}]
    return [
        streams_heartbeat("reports offsets", version=1, TaskOffsets=[offset]),
        streams_heartbeat("reports end offsets", TaskEndOffsets=[{**offset, "Offset": 8}]),
        describe_streams("with task offsets"),
        streams_heartbeat("an unknown warm-up task", **owned, WarmupTasks=unknown),
    ]


def static_streams_members() -> list[Step]:
    """Restart a static member of a group that requires a client tag."""
    group = "fixed-workers"
    settings = {
        "streams.initial.rebalance.delay.ms": "0",
        "streams.assignment.interval.ms": "0",
        "streams.assignor.name": "sticky",
        "streams.rack.aware.assignment.tags": "zone",
    }
    joining = {**STREAMS_JOIN_FIELDS, "ClientTags": [{"Key": "zone", "Value": "a"}]}

    def step(name: str, epoch: int, member: str, **extra: Any) -> Step:
        fields = {"GroupId": group, "MemberId": member, "InstanceId": "instance", **extra}
        return streams_heartbeat(f"static: {name}", epoch, version=1, **fields)

    return [
        configure_group("an unknown task assignor", group, {"streams.assignor.name": "odd"}),
        *group_settings("of static workers", group, settings),
        step("joins", JOIN, "first", **joining),
        step("its instance id is taken", JOIN, "second", **joining),
        step("another member id", 1, "second"),
        step("an unknown instance", 1, "first", InstanceId="other"),
        step("leaves temporarily", STATIC_LEAVE, "first"),
        describe_streams("with a member that is away", group),
        step("comes back", JOIN, "second", **joining),
        describe_streams("with a member that is back", group),
        step("the id that it had before", 1, "first"),
        step("leaves permanently", LEAVE, "second"),
        step("joins without its tag", JOIN, "third", **STREAMS_JOIN_FIELDS),
        step("leaves again", LEAVE, "third"),
        api_step("DeleteGroups", 3, "static workers", {"GroupsNames": [group]}),
    ]


def streams_lifecycle() -> list[Step]:
    """Join a streams group, receive tasks and leave."""
    all_tasks = [{"SubtopologyId": "0", "Partitions": [0, 1]}]
    missing = topology(SourceTopics=["absent"])
    return [
        streams_heartbeat("joins", JOIN, **STREAMS_JOIN_FIELDS),
        streams_heartbeat("receives tasks", until=has_tasks),
        streams_heartbeat(
            "reports its tasks", ActiveTasks=all_tasks, StandbyTasks=[], WarmupTasks=[]
        ),
        streams_heartbeat("steady state"),
        *descriptions(),
        *task_offsets(all_tasks),
        streams_heartbeat("a future epoch", 1000),
        streams_heartbeat(
            "another topology of the same epoch", Topology=topology(SourceTopics=["small"])
        ),
        streams_heartbeat("a stale topology", Topology=topology(epoch=0)),
        streams_heartbeat("a future topology", Topology=topology(epoch=2)),
        streams_heartbeat("only some of its tasks", ActiveTasks=all_tasks),
        streams_heartbeat(
            "a source is missing",
            JOIN,
            **{**STREAMS_JOIN_FIELDS, "GroupId": "missing", "Topology": missing},
        ),
        *(
            api_step("StreamsGroupDescribe", 0, f"with a member of {group}", {"GroupIds": [group]})
            for group in (STREAMS, "missing")
        ),
        api_step("ListGroups", 5, "streams groups, with a member", {"TypesFilter": ["streams"]}),
        api_step("DescribeGroups", 6, "a streams group", {"Groups": [STREAMS]}),
        api_step("ConsumerGroupDescribe", 1, "a streams group", {"GroupIds": [STREAMS]}),
        api_step("DeleteGroups", 2, "a streams group with members", {"GroupsNames": [STREAMS]}),
        streams_heartbeat("leaves", LEAVE),
        streams_heartbeat("has left", LEAVE),
        api_step("StreamsGroupDescribe", 0, "without a member", {"GroupIds": [STREAMS]}),
        api_step("DeleteGroups", 2, "a streams group", {"GroupsNames": [STREAMS]}),
    ]


def steps() -> list[Step]:
    return [*consumers(), *streams()]
