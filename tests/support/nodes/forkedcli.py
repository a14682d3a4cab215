"""Run the `headrace` command in a fork of a process that has already imported it.

Imports take most of the CPU time of a command or a node's start. Unlike a call in the test's own
process, a fork has its own environment, directory, streams and signal handlers, and any thread can
start one. Tests of pipes, signals, the interpreter's settings or memory use need a new interpreter.
"""

from __future__ import annotations

import atexit
import functools
import importlib
import multiprocessing
import os
import shlex
import socket
import subprocess
import sys
import tempfile
import threading
from multiprocessing import connection, forkserver
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Mapping

ROOT = Path(__file__).parents[3]
PRELOADED = "support.nodes.preloaded"
# Starting a process collects the exit status of the others, which is not thread-safe.
LOCK = threading.Lock()


def run_cli(
    *arguments: str,
    stdin: str | bytes = "",
    env: Mapping[str, str] = os.environ,
    cwd: Path = ROOT,
    timeout: float = 180,
    forked: bool = True,
    prelude: str = "",
) -> subprocess.CompletedProcess[Any]:
    """Run a command like `subprocess.run`. Its output has the type of `stdin`.

    `prelude` is Python code that the fork runs first, for example to inject a fault.
    """
    command = [sys.executable, "-m", "headrace", *map(str, arguments)]
    env = {**env, "PYTHONPATH": str(ROOT / "broker")}
    text = isinstance(stdin, str)
    if not forked:
        options = {"input": stdin, "env": env, "cwd": cwd, "timeout": timeout, "text": text}
        return subprocess.run(command, check=False, capture_output=True, **options)
    with tempfile.TemporaryDirectory(prefix="headrace-cli-") as directory:
        streams = [Path(directory, name) for name in ("stdin", "stdout", "stderr")]
        streams[0].write_bytes(stdin.encode() if text else stdin)
        with LOCK:
            job = (prelude, command[3:], env, cwd, streams)
            process = server().Process(target=child, args=job)
            process.start()
        try:
            if not connection.wait([process.sentinel], timeout):
                raise subprocess.TimeoutExpired(command, timeout)
        finally:
            with LOCK:
                if process.is_alive():
                    process.kill()
                process.join()
        output = [file.read_text() if text else file.read_bytes() for file in streams[1:]]
    return subprocess.CompletedProcess(command, process.exitcode, *output)


def install(directory: Path) -> Path:
    """Write a `headrace` program that forks its commands, for scripts and playbooks to run.

    It passes on no signal, and no descriptor but the standard streams.
    """
    relay = [sys.executable, "-I", "-S", str(Path(__file__).with_name("relay.py")), relay_socket()]
    program = directory / "headrace"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(relay)} "$@"\n')
    program.chmod(0o755)
    return program


@functools.cache
def relay_socket() -> str:
    directory = tempfile.TemporaryDirectory(prefix="headrace-relay-")
    atexit.register(directory.cleanup)
    with socket.socket(socket.AF_UNIX) as listener, LOCK:
        listener.bind(f"{directory.name}/socket")
        listener.listen()
        server().Process(target=serve_relays, args=(listener,), daemon=True).start()
        return listener.getsockname()


@functools.cache
def server() -> multiprocessing.context.ForkServerContext:
    forkserver.set_forkserver_preload([__name__, PRELOADED])
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", f"{ROOT}/broker:{ROOT}/tests")
        forkserver.ensure_running()
    return multiprocessing.get_context("forkserver")


# These run in forks. `preloaded` patches headrace, so the test's process must not import it.


def child(prelude: str, *job: Any) -> None:
    exec(prelude, {})  # noqa: S102
    importlib.import_module(PRELOADED).run(*job)


def serve_relays(listener: socket.socket) -> None:
    importlib.import_module(PRELOADED).RelayServer(listener).serve_forever()
