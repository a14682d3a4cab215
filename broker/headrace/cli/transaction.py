"""`headrace transaction`: find and abort open transactions."""

from typing import TYPE_CHECKING, Annotated, Any

import typer

from headrace.cli.clients.kafka import Session
from headrace.cli.errors import CliError
from headrace.cli.names import TopicArgument
from headrace.cli.options import (
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    PartitionsOption,
    TimeoutOption,
    command_group,
)
from headrace.cli.output import dict_table, emit, pairs, table
from headrace.cli.times import format_age
from headrace.readers.units import format_duration

if TYPE_CHECKING:
    from headrace.cluster.transactions import Transaction

app = command_group("Inspect and abort transactions.")


def _summary(transaction: "Transaction") -> dict[str, Any]:
    from headrace.cluster.transactions import OPEN_STATES

    is_open = transaction["transaction_state"] in OPEN_STATES
    return {
        "transactional_id": transaction["transactional_id"],
        "state": transaction["transaction_state"],
        "producer_id": transaction["producer_id"],
        "producer_epoch": transaction["producer_epoch"],
        "timeout_ms": transaction["transaction_timeout_ms"],
        "start_time_ms": transaction["transaction_start_time_ms"] if is_open else None,
        "partitions": [
            {"topic": topic["topic"], "partition": index}
            for topic in transaction["topics"]
            for index in sorted(topic["partitions"])
        ],
    }


def _details(summary: dict[str, Any]) -> str:
    return pairs(
        [
            ("transactional ID", summary["transactional_id"]),
            ("state", summary["state"]),
            ("producer", "{producer_id}, epoch {producer_epoch}".format_map(summary)),
            ("open for", format_age(summary["start_time_ms"])),
            ("timeout", format_duration(summary["timeout_ms"] / 1000)),
            ("partitions", ["{topic}/{partition}".format_map(tp) for tp in summary["partitions"]]),
        ]
    )


@app.command("list")
def list_(
    only_open: Annotated[bool, typer.Option("--open", help="Only open transactions.")] = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List transactional IDs, with the oldest open transaction first."""
    admin = Session(brokers, timeout).admin()
    transactions, unreachable = admin.run(admin.transactions.describe_all())
    summaries = [s for s in map(_summary, transactions) if s["start_time_ms"] or not only_open]
    summaries.sort(key=lambda s: (s["start_time_ms"] or float("inf"), s["transactional_id"]))
    rows = [
        (
            s["transactional_id"],
            s["state"],
            s["producer_id"],
            format_age(s["start_time_ms"]),
            len(s["partitions"]),
        )
        for s in summaries
    ]
    headers = ("TRANSACTIONAL ID", "STATE", "PRODUCER", "OPEN FOR", "PARTITIONS")
    emit(fmt, {"transactions": summaries}, table(headers, rows))
    if unreachable:
        raise CliError(f"the list is incomplete: node {unreachable[0]} did not respond")


@app.command("describe")
def describe(
    transactional_id: Annotated[str, typer.Argument(metavar="ID", help="Transactional ID.")],
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show the state and partitions of a transactional ID's latest transaction."""
    admin = Session(brokers, timeout).admin()
    summary = _summary(admin.run(admin.transactions.describe(transactional_id)))
    emit(fmt, summary, _details(summary))


@app.command("abort")
def abort(
    transactional_id: Annotated[str, typer.Argument(metavar="ID", help="Transactional ID.")],
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Abort an ongoing transaction. Its producer is fenced, and has to restart."""
    admin = Session(brokers, timeout).admin()
    summary = _summary(admin.run(admin.transactions.abort(transactional_id, validate_only=dry_run)))
    text = f"{'would abort' if dry_run else 'aborted'} this transaction\n{_details(summary)}"
    emit(fmt, {"aborted": summary, "dry_run": dry_run}, text)


@app.command("producers")
def producers(
    topic: TopicArgument,
    partitions: PartitionsOption = None,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 10,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List a topic's idempotent producers, and where their open transactions start."""
    admin = Session(brokers, timeout).admin()
    entries: list[dict[str, Any]] = [
        {
            "partition": index,
            "producer_id": state["producer_id"],
            "producer_epoch": state["producer_epoch"],
            "last_timestamp_ms": state["last_timestamp"],
            "start_offset": offset if (offset := state["current_txn_start_offset"]) >= 0 else None,
        }
        for index, states in admin.run(
            admin.transactions.producers(topic, partitions or [])
        ).items()
        for state in states
    ]
    rows = [
        entry | {"last_timestamp_ms": format_age(entry["last_timestamp_ms"])} for entry in entries
    ]
    headers = ("PARTITION", "PRODUCER", "EPOCH", "IDLE FOR", "TRANSACTION START")
    emit(fmt, {"name": topic, "producers": entries}, dict_table(headers, rows))


@app.command("abort-hanging")
def abort_hanging(
    topic: TopicArgument,
    partition: Annotated[int, typer.Option("--partition", "-p", min=0, help="Partition number.")],
    start_offset: Annotated[
        int,
        typer.Option(min=0, metavar="OFFSET", help="As shown by `headrace transaction producers`."),
    ],
    force: Annotated[
        bool, typer.Option("--force", help="Abort even if no coordinator lists the producer.")
    ] = False,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Abort a transaction that is open in one partition, but not at its coordinator.

    This hides its records in that partition, even if it was committed.
    """
    from headrace.cluster.transport import TopicPartition

    admin, tp = Session(brokers, timeout).admin(), TopicPartition(topic, partition)
    state = admin.run(
        admin.transactions.abort_hanging(tp, start_offset, force=force, validate_only=dry_run)
    )
    data = {**tp._asdict(), "start_offset": start_offset, "producer_id": state["producer_id"]}
    text = f"the transaction of producer {state['producer_id']} in {topic}/{partition}"
    emit(fmt, data | {"dry_run": dry_run}, f"{'would abort' if dry_run else 'aborted'} {text}")
