"""Optional HTTP listeners. If the port is in use, the node keeps running and retries."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from headrace.errors import AddressInUseError
from headrace.retry import LogOnce
from headrace.supervisor import supervise
from headrace.web.listener import bind

if TYPE_CHECKING:
    import socket
    from collections.abc import Awaitable, Callable

    from headrace.settings.addresses import Address
    from headrace.web.server import Server

log = logging.getLogger(__name__)

PORT_RETRY_S = 2


class Port:
    def __init__(self, setting: str, name: str, address: Address, server: Server) -> None:
        """`setting` is the configuration key to mention if the port is in use."""
        self._setting = setting
        self._name = name
        self._address = address
        self._server = server

    async def serve(self, **background: Callable[[], Awaitable[None]]) -> None:
        """Serve until `stop` is called. `background` runs even while the port is unavailable."""
        tasks = [asyncio.create_task(supervise(*named)) for named in background.items()]
        try:
            with await self._bind() as listener:
                await self._server.serve(listener)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _bind(self) -> socket.socket:
        """Wait for the port, which the service that Headrace replaces may still be using."""
        address, port = self._address.address, self._address.port
        attempt = LogOnce(log.warning, f"{self._name} not started, retrying", AddressInUseError)
        while True:
            with attempt:
                listener = bind(address, port, self._setting)
                log.info("%s listening on %s:%s", self._name, address, port)
                return listener
            await asyncio.sleep(PORT_RETRY_S)

    def stop(self) -> None:
        """Stop after a short grace period for requests in flight."""
        self._server.stop()
