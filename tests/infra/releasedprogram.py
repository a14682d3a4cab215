"""The Pulumi program of the last release, for tests of existing stacks."""

from __future__ import annotations

import json
import subprocess
from typing import TYPE_CHECKING

from headrace_infra import paths

if TYPE_CHECKING:
    from pathlib import Path

RELEASE = "66cce3b3"


def extract(directory: Path) -> Path:
    """Unpack the program and return its project directory."""
    archive = directory / "program.tar"
    command = ["git", "archive", "-o", archive, RELEASE, "pulumi"]
    subprocess.run(command, cwd=paths.CHECKOUT, check=True)
    subprocess.run(["tar", "-xf", archive], cwd=directory, check=True)
    return directory / "pulumi"


def changes(preview: str) -> set[tuple[str, str]]:
    """Return the operations and resource types in the output of `pulumi preview --json`."""
    steps = [step for step in json.loads(preview)["steps"] if step["op"] != "same"]
    return {(step["op"], step["urn"].split("::")[2].split(":")[-1]) for step in steps}
