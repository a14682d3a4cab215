"""`headrace topic`: create, list, describe and delete topics over the Kafka protocol."""

from typing import Annotated, Any

import typer

from headrace.cli.clients.kafka import Session, format_broker_error, list_offsets
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.options import BrokersOption, Format, FormatOption, TimeoutOption, command_group
from headrace.cli.output import emit, pairs, table
from headrace.cli.topic.consume import consume
from headrace.cli.topic.produce import produce
from headrace.cli.topic.trim import trim
from headrace.cluster.topic_spec import TopicSpec
from headrace.units import config_value

app = command_group("Manage topics; produce and consume records.")
app.command("produce")(produce)
app.command("consume")(consume)
app.command("trim")(trim)

# The configuration source of topic-level overrides.
TOPIC_SOURCE = "dynamic_topic"

TopicsArgument = Annotated[list[str], typer.Argument(metavar="TOPIC...", help="Topic names.")]


def parse_topic_configs(assignments: list[str]) -> dict[str, str]:
    """Parse assignments such as `retention.ms=7d`, converting units to plain numbers."""
    configs: dict[str, str] = {}
    for assignment in assignments:
        key, separator, value = assignment.partition("=")
        if not separator or not key:
            raise CliError(f"--topic-config {assignment}: expected KEY=VALUE", USAGE)
        configs[key.strip()] = config_value(key.strip(), value)
    return configs


