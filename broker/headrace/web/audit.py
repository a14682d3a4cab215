"""Audit events for changes made over HTTP, written once the outcome is known.

The authorization check of a request calls `begin`, engine operations add the resources that they
change, and `AuditMiddleware` writes the event when the response starts.
"""

from __future__ import annotations

import logging
from contextvars import ContextVar
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import responses
from typing import TYPE_CHECKING, Any

from headrace.errors import EngineError

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send

    from headrace.bridge.client import EngineApi

log = logging.getLogger(__name__)


@dataclass
class _Pending:
    event: dict[str, str] | None = None
    resources: list[dict[str, Any]] = field(default_factory=list)


_PENDING: ContextVar[_Pending] = ContextVar("audit")


def begin(principal: str, host: str, request: str) -> None:
    """Mark the current request, given as method and path, as a change to be audited."""
    _PENDING.get().event = {"principal": principal, "host": host, "request": request}


def discard() -> None:
    """Write no event for the current request: it is a dry run, or was reported as a denial."""
    _PENDING.get().event = None


def add_resource(kind: str, name: str, data: dict[str, Any] | None = None) -> None:
    """Name a resource in the current request's event, if any. `data` must hold no secrets."""
    pending = _PENDING.get(None)
    if pending and pending.event:
        pending.resources.append({"type": kind, "name": name, "data": data})


def add_operation(op: str, arguments: dict[str, Any]) -> None:
    """Name the resources that an engine operation changes."""
    match op, arguments:
        case "set_password" | "delete_user", {"user": user}:
            add_resource("user", user)
        case "create_role" | "alter_role" | "delete_role", {"role": role, **members}:
            add_resource("role", role, members or None)
        case "create_acls", {"rules": acls}:
            for acl in acls:
                add_resource("acl", acl["principal"], acl)
        case "delete_acls", _:
            add_resource("acl", arguments.get("principal") or "*", arguments)
        case "set_quotas", {"entity": entity, "values": values}:
            parts = (f"{kind}={name or '<default>'}" for kind, name in entity.items())
            add_resource("quota", ",".join(parts), values)
        case "set_cluster_config", _:
            keys = [*arguments.get("set", ()), *arguments.get("remove", ())]
            add_resource("cluster", "kafka-cluster", {"properties": keys})


class AuditMiddleware:
    """Writes the event of each request for which `begin` was called."""

    def __init__(self, app: ASGIApp, engine: EngineApi) -> None:
        """Wrap an application."""
        self._app = app
        self._engine = engine

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        pending = _Pending()

        async def audit_and_send(message: Message) -> None:
            if message["type"] == "http.response.start":
                await self._write(pending, message["status"])
            await send(message)

        token = _PENDING.set(pending)
        try:
            await self._app(scope, receive, audit_and_send)
        finally:
            _PENDING.reset(token)
            # The event is still pending only if the application sent no response.
            await self._write(pending, HTTPStatus.INTERNAL_SERVER_ERROR)

    async def _write(self, pending: _Pending, status: int) -> None:
        event, pending.event = pending.event, None
        if event is None:
            return
        failed = status >= HTTPStatus.BAD_REQUEST
        failure = f"HTTP {status} {responses.get(status, '')}" if failed else None
        try:
            await self._engine.call(
                "audit", {**event, "refusal": failure, "resources": pending.resources}
            )
        except EngineError as error:
            # The change has been made, so its response must not turn into an error.
            log.warning("audit event lost: event=%r status=%d error=%s", event, status, error)
