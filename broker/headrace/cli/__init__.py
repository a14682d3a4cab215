"""The `headrace` command."""

import sys
from typing import NoReturn

from headrace import __version__


def main() -> NoReturn:
    """Run the `headrace` script and exit with the command's status."""
    arguments = sys.argv[1:]
    if arguments in (["version"], ["--version"]):
        # Fast path: scripts query the version often, and it needs no further imports.
        print(f"headrace {__version__}")
        sys.exit(0)
    if arguments[:1] in (["dev"], ["start"]):
        # This process may become a node, which should not pay for loading the other commands.
        from headrace.cli.dev import commands
        from headrace.cli.node.start import start
        from headrace.cli.runner import root_command, run_app

        app = root_command()
        app.command("start")(start)
        app.add_typer(commands.app, name="dev")
        sys.exit(run_app(app, arguments))
    from headrace.cli.app import run

    sys.exit(run(arguments))
