"""`headrace cluster decommission`, `moves` and others: nodes come and go, partitions move."""

import time
from typing import Annotated, Any
from urllib.parse import quote

import typer

from headrace.cli.clients.admin import AdminApi, admin_addresses
from headrace.cli.errors import REFUSED, USAGE, CliError
from headrace.cli.options import AdminOption, Format, FormatOption, TimeoutOption
from headrace.cli.output import emit, note, table
from headrace.words import plural

POLL_INTERVAL_S = 2.0
# How long a node that leaves may make no progress before a command that waits for it gives up.
STALL_S = 600.0
KIB = 1024
UNITS = ("B", "KiB", "MiB", "GiB", "TiB")
MINUTE_S = 60

NodeArgument = Annotated[
    str,
    typer.Argument(
        metavar="NODE", help="A node's id, or its address as in `headrace cluster info`."
    ),
]
WaitOption = Annotated[
    bool, typer.Option("--wait/--no-wait", help="Show progress until the node has left.")
]


def decommission(
    node: NodeArgument,
    wait: WaitOption = True,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Take a node out of the cluster for good; its replicas go to others first.

    Its process ends by itself when it has left. `recommission` keeps it after all.
    """
    api = AdminApi(admin_addresses(admin), timeout)
    _take_out(api, node_of(api, node), wait, form)


def _take_out(api: AdminApi, leaving: dict[str, Any], wait: bool, form: Format) -> None:
    node_id = leaving["node_id"]
    api.put(f"/v1/brokers/{node_id}/decommission", None)
    if wait:
        until_left(api, node_id)
        emit(form, {"node_id": node_id, "left": True}, f"node {node_id} has left the cluster")
        return
    text = f"node {node_id} is on its way out; `headrace cluster moves` shows how far it is"
    emit(form, {"node_id": node_id, "left": False}, text)


def until_left(api: AdminApi, node_id: int) -> None:
    """Until the node has left. Raises CliError when it does not get further."""
    last, moved_at, told = None, time.monotonic(), ""
    begun: tuple[float, int] | None = None
    while any(node["node_id"] == node_id for node in api.get("/v1/brokers")):
        state = next(
            (one for one in api.get("/v1/moves")["leaving"] if one["node_id"] == node_id), None
        )
        if state is None:
            time.sleep(POLL_INTERVAL_S / 10)
            if any(node["node_id"] == node_id for node in api.get("/v1/brokers")):
                raise CliError(f"somebody has decided to keep node {node_id}", REFUSED)
            return
        now = time.monotonic()
        if (seen := (state["replicas"], state["left_bytes"])) != last:
            last, moved_at = seen, now
        begun = begun or (now, state["left_bytes"])
        if (text := _progress(state, now - begun[0], begun[1])) != told:
            told = text
            note(text)
        if now - moved_at > STALL_S:
            raise CliError(
                f"nothing has moved for {STALL_S:.0f} s: {_obstacle(state)}. Node {node_id} stays "
                "on its way out; `headrace cluster recommission` keeps it",
                REFUSED,
            )
        time.sleep(POLL_INTERVAL_S)


def _obstacle(state: dict[str, Any]) -> str:
    if state["leaderless"]:
        return f"{state['leaderless']} of its partitions have no leader (see `cluster health`)"
    return "no other node can take what is left (see `cluster health`)"


def _progress(state: dict[str, Any], seconds: float, first_bytes: int) -> str:
    left = state["left_bytes"]
    text = f"{state['replicas']} replicas left, {in_bytes(left)}"
    if seconds > POLL_INTERVAL_S and 0 < left < first_bytes:
        text += f", about {in_time(left * seconds / (first_bytes - left))}"
    return text


def in_bytes(count: float) -> str:
    """`3.2 GiB`."""
    unit = UNITS[0]
    for unit in UNITS:
        if count < KIB or unit == UNITS[-1]:
            break
        count /= KIB
    return f"{count:.0f} {unit}" if unit == UNITS[0] else f"{count:.1f} {unit}"


def in_time(seconds: float) -> str:
    """`40 s`, `5 min`, `3 h`."""
    if seconds < 2 * MINUTE_S:
        return f"{max(seconds, 1):.0f} s"
    minutes = seconds / MINUTE_S
    return f"{minutes:.0f} min" if minutes < 2 * MINUTE_S else f"{minutes / MINUTE_S:.0f} h"


def node_of(api: AdminApi, wanted: str) -> dict[str, Any]:
    """The node with this id or address. Raises CliError."""
    nodes: list[dict[str, Any]] = api.get("/v1/brokers")
    host, _, port = wanted.rpartition(":") if wanted.count(":") == 1 else (wanted, "", "")

    def is_meant(node: dict[str, Any]) -> bool:
        if wanted.isdecimal():
            return bool(node["node_id"] == int(wanted))
        ports = {str(node["internal_rpc_port"]), *(str(one["port"]) for one in node["kafka"])}
        hosts = {node["internal_rpc_address"], *(one["address"] for one in node["kafka"])}
        return host.strip("[]") in hosts and (not port or port in ports)

    found = [node for node in nodes if is_meant(node)]
    if len(found) == 1:
        return found[0]
    known = ", ".join(f"{node['node_id']} ({node['internal_rpc_address']})" for node in nodes)
    what = "is more than one node" if found else "is no node of this cluster"
    raise CliError(f"{wanted} {what}; it has {known}", USAGE if found else REFUSED)


def recommission(
    node: NodeArgument,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Keep a node that was on its way out."""
    api = AdminApi(admin_addresses(admin), timeout)
    node_id = node_of(api, node)["node_id"]
    api.put(f"/v1/brokers/{node_id}/recommission", None)
    emit(form, {"node_id": node_id}, f"node {node_id} stays")


def replace(
    old: Annotated[str, typer.Argument(metavar="OLD", help="The lost node's id or address.")],
    new: Annotated[
        str, typer.Argument(metavar="NEW", help="The id or address of the node in its place.")
    ],
    wait: WaitOption = True,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Take a lost node out of the cluster, once another one is there in its place.

    A machine that comes back under the same address needs no command: what the cluster had on the
    lost one goes there by itself.
    """
    api = AdminApi(admin_addresses(admin), timeout)
    lost, successor = node_of(api, old), node_of(api, new)
    if lost["node_id"] == successor["node_id"]:
        raise CliError("a node cannot take its own place", USAGE)
    if lost["is_alive"]:
        raise CliError(
            f"node {lost['node_id']} lives: `headrace cluster decommission {lost['node_id']}` "
            "takes out a node that still works",
            REFUSED,
        )
    if not successor["is_alive"]:
        raise CliError(f"node {successor['node_id']} does not answer", REFUSED)
    _take_out(api, lost, wait, form)


def rebalance(
    admin: AdminOption = None, timeout: TimeoutOption = 30, form: FormatOption = Format.TEXT
) -> None:
    """Let the cluster spread all partitions, also those that somebody has placed.

    It does so by itself, but for partitions whose nodes a person has chosen.
    """
    AdminApi(admin_addresses(admin), timeout).post("/v1/partitions/rebalance")
    emit(form, {}, "all partitions may move; `headrace cluster moves` shows which do")


def reassign(
    topic: Annotated[str, typer.Argument(metavar="TOPIC", help="Topic name.")],
    partition: Annotated[int, typer.Argument(metavar="PARTITION", help="Its number.", min=0)],
    nodes: Annotated[
        str, typer.Argument(metavar="NODE,…", help="Who shall hold it, preferred leader first.")
    ],
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Move one partition to nodes of your choice, where it then stays."""
    api = AdminApi(admin_addresses(admin), timeout)
    wanted = [node_of(api, one.strip())["node_id"] for one in nodes.split(",") if one.strip()]
    path = f"/v1/partitions/kafka/{quote(topic, safe='')}/{partition}/replicas"
    api.post(path, [{"node_id": node_id} for node_id in wanted])
    emit(form, {"replicas": wanted}, f"{topic} {partition} goes to {', '.join(map(str, wanted))}")


def moves(
    watch: Annotated[
        bool, typer.Option("--watch", "-w", help="Print again on every change, until none is left.")
    ] = False,
    cancel: Annotated[
        bool, typer.Option("--cancel", help="End all moves; partitions stay where they were.")
    ] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Show the partitions that move and the nodes that leave, and how much is left to copy."""
    api = AdminApi(admin_addresses(admin), timeout)
    if cancel:
        ended = api.delete("/v1/moves")
        emit(form, ended, f"{ended['cancelled']} moves ended")
        return
    before = None
    while True:
        state = api.get("/v1/moves")
        if state != before:
            emit(form, state, _moves_text(state))
            before = state
        if not watch or not (state["moves"] or state["leaving"]):
            return
        time.sleep(POLL_INTERVAL_S)


def _moves_text(state: dict[str, Any]) -> str:
    lines = [
        f"node {one['node_id']} leaves: {one['replicas']} replicas left, "
        f"{in_bytes(one['left_bytes'])}"
        + (f"; {one['leaderless']} wait for a leader" if one["leaderless"] else "")
        for one in state["leaving"]
    ]
    rows = [
        (one["topic"], one["partition_id"], one["from"], one["to"], in_bytes(one["left_bytes"]))
        for one in state["moves"]
    ]
    if rows:
        lines.append(table(("TOPIC", "PARTITION", "FROM", "TO", "LEFT"), rows))
    if not lines:
        at_rest = "nothing moves"
        return at_rest if state["balancer"] else f"{at_rest}; partition.balancer.enable is false"
    return "\n".join(lines)


def maintenance(
    node: NodeArgument,
    end: Annotated[bool, typer.Option("--end", help="Let it lead again.")] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Move leadership off a node, for example to restart its machine."""
    api = AdminApi(admin_addresses(admin), timeout)
    node_id = node_of(api, node)["node_id"]
    path = f"/v1/brokers/{node_id}/maintenance"
    if end:
        api.delete(path)
        emit(form, {"node_id": node_id, "maintenance": False}, f"node {node_id} may lead again")
        return
    api.put(path, None)
    until = time.monotonic() + timeout
    while (leads := api.get(f"/v1/brokers/{node_id}/restart_probe")["leaders"]) > 0:
        if time.monotonic() > until:
            raise CliError(
                f"node {node_id} still leads {leads} {plural('partition', leads)}", REFUSED
            )
        time.sleep(POLL_INTERVAL_S / 10)
    text = f"node {node_id} leads nothing; `--end` lets it lead again"
    emit(form, {"node_id": node_id, "maintenance": True}, text)


def restart_permit(
    holder: Annotated[
        str | None,
        typer.Argument(
            metavar="HOLDER",
            help="Who asks, for people: 'ann, kernel update'. Without it: show who has it.",
            show_default=False,
        ),
    ] = None,
    node: Annotated[
        str | None,
        typer.Option("--node", "-n", help="The node that is to stop now.", show_default=False),
    ] = None,
    seconds: Annotated[
        int, typer.Option(help="How long it holds unless asked for again.", min=1, max=86400)
    ] = 600,
    accept: Annotated[
        list[str] | None,
        typer.Option(help="A topic that may suffer meanwhile. May be given several times."),
    ] = None,
    end: Annotated[bool, typer.Option("--end", help="Give it back.")] = False,
    admin: AdminOption = None,
    timeout: TimeoutOption = 30,
    form: FormatOption = Format.TEXT,
) -> None:
    """Ask whether you may restart nodes now, and with --node whether this one may stop.

    One holder at a time gets the permission, for one node at a time, which goes into maintenance.
    Exit status 3 and the reason if not.
    """
    api = AdminApi(admin_addresses(admin), timeout)
    if holder is None:
        held = api.get("/v1/restart_permit")
    elif end:
        api.delete("/v1/restart_permit", holder=holder)
        held = None
    else:
        wish = {"holder": holder, "seconds": seconds, "accepted_topics": accept or []}
        if node is not None:
            wish["node_id"] = node_of(api, node)["node_id"]
        held = api.put("/v1/restart_permit", wish)
    if held is None:
        emit(form, held, "nobody is restarting nodes")
        return
    which = "" if held["node_id"] is None else f", node {held['node_id']} now"
    emit(form, held, f"{held['holder']} may restart nodes{which}, until {held['until']}")


def register(app: typer.Typer) -> None:
    """Puts the commands into `headrace cluster`."""
    for name, command in (
        ("decommission", decommission),
        ("recommission", recommission),
        ("replace", replace),
        ("rebalance", rebalance),
        ("reassign", reassign),
        ("moves", moves),
        ("maintenance", maintenance),
        ("restart-permit", restart_permit),
    ):
        app.command(name)(command)
