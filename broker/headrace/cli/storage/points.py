"""`headrace storage history` and `headrace storage verify`."""

from typing import Annotated, Any
from urllib.parse import urlencode

import typer

from headrace.cli.clients.admin import admin_client
from headrace.cli.errors import REJECTED
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import StatusLine, emit
from headrace.cli.storage.commands import STORAGE
from headrace.cli.storage.restore import AtOption, ClusterIdOption, at_field, parse_id, split_names
from headrace.cli.storage.text import describe_history, describe_verification, verified_so_far

# The others are only counted, so that a lost bucket cannot exhaust the memory.
PROBLEMS_MAX = 1000

UrlOption = Annotated[
    str | None, typer.Option("--from", metavar="URL", help="The bucket. Default: this cluster's.")
]


def _backup(url: str | None, cluster_id: str | None) -> dict[str, Any]:
    fields = {"url": url, "cluster_uuid": parse_id("--cluster-id", cluster_id)}
    return {name: value for name, value in fields.items() if value is not None}


def history(
    url: UrlOption = None,
    cluster_id: ClusterIdOption = None,
    every: Annotated[
        bool, typer.Option("--all", help="List every restore point, instead of one row per day.")
    ] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 300,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """List the restore points, which --at selects in a restore.

    They are kept for remote.backup.retention.ms.
    """
    query = urlencode(_backup(url, cluster_id))
    points = admin_client(admin, timeout).get(f"{STORAGE}/history?{query}")
    emit(fmt, points, describe_history(points, lists_all=every))


def verify(
    topics: Annotated[
        list[str] | None, typer.Argument(metavar="[TOPIC...]", help="Default: all topics.")
    ] = None,
    at: AtOption = None,
    url: UrlOption = None,
    cluster_id: ClusterIdOption = None,
    admin: AdminOption = None,
    timeout: TimeoutOption = 300,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Download a backup and check its checksums, without restoring it.

    One node reads every record. The exit status is 3 if anything is missing or corrupt.
    """
    api = admin_client(admin, timeout)
    request = {"topics": split_names(topics), **_backup(url, cluster_id), **at_field(at)}
    total: dict[str, Any] = {"partitions": 0, "bytes": 0, "problem_count": 0, "problems": []}
    with StatusLine() as line:
        line.show("reading the backup")
        while True:
            step = api.post(f"{STORAGE}/verify", request)
            # Later steps can see a newer backup, of which the earlier ones have checked less.
            total = {k: step[k] for k in ("url", "cluster_uuid", "checkpoint_ms")} | total
            total["partitions"] += step["partitions"]
            total["bytes"] += step["bytes"]
            total["problem_count"] += len(step["problems"])
            total["problems"] = [*total["problems"], *step["problems"]][:PROBLEMS_MAX]
            if step["cursor"] is None:
                break
            request["cursor"] = step["cursor"]
            line.show(f"{verified_so_far(total)}, of {step['total_partitions']} partitions")
    emit(fmt, total, describe_verification(total))
    if total["problem_count"]:
        raise typer.Exit(REJECTED)
