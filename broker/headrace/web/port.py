"""A port beside the admin API's: the node lives without it, and takes it as soon as it is free."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from headrace.errors import AddressInUseError
from headrace.web.listener import bind

if TYPE_CHECKING:
    import socket

    from headrace.settings.addresses import Address
    from headrace.web.server import Server

log = logging.getLogger(__name__)

PORT_RETRY_S = 2


class Port:
    """An address, and the server that is to have it."""

    def __init__(self, setting: str, name: str, address: Address, server: Server) -> None:
        """`setting` is what to change when somebody else has the port."""
        self._setting = setting
        self._name = name
        self._address = address
        self._server = server

    async def serve(self) -> None:
        """Serves until `stop`."""
        with await self._bind() as listener:
            await self._server.serve(sockets=[listener])

    async def _bind(self) -> socket.socket:
        """Takes the port, which a program that this one replaces may give up later."""
        address, port = self._address.address, self._address.port
        told = False
        while True:
            try:
                listener = bind(address, port, self._setting)
            except AddressInUseError as error:
                if not told:
                    log.warning("clients find no %s on this node yet: %s", self._name, error)
                told = True
                await asyncio.sleep(PORT_RETRY_S)
            else:
                log.info("the %s listens on %s:%s", self._name, address, port)
                return listener

    def stop(self) -> None:
        """Lets requests in work finish, for a moment."""
        self._server.should_exit = True
