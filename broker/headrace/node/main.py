"""A node's life: boot order, signals, clean stop. README.md in this folder has the steps."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import resource
import signal
import sys
import time
from pathlib import PurePath
from typing import TYPE_CHECKING

import uvloop

from headrace import __version__
from headrace.bridge.client import Engine, load_engine, stall
from headrace.errors import (
    EngineError,
    Failure,
    HeadraceError,
    UnavailableError,
    engine_error,
)
from headrace.node import logs
from headrace.node.engine_config import engine_config_json
from headrace.node.properties import tell_differences
from headrace.node.systemd import Notifier
from headrace.settings.data_directory import SANDBOX, access_problem, sandbox_problem
from headrace.web.certificate import Certificate
from headrace.web.listener import bind

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.admin import AdminServer, AdminState
    from headrace.console.server import ConsoleServer
    from headrace.proxy.server import ProxyServer
    from headrace.registry.server import RegistryServer
    from headrace.settings import Settings

log = logging.getLogger("headrace.node")

# How long one question "ready?" may stay with the engine: also how often systemd is told why not.
READY_POLL_MS = 1000
# What a start may take beyond systemd's limit while it shows progress (a long replay).
EXTENSION_S = 60
# How long a start waits for other nodes before `systemctl start` returns all the same.
PATIENCE_S = 20.0
# How often a running node is looked at; systemd's watchdog may ask for it more often.
SUPERVISION_S = 1.0


def run(settings: Settings, config_path: Path) -> int:
    """Runs the node until SIGTERM or SIGINT. Returns the exit status; logs to standard error."""
    logs.configure(settings.headrace.log_level, settings.headrace.log_format)
    _allow_all_files()
    try:
        load_engine()
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(_Node(settings).live())
    except HeadraceError as error:
        sys.stderr.write(f"error: {explain(error, settings, config_path)}\n")
        return error.exit_status
    return 0


def _allow_all_files() -> None:
    """Partitions and connections keep files open, and shells hand on a limit that may be raised."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != hard:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def explain(error: HeadraceError, settings: Settings, config_path: Path) -> str:
    """One line: what is wrong and, for a setting, what it is and where it is written."""
    text = " ".join(str(error).split())
    if not isinstance(error, EngineError) or not error.setting:
        return text
    value = getattr(settings.headrace, error.setting, None)
    shown = f": {value}" if isinstance(value, str | int | PurePath) else ""
    line = f"{text} (headrace.{error.setting}{shown}, in {config_path})"
    if error.setting == "data_directory":
        line += _way_out(settings.headrace.data_directory)
    return line


def _way_out(folder: Path) -> str:
    """What keeps this process from the data folder, and what to do; empty where nothing does."""
    under_systemd = "NOTIFY_SOCKET" in os.environ
    # A disk that fails has its line already.
    with contextlib.suppress(OSError):
        obstacle = sandbox_problem(folder, SANDBOX if under_systemd else ())
        obstacle = obstacle or access_problem(folder)
        return f": {obstacle}" if obstacle else ""
    return ""


