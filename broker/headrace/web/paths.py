"""Paths with percent signs: a name may have a slash in it, written as %2F.

So paths are matched as they were sent, and each part is decoded by itself.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import unquote

from starlette.convertors import Convertor, register_url_convertor

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send


class QuotedConvertor(Convertor[str]):
    """One part of a path, decoded."""

    regex = "[^/]+"

    def convert(self, value: str) -> str:
        """As it was meant."""
        return unquote(value)

    def to_string(self, value: str) -> str:
        """Paths are read here, not made."""
        return value


register_url_convertor("quoted", QuotedConvertor())


def path_as_sent(scope: Scope) -> str:
    """The path without its query."""
    raw: bytes = scope["raw_path"]
    return raw.partition(b"?")[0].decode("latin-1")


class EncodedPaths:
    """Routes the paths below a prefix as they were sent; their handlers decode the names."""

    def __init__(self, app: ASGIApp, prefix: str) -> None:
        """Wrap an application."""
        self._app = app
        self._prefix = prefix

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass the request on."""
        if scope["type"] == "http" and scope["path"].startswith(self._prefix):
            scope["path"] = path_as_sent(scope)
        await self._app(scope, receive, send)
