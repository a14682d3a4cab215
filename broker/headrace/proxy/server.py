"""The proxy's part in a node's life."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from headrace.proxy.app import create_app
from headrace.proxy.front import front
from headrace.proxy.service import Proxy
from headrace.web.port import Port
from headrace.web.server import make_server

if TYPE_CHECKING:
    from headrace.admin.state import AdminState
    from headrace.settings.addresses import ProxyListener
    from headrace.web.certificate import Certificate

# Devices keep theirs open.
CONNECTIONS_MAX = 16_384


class ProxyServer:
    """Serves the HTTP proxy."""

    def __init__(
        self, state: AdminState, listener: ProxyListener, certificate: Certificate | None
    ) -> None:
        """Opens nothing yet."""
        self.proxy = Proxy(state.engine, state.peers, state.registry, listener)
        certificate = certificate if listener.tls else None
        app = front(create_app(self.proxy), self.proxy)
        server = make_server(app, certificate, CONNECTIONS_MAX, "httptools")
        self._port = Port("http_proxy", "HTTP proxy", listener, server)

    async def serve(self) -> None:
        """Serves until `stop`."""
        idle_s = self.proxy.settings.consumer_idle_s
        expiring = asyncio.create_task(self.proxy.consumers.expire(idle_s))
        watching = asyncio.create_task(self.proxy.consumers.watch_logins())
        try:
            await self._port.serve()
        finally:
            expiring.cancel()
            watching.cancel()

    async def stop(self) -> None:
        """Has consumers leave their groups, and lets requests in work finish, for a moment."""
        self.proxy.stopping.set()
        self._port.stop()
        await self.proxy.consumers.close()
