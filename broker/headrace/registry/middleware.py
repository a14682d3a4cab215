"""Middleware for context path prefixes and content negotiation."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING
from urllib.parse import unquote

from headrace.web.accept import accepted_types
from headrace.web.paths import path_as_sent

if TYPE_CHECKING:
    from collections import Counter

    from starlette.types import ASGIApp, Message, Receive, Scope, Send

# The first is the default.
TYPES = (
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
)
# The ASGI scope key for the context in a /contexts/NAME path prefix.
CONTEXT = "headrace.context"
IN_CONTEXT = re.compile(r"/contexts/([^/]+)(/.+)")


def content_type(accept: str) -> str:
    """Return the client's preferred media type, or the default if none is acceptable."""
    for media_type in accepted_types(accept):
        if media_type in TYPES:
            return media_type
        if media_type in {"*/*", "application/*"}:
            break
    return TYPES[0]


class RegistryMiddleware:
    """Strips the context prefix, treats every body as JSON and sets the response type."""

    def __init__(self, app: ASGIApp, responses: Counter[int]) -> None:
        """Wrap an application, counting its responses by status class."""
        self.app = app
        self._responses = responses

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self.app(scope, receive, send)
            return
        headers = [(name, value) for name, value in scope["headers"] if name != b"content-type"]
        accept = b",".join(value for name, value in headers if name == b"accept")
        path = path_as_sent(scope)
        inner_scope = {**scope, "headers": [*headers, (b"content-type", b"application/json")]}
        if match := IN_CONTEXT.fullmatch(path):
            inner_scope[CONTEXT] = unquote(match[1])
            path = match[2]
        inner_scope["path"] = path.rstrip("/") or "/"
        media_type = content_type(accept.decode("latin-1")).encode()

        async def send_response(message: Message) -> None:
            if message["type"] == "http.response.start":
                self._responses[message["status"] // 100] += 1
                message["headers"] = [
                    (name, media_type if name == b"content-type" and b"json" in value else value)
                    for name, value in message["headers"]
                ]
            await send(message)

        await self.app(inner_scope, receive, send_response)
