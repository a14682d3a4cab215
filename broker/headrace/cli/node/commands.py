"""`headrace node`: this machine's node."""

import sys
import time
from typing import Annotated

import typer

from headrace.cli.clients.admin import AdminApi, own_node
from headrace.cli.errors import REFUSED, CliError
from headrace.cli.options import Format, FormatOption
from headrace.cli.output import emit

app = typer.Typer(
    help="Ask whether this machine's node may stop.", no_args_is_help=True, rich_markup_mode=None
)
# More than the node takes to ask all others.
ANSWER_WAIT_S = 30
ASK_EVERY_S = 1.0


@app.callback()
def node() -> None:
    """Keeps `leave` a command of its own, also while it is the only one."""


@app.command("leave")
def leave(
    end: Annotated[bool, typer.Option("--end", help="It stays after all.")] = False,
    timeout: Annotated[
        float, typer.Option(help="Seconds to wait for the cluster's permission.", min=0, max=86400)
    ] = 280,
    seconds: Annotated[
        int,
        typer.Option(help="How long no other node may stop unless it is back.", min=1, max=86400),
    ] = 900,
    admin: Annotated[
        str | None,
        typer.Option(
            "--admin",
            "-a",
            help="The node's admin API, HOST:PORT. Default: this machine's node.",
            show_default=False,
        ),
    ] = None,
    form: FormatOption = Format.TEXT,
) -> None:
    """Wait until this node may stop without harm, and hand over what it leads.

    Stop it afterwards: the command leaves the process alone. No other node may stop until it is
    back and has caught up. Where all nodes of a cluster ask, all may stop at once.

    Exit status 3 and the reason if it may not stop in time.
    """
    api = AdminApi(own_node(admin), ANSWER_WAIT_S)
    if end:
        api.delete("/v1/leave")
        emit(form, {"may_stop": False}, "this node stays")
        return
    until, told = time.monotonic() + timeout, None
    while not (answer := api.put("/v1/leave", {"seconds": seconds}))["may_stop"]:
        if time.monotonic() > until:
            raise CliError(f"this node may not stop yet: {answer['reason']}", REFUSED)
        if answer["reason"] != told:
            told = answer["reason"]
            print(told, file=sys.stderr)
        time.sleep(ASK_EVERY_S)
    text = "this node may stop now"
    if answer["reason"]:
        text += f": {answer['reason']}"
    if answer["suffering"]:
        text += f"; too few replicas to go on without it: {', '.join(answer['suffering'])}"
    emit(form, answer, text)
