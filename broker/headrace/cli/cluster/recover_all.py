"""`headrace partition recover --all`, and the advice that follows every recovery."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import Format
from headrace.cli.output import StatusLine, confirm, emit, note, table
from headrace.words import (
    CONTROLLER_NAME,
    NOTHING_TO_RECOVER,
    counted,
    describe_lost_offsets,
    describe_nodes,
)

PLAN = "/v1/cluster/recovery_plan"
# A recovery mostly waits for its election.
MAX_CONCURRENT = 32
CONTROLLER_ADVICE = (
    "Check for missing topics, users and settings. No node removes a replica until you run:\n"
    "  headrace partition acknowledge-loss headrace/controller\n"
    "Decommission the lost nodes: time-based retention can pause while a majority is down."
)
REPLICAS_ADVICE = (
    "Only running nodes get a replica. Restore the others with: headrace cluster replicate\n"
    "If read_committed consumers stall, see: headrace transaction abort-hanging --help"
)
# A step of the plan, with its `status` and, once it is recovered, its `replicas`.
Row = dict[str, Any]


def run(
    api: AdminApi, topic: str | None, fmt: Format, *, empty: bool, dry_run: bool, yes: bool
) -> None:
    """Recover the leaderless partitions. Exit with status 3 if any stays offline."""
    query = {"empty": empty, **({"topic": topic} if topic else {})}
    rows = _plan(api, query)
    planned = [row for row in rows if row["status"] == "planned"]
    if dry_run:
        text = _format(rows) + ("\ndry run: nothing was changed" if planned else "")
        emit(fmt, {"partitions": rows, "dry_run": True}, text)
        return
    if planned and not yes:
        note(f"{_format(rows)}\n")
        confirm(f"Recover {_describe(planned)}? This cannot be undone.")
    if rows and rows[0]["partition"] == CONTROLLER_NAME:
        _recover_with_controller(api, rows, query)
    else:
        _recover_concurrently(api, planned)
    emit(fmt, {"partitions": rows, "dry_run": False}, "\n\n".join([_format(rows), *_advice(rows)]))
    if any(row["status"] == "offline" for row in rows):
        raise typer.Exit(REJECTED)


def _plan(api: AdminApi, query: dict[str, Any]) -> list[Row]:
    with StatusLine() as status:
        status.show("inspecting the replicas, and waiting for elections in progress")
        steps = api.get(PLAN, **query)
    return [
        {**step, "status": "offline" if step["source"] is None else "planned", "replicas": None}
        for step in steps
    ]


def _recover_with_controller(api: AdminApi, rows: list[Row], query: dict[str, Any]) -> None:
    controller, *partitions = rows
    planned = [row for row in partitions if row["status"] == "planned"]
    if controller["status"] == "planned":
        controller |= _recover(api, controller)
    if controller["status"] == "offline":
        for row in planned:
            row.update(_not_recovered("offline", "the cluster has no controller"))
        return
    _recover_concurrently(api, planned)
    # The new controller may have applied topics that the plan could not know.
    known = {row["partition"] for row in rows}
    try:
        unplanned = [row for row in _plan(api, query) if row["partition"] not in known]
    except CliError as error:
        note(f"warning: cannot check for other offline partitions: {error}")
        return
    reason = "it was not in the plan; run the command again"
    rows += [row | _not_recovered("offline", reason) for row in unplanned]


def _recover_concurrently(api: AdminApi, rows: list[Row]) -> None:
    pool = ThreadPoolExecutor(MAX_CONCURRENT)
    try:
        with StatusLine() as status:
            results = pool.map(lambda row: _recover(api, row), rows)
            for done, row in enumerate(rows):
                status.show(f"recovering: {done} of {counted(len(rows), 'partition')} done")
                row.update(next(results))
    finally:
        # After Ctrl-C, only the recoveries that have begun continue.
        pool.shutdown(cancel_futures=True)


def _recover(api: AdminApi, row: Row) -> Row:
    """Return the fields that change. The node checks the partition again before it acts."""
    operation = "recover_empty" if row["is_empty"] else "recover_recommended"
    try:
        result = api.post(f"/v1/partitions/{quote(row['partition'])}/{operation}")
    except CliError as error:
        if NOTHING_TO_RECOVER in str(error):
            return _not_recovered("skipped", "it has elected a leader")
        return _not_recovered("offline", str(error))
    return {
        "status": "recovered",
        "source": result["leader_id"],
        "replicas": result["replicas"],
        "lost": result["lost"],
    }


def _not_recovered(status: str, reason: str) -> Row:
    return {"status": status, "reason": reason, "source": None, "is_empty": False, "lost": []}


def _describe(rows: list[Row]) -> str:
    count = sum(row["partition"] != CONTROLLER_NAME for row in rows)
    subjects = ["the controller"] * (len(rows) - count)
    return " and ".join(subjects + ([counted(count, "partition")] if count else []))


def _format(rows: list[Row]) -> str:
    if not rows:
        return f"no partition is offline: {NOTHING_TO_RECOVER}"
    cells = [
        (
            row["partition"],
            row["nodes_down"],
            row["source"],
            row["status"] + (", empty" if row["is_empty"] else ""),
            row["reason"] or describe_lost_offsets(row["partition"], row["lost"]),
        )
        for row in rows
    ]
    headers = ("PARTITION", "DOWN", "FROM", "STATUS")
    has_reasons = any(row["reason"] for row in rows)
    return table((*headers, "GIVES UP, OR REASON" if has_reasons else "GIVES UP"), cells)


def _advice(rows: list[Row]) -> list[str]:
    recovered = [row for row in rows if row["status"] == "recovered"]
    partitions = [row for row in recovered if row["partition"] != CONTROLLER_NAME]
    lines = [f"Recovered {_describe(recovered)}."] if recovered else []
    if partitions:
        lines.append(REPLICAS_ADVICE)
    if len(partitions) < len(recovered):
        lines.append(CONTROLLER_ADVICE)
    if any(row["lost"] for row in partitions):
        lines.append(loss_advice("--all"))
    if offline := [row for row in rows if row["status"] == "offline"]:
        down = sorted({node for row in offline for node in row["nodes_down"]})
        remedy = f" Start {describe_nodes(down)} if you can." if down else ""
        lines.append(f"Still offline: {_describe(offline)}.{remedy}")
    return ["\n".join(lines)] if lines else []


def loss_advice(arguments: str) -> str:
    return f"Health reports the loss until you run: headrace partition acknowledge-loss {arguments}"
