"""The console's part in a node's life."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from headrace.console.app import create_app
from headrace.console.service import Console
from headrace.web.port import Port
from headrace.web.server import make_server

if TYPE_CHECKING:
    from headrace.admin.state import AdminState
    from headrace.settings.addresses import ConsoleListener
    from headrace.web.certificate import Certificate


class ConsoleServer:
    """Serves the console."""

    def __init__(
        self, state: AdminState, listener: ConsoleListener, certificate: Certificate | None
    ) -> None:
        """Opens nothing yet."""
        self.console = Console(state, listener)
        certificate = certificate if listener.tls else None
        server = make_server(create_app(self.console), certificate)
        self._port = Port("console", "console", listener, server)

    async def serve(self) -> None:
        """Serves until `stop`."""
        console = self.console
        beside = [
            asyncio.create_task(console.watch.follow()),
            asyncio.create_task(console.sampler.follow()),
        ]
        try:
            await self._port.serve()
        finally:
            for task in beside:
                task.cancel()
            await asyncio.gather(*beside, return_exceptions=True)

    def stop(self) -> None:
        """Lets requests in work finish, for a moment."""
        self._port.stop()
