"""A temporary cluster whose first node is the `headrace dev` process itself.

Running the node in this process saves the startup time and memory of a second interpreter.
"""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from headrace.cli.dev import security
from headrace.cli.dev.cluster import MIB, DevCluster, Override, ReadinessTimeoutError
from headrace.cli.dev.processes import ProcessIdentity, terminate_all
from headrace.cli.errors import CliError
from headrace.cli.node.start import engine_error
from headrace.settings import ConfigError, load

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# Journal files are zero-filled at startup, and the first node logs to the terminal.
SETTINGS = {"shards": 1, "journal_bytes": 4 * MIB, "log_level": "error"}


def request_stop() -> None:
    """Stop the node that runs in this process. Any thread can call this."""
    os.kill(os.getpid(), signal.SIGTERM)


def handle_stop_signals() -> None:
    """Treat SIGTERM and a closed terminal like Ctrl-C."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # Respect nohup.
        signal.signal(signal.SIGHUP, lambda *_: request_stop())


def stop_when_stdin_closes() -> None:
    def watch() -> None:
        with contextlib.suppress(OSError):
            while os.read(0, 4096):
                pass
        request_stop()

    threading.Thread(target=watch, daemon=True).start()


def run_node(file: Path, setup: Callable[[threading.Event], None]) -> int:
    """Run a node in this process until it is signaled, and return its exit status.

    `setup` runs concurrently in a thread, with an event that is set once the node is ready.
    If it raises, the node stops and the error is re-raised.
    """
    settings = load(file)
    ready = threading.Event()
    errors: list[Exception] = []

    def run_setup() -> None:
        try:
            setup(ready)
        except Exception as error:  # noqa: BLE001 - re-raised in the main thread
            errors.append(error)
            request_stop()

    try:
        from headrace.node import run

        threading.Thread(target=run_setup, daemon=True).start()
        status = run(settings, file, lazy_http=True, on_ready=ready.set)
    except ImportError as error:
        raise engine_error(error) from error
    except KeyboardInterrupt:
        # The signal arrived before the node installed its handlers.
        if not errors:
            raise
    if errors:
        raise errors[0]
    return status


def serve(
    cluster: DevCluster,
    overrides: Sequence[Override],
    timeout_s: float,
    on_ready: Callable[[], None],
) -> int:
    """Run a new cluster until this process is signaled, and return the exit status."""
    first, *others = cluster.nodes

    def setup(ready: threading.Event) -> None:
        try:
            if others:
                cluster.wait_ready(timeout_s)
            elif not ready.wait(timeout_s):
                cluster.wait_ready(0)
        except ReadinessTimeoutError as error:
            reason = cluster.not_ready_reason() or "startup was too slow"
            raise CliError(
                f"not ready after {timeout_s:g} s: {reason}; retry with a longer --timeout"
            ) from error
        if security.is_secured(cluster.directory):
            brokers = cluster.describe()["bootstrap"]
            security.bootstrap_superuser(cluster.directory, first.dir / "data", brokers, timeout_s)
        on_ready()

    cluster.check_ports()
    try:
        cluster.write_settings(overrides, SETTINGS)
    except ConfigError as error:
        # The file is about to be deleted, and only --set can have made it invalid.
        problems = [replace(problem, file=Path("--set"), line=None) for problem in error.problems]
        raise ConfigError(problems) from error
    first.process = ProcessIdentity.of(os.getpid())
    cluster.save()
    try:
        for node in others:
            cluster.start(node)
        return run_node(first.dir / "headrace.yaml", setup)
    finally:
        # A second Ctrl-C must not interrupt the cleanup.
        for signum in STOP_SIGNALS:
            signal.signal(signum, signal.SIG_IGN)
        terminate_all([node.process for node in others if node.process], 0)
