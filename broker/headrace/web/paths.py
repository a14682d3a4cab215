"""Routing on percent-encoded paths, so that a name can contain a slash (%2F).

Paths are matched before decoding, and each segment is decoded separately.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import unquote

from starlette.convertors import Convertor, register_url_convertor

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send


class QuotedConvertor(Convertor[str]):
    """Decodes one path segment."""

    regex = "[^/]+"

    def convert(self, value: str) -> str:
        return unquote(value)

    def to_string(self, value: str) -> str:
        return value


register_url_convertor("quoted", QuotedConvertor())


def path_as_sent(scope: Scope) -> str:
    """Return the undecoded path without the query string."""
    raw: bytes = scope["raw_path"]
    return raw.partition(b"?")[0].decode("latin-1")


class EncodedPaths:
    """Routes the paths below a prefix as they were sent; their handlers decode the names."""

    def __init__(self, app: ASGIApp, prefix: str) -> None:
        self._app = app
        self._prefix = prefix

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http" and scope["path"].startswith(self._prefix):
            scope["path"] = path_as_sent(scope)
        await self._app(scope, receive, send)
