"""`headrace cluster` commands for decommissioning, reassignment and maintenance."""

import time
from collections import Counter
from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.errors import REJECTED, USAGE, CliError
from headrace.cli.names import TopicArgument
from headrace.cli.options import (
    AdminOption,
    Format,
    FormatOption,
    TimeoutOption,
    seconds_option,
)
from headrace.cli.output import emit, escape, note, table
from headrace.readers.units import format_duration, format_size
from headrace.words import counted, split_list

MAX_LISTED = 10
POLL_INTERVAL_S = 2.0
# Stop waiting for a decommission after this long without progress.
STALL_TIMEOUT_S = 600.0
WAITING_ADVICE = "Start the nodes or end their maintenance mode; see: headrace cluster health"

NodeArgument = Annotated[
    str,
    typer.Argument(metavar="NODE", help="Node ID or address, as shown by `headrace cluster info`."),
]
WaitOption = Annotated[
    bool, typer.Option("--wait/--no-wait", help="Show progress until the node is decommissioned.")
]


def decommission(
    node: NodeArgument,
    wait: WaitOption = True,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Permanently remove a node from the cluster.

    The node's replicas are reassigned first, and then its process exits. To cancel, run `headrace
    cluster recommission`.
    """
    api = admin_client(admin, timeout)
    _decommission(api, find_node(api, node), wait, fmt)


def _decommission(api: AdminApi, node: dict[str, Any], wait: bool, fmt: Format) -> None:
    node_id = node["node_id"]
    api.put(f"/v1/brokers/{node_id}/decommission", None)
    if wait:
        wait_for_decommission(api, node_id)
        emit(fmt, {"node_id": node_id, "left": True}, f"node {node_id} has left the cluster")
        return
    text = f"decommissioning node {node_id}; check progress with `headrace cluster reassignments`"
    emit(fmt, {"node_id": node_id, "left": False}, text)


def wait_for_decommission(api: AdminApi, node_id: int) -> None:
    """Report progress until the node has left. Raise CliError if this stalls or is canceled."""
    last_remaining, last_progress, last_message = None, time.monotonic(), ""
    baseline: tuple[float, int] | None = None
    while any(node["node_id"] == node_id for node in api.get("/v1/brokers")):
        leaving = api.get("/v1/moves")["leaving"]
        state = next((node for node in leaving if node["node_id"] == node_id), None)
        if state is None:
            time.sleep(POLL_INTERVAL_S / 10)
            if any(node["node_id"] == node_id for node in api.get("/v1/brokers")):
                raise CliError(f"decommissioning of node {node_id} was canceled", REJECTED)
            return
        now = time.monotonic()
        if (remaining := (state["replicas"], state["left_bytes"])) != last_remaining:
            last_remaining, last_progress = remaining, now
            # Its next reassignments may not have been planned yet.
            state["waiting_for"] = None
        baseline = baseline or (now, state["left_bytes"])
        if (text := _format_progress(state, now - baseline[0], baseline[1])) != last_message:
            last_message = text
            note(text)
        if now - last_progress > STALL_TIMEOUT_S:
            raise CliError(
                f"no progress for {STALL_TIMEOUT_S:.0f} s: {_stall_reason(state)}. "
                f"Node {node_id} is still being decommissioned; "
                "cancel with `headrace cluster recommission`",
                REJECTED,
            )
        time.sleep(POLL_INTERVAL_S)


def _stall_reason(state: dict[str, Any]) -> str:
    if state["leaderless"]:
        return f"{state['leaderless']} of its partitions have no leader (see `cluster health`)"
    if waiting_for := state["waiting_for"]:
        return f"it is waiting for {waiting_for}"
    return "no other node can host the remaining replicas (see `cluster health`)"


def _format_progress(state: dict[str, Any], elapsed_s: float, initial_bytes: int) -> str:
    remaining_bytes = state["left_bytes"]
    text = f"{state['replicas']} replicas left, {format_size(remaining_bytes)}"
    if state["waiting_for"]:
        return text + _format_waiting(state)
    if elapsed_s > POLL_INTERVAL_S and 0 < remaining_bytes < initial_bytes:
        remaining_s = remaining_bytes * elapsed_s / (initial_bytes - remaining_bytes)
        text += f", about {format_duration(max(1, remaining_s))}"
    return text


def _format_waiting(state: dict[str, Any]) -> str:
    return f"; waiting for {state['waiting_for']}" if state["waiting_for"] else ""


def warn_if_waiting(api: AdminApi, topic: str, partitions: set[int]) -> None:
    """Say why reassignments that have just started cannot finish."""
    try:
        moves = api.get("/v1/moves")["moves"]
    except CliError:
        # They have started, so the command has succeeded.
        return
    reasons = Counter(
        move["waiting_for"]
        for move in moves
        if move["topic"] == topic and move["partition_id"] in partitions
        # An election that waits for no node ends in a moment.
        if "node" in (move["waiting_for"] or "")
    )
    for reason, count in reasons.items():
        note(f"warning: {counted(count, 'reassignment')} will wait for {reason}")
    if reasons:
        note(WAITING_ADVICE)


def find_node(api: AdminApi, selector: str) -> dict[str, Any]:
    """Return the node with the given ID or address, or raise CliError."""
    nodes: list[dict[str, Any]] = api.get("/v1/brokers")
    has_port = selector.count(":") == 1 or "]:" in selector
    host, _, port = selector.rpartition(":") if has_port else (selector, "", "")

    def is_match(node: dict[str, Any]) -> bool:
        if selector.isdecimal():
            return bool(node["node_id"] == int(selector))
        ports = {
            str(node["internal_rpc_port"]),
            *(str(listener["port"]) for listener in node["kafka"]),
        }
        hosts = {node["internal_rpc_address"], *(listener["address"] for listener in node["kafka"])}
        return host.strip("[]") in hosts and (not port or port in ports)

    matches = [node for node in nodes if is_match(node)]
    if len(matches) == 1:
        return matches[0]
    node_list = ", ".join(f"{node['node_id']} ({node['internal_rpc_address']})" for node in nodes)
    if matches:
        raise CliError(f"{selector} matches more than one node; nodes: {node_list}", USAGE)
    raise CliError(
        f"no node has the ID or address {selector}; nodes: {node_list}",
        REJECTED,
    )


def recommission(
    node: NodeArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Cancel the decommissioning of a node."""
    api = admin_client(admin, timeout)
    node_id = find_node(api, node)["node_id"]
    api.put(f"/v1/brokers/{node_id}/recommission", None)
    emit(fmt, {"node_id": node_id}, f"recommissioned node {node_id}")


def replace(
    old: Annotated[str, typer.Argument(metavar="OLD", help="ID or address of the failed node.")],
    new: Annotated[
        str, typer.Argument(metavar="NEW", help="ID or address of the replacement node.")
    ],
    wait: WaitOption = True,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Remove a failed node after its replacement joins.

    This is not needed if the replacement has the same address as the failed node. In that case the
    replicas are reassigned automatically.
    """
    api = admin_client(admin, timeout)
    failed, replacement = find_node(api, old), find_node(api, new)
    if failed["node_id"] == replacement["node_id"]:
        raise CliError("a node cannot replace itself", USAGE)
    if failed["is_alive"]:
        raise CliError(
            f"node {failed['node_id']} is still running; remove it with `headrace cluster "
            f"decommission {failed['node_id']}`",
            REJECTED,
        )
    if not replacement["is_alive"]:
        raise CliError(f"replacement node {replacement['node_id']} is down", REJECTED)
    _decommission(api, failed, wait, fmt)


