"""The registry's part in a node's life: from the first look at the log to the last answer."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from starlette.responses import JSONResponse

from headrace.registry import validation
from headrace.registry.app import create_app
from headrace.registry.lookup import look_up
from headrace.registry.service import Registry
from headrace.web.origin import OriginGuard
from headrace.web.port import Port
from headrace.web.server import make_server

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.settings.addresses import RegistryListener
    from headrace.web.certificate import Certificate

# Every producer and consumer asks when it starts, and they may all start at once.
CONNECTIONS_MAX = 4_096


def _forbidden(reason: str) -> JSONResponse:
    return JSONResponse({"error_code": 40301, "message": reason}, 403)


class RegistryServer:
    """Serves the schema registry."""

    def __init__(
        self, engine: EngineApi, listener: RegistryListener, certificate: Certificate | None
    ) -> None:
        """Opens nothing yet."""
        self._engine = engine
        self.registry = Registry(engine)
        app = create_app(self.registry, engine, login=listener.login)
        certificate = certificate if listener.tls else None
        server = make_server(OriginGuard(app, listener, _forbidden), certificate, CONNECTIONS_MAX)
        self._port = Port("schema_registry", "schema registry", listener, server)

    async def look_up(self, question: dict[str, Any]) -> dict[str, Any]:
        """A schema for a data transform."""
        return await look_up(self.registry, question)

    async def serve(self) -> None:
        """Serves until `stop`. While another has its port, the node checks records all the same."""
        beside = [
            asyncio.create_task(work)
            for work in (
                self.registry.log.follow(),
                validation.answer(self.registry, self._engine),
                validation.tell_deletions(self.registry, self._engine),
            )
        ]
        try:
            await self._port.serve()
        finally:
            for task in beside:
                task.cancel()
            self.registry.reader.close()

    def stop(self) -> None:
        """Lets requests in work finish, for a moment."""
        self._port.stop()
