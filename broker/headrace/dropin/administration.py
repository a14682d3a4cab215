"""The Kafka tools for topics, groups, configuration and cluster information."""
# confluent_kafka.admin does not declare its exports.
# mypy: disable-error-code="attr-defined"

import re
from argparse import Namespace
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaException, TopicPartition, admin

from headrace.cli.clients import kafka_admin
from headrace.cli.clients.kafka_admin import result
from headrace.cli.errors import USAGE, CliError
from headrace.cli.output import escape, table
from headrace.cluster.topic_spec import CLUSTER_DEFAULT, TopicSpec
from headrace.dropin.client import TIMEOUT_S, Parser, assignments, connect, require
from headrace.words import split_list

SCRAM_ITERATIONS = 4096


def topics(parser: Parser, arguments: list[str]) -> None:
    parser.one_of("--list", "--create", "--describe", "--alter", "--delete")
    parser.flags("--if-not-exists", "--if-exists", "--exclude-internal")
    parser.add_argument("--topic", help="a name or, except with --create, a regular expression")
    parser.add_argument("--partitions", type=int)
    parser.add_argument("--replication-factor", type=int, default=CLUSTER_DEFAULT)
    parser.repeated("--config")
    options = parser.parse_args(arguments)
    if not (options.list or options.describe):
        require(options, "topic")
    if options.config and not options.create:
        parser.error("--config requires --create; use kafka-configs to change a topic")
    if options.alter and options.replication_factor != CLUSTER_DEFAULT:
        raise CliError("--alter cannot change the replication factor", USAGE)
    client = connect(options)
    if options.create:
        _create_topic(client, options)
        return
    matches = _matching(client, options.topic, may_be_empty=options.list or options.if_exists)
    for name, partitions in matches.items():
        if options.exclude_internal and name.startswith("__"):
            continue
        if options.list:
            print(name)
        elif options.describe:
            _describe_topic(client, name, partitions)
        elif options.alter:
            kafka_admin.set_partition_count(client, name, require(options, "partitions"))
        else:
            result(client.delete_topics([name]))


def _matching(client: Any, pattern: str | None, *, may_be_empty: bool = False) -> dict[str, Any]:
    """Return the partitions of each topic that matches a regular expression."""
    try:
        expression = re.compile(".*" if pattern is None else pattern.replace(",", "|"))
    except re.error as error:
        raise CliError(f"--topic {pattern}: invalid regular expression: {error}", USAGE) from error
    metadata = client.list_topics(timeout=TIMEOUT_S).topics
    names = sorted(filter(expression.fullmatch, metadata))
    if pattern is not None and not names and not may_be_empty:
        raise CliError(f"Topic '{pattern}' does not exist")
    return {name: metadata[name].partitions for name in names}


def _create_topic(client: Any, options: Namespace) -> None:
    partitions = CLUSTER_DEFAULT if options.partitions is None else options.partitions
    config = assignments("--config", options.config)
    spec = TopicSpec(options.topic, partitions, options.replication_factor, list(config.items()))
    try:
        result(kafka_admin.create_topics(client, [spec]))
    except KafkaException as error:
        if not (options.if_not_exists and error.args[0].name() == "TOPIC_ALREADY_EXISTS"):
            raise
    else:
        print(f"Created topic {options.topic}.")


def _describe_topic(client: Any, name: str, partitions: dict[int, Any]) -> None:
    print(
        f"Topic: {name}\tPartitionCount: {len(partitions)}"
        f"\tReplicationFactor: {len(partitions[0].replicas)}"
        f"\tConfigs: {','.join(_topic_configs(client, name))}"
    )
    for number, partition in sorted(partitions.items()):
        replicas, isr = (",".join(map(str, ids)) for ids in (partition.replicas, partition.isrs))
        print(
            f"\tTopic: {name}\tPartition: {number}\tLeader: {partition.leader}"
            f"\tReplicas: {replicas}\tIsr: {isr}"
        )


def _topic_configs(client: Any, topic: str, *, with_defaults: bool = False) -> list[str]:
    return [
        f"{entry['name']}={entry['value']}"
        for entry in kafka_admin.topic_config(client, topic)
        if with_defaults or entry["source"] == kafka_admin.TOPIC_SOURCE
    ]


