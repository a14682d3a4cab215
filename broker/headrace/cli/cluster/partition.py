"""`headrace partition`: forced recovery of offline partitions, and lost records."""

from datetime import UTC, datetime
from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import admin_client
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption, command_group
from headrace.cli.output import emit, table
from headrace.words import describe_loss

app = command_group("Recover offline partitions, and acknowledge lost records.")
CONTROLLER = "headrace/controller"
CONTROLLER_NOTE = (
    "Recover the leaderless partitions next, and then decommission the lost nodes.\n"
    "Time-based retention can pause while a majority of the nodes is down."
)
PARTITION_NOTE = (
    "Only running nodes get a replica. Restore the others with: headrace cluster reassign\n"
    "If read_committed consumers stall, see: headrace transaction abort-hanging --help"
)
TopicArgument = Annotated[
    str,
    typer.Argument(
        metavar="TOPIC", help="Topic name, or headrace/controller for the cluster metadata."
    ),
]
PartitionArgument = Annotated[
    int | None,
    typer.Argument(
        metavar="PARTITION", help="Partition number. Not needed for headrace/controller.", min=0
    ),
]


@app.command("recover")
def recover(
    topic: TopicArgument,
    number: PartitionArgument = None,
    source: Annotated[
        int | None,
        typer.Option(
            "--from",
            metavar="NODE",
            help="ID of the node whose replica to recover from. If omitted, nothing is changed.",
            min=0,
        ),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 600,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Inspect an offline partition or force its recovery.

    Use this when a majority of the replicas is permanently lost or all replicas are damaged.
    Recovery keeps one replica. Records that exist only on other nodes are discarded, even if those
    nodes return.
    """
    name, number = _parse_partition("recover", topic, number)
    api = admin_client(admin, timeout)
    path = f"/v1/partitions/{quote(name)}/{number}"
    if source is None:
        status = api.get(f"{path}/copies")
        has_controller = (
            name == CONTROLLER
            or status["leader_id"] is not None
            or api.get("/v1/cluster/health_overview")["controller_id"] is not None
        )
        emit(fmt, status, _preview(status, name, number, has_controller=has_controller))
        return
    recovery = api.post(f"{path}/recover?source={source}")
    replicas = ", ".join(map(str, recovery["replicas"]))
    text = f"node {recovery['leader_id']} is the leader; replicas: {replicas}"
    text = f"{CONTROLLER_NOTE if name == CONTROLLER else PARTITION_NOTE}\n\n{text}"
    emit(fmt, recovery, f"{_replica_table([recovery['copy']])}\n\n{text}")


@app.command("acknowledge-loss")
def acknowledge_loss(
    topic: TopicArgument,
    number: PartitionArgument = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Stop reporting a partition's lost offsets in the cluster's health.

    Records are lost only if no replica has an intact copy. This command does not restore them.
    """
    name, number = _parse_partition("acknowledge-loss", topic, number)
    path = f"/v1/partitions/{quote(name)}/{number}/acknowledge_loss"
    losses = admin_client(admin, timeout).post(path)
    lines = [f"acknowledged: {describe_loss(loss['partition'], loss['ranges'])}" for loss in losses]
    emit(fmt, losses, "\n".join(lines) or f"no running node reports a loss in {name}/{number}")


def _parse_partition(command: str, argument: str, number: int | None) -> tuple[str, int]:
    """Return the admin API name and number of a partition, such as `("kafka/flights", 0)`.

    Also accept the form `kafka/flights/0`, which `headrace cluster health` prints.
    """
    name, slash, suffix = argument.rpartition("/")
    if number is None and slash and suffix.isdecimal():
        number = int(suffix)
    else:
        name = argument
    if name == CONTROLLER:
        return name, number or 0
    topic = name.removeprefix("kafka/")
    if not topic or "/" in topic:
        raise CliError(
            f"invalid topic '{argument}': expected TOPIC PARTITION or {CONTROLLER}", USAGE
        )
    if number is None:
        raise CliError(
            f"missing partition number; for example: headrace partition {command} {topic} 0", USAGE
        )
    return f"kafka/{topic}", number


def _preview(status: dict[str, Any], name: str, number: int, *, has_controller: bool) -> str:
    replicas = _replica_table(status["copies"], recommends=status["leader_id"] is None)
    if status["leader_id"] is not None:
        return (
            f"{replicas}\n\nnode {status['leader_id']} is the leader; there is nothing to recover"
        )
    if not has_controller:
        return (
            f"{replicas}\n\nThe partition has no leader and the cluster has no controller. Recover "
            f"the controller first:\n  headrace partition recover {CONTROLLER}"
        )
    advice = "If the missing replicas are permanently lost, recover from a remaining one:"
    if not any(replica["error"] for replica in status["copies"]):
        advice = "If it stays offline and LOST no longer falls, recover from one replica:"
    arguments = name if name == CONTROLLER else f"{name.removeprefix('kafka/')} {number}"
    command = f"headrace partition recover {arguments} --from NODE"
    text = f"{replicas}\n\nThe partition has no leader. {advice}\n  {command}"
    if any(replica.get("is_recommended") and replica["missing"] for replica in status["copies"]):
        text += (
            "\n\nThe recommended replica has lost records, which another one may still have. "
            "Copy the data directories first."
        )
    return text


def _replica_table(replicas: list[dict[str, Any]], *, recommends: bool = False) -> str:
    headers = ("NODE", "START", "END", "LOST", "NEWEST RECORD", "")
    rows = [
        (
            replica["node_id"],
            replica["log_start"],
            replica["log_end"],
            _lost_offsets(replica),
            _format_timestamp(replica["newest_ms"]),
            _remark(replica, recommends=recommends),
        )
        for replica in sorted(replicas, key=lambda replica: int(replica["node_id"]))
    ]
    return table(headers, rows)


def _remark(replica: dict[str, Any], *, recommends: bool) -> str:
    if replica["log_end"] is None:
        return str(replica["error"] or "no records")
    # Nodes before 0.4.0 send neither field.
    remarks = {
        "damaged": replica.get("is_damaged"),
        "recommended": recommends and replica.get("is_recommended"),
    }
    return ", ".join(remark for remark, applies in remarks.items() if applies)


def _lost_offsets(replica: dict[str, Any]) -> int | None:
    if replica["log_end"] is None:
        return None
    return sum(int(end) - int(start) for start, end in replica["missing"])


def _format_timestamp(unix_ms: int | None) -> str | None:
    if unix_ms is None or unix_ms < 0:
        return None
    return datetime.fromtimestamp(unix_ms / 1000, UTC).isoformat(" ", "seconds")
