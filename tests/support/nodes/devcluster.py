"""A cluster of local processes, started with `headrace dev up`."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from support.nodes.forkedcli import run_cli

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[3]
AS_JSON = ("--format", "json")
UP_TIMEOUT_SECONDS = 240
# Ends before UP_TIMEOUT_SECONDS, so that `dev up` reports why the cluster is not ready.
WAIT_UNTIL_READY = ("--timeout", str(UP_TIMEOUT_SECONDS - 60))
DOWN_TIMEOUT_SECONDS = 120
CRASH_INTERVAL_SECONDS = 1
# No client input may cause these log lines.
NEVER_LOGGED = re.compile(r"panicked at|\bERROR\b|\bCRITICAL\b|Traceback \(most recent call last\)")


def headrace(*args: str, timeout: float = UP_TIMEOUT_SECONDS, forked: bool = True) -> str:
    """Run the CLI, assert that it succeeds, and return its stdout."""
    completed = run_cli(*args, timeout=timeout, forked=forked)
    command = " ".join(args)
    assert completed.returncode == 0, (
        f"headrace {command}:\n{completed.stdout[-4000:]}\n{completed.stderr[-4000:]}"
    )
    return completed.stdout


@dataclass
class DevCluster:
    """A handle to a dev cluster; `info` is the JSON output of `dev up`."""

    folder: Path
    info: dict[str, Any]
    _: KW_ONLY
    forked: bool = True

    @classmethod
    def up(
        cls,
        folder: Path,
        nodes: int,
        *settings: str,
        first_id: int = 0,
        secured: bool = False,
        forked: bool = True,
    ) -> DevCluster:
        """Start a cluster with `KEY=VALUE` settings and wait until it is ready.

        Forked nodes start faster, but their memory use is not that of an installed node.
        """
        # Tests run with the default of installed nodes unless they set it.
        settings = ("headrace.auto_create_topics_enable=false", *settings)
        options = [arg for setting in settings for arg in ("--set", setting)]
        options += ["--first-id", str(first_id), *(["--secured"] if secured else [])]
        out = headrace(
            *("dev", "up", "--nodes", str(nodes), "--dir", str(folder), "--base-port", "0"),
            *(*options, *WAIT_UNTIL_READY, *AS_JSON),
            forked=forked,
        )
        return cls(folder, json.loads(out), forked=forked)

    @classmethod
    def resume(cls, folder: Path, *, forked: bool = True) -> DevCluster:
        """Start the stopped nodes of an existing cluster."""
        out = headrace(
            "dev", "up", "--dir", str(folder), *WAIT_UNTIL_READY, *AS_JSON, forked=forked
        )
        return cls(folder, json.loads(out), forked=forked)

    def restart_stopped(self) -> None:
        """Restart stopped nodes with their existing data and ports."""
        try:
            self.info = self.resume(self.folder, forked=self.forked).info
        except AssertionError as error:
            log_errors = "\n".join(self.unexpected_log_lines())
            raise AssertionError(f"{error}\n{log_errors}") from None

    def down(self) -> None:
        """Stop all nodes and keep their data."""
        headrace("dev", "down", "--dir", str(self.folder), timeout=DOWN_TIMEOUT_SECONDS)

    @property
    def bootstrap(self) -> str:
        return str(self.info["bootstrap"])

    def node(self, node_id: int) -> dict[str, Any]:
        node: dict[str, Any] = next(n for n in self.info["nodes"] if n["id"] == node_id)
        return node

    def kill(self, node_id: int) -> None:
        """Send SIGKILL and wait for the process to exit."""
        pid = self.node(node_id)["pid"]
        os.kill(pid, signal.SIGKILL)
        deadline = time.monotonic() + DOWN_TIMEOUT_SECONDS
        while not has_exited(pid):
            assert time.monotonic() < deadline, f"process {pid} survived SIGKILL"
            time.sleep(0.05)

    @contextlib.contextmanager
    def crashing_nodes(self) -> Iterator[None]:
        """Keep killing and restarting each node but the last, in the background."""
        stop = threading.Event()

        def crash_loop() -> None:
            for node in itertools.cycle(self.info["nodes"][:-1]):
                self.kill(node["id"])
                self.restart_stopped()
                if stop.wait(CRASH_INTERVAL_SECONDS):
                    return

        with ThreadPoolExecutor(1) as pool:
            future = pool.submit(crash_loop)
            try:
                yield
            finally:
                stop.set()
            future.result()

    def unexpected_log_lines(self) -> list[str]:
        """Return the errors, panics and tracebacks in the node logs."""
        lines = []
        for node in self.info["nodes"]:
            log = Path(node["dir"]) / "log"
            for number, line in enumerate(log.read_text(errors="replace").splitlines(), 1):
                if NEVER_LOGGED.search(line):
                    lines.append(f"node {node['id']}, line {number}: {line[:400]}")
        return lines


def has_exited(pid: int) -> bool:
    """Return whether every thread of a process has ended. Only the last one closes its sockets."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return True
    return "State:\tZ" in status and "Threads:\t1\n" in status


def resident_mib(pid: int, field: str = "VmRSS") -> float:
    """Return the resident memory of a process in MiB."""
    status = Path(f"/proc/{pid}/status").read_text()
    match = re.search(rf"{field}:\s+(\d+) kB", status)
    assert match is not None
    return int(match[1]) / 1024


def reset_peak(pid: int) -> None:
    """Reset the peak resident memory of a process (see clear_refs in proc(5))."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")


def peak_mib(pid: int) -> float:
    """Return the peak resident memory in MiB since the last reset."""
    return resident_mib(pid, "VmHWM")
