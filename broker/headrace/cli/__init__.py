"""The `headrace` command."""

import os
import sys
from typing import NoReturn

from headrace import __version__

# The packages do not ship rich. Typer reads this variable when it is first imported.
os.environ["TYPER_USE_RICH"] = "0"


def main() -> NoReturn:
    """Run the `headrace` script and exit with the command's status."""
    arguments = sys.argv[1:]
    if arguments in (["version"], ["--version"]):
        # Fast path: scripts query the version often, and it needs no further imports.
        print(f"headrace {__version__}")
        sys.exit(0)
    from headrace.cli.app import run

    sys.exit(run(arguments))