def rebalance(
    admin: AdminOption = None, timeout: TimeoutOption = 30, fmt: FormatOption = Format.TEXT
) -> None:
    """Rebalance all partitions across the nodes.

    Automatic balancing skips partitions that were assigned manually. This command includes them.
    """
    admin_client(admin, timeout).post("/v1/partitions/rebalance")
    emit(fmt, {}, "rebalance requested; check progress with `headrace cluster reassignments`")


def reassign(
    topic: TopicArgument,
    partition: Annotated[int, typer.Argument(metavar="PARTITION", help="Partition number.", min=0)],
    nodes: Annotated[
        str, typer.Argument(metavar="NODE,...", help="New replica nodes, preferred leader first.")
    ],
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Reassign a partition to specific nodes.

    Automatic balancing then skips the partition until you run `headrace cluster rebalance`.
    """
    api = admin_client(admin, timeout)
    replicas = [find_node(api, node)["node_id"] for node in split_list(nodes)]
    path = f"/v1/partitions/kafka/{quote(topic, safe='')}/{partition}/replicas"
    api.post(path, [{"node_id": node_id} for node_id in replicas])
    text = f"reassigning {topic}/{partition} to nodes {', '.join(map(str, replicas))}"
    emit(fmt, {"replicas": replicas}, text)
    warn_if_waiting(api, topic, {partition})


def reassignments(
    watch: Annotated[
        bool,
        typer.Option("--watch", "-w", help="Print every change until all reassignments finish."),
    ] = False,
    cancel: Annotated[
        bool,
        typer.Option("--cancel", help="Cancel all reassignments and keep the original replicas."),
    ] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Show reassignment and decommissioning progress."""
    api = admin_client(admin, timeout)
    if cancel:
        response = api.delete("/v1/moves")
        count = response["cancelled"]
        emit(fmt, response, f"canceled {counted(count, 'reassignment')}")
        return
    previous = None
    while True:
        state = api.get("/v1/moves")
        if state != previous:
            emit(fmt, state, _format_reassignments(state))
            previous = state
        if not watch or not (state["moves"] or state["leaving"]):
            return
        time.sleep(POLL_INTERVAL_S)


def _format_reassignments(state: dict[str, Any]) -> str:
    lines = [
        f"node {node['node_id']} is being decommissioned: {node['replicas']} replicas left, "
        f"{format_size(node['left_bytes'])}"
        + (f"; {node['leaderless']} without a leader" if node["leaderless"] else "")
        + _format_waiting(node)
        for node in state["leaving"]
    ]
    rows = [
        (
            reassignment["topic"],
            reassignment["partition_id"],
            reassignment["from"],
            reassignment["to"],
            format_size(reassignment["left_bytes"]),
            reassignment["waiting_for"],
        )
        for reassignment in state["moves"]
    ]
    if rows:
        headers = ("TOPIC", "PARTITION", "FROM", "TO", "REMAINING", "WAITING FOR")
        width = len(headers) if any(row[-1] for row in rows) else len(headers) - 1
        lines.append(table(headers[:width], [row[:width] for row in rows]))
    if any(entry["waiting_for"] for entry in [*state["moves"], *state["leaving"]]):
        lines.append(WAITING_ADVICE)
    if not lines:
        idle = "no reassignments in progress"
        return idle if state["balancer"] else f"{idle}; partition.balancer.enable is false"
    return "\n".join(lines)


def maintenance(
    node: NodeArgument,
    exit_mode: Annotated[bool, typer.Option("--exit", help="Exit maintenance mode.")] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Enter or exit maintenance mode on a node.

    A node in maintenance mode transfers its partition leadership to other nodes, for example before
    a reboot.
    """
    api = admin_client(admin, timeout)
    node_id = find_node(api, node)["node_id"]
    path = f"/v1/brokers/{node_id}/maintenance"
    if exit_mode:
        api.delete(path)
        text = f"node {node_id} exited maintenance mode"
        emit(fmt, {"node_id": node_id, "maintenance": False}, text)
        return
    api.put(path, None)
    deadline = time.monotonic() + timeout
    while count := api.get(f"/v1/brokers/{node_id}")["maintenance_status"]["eligible"]:
        if time.monotonic() > deadline:
            at_risk = api.get(f"/v1/brokers/{node_id}/restart_probe")["risks"]["unavailable"]
            impact = f"; stopping it takes {_abridged(at_risk)} offline" if at_risk else ""
            raise CliError(
                f"node {node_id} still leads {counted(count, 'partition')} that no in-sync replica "
                f"has taken over{impact}. Check headrace cluster health. The node stays in "
                "maintenance mode until you run this command with --exit",
                REJECTED,
            )
        time.sleep(POLL_INTERVAL_S / 10)
    probe = api.get(f"/v1/brokers/{node_id}/restart_probe")
    names = [name for name in probe["risks"]["rf1_offline"] if name.startswith("kafka/")]
    text = f"node {node_id} is in maintenance mode and leads no partitions; undo with --exit"
    if names:
        text = (
            f"node {node_id} is in maintenance mode; undo with --exit\n"
            f"warning: it has the only replica of {_abridged(names)}. Stopping it takes "
            f"{counted(probe['leaders'], 'partition')} offline"
        )
    emit(fmt, {"node_id": node_id, "maintenance": True, "unreplicated": names}, text)


def _abridged(names: list[str]) -> str:
    return ", ".join(names[:MAX_LISTED]) + (", ..." if len(names) > MAX_LISTED else "")


def restart_permit(
    holder: Annotated[
        str | None,
        typer.Argument(
            metavar="HOLDER",
            help="Name of the permit holder, such as 'ann, kernel update'. If omitted, show "
            "the current holder.",
        ),
    ] = None,
    node: Annotated[
        str | None,
        typer.Option("--node", "-n", metavar="NODE", help="ID or address of the node to stop."),
    ] = None,
    ttl_s: Annotated[
        float, seconds_option("--ttl", "Permit lifetime unless renewed.", 1, 86400)
    ] = 600,
    accept: Annotated[
        list[str] | None,
        typer.Option(metavar="TOPIC", help="Accept downtime for this topic. Can be repeated."),
    ] = None,
    release: Annotated[bool, typer.Option("--release", help="Release the permit.")] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Acquire, release or show the restart permit.

    The permit has one holder and covers one node at a time. With --node, the cluster checks that
    the node can stop safely and puts it in maintenance mode. If the permit is denied, the command
    prints the reason and exits with status 3.
    """
    api = admin_client(admin, timeout)
    if holder is None:
        permit = api.get("/v1/restart_permit")
    elif release:
        api.delete("/v1/restart_permit", holder=holder)
        permit = None
    else:
        request = {"holder": holder, "seconds": round(ttl_s), "accepted_topics": accept or []}
        if node is not None:
            request["node_id"] = find_node(api, node)["node_id"]
        permit = api.put("/v1/restart_permit", request)
    if permit is None:
        emit(fmt, permit, "the restart permit is not held")
        return
    scope = "" if permit["node_id"] is None else f" for node {permit['node_id']}"
    holder = escape(permit["holder"])
    emit(fmt, permit, f"{holder} holds the restart permit{scope} until {permit['until']}")


def register(app: typer.Typer) -> None:
    """Add this module's commands to `headrace cluster`."""
    for command in (decommission, recommission, replace, rebalance, reassign, reassignments):
        app.command()(command)
    app.command()(maintenance)
    app.command()(restart_permit)
