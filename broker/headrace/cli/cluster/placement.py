"""`headrace cluster replicate` and `elect-leaders`, which act on whole topics."""

from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.clients.kafka import Session
from headrace.cli.cluster.reassignments import warn_if_waiting
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.names import TopicArgument, topic_names
from headrace.cli.options import (
    AdminOption,
    BrokersOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
)
from headrace.cli.output import dict_table, emit, note, table
from headrace.words import counted


def replicate(
    topic: TopicArgument,
    factor: Annotated[int, typer.Argument(metavar="FACTOR", help="Replication factor.", min=1)],
    dry_run: DryRunOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Change a topic's replication factor, spreading its replicas across racks.

    Follow the progress with `headrace cluster reassignments`.
    """
    body = {"replication_factor": factor, "dry_run": dry_run}
    api = admin_client(admin, timeout)
    plan = api.put(f"/v1/topics/{quote(topic, safe='')}/replication_factor", body)
    rows = [(change["partition"], change["before"], change["replicas"]) for change in plan]
    heading = f"{'would reassign' if dry_run else 'reassigning'} {counted(len(rows), 'partition')}"
    shortfall = _shortfall(api, topic, factor, plan)
    text = "no partition can be changed now" if shortfall else "nothing to change"
    if rows:
        text = f"{heading}\n{table(('PARTITION', 'OLD', 'NEW'), rows)}"
    emit(fmt, {"name": topic, "partitions": plan, "dry_run": dry_run}, text)
    if shortfall:
        note(f"warning: {shortfall}")
    if plan and not dry_run:
        warn_if_waiting(api, topic, {change["partition"] for change in plan})


def _shortfall(api: AdminApi, topic: str, factor: int, plan: list[dict[str, Any]]) -> str | None:
    """Describe the partitions that the plan leaves with too few replicas, if there are any."""
    try:
        partitions = api.get(f"/v1/partitions/kafka/{quote(topic, safe='')}")
        health = api.get("/v1/cluster/health_overview")
    except CliError:
        # The plan has been applied, so the command has succeeded.
        return None
    counts = {partition["partition_id"]: len(partition["replicas"]) for partition in partitions}
    counts |= {change["partition"]: len(change["replicas"]) for change in plan}
    if not (short := sum(count < factor for count in counts.values())):
        return None
    causes = [f"node {node} is down" for node in health["nodes_down"]]
    causes += [f"node {node} is in maintenance mode" for node in health["nodes_in_maintenance"]]
    return (
        f"{counted(short, 'partition')} cannot get {factor} replicas while "
        f"{' and '.join(causes) or 'too few nodes are available'}; run the command again later"
    )


def elect_leaders(
    topics: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[TOPIC...]", help="Default: all topics.", autocompletion=topic_names
        ),
    ] = None,
    dry_run: DryRunOption = False,
    brokers: BrokersOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Move the leadership of each partition to its preferred replica, which is its first."""
    from headrace.cli.clients.remote import cli_error
    from headrace.cluster.transport import by_partition

    admin = Session(brokers, timeout).admin()
    moves = {
        tp: {
            **tp._asdict(),
            "old_leader": entry["leader_id"],
            "new_leader": entry["replica_nodes"][0],
        }
        for tp, entry in by_partition(admin.run(admin.kafka.topics(topics or None)))
        if entry["leader_id"] != entry["replica_nodes"][0]
    }
    failed = (
        admin.run(admin.topics.elect_preferred_leaders([*moves])) if moves and not dry_run else {}
    )
    rows = [moves[tp] for tp in sorted(moves) if tp not in failed]
    text = f"{'would elect' if dry_run else 'elected'} {counted(len(rows), 'leader')}"
    text += f"\n{dict_table(('TOPIC', 'PARTITION', 'OLD', 'NEW'), rows)}" if rows else ""
    emit(fmt, {"partitions": rows, "dry_run": dry_run}, text)
    if errors := [cli_error(error, f"{tp.topic}/{tp.partition}") for tp, error in failed.items()]:
        raise CliError("\n".join(map(str, errors)), REJECTED)