class _Node:
    """One life of a node."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.notifier = Notifier()
        self.stop_asked = asyncio.Event()
        self.signals = 0
        self.engine: Engine | None = None
        self.registry: RegistryServer | None = None
        self.proxy: ProxyServer | None = None
        self.console: ConsoleServer | None = None
        # what runs until the node stops
        self.beside: list[asyncio.Task[None]] = []

    async def live(self) -> None:
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._on_signal, number)
        node = self.settings.headrace
        registry = node.schema_registry
        proxy = node.http_proxy
        services = (node.admin, registry, proxy, node.console)
        is_shown = any(one is not None and one.tls for one in services)
        certificate = Certificate(node.tls) if is_shown and node.tls else None
        if certificate is not None:
            self.beside.append(asyncio.create_task(certificate.follow_files()))
        listener = bind(node.admin.address, node.admin.port)
        with contextlib.closing(listener):
            self.engine = engine = Engine(engine_config_json(self.settings))
            self.notifier.status("opening the data folder")
            log.info("headrace %s starts", __version__)
            opening = asyncio.create_task(engine.start())
            # The engine opens on its own threads, while this one loads the admin API's libraries,
            # which takes about as long.
            await asyncio.sleep(0)
            from headrace.admin import AdminServer, AdminState  # noqa: PLC0415

            state = AdminState(engine, settings=node)
            admin = AdminServer(state, listener, certificate if node.admin.tls else None)
            if registry is not None:
                from headrace.registry.server import RegistryServer  # noqa: PLC0415

                self.registry = RegistryServer(engine, registry, certificate)
                state.registry = self.registry.registry
                state.peers.serve("schemas", self.registry.look_up)
            if proxy is not None:
                from headrace.proxy.server import ProxyServer  # noqa: PLC0415

                self.proxy = ProxyServer(state, proxy, certificate)
                state.proxy = self.proxy.proxy
            if node.console is not None:
                from headrace.console.server import ConsoleServer  # noqa: PLC0415

                self.console = ConsoleServer(state, node.console, certificate)
            serving = asyncio.create_task(admin.serve())
            # A node without its admin API cannot be operated: it stops as well.
            serving.add_done_callback(lambda _: self.stop_asked.set())
            try:
                await self._serve(engine, opening, state, admin)
            finally:
                await self._stop(engine, state, admin)
                await serving
                engine.close()

    async def _serve(
        self, engine: Engine, opening: asyncio.Task[None], state: AdminState, admin: AdminServer
    ) -> None:
        keep_waiting = asyncio.create_task(self._extend_time())
        try:
            await opening
        finally:
            keep_waiting.cancel()
        admin.open_local_door(self.settings.headrace.data_directory)
        if self.settings.headrace.token_login is not None:
            from headrace.node.token_keys import TokenKeys  # noqa: PLC0415 - only where it is set

            keys = TokenKeys(self.settings.headrace.token_login.keys, engine)
            self.beside.append(asyncio.create_task(keys.follow()))
        if not await self._wait_ready(engine):
            return
        state.phase = "ready"
        from headrace.cluster.lag import GroupLags  # noqa: PLC0415 - loaded while others start

        state.lags = GroupLags(engine)
        self.beside.append(asyncio.create_task(state.lags.run()))
        self.beside.append(asyncio.create_task(state.peers.follow()))
        self.beside.append(asyncio.create_task(state.leaving.come_back()))
        self.beside.append(asyncio.create_task(state.transforms.follow()))
        if self.registry is not None:
            self.beside.append(asyncio.create_task(self.registry.serve()))
        if self.proxy is not None:
            self.beside.append(asyncio.create_task(self.proxy.serve()))
        if self.console is not None:
            self.beside.append(asyncio.create_task(self.console.serve()))
        identity = engine.status()
        log.info("node %s of cluster %s is ready", identity["node_id"], identity["cluster_uuid"])
        self.notifier.ready(f"node {identity['node_id']} serves")
        await tell_differences(engine, self.settings.headrace)
        await self._supervise(engine)

    async def _extend_time(self) -> None:
        """Has systemd wait for a start or a stop, however long its unit says."""
        while True:
            self.notifier.extend_time(EXTENSION_S)
            self.notifier.watchdog()
            await asyncio.sleep(EXTENSION_S / 3)

    async def _wait_ready(self, engine: Engine) -> bool:
        """Waits for the cluster without an end, since other nodes may start much later.

        Whoever starts the first of three nodes gets the shell back after a while.
        """
        told = ""
        patient_until = time.monotonic() + PATIENCE_S
        while not self.stop_asked.is_set():
            if time.monotonic() > patient_until and not self.notifier.is_waiting:
                self.notifier.begin_waiting(told)
            self.notifier.watchdog()
            try:
                await engine.call("wait_ready", {"timeout_ms": READY_POLL_MS})
            except UnavailableError as error:
                if str(error) != told:
                    told = str(error)
                    log.info("%s", told)
                    self.notifier.status(told)
                # The operator sees why; systemd must not take waiting for failing.
                self.notifier.extend_time(EXTENSION_S)
            else:
                self.notifier.end_waiting()
                return True
        return False

    async def _supervise(self, engine: Engine) -> None:
        """Until a signal: tells systemd's watchdog that the node lives, and looks for failures.

        Raises:
            EngineError: The node found out that it must not go on.
        """
        interval = min(self.notifier.watchdog_interval_s or SUPERVISION_S, SUPERVISION_S)
        trouble = None
        while not self.stop_asked.is_set():
            status = engine.status()
            if status["failure"] is not None:
                raise engine_error(Failure(**status["failure"]))
            if status["trouble"] != trouble:
                trouble = status["trouble"]
                self.notifier.status(trouble or f"node {status['node_id']} serves")
            if hangs := stall(status):
                log.error("%s", hangs)
            else:
                self.notifier.watchdog()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self.stop_asked.wait(), interval)

    async def _stop(self, engine: Engine, state: AdminState, admin: AdminServer) -> None:
        state.phase = "stopping"
        if self.registry is not None:
            self.registry.stop()
        if self.proxy is not None:
            await self.proxy.stop()
        if self.console is not None:
            self.console.stop()
        self.notifier.stopping("handing over leadership")
        # the engine ends in the time that headrace.shutdown_timeout_ms gives it
        keep_waiting = asyncio.create_task(self._extend_time())
        try:
            await engine.stop()
        finally:
            keep_waiting.cancel()
        admin.stop()
        for task in self.beside:
            task.cancel()
        log.info("stopped")

    def _on_signal(self, number: signal.Signals) -> None:
        self.signals += 1
        if self.signals == 1:
            log.info("%s: stopping", number.name)
            self.stop_asked.set()
        elif self.engine is not None:
            log.warning("%s again: stopping without handing leadership over", number.name)
            self.engine.hurry()