@app.command("create")
def create(
    topics: TopicsArgument,
    partitions: Annotated[
        int,
        typer.Option(
            "--partitions", "-p", help="Partition count; -1 uses the cluster default.", min=-1
        ),
    ] = -1,
    replicas: Annotated[
        int,
        typer.Option(
            "--replicas", "-r", help="Replication factor; -1 uses the cluster default.", min=-1
        ),
    ] = -1,
    configs: Annotated[
        list[str] | None,
        typer.Option(
            "--topic-config",
            "-c",
            metavar="KEY=VALUE",
            help="Topic configuration, such as retention.ms=7d. Can be repeated.",
        ),
    ] = None,
    if_not_exists: Annotated[
        bool, typer.Option("--if-not-exists", help="Do not fail if a topic already exists.")
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Validate the request without creating anything.")
    ] = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Create topics."""
    from confluent_kafka import KafkaError, KafkaException

    session = Session(brokers, timeout)
    config = parse_topic_configs(configs or [])
    specs = [
        TopicSpec(name, partitions, replicas, list(config.items()))
        for name in dict.fromkeys(topics)
    ]
    futures = session.create_topics(specs, dry_run=dry_run)
    created: list[str] = []
    existed: list[str] = []
    failed: list[tuple[str, KafkaError]] = []
    for name, future in futures.items():
        try:
            future.result()
            created.append(name)
        except KafkaException as error:
            exists = error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS
            if exists and if_not_exists:
                existed.append(name)
            else:
                failed.append((name, error.args[0]))
    verb = "would create" if dry_run else "created"
    lines = [f"{verb} {name}" for name in created] + [f"{name} already exists" for name in existed]
    if created and config:
        lines.append("with " + ", ".join(f"{key}={value}" for key, value in config.items()))
    if lines or not failed:
        data = {"created": created, "existed": existed, "dry_run": dry_run, "configs": config}
        emit(fmt, data, "\n".join(lines))
    if len(failed) == 1:
        session.fail(failed[0][1], failed[0][0])
    if failed:
        raise CliError(
            "\n".join(f"{name}: {format_broker_error(error)}" for name, error in failed), REJECTED
        )


@app.command("list")
def list_(
    internal: Annotated[
        bool,
        typer.Option("--internal", "-i", help="Include internal topics (names starting with __)."),
    ] = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List topics with partition count and replication factor."""
    session = Session(brokers, timeout)
    metadata = session.call(lambda: session.admin().list_topics(timeout=timeout))
    topics = [
        {
            "name": name,
            "partitions": len(topic.partitions),
            "replicas": max((len(p.replicas) for p in topic.partitions.values()), default=0),
        }
        for name, topic in sorted(metadata.topics.items())
        if internal or not name.startswith("__")
    ]
    rows = [(entry["name"], entry["partitions"], entry["replicas"]) for entry in topics]
    emit(fmt, {"topics": topics}, table(("NAME", "PARTITIONS", "REPLICAS"), rows))


@app.command("describe")
def describe(
    topic: Annotated[str, typer.Argument(metavar="TOPIC", help="Topic name.")],
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show a topic's partitions, offsets and configuration."""
    session = Session(brokers, timeout)
    admin = session.admin()
    metadata = session.call(lambda: admin.list_topics(topic=topic, timeout=timeout))
    description = metadata.topics[topic]
    if description.error is not None:
        session.fail(description.error, topic)
    numbers = sorted(description.partitions)
    start_offsets = list_offsets(session, admin, topic, numbers, "earliest")
    end_offsets = list_offsets(session, admin, topic, numbers, "latest")
    partitions = [
        {
            "partition": number,
            "leader": description.partitions[number].leader,
            "replicas": list(description.partitions[number].replicas),
            "in_sync": list(description.partitions[number].isrs),
            "start_offset": start_offsets.get(number),
            "end_offset": end_offsets.get(number),
        }
        for number in numbers
    ]
    configs = _describe_configs(session, admin, topic, timeout)
    rows = [
        (
            p["partition"],
            p["leader"],
            p["replicas"],
            p["in_sync"],
            p["start_offset"],
            p["end_offset"],
        )
        for p in partitions
    ]
    headers = ("PARTITION", "LEADER", "REPLICAS", "IN-SYNC", "START", "END")
    ignored = _ignored_config_keys()
    overridden = [
        (c["name"], f"{c['value']} (no effect)" if c["name"] in ignored else c["value"])
        for c in configs
        if c["source"] == TOPIC_SOURCE
    ]
    text = table(headers, rows) + (f"\n\n{pairs(overridden)}" if overridden else "")
    emit(fmt, {"name": topic, "partitions": partitions, "configs": configs}, text)


def _ignored_config_keys() -> frozenset[str]:
    """Return the topic configuration keys that are accepted but have no effect."""
    try:
        from headrace import _engine
    except ImportError:
        return frozenset()
    return frozenset(_engine.WITHOUT_EFFECT)


def _describe_configs(session: Any, admin: Any, topic: str, timeout: float) -> list[dict[str, Any]]:
    from confluent_kafka.admin import (  # type: ignore[attr-defined]
        ConfigResource,
        ConfigSource,
    )

    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    futures = session.call(lambda: admin.describe_configs([resource], request_timeout=timeout))
    entries = session.call(next(iter(futures.values())).result, topic)
    return [
        {
            "name": name,
            "value": entry.value,
            "source": ConfigSource(entry.source).name.lower().removesuffix("_config"),
        }
        for name, entry in sorted(entries.items())
    ]


@app.command("delete")
def delete(
    topics: TopicsArgument,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Permanently delete topics and their records."""
    from confluent_kafka import KafkaException

    session = Session(brokers, timeout)
    futures = session.call(
        lambda: session.admin().delete_topics(
            list(dict.fromkeys(topics)), operation_timeout=timeout, request_timeout=timeout
        )
    )
    deleted: list[str] = []
    failed: list[tuple[str, KafkaException]] = []
    for name, future in futures.items():
        try:
            future.result()
            deleted.append(name)
        except KafkaException as error:
            failed.append((name, error))
    if deleted:
        emit(fmt, {"deleted": deleted}, "\n".join(f"deleted {name}" for name in deleted))
    if len(failed) == 1:
        session.fail(failed[0][1].args[0], failed[0][0])
    if failed:
        lines = [f"{name}: {format_broker_error(error.args[0])}" for name, error in failed]
        raise CliError("\n".join(lines), REJECTED)
