"""Runs `check-history` from broker/engine/crates/history."""

from __future__ import annotations

import json
import subprocess
from typing import TYPE_CHECKING

from support.nodes.devcluster import ROOT

if TYPE_CHECKING:
    from pathlib import Path

    from .recorder import Operation

BUILD_SECONDS = 900


def write(history: list[Operation], path: Path) -> None:
    path.write_text("".join(f"{json.dumps(operation)}\n" for operation in history))


def violations(path: Path) -> str:
    """Return the checker's report if the history has violations, or else an empty string."""
    completed = subprocess.run(
        ["cargo", "run", "--release", "--locked", "--bin", "check-history", "--", str(path)],
        check=False,
        cwd=ROOT / "broker/engine",
        capture_output=True,
        text=True,
        timeout=BUILD_SECONDS,
    )
    has_report = completed.returncode in (0, 1) and completed.stdout.endswith(" violations\n")
    assert has_report, f"check-history failed:\n{completed.stderr[-4000:]}"
    return completed.stdout if completed.returncode else ""
