"""The admin API's HTTP servers."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from headrace.admin.state import LOCAL
from headrace.settings import local_socket
from headrace.web.server import Server, build_app

if TYPE_CHECKING:
    import socket
    from pathlib import Path

    from starlette.types import ASGIApp, Receive, Scope, Send

    from headrace.admin.state import AdminState
    from headrace.web.certificate import Certificate

log = logging.getLogger("headrace.admin")


class AdminServer:
    """Serves the admin API on a bound TCP socket and on a Unix socket in the data directory."""

    def __init__(
        self,
        state: AdminState,
        listener: socket.socket,
        certificate: Certificate | None = None,
        *,
        lazy: bool = False,
    ) -> None:
        def factory() -> ASGIApp:
            from headrace.admin.app import create_app  # noqa: PLC0415

            return create_app(state)

        self._app = build_app(factory, lazy=lazy)
        self._server = Server(self._app, certificate, lazy=lazy)
        self._lazy = lazy
        self._listener = listener
        self._local: tuple[Server, asyncio.Task[None], Path] | None = None

    async def serve(self) -> None:
        """Serve until `stop` is called."""
        try:
            await self._server.serve(self._listener)
        finally:
            if self._local is not None:
                await self._local[1]
                local_socket.remove(self._local[2])

    def open_local_socket(self, data_directory: Path) -> None:
        """Serve local CLI commands. A failure, such as a full disk, does not prevent startup."""
        try:
            listener = local_socket.listen(data_directory)
        except OSError as error:
            log.warning(
                "cannot open the local admin socket; local commands must use the admin port: %s",
                error,
            )
            return
        server = Server(self._local_app, lazy=self._lazy)
        serving = asyncio.create_task(server.serve(listener))
        self._local = server, serving, data_directory

    async def _local_app(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._app({**scope, LOCAL: True}, receive, send)

    def stop(self) -> None:
        """Stop after a short grace period for requests in flight."""
        self._server.stop()
        if self._local is not None:
            self._local[0].stop()
