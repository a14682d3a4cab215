"""The asyncio client of the engine.

Calls need no thread or task: the event loop watches the engine's eventfd and drains all completions
on each wakeup.
"""

from __future__ import annotations

import asyncio
import json
from abc import abstractmethod
from typing import TYPE_CHECKING, Any

from headrace import __version__
from headrace.bridge import audit
from headrace.bridge.generated.operations import TIMEOUT_S, Operations
from headrace.errors import (
    DeadlineError,
    EngineError,
    Failure,
    VersionMismatchError,
    engine_error,
    engine_error_from_json,
)

if TYPE_CHECKING:
    from types import ModuleType

# Timers wake even an idle shard, so a shard that has not run for this long is stalled.
STALL_MS = 30_000
# The last part of a call's timeout has its own timer. An event loop that was blocked or paused
# beyond the timeout thus reads the engine's response before the call expires.
GRACE_FRACTION = 0.1


def stall_reason(status: dict[str, Any]) -> str | None:
    stalled_ms: int = status["stalled_ms"]
    if stalled_ms < STALL_MS:
        return None
    return f"a shard has been stalled for {stalled_ms // 1000} s"


class EngineApi(Operations):
    """The control plane's interface to the engine. Tests provide a fake."""

    @abstractmethod
    def status(self) -> dict[str, Any]:
        """Return the node's local status without blocking."""

    @abstractmethod
    def metrics(self) -> str:
        """Return OpenMetrics text without the EOF marker."""


def load_engine() -> ModuleType:
    """Import the native module. Raises ImportError or VersionMismatchError."""
    from headrace import _engine  # noqa: PLC0415 - the package must import without it

    if _engine.__version__ != __version__:
        raise VersionMismatchError(
            f"the engine is version {_engine.__version__} but headrace is {__version__}: "
            "install both from one package, or run `make build`"
        )
    return _engine


class Engine(EngineApi):
    """The in-process engine. Create it in a running event loop, and `close` it after `stop`."""

    def __init__(self, config_json: str) -> None:
        """Validate the configuration without opening anything. Raises EngineError."""
        self._module = load_engine()
        self._pending: dict[int, asyncio.Future[Any]] = {}
        try:
            self._native = self._module.Engine(config_json)
        except self._module.EngineError as error:
            raise engine_error(Failure(*error.args)) from None
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._native.fileno(), self._drain)

    async def start(self) -> None:
        """Open the data directory and the listeners. Raises EngineError."""
        try:
            await self._loop.run_in_executor(None, self._native.start)
        except self._module.EngineError as error:
            raise engine_error(Failure(*error.args)) from None

    async def call(
        self, op: str, arguments: dict[str, Any] | None = None, timeout_s: float = TIMEOUT_S
    ) -> Any:
        try:
            request_id: int = self._native.submit(op, json.dumps(arguments or {}))
        except self._module.EngineError as error:
            raise engine_error(Failure(*error.args)) from None
        audit.add_operation(op, arguments or {})
        future: asyncio.Future[Any] = self._loop.create_future()
        self._pending[request_id] = future
        timer: asyncio.TimerHandle

        def begin_grace() -> None:
            nonlocal timer
            timer = self._loop.call_later(timeout_s * GRACE_FRACTION, expire)

        def expire() -> None:
            if not future.done():
                message = f"{op} timed out after {timeout_s:g} s"
                future.set_exception(DeadlineError("timed_out", message))

        timer = self._loop.call_later(timeout_s * (1 - GRACE_FRACTION), begin_grace)
        try:
            return await future
        finally:
            timer.cancel()
            self._pending.pop(request_id, None)

    def status(self) -> dict[str, Any]:
        status: dict[str, Any] = json.loads(self._native.status())
        return status

    def metrics(self) -> str:
        text: str = self._native.metrics()
        return text

    def skip_leadership_transfer(self) -> None:
        """Make an ongoing shutdown stop waiting for leadership transfers."""
        self._native.hurry()

    async def stop(self) -> None:
        """Transfer leadership, complete the requests in flight and close the logs."""
        await self._loop.run_in_executor(None, self._native.stop)
        self._drain()

    def close(self) -> None:
        """Detach from the event loop and fail the pending calls."""
        self._loop.remove_reader(self._native.fileno())
        for future in self._pending.values():
            if not future.done():
                future.set_exception(EngineError("shutting_down", "the node is stopping"))

    def _drain(self) -> None:
        for request_id, ok, text in self._native.drain():
            future = self._pending.pop(request_id, None)
            # The caller has timed out or was canceled.
            if future is None or future.done():
                continue
            if ok:
                future.set_result(json.loads(text))
            else:
                future.set_exception(engine_error_from_json(text))