def configs(parser: Parser, arguments: list[str]) -> None:
    parser.one_of("--describe", "--alter")
    parser.flags("--all")
    parser.add_argument("--entity-type", choices=["topics", "users"], default="topics")
    parser.add_argument("--entity-name", "--topic", required=True)
    parser.add_argument("--add-config", default="")
    parser.add_argument("--delete-config", default="")
    options = parser.parse_args(arguments)
    if options.alter != bool(options.add_config or options.delete_config):
        parser.error("use --alter together with --add-config or --delete-config")
    name = options.entity_name
    # Brackets enclose a value that contains commas.
    items = re.findall(r"(?:\[[^\]]*\]|[^,])+", options.add_config)
    added = {k.strip(): v.strip("[]") for k, v in assignments("--add-config", items).items()}
    client = connect(options)
    if options.entity_type == "users":
        if options.describe or options.delete_config:
            parser.error("users support only --add-config; see `headrace user --help`")
        for mechanism, value in added.items():
            _set_password(client, name, mechanism, assignments(mechanism, split_list(value)))
        print(f"Completed updating config for user {name}.")
    elif options.describe:
        lines = _topic_configs(client, name, with_defaults=options.all)
        scope = "All" if options.all else "Dynamic"
        print(f"{scope} configs for topic {name} are:", *lines, sep="\n  ")
    else:
        changes = dict.fromkeys(split_list(options.delete_config)) | added
        kafka_admin.alter_topic_config(client, name, changes)
        print(f"Completed updating config for topic {name}.")


def _set_password(client: Any, user: str, mechanism: str, fields: dict[str, str]) -> None:
    if mechanism not in {"SCRAM-SHA-256", "SCRAM-SHA-512"} or "password" not in fields:
        raise CliError("--add-config: expected SCRAM-SHA-256|512=[password=PASSWORD]", USAGE)
    credential = admin.ScramCredentialInfo(
        admin.ScramMechanism[mechanism.replace("-", "_")],
        int(fields.get("iterations", SCRAM_ITERATIONS)),
    )
    change = admin.UserScramCredentialUpsertion(user, credential, fields["password"].encode())
    result(client.alter_user_scram_credentials([change]))


def groups(parser: Parser, arguments: list[str]) -> None:
    parser.one_of("--list", "--describe", "--delete")
    parser.flags("--all-groups")
    parser.add_argument("--group", action="append")
    options = parser.parse_args(arguments)
    client = connect(options)
    existing = sorted(group.group_id for group in client.list_consumer_groups().result().valid)
    for group in existing if options.list or options.all_groups else require(options, "group"):
        if group not in existing:
            raise CliError(f"Consumer group '{group}' does not exist")
        if options.list:
            print(escape(group))
        elif options.delete:
            result(client.delete_consumer_groups([group]))
            print(f"Deletion of requested consumer groups ('{escape(group)}') was successful.")
        else:
            _describe_group(client, group)


def _describe_group(client: Any, group: str) -> None:
    rows = []
    for (topic, partition), offset in kafka_admin.committed_offsets(client, group).items():
        end = _offset(client, topic, partition, "latest")
        rows.append((group, topic, partition, offset, end, end - offset))
    headers = ("GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG")
    print(f"\n{table(headers, sorted(rows))}")


def _offset(client: Any, topic: str, partition: int, position: str) -> int:
    request = {TopicPartition(topic, partition): getattr(admin.OffsetSpec, position)()}
    return int(result(client.list_offsets(request)).offset)


def offsets(parser: Parser, arguments: list[str]) -> None:
    parser.add_argument("--topic")
    parser.add_argument("--time", choices=["latest", "-1", "earliest", "-2"], default="latest")
    options = parser.parse_args(arguments)
    position = "latest" if options.time in {"latest", "-1"} else "earliest"
    client = connect(options)
    for topic, partitions in _matching(client, options.topic).items():
        for number in sorted(partitions):
            print(f"{topic}:{number}:{_offset(client, topic, number, position)}")


def brokers(parser: Parser, arguments: list[str]) -> None:
    """List the brokers without their API versions, which is enough for health checks."""
    metadata = connect(parser.parse_args(arguments)).list_topics(timeout=TIMEOUT_S)
    for node_id, broker in sorted(metadata.brokers.items()):
        print(f"{broker.host}:{broker.port} (id: {node_id})")


def cluster(parser: Parser, arguments: list[str]) -> None:
    parser.add_argument("command", choices=["cluster-id"])
    parser.add_argument("--config", dest="command_config", type=Path)
    metadata = connect(parser.parse_args(arguments)).list_topics(timeout=TIMEOUT_S)
    print(f"Cluster ID: {metadata.cluster_id}")
