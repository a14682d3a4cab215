"""The context of a suite run, and helpers for Go suites."""

from __future__ import annotations

import json
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from clusters import RunningCluster

BUILD_SECONDS = 900
# Extra time for a suite to report after its own timeout.
GRACE_SECONDS = 30


@dataclass(frozen=True)
class Run:
    """The cluster, directories and test filter of one suite run."""

    cluster: RunningCluster
    directory: Path
    cache: Path
    only: str | None

    def call(
        self, command: list[str], seconds: int, cwd: Path, output: Path, **extra: str
    ) -> int | None:
        """Run a command and return its exit status, or None on timeout."""
        environment = {**os.environ, **extra}
        with output.open("wb") as out, (self.directory / "stderr").open("wb") as err:
            try:
                return subprocess.run(
                    command,
                    check=False,
                    cwd=cwd,
                    env=environment,
                    stdin=subprocess.DEVNULL,
                    stdout=out,
                    stderr=err,
                    timeout=seconds,
                ).returncode
            except subprocess.TimeoutExpired:
                return None


def go_module(module: tuple[str, str]) -> Path:
    """Download a module and return its read-only directory in the Go module cache."""
    name, version = module
    completed = subprocess.run(
        ["go", "mod", "download", "-json", f"{name}@{version}"],
        check=True,
        cwd=Path(__file__).parent,
        env={**os.environ, "GO111MODULE": "on", "GOWORK": "off"},
        stdout=subprocess.PIPE,
        timeout=BUILD_SECONDS,
    )
    return Path(json.loads(completed.stdout)["Dir"])


def go_test(run: Run, package: Path, *flags: str) -> Path:
    """Compile a package's test binary unless it is cached."""
    binary = run.cache / f"{package.parents[0].name}-{package.name}.test".replace("@", "-")
    if not binary.exists():
        subprocess.run(
            ["go", "test", *flags, "-c", "-o", str(binary), "."],
            check=True,
            cwd=package,
            timeout=BUILD_SECONDS,
        )
    return binary


def run_go(run: Run, binary: Path, package: Path, tests: str, seconds: int, **env: str) -> Path:
    """Run a test binary and return the path of its test2json events."""
    events = run.directory / "events.json"
    command = ["go", "tool", "test2json", "-t", str(binary), "-test.v=test2json"]
    command += [f"-test.timeout={seconds}s", f"-test.run={run.only or tests}"]
    run.call(command, seconds + GRACE_SECONDS, package, events, **env)
    return events
