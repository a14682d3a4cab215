"""Request body limits."""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

if TYPE_CHECKING:
    from collections.abc import Callable

    from starlette.responses import Response
    from starlette.types import ASGIApp, Message, Receive, Scope, Send


class BodyLimit:
    """Rejects an oversized body before it is read into memory."""

    def __init__(
        self,
        app: ASGIApp,
        max_bytes: int,
        reject: Callable[[str], Response],
        streams: Callable[[Scope], bool] = lambda _: False,
        max_values: Callable[[Scope], int | None] = lambda _: None,
    ) -> None:
        """`reject` builds the error response. Requests that match `streams` are not limited.

        `max_values` bounds the JSON values of a body that is parsed on the event loop.
        """
        self._max_values = max_values
        self._streams = streams
        self.app = app
        self._max_bytes = max_bytes
        self._reject = reject

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or self._streams(scope):
            await self.app(scope, receive, send)
            return
        length = dict(scope["headers"]).get(b"content-length", b"0")
        reason = f"the request body exceeds the limit of {self._max_bytes} bytes"
        received, values, max_values = 0, 0, self._max_values(scope)

        async def limited() -> Message:
            nonlocal received, values
            message = await receive()
            received += len(message.get("body", b""))
            if received > self._max_bytes:
                raise HTTPException(413, reason)
            if max_values is not None:
                # One of these precedes every nested value.
                values += sum(map(message.get("body", b"").count, b",[{"))
                if values > max_values:
                    raise HTTPException(413, f"this body may have at most {max_values} JSON values")
            return message

        if not length.isdigit() or int(length) > self._max_bytes:
            await self._reject(reason)(scope, receive, send)
            return
        await self.app(scope, limited, send)
