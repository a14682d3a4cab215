"""`headrace group`: consumer groups."""

import textwrap
import time
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import quote

from headrace.cli.clients.admin import admin_client
from headrace.cli.clients.kafka import Session
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.group_changes import delete, seek
from headrace.cli.options import (
    AdminOption,
    BrokersOption,
    Format,
    FormatOption,
    GroupArgument,
    TimeoutOption,
    command_group,
    seconds_option,
)
from headrace.cli.output import dict_table, emit, escape, note, pairs, table
from headrace.readers.units import format_duration
from headrace.words import plural

if TYPE_CHECKING:
    from headrace.cluster.kafka import TopicPartition

POLL_INTERVAL_S = 2
LINE_WIDTH = 100

app = command_group("Inspect, reset and delete consumer groups.")


@app.command("list")
def list_(
    brokers: BrokersOption = None, timeout: TimeoutOption = 10, fmt: FormatOption = Format.TEXT
) -> None:
    """List consumer groups and their states."""
    session = Session(brokers, timeout)
    future = session.call(lambda: session.admin().list_consumer_groups(request_timeout=timeout))
    listing = session.call(future.result)
    if listing.errors:
        session.fail(listing.errors[0])
    groups = [
        {"group": entry.group_id, "state": entry.state.name.lower()}
        for entry in sorted(listing.valid, key=lambda entry: entry.group_id)
    ]
    emit(fmt, {"groups": groups}, dict_table(("GROUP", "STATE"), groups))


