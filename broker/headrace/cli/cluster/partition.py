"""`headrace partition`: forced recovery of offline partitions, and lost records."""

from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.cluster import recover_all
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import (
    AdminOption,
    DryRunOption,
    Format,
    FormatOption,
    TimeoutOption,
    YesOption,
    command_group,
)
from headrace.cli.output import emit, table
from headrace.cli.times import format_time
from headrace.words import NOTHING_TO_RECOVER, describe_loss

app = command_group("Recover offline partitions, and acknowledge lost records.")
CONTROLLER = "headrace/controller"
TopicArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="TOPIC",
        help="Topic name, or headrace/controller for the cluster metadata. Optional with --all.",
    ),
]
PartitionArgument = Annotated[
    int | None,
    typer.Argument(
        metavar="PARTITION", help="Partition number. Not needed for headrace/controller.", min=0
    ),
]


SourceOption = Annotated[
    int | None,
    typer.Option(
        "--from", metavar="NODE", help="ID of the node whose replica to recover from.", min=0
    ),
]


@app.command("recover")
def recover(
    topic: TopicArgument = None,
    number: PartitionArgument = None,
    source: SourceOption = None,
    every: Annotated[
        bool,
        typer.Option(
            "--all",
            help="Recover the controller and all offline partitions, or those of TOPIC, each from "
            "its recommended replica. Exit with status 3 if any stays offline.",
        ),
    ] = False,
    empty: Annotated[
        bool,
        typer.Option("--empty", help="Restart a partition empty if no running node has records."),
    ] = False,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 600,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Inspect an offline partition or force its recovery.

    Use this when a majority of the replicas is permanently lost or damaged. Records that exist
    only on unreachable nodes are given up, even if those nodes return. Without --from, --empty or
    --all, nothing is changed. --all shows its plan and asks for confirmation.
    """
    if every:
        if source is not None:
            raise CliError("--from needs one partition, so it cannot be used with --all", USAGE)
        topic = _parse_scope(topic, number)
        api = admin_client(admin, timeout)
        recover_all.run(api, topic, fmt, empty=empty, dry_run=dry_run, yes=yes)
        return
    name, number = _parse_partition("recover", topic, number)
    api = admin_client(admin, timeout)
    path = f"/v1/partitions/{quote(name)}/{number}"
    if dry_run or (source is None and not empty):
        _inspect(api, path, name, number, fmt)
        return
    query = "" if source is None else f"?source={source}"
    recovery = api.post(f"{path}/{'recover_empty' if empty else 'recover'}{query}")
    emit(fmt, recovery, _format_recovery(recovery, name, number))


@app.command("acknowledge-loss")
def acknowledge_loss(
    topic: TopicArgument = None,
    number: PartitionArgument = None,
    every: Annotated[
        bool,
        typer.Option(
            "--all", help="Acknowledge all losses, including the controller's, or those of TOPIC."
        ),
    ] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Stop reporting a partition's lost offsets in the cluster's health.

    This command does not restore the records. Once a loss of the controller is acknowledged, nodes
    remove the replicas that the metadata does not assign to them.
    """
    if every:
        topic = _parse_scope(topic, number)
        scope = f" in {topic}" if topic else ""
        path = "/v1/cluster/acknowledge_losses" + (f"?topic={quote(topic)}" if topic else "")
    else:
        name, number = _parse_partition("acknowledge-loss", topic, number)
        scope = f" in {name}/{number}"
        path = f"/v1/partitions/{quote(name)}/{number}/acknowledge_loss"
    losses = admin_client(admin, timeout).post(path)
    lines = [f"acknowledged: {describe_loss(loss['partition'], loss['ranges'])}" for loss in losses]
    emit(fmt, losses, "\n".join(lines) or f"no running node reports a loss{scope}")


def _inspect(api: AdminApi, path: str, name: str, number: int, fmt: Format) -> None:
    status = api.get(f"{path}/copies")
    has_controller = (
        name == CONTROLLER
        or status["leader_id"] is not None
        or api.get("/v1/cluster/health_overview")["controller_id"] is not None
    )
    emit(fmt, status, _preview(status, name, number, has_controller=has_controller))


def _format_recovery(recovery: dict[str, Any], name: str, number: int) -> str:
    lost = recovery["lost"]
    replicas = ", ".join(map(str, recovery["replicas"]))
    lines = [describe_loss(f"{name}/{number}", lost), ""]
    if name == CONTROLLER:
        lines.append("Recover the offline partitions next: headrace partition recover --all")
        lines.append(recover_all.CONTROLLER_ADVICE)
    else:
        lines.append(recover_all.REPLICAS_ADVICE)
        lines += [recover_all.loss_advice(f"{name}/{number}")] if lost else []
    return "\n".join(
        [*lines, "", f"node {recovery['leader_id']} is the leader; replicas: {replicas}"]
    )


def _parse_scope(argument: str | None, number: int | None) -> str | None:
    """Return the topic to which `--all` is limited, if any."""
    topic = argument and argument.removeprefix("kafka/")
    if number is not None or topic == "" or "/" in (topic or ""):
        raise CliError("--all takes a topic name or no argument; omit it for one partition", USAGE)
    return topic


def _parse_partition(command: str, argument: str | None, number: int | None) -> tuple[str, int]:
    """Return the admin API name and number of a partition, such as `("kafka/flights", 0)`.

    Also accept the form `kafka/flights/0`, which `headrace cluster health` prints.
    """
    if argument is None:
        raise CliError("missing argument: pass TOPIC PARTITION, or --all", USAGE)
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
        return f"{replicas}\n\nnode {status['leader_id']} is the leader; {NOTHING_TO_RECOVER}"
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
    if name != CONTROLLER and all(replica["log_end"] is None for replica in status["copies"]):
        advice = (
            "No running replica has data. If the others are permanently lost, restart it empty:"
        )
        command = f"headrace partition recover {arguments} --empty"
    text = f"{replicas}\n\nThe partition has no leader. {advice}\n  {command}"
    ends = [replica["log_end"] for replica in status["copies"] if replica["is_recommended"]]
    if ends and name != CONTROLLER and any(replica["error"] for replica in status["copies"]):
        text += (
            f"\nThat also gives up any records from offset {ends[0]} onward on the missing ones."
        )
    if any(replica["is_recommended"] and replica["missing"] for replica in status["copies"]):
        text += (
            "\n\nThe recommended replica has lost records, which another one may still have. "
            "Copy the data directories first."
        )
    return text


def _replica_table(replicas: list[dict[str, Any]], *, recommends: bool) -> str:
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
    remarks = {
        "damaged": replica["is_damaged"],
        "recommended": recommends and replica["is_recommended"],
    }
    return ", ".join(remark for remark, applies in remarks.items() if applies)


def _lost_offsets(replica: dict[str, Any]) -> int | None:
    if replica["log_end"] is None:
        return None
    return sum(int(end) - int(start) for start, end in replica["missing"])


def _format_timestamp(unix_ms: int | None) -> str | None:
    return None if unix_ms is None or unix_ms < 0 else format_time(unix_ms, "+00:00")
