"""`headrace topic`: create, list, describe and delete topics over the Kafka protocol."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from headrace.cli import overrides
from headrace.cli.clients.kafka import Session
from headrace.cli.errors import CliError
from headrace.cli.names import TopicArgument, TopicsArgument
from headrace.cli.options import (
    AllowInternalOption,
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
    command_group,
    split_assignment,
)
from headrace.cli.output import dict_table, dry_run_field, emit, note, pairs, table
from headrace.cli.storage.restore import restore_topic
from headrace.cli.topic.alter import alter
from headrace.cli.topic.consume import consume
from headrace.cli.topic.copy import copy, redrive
from headrace.cli.topic.produce import produce
from headrace.cli.topic.trim import trim
from headrace.cluster.internal_topics import is_internal
from headrace.cluster.topic_spec import TopicSpec
from headrace.readers.units import config_value, format_size

if TYPE_CHECKING:
    from headrace.cluster.errors import RequestError

CONCURRENT_REQUESTS = 8

app = command_group("Manage topics; produce and consume records.")
app.command("produce")(produce)
app.command("consume")(consume)
app.command("copy")(copy)
app.command("redrive")(redrive)
app.command("trim")(trim)
app.command("alter")(alter)
app.command("restore")(restore_topic)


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
    admin = Session(brokers, timeout).admin()
    config = parse_topic_configs(configs or [])

    async def create_topic(name: str) -> None:
        spec = TopicSpec(name, partitions, replicas, list(config.items()))
        await admin.topics.create(spec, validate_only=dry_run, timeout_ms=int(timeout * 1000))

    created, errors = admin.run(_for_each(topics, create_topic))
    tolerated = {"TOPIC_ALREADY_EXISTS"} if if_not_exists else set()
    existed = [name for name, error in errors.items() if getattr(error, "name", "") in tolerated]
    failed = {name: error for name, error in errors.items() if name not in existed}
    verb = "would create" if dry_run else "created"
    lines = [f"{verb} {name}" for name in created] + [f"{name} already exists" for name in existed]
    if created and config:
        lines.append("with " + ", ".join(f"{key}={value}" for key, value in config.items()))
    if lines or not failed:
        data = {"created": created, "existed": existed, "dry_run": dry_run, "configs": config}
        emit(fmt, data, "\n".join(lines))
    _raise_failures(failed)


@app.command("list")
def list_(
    internal: Annotated[
        bool,
        typer.Option("--internal", "-i", help="Include internal topics, such as _schemas."),
    ] = False,
    size: Annotated[
        bool, typer.Option("--size", help="Add the disk space that all replicas use.")
    ] = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List topics with partition count and replication factor."""
    admin = Session(brokers, timeout).admin()
    metadata = admin.run(admin.kafka.metadata())
    replicas = {
        topic["name"]: [len(partition["replica_nodes"]) for partition in topic["partitions"]]
        for topic in metadata["topics"]
        if internal or not is_internal(topic["name"])
    }
    topics: list[dict[str, Any]] = [
        {"name": name, "partitions": len(counts), "replicas": max(counts, default=0)}
        for name, counts in sorted(replicas.items())
    ]
    for name, counts in sorted(replicas.items()):
        if len(set(counts)) > 1:
            note(f"warning: the partitions of {name} have {min(counts)} to {max(counts)} replicas")
    headers, rows = ["NAME", "PARTITIONS", "REPLICAS"], [list(topic.values()) for topic in topics]
    if size:
        sizes, unreachable = admin.run(admin.topics.sizes([topic["name"] for topic in topics]))
        for node in unreachable:
            note(f"warning: the sizes exclude node {node}, which did not respond")
        headers.append("SIZE")
        for topic, row in zip(topics, rows, strict=True):
            topic["size_bytes"] = sizes[topic["name"]]
            row.append(format_size(topic["size_bytes"]))
    emit(fmt, {"topics": topics, "cluster_id": metadata["cluster_id"]}, table(headers, rows))


@app.command("describe")
def describe(
    topic: TopicArgument,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show a topic's partitions, offsets and configuration."""
    from headrace._engine import WITHOUT_EFFECT
    from headrace.cluster.configs import ResourceType
    from headrace.cluster.transport import by_partition

    admin = Session(brokers, timeout).admin()
    metadata = dict(by_partition([admin.run(admin.kafka.topic(topic))]))
    starts, ends = admin.run(admin.kafka.available_bounds(metadata))
    partitions = [
        {
            "partition": tp.partition,
            "leader": entry["leader_id"],
            "replicas": entry["replica_nodes"],
            "in_sync": entry["isr_nodes"],
            "start_offset": starts.get(tp),
            "end_offset": ends.get(tp),
        }
        for tp, entry in sorted(metadata.items())
    ]
    configs = overrides.with_sources(admin.run(admin.configs.describe(ResourceType.TOPIC, topic)))
    headers = ("PARTITION", "LEADER", "REPLICAS", "IN-SYNC", "START", "END")
    overridden = [
        (c["name"], f"{c['value']} (no effect)" if c["name"] in WITHOUT_EFFECT else c["value"])
        for c in configs
        if c["source"] == "dynamic_topic"
    ]
    text = dict_table(headers, partitions) + (f"\n\n{pairs(overridden)}" if overridden else "")
    emit(fmt, {"name": topic, "partitions": partitions, "configs": configs}, text)


@app.command("delete")
def delete(
    topics: TopicsArgument,
    dry_run: DryRunOption = False,
    allow_internal: AllowInternalOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Permanently delete topics and their records."""
    admin = Session(brokers, timeout).admin()

    async def delete_topic(name: str) -> None:
        await admin.topics.delete(
            name,
            validate_only=dry_run,
            timeout_ms=int(timeout * 1000),
            allow_internal=allow_internal,
        )

    deleted, failed = admin.run(_for_each(topics, delete_topic))
    if deleted:
        lines = (f"{'would delete' if dry_run else 'deleted'} {name}" for name in deleted)
        emit(fmt, {"deleted": deleted} | dry_run_field(dry_run), "\n".join(lines))
    _raise_failures(failed)


async def _for_each(
    topics: list[str], action: Callable[[str], Awaitable[object]]
) -> "tuple[list[str], dict[str, RequestError]]":
    """Return the topics whose request succeeded, and the error of each other topic."""
    import asyncio

    from headrace.cluster.errors import RequestError

    names, slots = list(dict.fromkeys(topics)), asyncio.Semaphore(CONCURRENT_REQUESTS)

    async def attempt(name: str) -> RequestError | None:
        try:
            async with slots:
                await action(name)
        except RequestError as error:
            return error
        return None

    errors = await asyncio.gather(*map(attempt, names))
    failed = {name: error for name, error in zip(names, errors, strict=True) if error}
    return [name for name in names if name not in failed], failed


def _raise_failures(failed: "dict[str, RequestError]") -> None:
    from headrace.cli.clients.remote import cli_error

    if errors := [cli_error(error, name) for name, error in failed.items()]:
        raise CliError("\n".join(map(str, errors)), max(error.exit_status for error in errors))