@app.command("describe")
def describe(
    group: GroupArgument,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show a group's state, members, committed offsets and lag."""
    session = Session(brokers, timeout)
    admin = session.admin()
    futures = session.call(lambda: admin.describe_consumer_groups([group], request_timeout=timeout))
    description = session.call(futures[group].result, group)
    members = [
        {
            "member_id": member.member_id,
            "client_id": member.client_id,
            "host": member.host,
            "partitions": [
                {"topic": partition.topic, "partition": partition.partition}
                for partition in (member.assignment.topic_partitions if member.assignment else [])
            ],
        }
        for member in description.members
    ]
    partitions = _partition_lag(session, admin, group, members)
    state = description.state.name.lower()
    if state == "dead" and not partitions:
        raise CliError(
            f"consumer group '{group}' not found; list groups with: headrace group list", REJECTED
        )
    total_lag = sum(entry["lag"] or 0 for entry in partitions)
    unknown = sum(entry["end_offset"] is None for entry in partitions)
    caveat = (
        f" (unknown on {unknown} unavailable {plural('partition', unknown)})" if unknown else ""
    )
    data: dict[str, Any] = {
        "group": group,
        "state": state,
        "coordinator": description.coordinator.id if description.coordinator else None,
        "assignor": description.partition_assignor or None,
        "members": members,
        "partitions": partitions,
        "total_lag": total_lag,
        "unknown_partitions": unknown,
    }
    summary = pairs(
        [
            ("group", group),
            ("state", state),
            ("coordinator", data["coordinator"]),
            ("members", len(members)),
            ("total lag", f"{total_lag}{caveat}"),
        ]
    )
    emit(fmt, data, f"{summary}\n\n{_lag_table(partitions)}" if partitions else summary)


@app.command("diagnose")
def diagnose(
    group: GroupArgument,
    wait: Annotated[
        float,
        seconds_option(
            "--wait",
            "How long to wait for evidence if the group has only just started to lag.",
            0,
            3600,
        ),
    ] = 25,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Rank the likely causes of a group's lag, with evidence and a next step."""
    api, path = admin_client(admin, timeout), f"/v1/groups/{quote(group, safe='')}/diagnosis"
    deadline = time.monotonic() + wait
    diagnosis = api.get(path)

    def is_pending() -> bool:
        is_open = diagnosis["is_preliminary"] and not diagnosis["causes"]
        return bool(is_open) and time.monotonic() < deadline

    if is_pending():
        note(f"measuring the group's progress for up to {wait:g} s")
    while is_pending():
        time.sleep(POLL_INTERVAL_S)
        diagnosis = api.get(path)
    lines = [_wrap(diagnosis["summary"], "")]
    for rank, cause in enumerate(diagnosis["causes"], 1):
        lines += ["", f"{rank}. {cause['title']}"]
        lines += [_wrap(line, "   - ") for line in cause["evidence"]]
        lines.append(_wrap(cause["next_step"], "   Next step: "))
    emit(fmt, diagnosis, "\n".join(lines))


app.command("seek")(seek)
app.command("delete")(delete)


def _wrap(text: str, prefix: str) -> str:
    return textwrap.fill(
        escape(text),
        LINE_WIDTH,
        initial_indent=prefix,
        subsequent_indent=" " * len(prefix),
        break_long_words=False,
        break_on_hyphens=False,
    )


def _lag_table(partitions: list[dict[str, Any]]) -> str:
    rows = [
        [
            *(entry[key] for key in ("topic", "partition", "committed_offset", "end_offset")),
            "unknown" if entry["end_offset"] is None else entry["lag"],
            entry["member_id"],
            format_duration(entry["lag_seconds"]) if entry["lag_seconds"] else None,
        ]
        for entry in partitions
    ]
    return table(("TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER", "AGE"), rows)


def _partition_lag(
    session: Session, admin: Any, group: str, members: list[dict[str, Any]]
) -> list[dict[str, Any]]:
    """Return offsets and lag for every partition that is assigned or has a committed offset."""
    from headrace.cli.clients.kafka_admin import committed_offsets
    from headrace.cluster.kafka import EARLIEST, LATEST, TopicPartition
    from headrace.cluster.lag import lag_queries, partition_lags

    offsets = session.call(
        lambda: committed_offsets(admin, group, request_timeout=session.timeout_s), group
    )
    committed = {TopicPartition(*tp): offset for tp, offset in offsets.items()}
    owners = {
        TopicPartition(**partition): member["member_id"]
        for member in members
        for partition in member["partitions"]
    }
    partitions = sorted({*committed, *owners})
    leaders = _leaders(session, partitions)
    earliest = _list_offsets(session, leaders, [(tp, EARLIEST) for tp in leaders])
    starts = {tp: offset for (tp, _), (offset, _) in earliest.items()}
    latest = _list_offsets(session, leaders, [(tp, LATEST) for tp in starts])
    ends = {tp: offset for (tp, _), (offset, _) in latest.items()}
    responses = _list_offsets(session, leaders, lag_queries(committed, ends))
    lags = {lag.tp: lag for lag in partition_lags(committed, starts, ends, responses)}
    rows = []
    for tp in partitions:
        lag = lags.get(tp)
        seconds = lag.seconds if lag else None
        rows.append(
            {
                "topic": tp.topic,
                "partition": tp.partition,
                "committed_offset": committed.get(tp),
                "end_offset": lag.end if lag else ends.get(tp),
                "lag": lag.lag if lag else None,
                "member_id": owners.get(tp),
                "lag_seconds": seconds and round(seconds, 3),
            }
        )
    return rows


def _leaders(session: Session, partitions: "list[TopicPartition]") -> "dict[TopicPartition, int]":
    """Return the leaders of those partitions that have one."""
    admin = session.admin()
    topics = session.call(
        lambda: {
            name: admin.list_topics(name, timeout=session.timeout_s).topics[name].partitions
            for name in {tp.topic for tp in partitions}
        }
    )
    return {
        tp: metadata.leader
        for tp in partitions
        if (metadata := topics[tp.topic].get(tp.partition)) and metadata.leader >= 0
    }


def _list_offsets(
    session: Session,
    leaders: "dict[TopicPartition, int]",
    queries: "list[tuple[TopicPartition, int]]",
) -> "dict[tuple[TopicPartition, int], tuple[int, int]]":
    """Return the offset and timestamp for each (partition, timestamp), omitting failures."""
    from confluent_kafka import TopicPartition as Partition
    from confluent_kafka.admin import OffsetSpec  # type: ignore[attr-defined]

    futures: dict[tuple[str, int], Any] = {}
    # librdkafka fails a whole call if one of its leaders is unreachable.
    for leader in {leaders[tp] for tp, _ in queries}:
        request = {
            Partition(*tp): OffsetSpec.for_timestamp(timestamp)
            for tp, timestamp in queries
            if leaders[tp] == leader
        }
        sent = session.admin().list_offsets(request, request_timeout=session.timeout_s)
        futures |= {(key.topic, key.partition): future for key, future in sent.items()}
    return {
        (tp, timestamp): (futures[tp].result().offset, futures[tp].result().timestamp)
        for tp, timestamp in queries
        if futures[tp].exception() is None
    }
