"""Startup and shutdown of the console."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.console.service import Console
from headrace.web.port import Port
from headrace.web.server import Server, build_app

if TYPE_CHECKING:
    from starlette.types import ASGIApp

    from headrace.services import NodeServices
    from headrace.settings.addresses import ConsoleListener
    from headrace.web.certificate import Certificate


class ConsoleServer:
    def __init__(
        self,
        state: NodeServices,
        listener: ConsoleListener,
        certificate: Certificate | None,
        *,
        lazy: bool = False,
    ) -> None:
        def factory() -> ASGIApp:
            from headrace.console.app import create_app  # noqa: PLC0415

            return create_app(self.console)

        self.console = Console(state, listener)
        certificate = certificate if listener.tls else None
        server = Server(build_app(factory, lazy=lazy), certificate, lazy=lazy)
        self._port = Port("console", "console", listener, server)

    async def serve(self) -> None:
        """Serve until `stop` is called."""
        await self._port.serve(
            console_health=self.console.monitor.run, console_history=self.console.sampler.run
        )

    def stop(self) -> None:
        """Stop, giving requests in flight a short time to finish."""
        self._port.stop()
