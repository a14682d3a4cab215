"""`headrace topic`: create, list, describe and delete topics over the Kafka protocol."""

from typing import Annotated, Any

import typer

from headrace.cli.clients.kafka import Session, format_broker_error, list_offsets
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import (
    BrokersOption,
    Format,
    FormatOption,
    TimeoutOption,
    TopicArgument,
    TopicsArgument,
    command_group,
    split_assignment,
)
from headrace.cli.output import dict_table, emit, pairs
from headrace.cli.topic.alter import alter
from headrace.cli.topic.consume import consume
from headrace.cli.topic.produce import produce
from headrace.cli.topic.trim import trim
from headrace.cluster.topic_spec import TopicSpec
from headrace.readers.units import config_value

app = command_group("Manage topics; produce and consume records.")
app.command("produce")(produce)
app.command("consume")(consume)
app.command("trim")(trim)
app.command("alter")(alter)


def parse_topic_configs(assignments: list[str]) -> dict[str, str]:
    """Parse assignments such as `retention.ms=7d`, converting units to plain numbers."""
    configs = (split_assignment("--topic-config", assignment) for assignment in assignments)
    return {key.strip(): config_value(key.strip(), value) for key, value in configs}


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
    from confluent_kafka import KafkaError

    session = Session(brokers, timeout)
    config = parse_topic_configs(configs or [])
    specs = [
        TopicSpec(name, partitions, replicas, list(config.items()))
        for name in dict.fromkeys(topics)
    ]
    created, errors = _wait_for_topics(session.create_topics(specs, dry_run=dry_run))
    tolerated = {KafkaError.TOPIC_ALREADY_EXISTS} if if_not_exists else set()
    existed = [name for name, error in errors.items() if error.code() in tolerated]
    failed = {name: error for name, error in errors.items() if name not in existed}
    verb = "would create" if dry_run else "created"
    lines = [f"{verb} {name}" for name in created] + [f"{name} already exists" for name in existed]
    if created and config:
        lines.append("with " + ", ".join(f"{key}={value}" for key, value in config.items()))
    if lines or not failed:
        data = {"created": created, "existed": existed, "dry_run": dry_run, "configs": config}
        emit(fmt, data, "\n".join(lines))
    _raise_failures(session, failed)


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
    listing = {"topics": topics, "cluster_id": metadata.cluster_id}
    emit(fmt, listing, dict_table(("NAME", "PARTITIONS", "REPLICAS"), topics))


@app.command("describe")
def describe(
    topic: TopicArgument,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show a topic's partitions, offsets and configuration."""
    from headrace.cli.clients.kafka_admin import TOPIC_SOURCE, topic_config

    session = Session(brokers, timeout)
    admin = session.admin()
    metadata = session.topic_partitions(admin, topic)
    numbers = sorted(metadata)
    start_offsets = list_offsets(session, topic, numbers, "earliest")
    end_offsets = list_offsets(session, topic, numbers, "latest")
    partitions = [
        {
            "partition": number,
            "leader": metadata[number].leader,
            "replicas": list(metadata[number].replicas),
            "in_sync": list(metadata[number].isrs),
            "start_offset": start_offsets.get(number),
            "end_offset": end_offsets.get(number),
        }
        for number in numbers
    ]
    configs = session.call(lambda: topic_config(admin, topic, request_timeout=timeout), topic)
    headers = ("PARTITION", "LEADER", "REPLICAS", "IN-SYNC", "START", "END")
    ignored = _ignored_config_keys()
    overridden = [
        (c["name"], f"{c['value']} (no effect)" if c["name"] in ignored else c["value"])
        for c in configs
        if c["source"] == TOPIC_SOURCE
    ]
    text = dict_table(headers, partitions) + (f"\n\n{pairs(overridden)}" if overridden else "")
    emit(fmt, {"name": topic, "partitions": partitions, "configs": configs}, text)


def _ignored_config_keys() -> frozenset[str]:
    """Return the topic configuration keys that are accepted but have no effect."""
    try:
        from headrace import _engine
    except ImportError:
        return frozenset()
    return frozenset(_engine.WITHOUT_EFFECT)


@app.command("delete")
def delete(
    topics: TopicsArgument,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Permanently delete topics and their records."""
    session = Session(brokers, timeout)
    futures = session.call(
        lambda: session.admin().delete_topics(
            list(dict.fromkeys(topics)), operation_timeout=timeout, request_timeout=timeout
        )
    )
    deleted, failed = _wait_for_topics(futures)
    if deleted:
        emit(fmt, {"deleted": deleted}, "\n".join(f"deleted {name}" for name in deleted))
    _raise_failures(session, failed)


def _wait_for_topics(futures: dict[str, Any]) -> tuple[list[str], dict[str, Any]]:
    """Return the topics whose request succeeded, and the KafkaError of each other topic."""
    from confluent_kafka import KafkaException

    failed = {}
    for name, future in futures.items():
        try:
            future.result()
        except KafkaException as error:
            failed[name] = error.args[0]
    return [name for name in futures if name not in failed], failed


def _raise_failures(session: Session, failed: dict[str, Any]) -> None:
    if len(failed) == 1:
        ((name, error),) = failed.items()
        session.fail(error, name)
    if failed:
        lines = [f"{name}: {format_broker_error(error)}" for name, error in failed.items()]
        raise CliError("\n".join(lines), REJECTED)
