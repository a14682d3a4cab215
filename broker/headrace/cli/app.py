"""Assemble the command tree."""

import functools
from typing import Any

import typer

from headrace import __version__
from headrace.cli import group, operation, profile, table, transaction
from headrace.cli.cluster import commands as cluster
from headrace.cli.cluster import partition
from headrace.cli.connect import commands as connect
from headrace.cli.dev import commands as dev
from headrace.cli.kube import commands as kube
from headrace.cli.link import commands as link
from headrace.cli.migrate import commands as migrate
from headrace.cli.node import commands as node
from headrace.cli.node import config, debug, mode, start, tune
from headrace.cli.options import Format, FormatOption
from headrace.cli.output import emit
from headrace.cli.registry import commands as registry
from headrace.cli.runner import root_command, run_app
from headrace.cli.security import acl, quota, role, user
from headrace.cli.security import commands as security
from headrace.cli.storage import commands as storage
from headrace.cli.storage import points
from headrace.cli.topic import commands as topic
from headrace.cli.transform import commands as transform

app = root_command()
app.command("mode")(mode.mode)
app.add_typer(config.app, name="config")
app.command("tune")(tune.tune)
app.command("start")(start.start)
app.add_typer(profile.app, name="profile")
app.add_typer(topic.app, name="topic")
app.add_typer(registry.app, name="registry")
app.add_typer(transform.app, name="transform")
app.add_typer(connect.app, name="connect")
app.add_typer(table.app, name="table")
app.add_typer(partition.app, name="partition")
app.add_typer(group.app, name="group")
app.add_typer(transaction.app, name="transaction")
app.add_typer(user.app, name="user")
app.add_typer(acl.app, name="acl")
app.add_typer(role.app, name="role")
app.add_typer(quota.app, name="quota")
app.add_typer(security.app, name="security")
app.add_typer(cluster.app, name="cluster")
storage.app.command("history")(points.history)
storage.app.command("verify")(points.verify)
app.add_typer(storage.app, name="storage")
app.add_typer(migrate.app, name="migrate")
app.add_typer(link.app, name="link")
app.add_typer(operation.app, name="operation")
app.add_typer(node.app, name="node")
app.add_typer(kube.app, name="kube")
app.add_typer(debug.app, name="debug")
app.add_typer(dev.app, name="dev")


@app.command("version")
def version(fmt: FormatOption = Format.TEXT) -> None:
    """Print the Headrace version."""
    emit(fmt, {"version": __version__}, f"headrace {__version__}")


@functools.cache
def command_tree() -> Any:
    """Return the parser of all commands, which Typer would build again for every call."""
    return typer.main.get_command(app)


def run(arguments: list[str]) -> int:
    """Run a command line, print any error to standard error, and return the exit status."""
    return run_app(command_tree(), arguments)
