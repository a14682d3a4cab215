"""Wrapper around the Pulumi CLI."""

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from headrace_infra import children, outputs, paths, stacks

_ENSURE = paths.PROJECT_DIRECTORY / "engine" / "ensure"
# A cold engine build takes five minutes on two idle cores, and much longer under load.
_ENSURE_SECONDS = 3600
_STACK_SECONDS = 3600


class EngineError(RuntimeError):
    """Pulumi failed. Its output has already been written to stderr."""


def environment() -> dict[str, str]:
    """Return the environment for `pulumi` (see pulumi/engine/README.md). Raises EngineError."""
    base = dict(os.environ)
    # Plugins use the first python3 on PATH, which must have the Pulumi SDK installed.
    base["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{base.get('PATH', os.defpath)}"
    # Dynamic providers must be importable from any working directory.
    base["PYTHONPATH"] = str(paths.PROJECT_DIRECTORY)
    process = subprocess.run(
        [str(_ENSURE)],
        env=base,
        stdout=subprocess.PIPE,
        text=True,
        timeout=_ENSURE_SECONDS,
        check=False,
    )
    if process.returncode != 0:
        raise EngineError("could not find or build the Pulumi engine")
    for line in process.stdout.splitlines():
        key, value = line.removeprefix("export ").split("=", 1)
        base[key] = "".join(shlex.split(value))
    return base


class Engine:
    """Pulumi operations on one stack. `project` is the directory with its `Pulumi.yaml`."""

    def __init__(self, stack: str, project: Path | None = None) -> None:
        if not _ENSURE.exists():
            raise EngineError(
                "selecting a stack needs a Headrace checkout; in your own project, run: pulumi "
                "stack output --json | headrace-inventory --outputs - --directory inventory"
            )
        self.stack = stack
        self._project = project or stacks.project_directory(stack)
        self._environment = environment()

    def up(self, settings: Mapping[str, str] | None = None) -> None:
        """Create the stack if needed, then refresh and update its resources.

        `settings` maps paths such as `local.subnet` to values to save in the stack's file first.
        """
        if not self.exists():
            self._run("stack", "init", self.stack, stack=False)
        for path, value in (settings or {}).items():
            self._run("config", "set", "--path", f"headrace:{path}", value)
        self._run("up", "--yes", "--skip-preview", "--refresh", "--suppress-outputs")

    def expect_no_changes(self) -> None:
        """Raise EngineError if a refresh or an update would change anything."""
        self._run("preview", "--refresh", "--expect-no-changes", "--suppress-outputs")

    def destroy(self) -> None:
        """Delete the stack and its resources, but keep its configuration file."""
        if not self.exists():
            return
        self._run("destroy", "--yes", "--skip-preview", "--suppress-outputs")
        self._run("stack", "rm", "--yes", "--preserve-config")

    def exists(self) -> bool:
        entries = json.loads(self._capture("stack", "ls", "--json"))
        return any(entry["name"].split("/")[-1] == self.stack for entry in entries)

    def outputs(self) -> outputs.Outputs:
        """Return the validated stack outputs."""
        text = self._capture("stack", "output", "--json", "--stack", self.stack)
        return outputs.parse(json.loads(text))

    def _run(self, *arguments: str, stack: bool = True) -> None:
        command = ["pulumi", *arguments, "--non-interactive"]
        if stack:
            command += ["--stack", self.stack]
        status = children.run(command, self._environment, _STACK_SECONDS, self._project)
        if status != 0:
            raise EngineError(
                f"pulumi {arguments[0]} --stack {self.stack} failed with status {status}; to run"
                f' pulumi manually: eval "$({_ENSURE})"; cd {self._project}'
            )

    def _capture(self, *arguments: str) -> str:
        process = subprocess.run(
            ["pulumi", *arguments, "--non-interactive"],
            cwd=self._project,
            env=self._environment,
            stdout=subprocess.PIPE,
            text=True,
            timeout=_STACK_SECONDS,
            check=False,
        )
        if process.returncode != 0:
            raise EngineError(
                f"pulumi {' '.join(arguments[:2])} failed with status {process.returncode}"
            )
        return process.stdout
