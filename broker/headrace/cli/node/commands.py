"""`headrace node`: drain the local node before it stops."""

import time
from dataclasses import replace
from typing import Annotated

import typer

from headrace.cli.clients.admin import AdminApi
from headrace.cli.clients.clusters import LocalNode
from headrace.cli.clients.endpoint import Service
from headrace.cli.clients.target import local_node, resolve
from headrace.cli.errors import REJECTED, CliError
from headrace.cli.options import Format, FormatOption, command_group, seconds_option
from headrace.cli.output import emit, note

app = command_group("Prepare the local node for shutdown.")
# Must exceed the time that the node needs to query all its peers.
REQUEST_TIMEOUT_S = 30
POLL_INTERVAL_S = 1.0


def _connect(admin: str | None) -> AdminApi:
    """Connect to the named node, or to the local one whatever cluster is selected."""
    if admin:
        return AdminApi(resolve(admin=admin).use(Service.ADMIN), REQUEST_TIMEOUT_S)
    endpoint = local_node().use(Service.ADMIN)
    return AdminApi(replace(endpoint, local=LocalNode().socket_directory()), REQUEST_TIMEOUT_S)


@app.command("drain")
def drain(
    cancel: Annotated[bool, typer.Option("--cancel", help="Cancel the drain.")] = False,
    timeout: Annotated[
        float, seconds_option("--timeout", "How long to wait for the permit.", 0, 86400)
    ] = 280,
    ttl_s: Annotated[
        float,
        seconds_option(
            "--ttl", "Maximum time for which other nodes are blocked from stopping.", 1, 86400
        ),
    ] = 900,
    admin: Annotated[
        str | None,
        typer.Option(
            "--admin",
            "-a",
            metavar="HOST:PORT",
            help="Admin API address of the node. Default: the local node.",
        ),
    ] = None,
    fmt: FormatOption = Format.TEXT,
) -> None:
    """Transfer leadership and wait until the node can stop safely.

    The command acquires the restart permit but does not stop the process. No other node can get the
    permit until this one has restarted and caught up. If all nodes drain at the same time, they may
    all stop together.

    On timeout, the command prints the reason and exits with status 3.
    """
    api = _connect(admin)
    if cancel:
        api.delete("/v1/leave")
        emit(fmt, {"may_stop": False}, "drain canceled")
        return
    deadline, last_reason = time.monotonic() + timeout, None
    while not (response := api.put("/v1/leave", {"seconds": round(ttl_s)}))["may_stop"]:
        if time.monotonic() > deadline:
            raise CliError(f"this node cannot stop safely yet: {response['reason']}", REJECTED)
        if response["reason"] != last_reason:
            last_reason = response["reason"]
            note(last_reason)
        time.sleep(POLL_INTERVAL_S)
    text = "this node can stop now"
    if response["reason"]:
        text += f": {response['reason']}"
    if response["suffering"]:
        text += (
            f"; too few replicas to stay available without it: {', '.join(response['suffering'])}"
        )
    emit(fmt, response, text)
