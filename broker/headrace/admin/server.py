"""The admin API's server, and the node's own door to it."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from headrace.admin.app import create_app
from headrace.admin.login import LOCAL
from headrace.settings import local_socket
from headrace.web.server import make_server

if TYPE_CHECKING:
    import socket
    from pathlib import Path

    from starlette.types import Receive, Scope, Send

    from headrace.admin.state import AdminState
    from headrace.web.certificate import Certificate
    from headrace.web.server import Server

log = logging.getLogger("headrace.admin")


class AdminServer:
    """Serves the admin API on a socket that was bound before, and through the node's own door."""

    def __init__(
        self, state: AdminState, listener: socket.socket, certificate: Certificate | None = None
    ) -> None:
        """Makes the application; serves nothing yet."""
        self._app = create_app(state)
        self._server = make_server(self._app, certificate)
        self._listener = listener
        self._local: tuple[Server, asyncio.Task[None], Path] | None = None

    async def serve(self) -> None:
        """Serves until `stop`."""
        try:
            await self._server.serve(sockets=[self._listener])
        finally:
            if self._local is not None:
                await self._local[1]
                local_socket.remove(self._local[2])

    def open_local_door(self, data_directory: Path) -> None:
        """Lets commands on this machine in. A full disk is no reason not to start."""
        try:
            listener = local_socket.listen(data_directory)
        except OSError as error:
            log.warning("commands on this machine need the admin port: %s", error)
            return
        server = make_server(self._locally)
        serving = asyncio.create_task(server.serve(sockets=[listener]))
        self._local = server, serving, data_directory

    async def _locally(self, scope: Scope, receive: Receive, send: Send) -> None:
        """The same application, told which way the request came."""
        await self._app({**scope, LOCAL: True}, receive, send)

    def stop(self) -> None:
        """Lets requests in work finish, for a moment, then ends."""
        self._server.should_exit = True
        if self._local is not None:
            self._local[0].should_exit = True
