"""Streaming produce: JSON objects one after another in, a report for each out."""

from __future__ import annotations

import asyncio
import json
import time
from typing import TYPE_CHECKING, Any

from headrace.codec.jsonstream import Splitter
from headrace.proxy.envelope import MALFORMED
from headrace.proxy.errors import TOO_LARGE, ProxyError
from headrace.proxy.logins import IDLE_CHECK_S

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable

    from starlette.types import Message, Receive, Scope, Send

    from headrace.proxy.logins import Login

# Records of one connection whose reports are not written yet; more are not read.
UNDER_WAY = 1_000
RECORD_MAX_BYTES = 16 << 20
# Scanned in one turn of the event loop.
SPLIT_BYTES = 64 << 10
LONGEST_S = 24 * 3600.0
HEADERS = [(b"content-type", b"application/json"), (b"x-accel-buffering", b"no")]

Report = dict[str, Any]


class Reports:
    """Answers each record as soon as it is stored, in the order in which they came."""

    def __init__(
        self, write: Callable[[list[bytes]], Awaitable[list[Report]]], login: Login
    ) -> None:
        """`write` produces a list of records in order and returns their reports."""
        self._write = write
        self._login = login
        self._deadline = time.monotonic() + LONGEST_S

    async def __call__(self, _: Scope, receive: Receive, send: Send) -> None:
        """Reads records until the client ends its body, or sends what is no JSON."""
        await send({"type": "http.response.start", "status": 200, "headers": HEADERS})
        try:
            await self._produce(receive, send)
        except ProxyError as error:
            await _send(send, {"error_code": error.code, "message": error.message})
        await send({"type": "http.response.body", "body": b""})

    async def _produce(self, receive: Receive, send: Send) -> None:
        # One write at a time preserves the order; what arrives during it forms the next one.
        async for records in _records(lambda: self._receive(receive)):
            for start in range(0, len(records), UNDER_WAY):
                for report in await self._write(records[start : start + UNDER_WAY]):
                    await _send(send, report)
                    if report["error_code"] == MALFORMED:
                        return

    async def _receive(self, receive: Receive) -> Message:
        """Wait for more of the body. Raises ProxyError once the login or the stream has expired."""
        while time.monotonic() < self._deadline:
            try:
                async with asyncio.timeout(IDLE_CHECK_S):
                    message = await receive()
            except TimeoutError:
                await self._login.verify()
            else:
                await self._login.verify()
                return message
        raise ProxyError(408, "A stream ends after a day: open another.")


async def _send(send: Send, report: Report) -> None:
    # Clients rely on one HTTP chunk per report.
    body = json.dumps(report, separators=(",", ":")).encode() + b"\r\n"
    await send({"type": "http.response.body", "body": body, "more_body": True})


async def _records(receive: Receive) -> AsyncIterator[list[bytes]]:
    """Yield the records that each chunk completes. Raises ProxyError if one is too large."""
    splitter, more, is_empty = Splitter(), True, True
    while more:
        message = await receive()
        if message["type"] == "http.disconnect":
            return
        body, more = message.get("body", b""), message.get("more_body", False)
        for start in range(0, len(body) or 1, SPLIT_BYTES):
            end = start + SPLIT_BYTES
            records = splitter.feed(body[start:end], is_last=not more and end >= len(body))
            is_empty = is_empty and not records
            yield records
            if len(splitter.pending) > RECORD_MAX_BYTES:
                raise ProxyError(TOO_LARGE, f"a record has at most {RECORD_MAX_BYTES} bytes")
            await asyncio.sleep(0)
    if is_empty:
        raise ProxyError(MALFORMED, "Malformed JSON: the body is empty")
