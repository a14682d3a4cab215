"""`headrace group seek` and `headrace group delete`."""

import re
from typing import Annotated, Any, NamedTuple

import typer

from headrace.cli.clients.kafka import Session, list_offsets
from headrace.cli.errors import FAILED, REJECTED, USAGE, CliError
from headrace.cli.options import (
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    GroupArgument,
    TimeoutOption,
)
from headrace.cli.output import dict_table, emit, escape
from headrace.readers.dates import parse_time_ms
from headrace.readers.units import InvalidValueError, parse_count
from headrace.words import counted


class _Target(NamedTuple):
    # "start", "end", "time", "offset" or "shift".
    kind: str
    value: int = 0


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
        ),
    ] = None,
    partitions: Annotated[
        list[int] | None,
        typer.Option("--partition", "-p", min=0, help="Seek only this partition. Can be repeated."),
    ] = None,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Reset the committed offsets of a group that has no members."""
    from headrace.cli.clients.kafka_admin import commit_offsets, committed_offsets

    target, session = _parse_target(to), Session(brokers, timeout)
    admin = session.admin()
    is_new = not _exists_without_members(session, group)
    current = session.call(lambda: committed_offsets(admin, group, request_timeout=timeout), group)
    if not topics and not current:
        raise CliError(f"group '{group}' has no committed offsets; set some with --topic", REJECTED)
    offsets = {}
    for topic in sorted(set(topics or (name for name, _ in current))):
        existing = session.topic_partitions(admin, topic)
        if missing := set(partitions or ()) - set(existing):
            raise CliError(f"{topic} has no partition {min(missing)}", REJECTED)
        selected = {n: current.get((topic, n)) for n in sorted(partitions or existing)}
        for number, offset in _resolve(session, topic, selected, target).items():
            offsets[topic, number] = offset
    if not offsets:
        raise CliError("the selected partitions have no committed offset to shift", REJECTED)
    if not dry_run:
        session.call(lambda: commit_offsets(admin, group, offsets, request_timeout=timeout), group)
    rows = [
        {"topic": key[0], "partition": key[1], "old_offset": current.get(key), "new_offset": offset}
        for key, offset in offsets.items()
    ]
    name = f"{'the new group ' if is_new else ''}{escape(group)}"
    heading = f"{'would set' if dry_run else 'set'} {counted(len(rows), 'offset')} of {name}"
    text = f"{heading}\n{dict_table(('TOPIC', 'PARTITION', 'OLD', 'NEW'), rows)}"
    emit(fmt, {"group": group, "partitions": rows, "dry_run": dry_run}, text)


def _parse_target(text: str) -> _Target:
    text = text.strip().replace("\N{MINUS SIGN}", "-")
    word = {"earliest": "start", "latest": "end"}.get(text.lower(), text.lower())
    if word in {"start", "end"}:
        return _Target(word)
    if match := re.fullmatch(r"([+-]?)([\d,_ ]+)", text):
        number = parse_count("--to", match[2])
        return _Target("shift" if match[1] else "offset", -number if match[1] == "-" else number)
    try:
        return _Target("time", max(0, parse_time_ms(text.removeprefix("@"))))
    except InvalidValueError as error:
        raise CliError(f"--to: expected start, end, an offset or a time: {error}", USAGE) from error


def _resolve(
    session: Session, topic: str, committed: dict[int, int | None], target: _Target
) -> dict[int, int]:
    """Return the target's offset in each partition of `committed`."""

    def look_up(position: Any) -> dict[int, int]:
        offsets = {}
        for number, offset in sorted(list_offsets(session, topic, [*committed], position).items()):
            if offset is None:
                raise CliError(f"{topic}/{number} is unavailable; nothing was changed", FAILED)
            offsets[number] = offset
        return offsets

    starts, ends = look_up("earliest"), look_up("latest")
    match target:
        case "time", time_ms:
            return {n: ends[n] if offset < 0 else offset for n, offset in look_up(time_ms).items()}
        case "shift", shift:
            shifted = {n: offset + shift for n, offset in committed.items() if offset is not None}
            return {n: min(max(offset, starts[n]), ends[n]) for n, offset in shifted.items()}
        case "offset", offset:
            # Clamping would turn a mistyped offset or a timestamp into skipping every record.
            if offset > (end := max(ends.values())):
                hint = "for a Unix time, write @MILLISECONDS"
                raise CliError(f"offset {offset} is past the end of {topic} ({end}); {hint}", USAGE)
            return {n: min(max(offset, starts[n]), ends[n]) for n in ends}
    return starts if target.kind == "start" else ends


def delete(
    group: GroupArgument,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Delete a consumer group that has no members, and its committed offsets."""
    from headrace.cli.clients.kafka_admin import result

    session = Session(brokers, timeout)
    admin = session.admin()
    if not _exists_without_members(session, group):
        raise CliError(
            f"consumer group '{group}' not found; list groups with: headrace group list", REJECTED
        )
    if not dry_run:
        session.call(
            lambda: result(admin.delete_consumer_groups([group], request_timeout=timeout)), group
        )
    text = f"{'would delete' if dry_run else 'deleted'} {escape(group)}"
    emit(fmt, {"deleted": [group], "dry_run": dry_run}, text)


def _exists_without_members(session: Session, group: str) -> bool:
    """Return whether a group exists. Raise CliError if it has members."""
    futures = session.call(
        lambda: session.admin().describe_consumer_groups([group], request_timeout=session.timeout_s)
    )
    description = session.call(futures[group].result, group)
    if description.members:
        members = counted(len(description.members), "member")
        raise CliError(f"group '{group}' has {members}; stop its consumers first", REJECTED)
    return bool(description.state.name != "DEAD")
