"""`headrace partition`: single partitions, through the admin API."""

from datetime import UTC, datetime
from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, table

app = typer.Typer(
    help="Recover a partition that has lost its leader for good.",
    no_args_is_help=True,
    rich_markup_mode=None,
)
CONTROLLER = "headrace/controller"


@app.callback()
def partition() -> None:
    """Recover a partition that has lost its leader for good."""


@app.command("recover")
def recover(
    topic: Annotated[
        str,
        typer.Argument(
            metavar="TOPIC", help="Topic name; headrace/controller for the cluster's own metadata."
        ),
    ],
    number: Annotated[
        int | None,
        typer.Argument(
            metavar="PARTITION",
            help="The partition's number; headrace/controller needs none.",
            min=0,
            show_default=False,
        ),
    ] = None,
    source: Annotated[
        int | None,
        typer.Option(
            "--from",
            help="The node whose copy counts from now on. Without it nothing is changed.",
            min=0,
            show_default=False,
        ),
    ] = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 600,
    form: FormatOption = Format.TEXT,
) -> None:
    """Show what is left of a partition without a leader, or go on with one node's copy of it.

    For the cases that no rule can decide: most of its replicas are gone for good, or all are
    damaged. Records that only other nodes have are given up, also those of nodes that come back.
    """
    name, number = _place(topic, number)
    api = AdminApi(admin_addresses(admin), timeout)
    path = f"/v1/partitions/{quote(name)}/{number}"
    if source is None:
        found = api.get(f"{path}/copies")
        has_controller = (
            name == CONTROLLER
            or found["leader_id"] is not None
            or api.get("/v1/cluster/health_overview")["controller_id"] is not None
        )
        emit(form, found, _preview(found, name, number, has_controller=has_controller))
        return
    done = api.post(f"{path}/recover?source={source}")
    replicas = ", ".join(map(str, done["replicas"]))
    text = f"node {done['leader_id']} leads it; it has replicas on: {replicas}"
    emit(form, done, f"{_copies([done['copy']])}\n\n{text}")


def _place(given: str, number: int | None) -> tuple[str, int]:
    """A partition as the admin API names it: `kafka/flights` and 0.

    `headrace cluster health` prints such names, so `kafka/flights/0` is understood as well.
    """
    name, slash, last = given.rpartition("/")
    if number is None and slash and last.isdecimal():
        number = int(last)
    else:
        name = given
    if name == CONTROLLER:
        return name, number or 0
    topic = name.removeprefix("kafka/")
    if not topic or "/" in topic:
        raise CliError(f"'{given}' is not a topic; write TOPIC PARTITION or {CONTROLLER}", USAGE)
    if number is None:
        raise CliError(
            f"which partition of {topic}? For the first: headrace partition recover {topic} 0",
            USAGE,
        )
    return f"kafka/{topic}", number


def _preview(found: dict[str, Any], name: str, number: int, *, has_controller: bool) -> str:
    copies = _copies(found["copies"])
    if found["leader_id"] is not None:
        return f"{copies}\n\nnode {found['leader_id']} leads it: there is nothing to recover"
    if not has_controller:
        return (
            f"{copies}\n\nnobody leads it, and the cluster has no controller. "
            f"Recover that first:\n  headrace partition recover {CONTROLLER}"
        )
    advice = "If what is missing will not come back, go on with one copy:"
    what = name if name == CONTROLLER else f"{name.removeprefix('kafka/')} {number}"
    command = f"headrace partition recover {what} --from NODE"
    return f"{copies}\n\nnobody leads it. {advice}\n  {command}"


def _copies(copies: list[dict[str, Any]]) -> str:
    """What each node would go on with."""
    headers = ("NODE", "START", "END", "LOST", "NEWEST RECORD", "")
    rows = [
        (
            copy["node_id"],
            copy["log_start"],
            copy["log_end"],
            _lost(copy),
            _time(copy["newest_ms"]),
            copy["error"] or ("" if copy["log_end"] is not None else "no records"),
        )
        for copy in sorted(copies, key=lambda copy: int(copy["node_id"]))
    ]
    return table(headers, rows)


def _lost(copy: dict[str, Any]) -> int | None:
    if copy["log_end"] is None:
        return None
    return sum(int(after) - int(first) for first, after in copy["missing"])


def _time(unix_ms: int | None) -> str | None:
    if unix_ms is None or unix_ms < 0:
        return None
    return datetime.fromtimestamp(unix_ms / 1000, UTC).isoformat(" ", "seconds")
