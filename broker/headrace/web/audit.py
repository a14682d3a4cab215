"""Writes the audit event of a request once its outcome is known."""

from __future__ import annotations

import logging
from http import HTTPStatus
from http.client import responses
from typing import TYPE_CHECKING

from headrace.bridge.audit import PENDING, PendingEvent
from headrace.errors import EngineError

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send

    from headrace.bridge.client import EngineApi

log = logging.getLogger(__name__)


class AuditMiddleware:
    """Writes the event of each request for which `audit.begin` was called."""

    def __init__(self, app: ASGIApp, engine: EngineApi) -> None:
        self._app = app
        self._engine = engine

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        pending = PendingEvent()

        async def audit_and_send(message: Message) -> None:
            if message["type"] == "http.response.start":
                await self._write(pending, message["status"])
            await send(message)

        token = PENDING.set(pending)
        try:
            await self._app(scope, receive, audit_and_send)
        finally:
            PENDING.reset(token)
            # The event is still pending only if the application sent no response.
            await self._write(pending, HTTPStatus.INTERNAL_SERVER_ERROR)

    async def _write(self, pending: PendingEvent, status: int) -> None:
        event, pending.event = pending.event, None
        if event is None:
            return
        failed = status >= HTTPStatus.BAD_REQUEST
        failure = f"HTTP {status} {responses.get(status, '')}" if failed else None
        try:
            await self._engine.audit(
                principal=event["principal"],
                host=event["host"],
                request=event["request"],
                refusal=failure,
                resources=pending.resources,
            )
        except EngineError as error:
            # The change has been made, so its response must not turn into an error.
            log.warning("audit event lost: event=%r status=%d error=%s", event, status, error)
