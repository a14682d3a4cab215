"""Run pulumi and ansible-playbook as child processes."""

import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

# Conventional shell exit status after SIGINT.
INTERRUPTED = 130


def run(
    command: Sequence[str], environment: Mapping[str, str], seconds: float, cwd: Path | None = None
) -> int:
    """Run a command with its output on stderr and return its exit status.

    The child also receives Ctrl-C and is allowed to exit cleanly, because killing Pulumi leaves the
    stack locked. Raises subprocess.TimeoutExpired or KeyboardInterrupt.
    """
    with subprocess.Popen(command, cwd=cwd, env=environment, stdout=sys.stderr) as child:
        try:
            return child.wait(seconds)
        except KeyboardInterrupt:
            child.wait()
            raise
        except subprocess.TimeoutExpired:
            child.terminate()
            raise
