"""`headrace operation`: follow and cancel restores and failbacks."""

import time
from typing import Annotated, Any

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import (
    AdminOption,
    Format,
    FormatOption,
    TimeoutOption,
    YesOption,
    command_group,
)
from headrace.cli.output import StatusLine, confirm, emit, escape, table
from headrace.cli.times import format_age
from headrace.readers.units import format_duration
from headrace.words import abridged, plural

app = command_group("Follow and cancel restores and failbacks.")

OPERATIONS = "/v1/operations"
ENDED = {"done", "failed", "canceled"}
SAVING = "waiting until `headrace link failback` has saved the records; repeat it, or cancel this"
POLL_INTERVAL_S = 0.5
# A node that restarts, or has not yet learned of the operation, must not end the wait.
FAILED_POLLS_MAX = 60

IdArgument = Annotated[
    int, typer.Argument(metavar="ID", min=1, max=2**53, help="From `headrace operation list`.")
]


@app.command("list")
def list_operations(
    admin: AdminOption = None, timeout: TimeoutOption = 60, fmt: FormatOption = Format.TEXT
) -> None:
    """List the running operations and the last 20 others."""
    operations = admin_client(admin, timeout).get(OPERATIONS)
    rows = [
        (o["id"], _title(o), o["phase"], f"{format_age(o['started_ms'])} ago", _progress(o))
        for o in operations
    ]
    lines = [table(("ID", "OPERATION", "PHASE", "STARTED", "PROGRESS"), rows)]
    lines += [escape(f"operation {o['id']}: {why}") for o in operations if (why := _obstacle(o))]
    emit(fmt, operations, "\n".join(lines) if rows else "no operations")


@app.command("watch")
def watch(
    operation_id: IdArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show an operation's progress until it ends. Ctrl-C does not cancel it.

    Exits with 3 if it has failed or was canceled.
    """
    api = admin_client(admin, timeout)
    api.get(f"{OPERATIONS}/{operation_id}")
    with StatusLine() as line:
        operation = follow(api, operation_id, line)
    emit(fmt, operation, f"the {_title(operation)} is done")


@app.command("cancel")
def cancel(
    operation_id: IdArgument,
    yes: YesOption = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 60,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Cancel a restore or a failback.

    A restore's incomplete topics are deleted, and what it has completed stays. A failback's
    diverged topics become writable again, and those that are mirrors already stay mirrors.
    """
    api, path = admin_client(admin, timeout), f"{OPERATIONS}/{operation_id}"
    if not yes and (operation := api.get(path))["phase"] not in {"done", "canceled"}:
        effect = _effect(operation, "delete", "make")
        confirm(escape(f"Cancel the {_title(operation)}{effect}?"))
    operation = api.post(f"{path}/cancel")
    emit(fmt, operation, f"canceled the {_title(operation)}{_effect(operation, 'deleted', 'made')}")


def follow(api: AdminApi, operation_id: int, line: StatusLine) -> dict[str, Any]:
    """Show an operation's progress, and return it once it is done. Raise CliError if it is not."""
    reported = None
    while (operation := _poll(api, operation_id))["phase"] not in ENDED:
        if (obstacle := _obstacle(operation)) and obstacle != reported:
            reported = obstacle
            line.note(f"warning: {obstacle}")
        line.show(": ".join(filter(None, [operation["phase"], _progress(operation)])))
        time.sleep(POLL_INTERVAL_S)
    if operation["phase"] == "done":
        return operation
    outcome = f"failed: {operation['error']}" if operation["error"] else "was canceled"
    raise CliError(f"the {_title(operation)} {outcome}", REJECTED)


def describe_progress(total: int, remaining: int, remaining_ms: float | None) -> str:
    text = f"{100 * max(0, total - remaining) // max(1, total)}% of {total:,} "
    text += plural("record", total)
    return f"{text}, about {format_duration(remaining_ms / 1000)} left" if remaining_ms else text


def watch_hint(operation_id: int) -> str:
    return f"watch it with: headrace operation watch {operation_id}"


def _poll(api: AdminApi, operation_id: int) -> dict[str, Any]:
    for _ in range(FAILED_POLLS_MAX):
        try:
            return dict(api.get(f"{OPERATIONS}/{operation_id}"))
        except CliError as error:
            failure = error
        time.sleep(POLL_INTERVAL_S)
    raise CliError(f"{failure}\nthe operation continues; {watch_hint(operation_id)}")


def _title(operation: dict[str, Any]) -> str:
    titles = {
        "cluster_restore": "restore of cluster",
        "topic_restore": "restore of topic",
        "failback": "failback of link",
    }
    return f"{titles[operation['kind']]} {operation['subject']}"


def _effect(operation: dict[str, Any], delete: str, make: str) -> str:
    if not (names := operation["unfinished_topics"]):
        return ""
    topics = f"{plural('topic', len(names))} {abridged(names)}"
    if operation["kind"] == "failback":
        return f", and {make} {topics} writable here"
    return f", and {delete} the incomplete {topics}"


def _obstacle(operation: dict[str, Any]) -> str | None:
    if operation["error"]:
        return f"{operation['error']}{'' if operation['phase'] in ENDED else '; retrying'}"
    return SAVING if operation["phase"] == "saving" else None


def _progress(operation: dict[str, Any]) -> str | None:
    total, remaining = operation["total_records"], operation["remaining_records"]
    if total is None or remaining is None:
        return None
    return describe_progress(total, remaining, operation["remaining_ms"])
