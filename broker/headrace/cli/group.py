"""`headrace group`: consumer groups."""

from typing import Annotated, Any

import typer

from headrace.cli.clients.kafka import Session, list_offsets
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import BrokersOption, Format, FormatOption, TimeoutOption, command_group
from headrace.cli.output import dict_table, emit, pairs

app = command_group("Inspect consumer groups.")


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
    group: Annotated[str, typer.Argument(metavar="GROUP", help="Consumer group ID.")],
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
    data: dict[str, Any] = {
        "group": group,
        "state": state,
        "coordinator": description.coordinator.id if description.coordinator else None,
        "assignor": description.partition_assignor or None,
        "members": members,
        "partitions": partitions,
        "total_lag": total_lag,
    }
    summary = pairs(
        [
            ("group", group),
            ("state", state),
            ("coordinator", data["coordinator"]),
            ("members", len(members)),
            ("total lag", total_lag),
        ]
    )
    headers = ("TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER")
    emit(fmt, data, f"{summary}\n\n{dict_table(headers, partitions)}" if partitions else summary)


def _partition_lag(
    session: Session, admin: Any, group: str, members: list[dict[str, Any]]
) -> list[dict[str, Any]]:
    """Return offsets and lag for every partition that is assigned or has a committed offset."""
    from confluent_kafka import ConsumerGroupTopicPartitions

    request = [ConsumerGroupTopicPartitions(group)]
    futures = session.call(
        lambda: admin.list_consumer_group_offsets(request, request_timeout=session.timeout_s)
    )
    committed: dict[tuple[str, int], int | None] = {
        (partition.topic, partition.partition): partition.offset if partition.offset >= 0 else None
        for partition in session.call(futures[group].result, group).topic_partitions
    }
    owners: dict[tuple[str, int], str] = {}
    for member in members:
        for partition in member["partitions"]:
            key = (partition["topic"], partition["partition"])
            owners[key] = member["member_id"]
            committed.setdefault(key, None)
    end_offsets: dict[tuple[str, int], int | None] = {}
    for topic in {topic for topic, _ in committed}:
        numbers = [number for name, number in committed if name == topic]
        for number, end in list_offsets(session, topic, numbers, "latest").items():
            end_offsets[topic, number] = end
    rows = []
    for topic, number in sorted(committed):
        offset, end = committed[topic, number], end_offsets.get((topic, number))
        lag = max(0, end - offset) if end is not None and offset is not None else None
        rows.append(
            {
                "topic": topic,
                "partition": number,
                "committed_offset": offset,
                "end_offset": end,
                "lag": lag,
                "member_id": owners.get((topic, number)),
            }
        )
    return rows
