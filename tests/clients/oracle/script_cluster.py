"""Oracle steps for log directories, elections, reassignments, features and the quorum."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from conversation import api_step
from script_admin import (
    APPEND,
    BROKER_RESOURCE,
    DELETE,
    SET,
    SUBTRACT,
    TOPIC_RESOURCE,
    UNKNOWN_ID,
    change,
    resource,
)

if TYPE_CHECKING:
    from conversation import Body, Step

TOPIC = "records"
PREFERRED, UNCLEAN = 0, 1
UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE = 1, 2, 3


def log_dirs() -> list[Step]:
    script = []
    for version in range(1, 6):
        for name, topics in (
            ("one topic", [{"Topic": "append-time", "Partitions": [0]}]),
            ("no such topic", [{"Topic": "absent", "Partitions": [0]}]),
            ("no topics", []),
        ):
            script.append(api_step("DescribeLogDirs", version, name, {"Topics": topics}))
    script.append(
        api_step(
            "DescribeLogDirs",
            4,
            "no such partition",
            {"Topics": [{"Topic": TOPIC, "Partitions": [99]}]},
        )
    )
    for version in (1, 2):
        for name, topic, partition in (
            ("an unknown path", TOPIC, 0),
            ("no such topic", "absent", 0),
            ("no such partition", TOPIC, 99),
        ):
            log_dir = {"Path": "/nowhere", "Topics": [{"Name": topic, "Partitions": [partition]}]}
            script.append(api_step("AlterReplicaLogDirs", version, name, {"Dirs": [log_dir]}))
    script.append(api_step("AlterReplicaLogDirs", 2, "nothing"))
    return script


def elections() -> list[Step]:
    script = []
    for version in range(3):
        for name, topics in (
            ("election not needed", [{"Topic": TOPIC, "Partitions": [0]}]),
            ("no such topic", [{"Topic": "absent", "Partitions": [0]}]),
            ("no such partition", [{"Topic": TOPIC, "Partitions": [99]}]),
            ("none", []),
            ("all", None),
        ):
            body = {"TopicPartitions": topics, "TimeoutMs": 5000}
            script.append(api_step("ElectLeaders", version, name, body))
    named = {"TopicPartitions": [{"Topic": TOPIC, "Partitions": [0]}], "TimeoutMs": 5000}
    script += [
        api_step("ElectLeaders", 2, "unclean", {**named, "ElectionType": UNCLEAN}),
        api_step("ElectLeaders", 2, "an unknown kind", {**named, "ElectionType": 9}),
    ]
    return script


def reassignments() -> list[Step]:
    cases: list[tuple[str, str, int, list[int] | None]] = [
        ("the current assignment", TOPIC, 0, [0]),
        ("cancels what does not move", TOPIC, 0, None),
        ("to an unknown broker", TOPIC, 0, [42]),
        ("no replicas", TOPIC, 0, []),
        ("twice to one broker", TOPIC, 0, [0, 0]),
        ("to broker -1", TOPIC, 0, [-1]),
        ("no such topic", "absent", 0, [0]),
        ("no such partition", TOPIC, 99, [0]),
        ("more replicas than brokers", TOPIC, 0, [0, 1]),
    ]
    script = []
    for version in (0, 1):
        for name, topic, partition, replicas in cases:
            assignment = {"PartitionIndex": partition, "Replicas": replicas}
            body = {"TimeoutMs": 5000, "Topics": [{"Name": topic, "Partitions": [assignment]}]}
            script.append(api_step("AlterPartitionReassignments", version, name, body))
    current = [{"PartitionIndex": 0, "Replicas": [0]}]
    same = {
        "Topics": [{"Name": TOPIC, "Partitions": current}],
        "AllowReplicationFactorChange": False,
    }
    script += [
        api_step(
            "AlterPartitionReassignments",
            1,
            "the same replication factor",
            {"TimeoutMs": 5000, **same},
        ),
        api_step("AlterPartitionReassignments", 1, "nothing"),
    ]
    script += [
        api_step("ListPartitionReassignments", 0, name, {"TimeoutMs": 5000, "Topics": topics})
        for name, topics in (
            ("all", None),
            ("none", []),
            ("one", [{"Name": TOPIC, "PartitionIndexes": [0]}]),
            ("no such topic", [{"Name": "absent", "PartitionIndexes": [0]}]),
            ("no such partition", [{"Name": TOPIC, "PartitionIndexes": [99]}]),
        )
    ]
    return script


def partitions() -> list[Step]:
    """Exercise DescribeTopicPartitions pagination."""
    both = [{"Name": "records"}, {"Name": "small"}]
    cases: list[tuple[str, Body]] = [
        ("two topics", {"Topics": both}),
        ("in the other order", {"Topics": both[::-1]}),
        ("a page of one", {"Topics": both, "ResponsePartitionLimit": 1}),
        ("the next page", {"Topics": both, "Cursor": cursor("records", 1)}),
        ("beyond the partitions", {"Topics": both, "Cursor": cursor("records", 99)}),
        ("from a topic that is not asked for", {"Topics": both, "Cursor": cursor("rest", 0)}),
        ("from partition -1", {"Topics": both, "Cursor": cursor("records", -1)}),
        ("a page of none", {"Topics": both, "ResponsePartitionLimit": 0}),
        ("a page of -1", {"Topics": both, "ResponsePartitionLimit": -1}),
        ("no such topic", {"Topics": [{"Name": "absent"}]}),
        ("a bad name", {"Topics": [{"Name": "no good!"}]}),
        ("an empty name", {"Topics": [{"Name": ""}]}),
        ("duplicates", {"Topics": [{"Name": "small"}] * 2}),
    ]
    return [
        api_step("DescribeTopicPartitions", 0, name, {"ResponsePartitionLimit": 100, **body})
        for name, body in cases
    ]


def cursor(topic: str, partition: int) -> Body:
    return {"TopicName": topic, "PartitionIndex": partition}


def features() -> list[Step]:
    """Build UpdateFeatures requests that change nothing."""
    script = []
    for version in range(3):
        for name, feature, level, upgrade_type in (
            ("an unknown feature", "odd.version", 1, UPGRADE),
            ("an unsupported level", "group.version", 99, UPGRADE),
            ("a level below 0", "group.version", -1, UPGRADE),
            ("no downgrade by an upgrade", "transaction.version", 0, UPGRADE),
            ("the level that it has", "transaction.version", 2, UPGRADE),
            ("an unknown kind of change", "transaction.version", 2, 9),
        ):
            if version == 0 and upgrade_type == 9:
                continue
            update: Body = {"Feature": feature, "MaxVersionLevel": level}
            if version:
                update["UpgradeType"] = upgrade_type
            body: Body = {"timeoutMs": 5000, "FeatureUpdates": [update]}
            if version:
                body["ValidateOnly"] = True
            script.append(api_step("UpdateFeatures", version, name, body))
        script.append(api_step("UpdateFeatures", version, "nothing", {"timeoutMs": 5000}))
    return script


def controllers() -> list[Step]:
    """Build quorum requests that leave the voters unchanged."""
    voter = {"VoterId": 42, "VoterDirectoryId": UNKNOWN_ID}
    listeners = [{"Name": "CONTROLLER", "Host": "127.0.0.1", "Port": 1}]
    other = {"ClusterId": "another cluster"}
    script = [
        api_step(
            "AddRaftVoter", v, name, {**voter, "TimeoutMs": 1000, "Listeners": listeners, **extra}
        )
        for v in (0, 1)
        for name, extra in (("an unknown node", {}), ("of another cluster", other))
    ]
    script += [
        api_step("RemoveRaftVoter", 0, name, {**voter, **extra})
        for name, extra in (("an unknown node", {}), ("of another cluster", other))
    ]
    script += [
        api_step("DescribeQuorum", v, name, quorum(topic, partition))
        for v in (0, 1, 2)
        for name, topic, partition in (
            ("of a topic", TOPIC, 0),
            ("partition 7 of the metadata", "__cluster_metadata", 7),
        )
    ]
    script.append(api_step("DescribeQuorum", 2, "nothing"))
    script += [
        api_step("UnregisterBroker", 0, "broker -1", {"BrokerId": -1}),
        *(
            api_step("UnregisterController", 0, name, {"ControllerId": node})
            for name, node in (("an unknown node", 42), ("node -1", -1), ("the active one", 0))
        ),
        *(
            api_step("ListConfigResources", 1, name, {"ResourceTypes": kinds})
            for name, kinds in (
                ("brokers", [4]),
                ("topics", [2]),
                ("groups", [32]),
                ("metrics", [16]),
                ("loggers", [8]),
                ("an unknown kind", [77]),
            )
        ),
    ]
    return script


BACKOFF, POLICY = "log.cleaner.backoff.ms", "log.cleanup.policy"


def broker_configs() -> list[Step]:
    """Exercise per-broker configs, which override cluster-wide defaults (KIP-226)."""
    broker = "0"
    changes: list[tuple[str, str, Body]] = [
        ("a broker", broker, change(BACKOFF, SET, "20000")),
        ("a broker: not a number", broker, change(BACKOFF, SET, "soon")),
        ("a broker: below the least", broker, change(BACKOFF, SET, "-1")),
        ("a broker: a null value", broker, change(BACKOFF, SET, None)),
        ("a broker: appends to a number", broker, change(BACKOFF, APPEND, "1")),
        ("a broker: an unknown key", broker, change("odd.key", SET, "1")),
        ("a broker: deletes an unknown key", broker, change("odd.key", DELETE, None)),
        ("a broker: a key of the file", broker, change("log.dirs", SET, "/nowhere")),
        ("a broker: a key of the whole cluster", broker, change("num.partitions", SET, "3")),
        ("a broker: replicas in sync", broker, change("min.insync.replicas", SET, "1")),
        ("a broker: deletes what is not set", broker, change("log.roll.ms", DELETE, None)),
        ("a broker: appends to a list", broker, change(POLICY, APPEND, "compact")),
        ("a broker: subtracts from a list", broker, change(POLICY, SUBTRACT, "delete")),
        ("a broker: twice", broker, {"Configs": change(BACKOFF, SET, "1")["Configs"] * 2}),
        ("a non-numeric broker", "x", change(BACKOFF, SET, "1")),
        ("all brokers", "", change(BACKOFF, SET, "10000")),
        ("all brokers: an unknown key", "", change("odd.key", SET, "1")),
        ("all brokers: not a number", "", change(BACKOFF, SET, "soon")),
    ]
    script = [
        alter(
            "IncrementalAlterConfigs",
            1,
            f"{name}, {mode}",
            resource_name,
            body,
            ValidateOnly=validate,
        )
        for name, resource_name, body in changes
        for mode, validate in (("validated", True), ("done", False))
    ]
    size = {"Configs": [{"Name": "message.max.bytes", "Value": "900000"}]}
    none: Body = {"Configs": []}
    script += [
        describe("of a broker", BROKER_RESOURCE, broker, BACKOFF, "20000"),
        describe("of all brokers", BROKER_RESOURCE, "", BACKOFF, "10000"),
        describe("of a broker, a list", BROKER_RESOURCE, broker, POLICY, "compact"),
        alter(
            "IncrementalAlterConfigs",
            1,
            "a broker override is deleted",
            broker,
            change(BACKOFF, DELETE, ""),
        ),
        describe("of a broker that inherits", BROKER_RESOURCE, broker, BACKOFF, "10000"),
        alter("AlterConfigs", 2, "replaces a broker's", broker, size),
        describe("of a broker, replaced", BROKER_RESOURCE, broker, POLICY, "delete"),
        describe("of a topic that inherits", TOPIC_RESOURCE, TOPIC, "max.message.bytes", "900000"),
        alter("AlterConfigs", 2, "a broker: an unknown key", broker, unknown_config()),
        alter("AlterConfigs", 2, "a broker: none", broker, none),
        alter(
            "IncrementalAlterConfigs",
            1,
            "all brokers, default deleted",
            "",
            change(BACKOFF, DELETE, ""),
        ),
        describe("of all brokers, none", BROKER_RESOURCE, "", BACKOFF, None),
        describe("of a topic, as before", TOPIC_RESOURCE, TOPIC, "max.message.bytes", "1048588"),
    ]
    return script


def unknown_config() -> Body:
    return {"Configs": [{"Name": "odd.key", "Value": "1"}]}


def alter(api: str, version: int, name: str, broker: str, body: Body, **extra: Any) -> Step:
    return api_step(
        api, version, name, {"Resources": [resource(BROKER_RESOURCE, broker, **body)], **extra}
    )


def describe(name: str, kind: int, resource_name: str, key: str, value: str | None) -> Step:
    """Describe a key and its synonyms, waiting until it has `value`."""

    def has_value(response: Body) -> bool:
        values = [entry["Value"] for entry in response["Results"][0]["Configs"]]
        return values == ([] if value is None else [value])

    body = {
        "Resources": [resource(kind, resource_name, ConfigurationKeys=[key])],
        "IncludeSynonyms": True,
    }
    return api_step("DescribeConfigs", 4, name, body, until=has_value)


def quorum(topic: str, partition: int) -> Any:
    return {"Topics": [{"TopicName": topic, "Partitions": [{"PartitionIndex": partition}]}]}


def steps() -> list[Step]:
    return [
        *log_dirs(),
        *elections(),
        *reassignments(),
        *partitions(),
        *features(),
        *controllers(),
        *broker_configs(),
    ]
