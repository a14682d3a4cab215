"""Runs the registry's HTTP server and background tasks."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from headrace.registry import validation
from headrace.registry.errors import ACCESS_DENIED
from headrace.registry.lookup import look_up
from headrace.registry.service import Registry
from headrace.web.port import Port
from headrace.web.server import Server, build_app

if TYPE_CHECKING:
    from starlette.types import ASGIApp

    from headrace.bridge.client import EngineApi
    from headrace.settings.addresses import RegistryListener
    from headrace.web.certificate import Certificate

# All producers and consumers may start, and query the registry, at the same time.
CONNECTIONS_MAX = 4_096


class RegistryServer:
    def __init__(
        self,
        engine: EngineApi,
        listener: RegistryListener,
        certificate: Certificate | None,
        *,
        lazy: bool = False,
    ) -> None:
        def factory() -> ASGIApp:
            from headrace.registry.app import create_app  # noqa: PLC0415
            from headrace.web.errors import confluent_error  # noqa: PLC0415
            from headrace.web.origin import OriginGuard  # noqa: PLC0415

            app = create_app(self.registry, engine, login=listener.login)
            return OriginGuard(app, listener, lambda reason: confluent_error(ACCESS_DENIED, reason))

        self._engine = engine
        self.registry = Registry(engine)
        app = build_app(factory, lazy=lazy)
        certificate = certificate if listener.tls else None
        server = Server(app, certificate, CONNECTIONS_MAX, lazy=lazy)
        self._port = Port("schema_registry", "schema registry", listener, server)

    async def look_up(self, request: dict[str, Any]) -> dict[str, Any]:
        """Look up a schema for a data transform."""
        return await look_up(self.registry, request)

    async def serve(self) -> None:
        """Serve until `stop`. Schema validation runs even while the port is unavailable."""
        try:
            await self._port.serve(
                schema_log=self.registry.log.follow,
                schema_validation=lambda: validation.serve_requests(self.registry, self._engine),
                schema_cache=lambda: validation.invalidate_on_deletion(self.registry, self._engine),
            )
        finally:
            self.registry.reader.close()

    def stop(self) -> None:
        """Stop after a short grace period for in-flight requests."""
        self._port.stop()
