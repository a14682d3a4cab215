"""The `headrace group` commands that change a group."""

from typing import TYPE_CHECKING, Annotated

import typer

from headrace.cli import overrides
from headrace.cli.clients.kafka import Session
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.names import GroupArgument, topic_names
from headrace.cli.options import (
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    PartitionsOption,
    TimeoutOption,
)
from headrace.cli.output import dict_table, emit, escape
from headrace.readers.units import InvalidValueError
from headrace.words import counted

if TYPE_CHECKING:
    from headrace.cli.clients.remote import RemoteAdmin
    from headrace.cluster.groups import GroupDescription


def existing_group(admin: "RemoteAdmin", group: str) -> "GroupDescription":
    if (description := admin.run(admin.groups.find(group))) is None:
        raise CliError(
            f"consumer group '{group}' not found; list groups with: headrace group list", REJECTED
        )
    return description


def seek(
    group: GroupArgument,
    to: Annotated[
        str,
        typer.Option(
            metavar="start|end|TIME|OFFSET|+N|-N",
            help="The new position. TIME is a date such as 2026-01-31T14:00, in UTC unless it has "
            "an offset, or @ and Unix milliseconds. +N and -N shift the committed offsets.",
        ),
    ],
    topics: Annotated[
        list[str] | None,
        typer.Option(
            "--topic",
            "-t",
            help="Seek in this topic. Can be repeated. Default: those with committed offsets.",
            autocompletion=topic_names,
        ),
    ] = None,
    partitions: PartitionsOption = None,
    share: Annotated[
        bool, typer.Option("--share", help="If the group does not exist, create a share group.")
    ] = False,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Reset the offsets of a consumer, streams or share group that has no members."""
    from headrace.cli.positions import parse_target
    from headrace.cluster.groups import GroupDescription

    target, admin = parse_target("--to", to), Session(brokers, timeout).admin()
    existing = admin.run(admin.groups.find(group))
    description = existing or GroupDescription(
        group, "Dead", "share" if share else "classic", "", []
    )
    if share and description.type != "share":
        raise CliError(f"'{group}' is a {description.type} group, not a share group", REJECTED)
    current = admin.run(admin.offsets.current(existing)) if existing else {}
    if not topics and not current and not description.members:
        raise CliError(f"group '{group}' has no committed offsets; set some with --topic", REJECTED)
    selected = [
        tp
        for topic in sorted(set(topics or (tp.topic for tp in current)))
        for tp in admin.run(admin.topics.partitions(topic, partitions or ()))
    ]
    try:
        offsets = admin.run(admin.offsets.resolve(target, selected, current))
    except InvalidValueError as error:
        raise CliError(f"{error}; for a Unix time, write @MILLISECONDS", USAGE) from None
    admin.run(admin.offsets.reset(description, offsets, validate_only=dry_run or not offsets))
    if not offsets:
        raise CliError("the selected partitions have no committed offset to shift", REJECTED)
    rows = [
        {"topic": key[0], "partition": key[1], "old_offset": current.get(key), "new_offset": offset}
        for key, offset in offsets.items()
    ]
    name = f"{'' if existing else 'the new group '}{escape(group)}"
    heading = f"{'would set' if dry_run else 'set'} {counted(len(rows), 'offset')} of {name}"
    text = f"{heading}\n{dict_table(('TOPIC', 'PARTITION', 'OLD', 'NEW'), rows)}"
    emit(fmt, {"group": group, "partitions": rows, "dry_run": dry_run}, text)


def delete(
    group: GroupArgument,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete a group that has no members, and its offsets."""
    admin = Session(brokers, timeout).admin()
    admin.run(admin.groups.delete(existing_group(admin, group), validate_only=dry_run))
    text = f"{'would delete' if dry_run else 'deleted'} {escape(group)}"
    emit(fmt, {"deleted": [group], "dry_run": dry_run}, text)


def delete_offsets(
    group: GroupArgument,
    topics: Annotated[
        list[str],
        typer.Option(
            "--topic", "-t", help="Topic name. Can be repeated.", autocompletion=topic_names
        ),
    ],
    partitions: PartitionsOption = None,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete a group's offsets in topics that it no longer reads."""
    admin = Session(brokers, timeout).admin()
    description = existing_group(admin, group)
    offsets = admin.run(
        admin.offsets.delete(description, topics, partitions or (), validate_only=dry_run)
    )
    rows = [{**tp._asdict(), "offset": offset} for tp, offset in offsets.items()]
    heading = f"{'would delete' if dry_run else 'deleted'} {counted(len(rows), 'offset')}"
    text = f"{heading} of {escape(group)}\n{dict_table(('TOPIC', 'PARTITION', 'OFFSET'), rows)}"
    emit(fmt, {"group": group, "partitions": rows, "dry_run": dry_run}, text)


def config(
    group: GroupArgument,
    assignments: overrides.SetOption = None,
    unset: overrides.UnsetOption = None,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show or change a group's configuration. The group need not exist yet."""
    from headrace.cluster.configs import ResourceType, set_or_delete

    values, admin = overrides.parse(assignments, unset), Session(brokers, timeout).admin()
    current = overrides.with_sources(admin.run(admin.configs.describe(ResourceType.GROUP, group)))
    if not values:
        overrides.show(fmt, group, current)
        return
    changes = overrides.changes("group", current, values)
    admin.run(
        admin.configs.alter(ResourceType.GROUP, group, set_or_delete(values), validate_only=dry_run)
    )
    overrides.report(fmt, group, changes, dry_run=dry_run)
