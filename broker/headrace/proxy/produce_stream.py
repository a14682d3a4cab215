"""REST v3 streaming produce: reads concatenated JSON records and writes delivery reports."""

from __future__ import annotations

import asyncio
import json
import time
from typing import TYPE_CHECKING, Any

from headrace.cluster.errors import RequestError
from headrace.codec.jsonstream import Splitter
from headrace.proxy.credentials import IDLE_CHECK_S
from headrace.proxy.envelope import MALFORMED
from headrace.proxy.errors import TOO_LARGE

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable

    from starlette.types import Message, Receive, Scope, Send

    from headrace.proxy.credentials import Credentials

# The most unacknowledged records per connection.
IN_FLIGHT_MAX = 1_000
RECORD_MAX_BYTES = 16 << 20
# Scanned per iteration of the event loop.
SPLIT_BYTES = 64 << 10
DURATION_MAX_S = 24 * 3600.0
HEADERS = [(b"content-type", b"application/json"), (b"x-accel-buffering", b"no")]

Report = dict[str, Any]


class ProduceStream:
    """Sends a delivery report for each record, in request order."""

    def __init__(
        self, write: Callable[[list[bytes]], Awaitable[list[Report]]], credentials: Credentials
    ) -> None:
        """`write` produces a list of records in order and returns their reports."""
        self._write = write
        self._credentials = credentials
        self._deadline = time.monotonic() + DURATION_MAX_S

    async def __call__(self, _: Scope, receive: Receive, send: Send) -> None:
        """Produce records until the request body ends or contains malformed JSON."""
        await send({"type": "http.response.start", "status": 200, "headers": HEADERS})
        try:
            await self._produce(receive, send)
        except RequestError as error:
            await _send(send, {"error_code": error.code, "message": error.message})
        await send({"type": "http.response.body", "body": b""})

    async def _produce(self, receive: Receive, send: Send) -> None:
        # One write at a time preserves the order; what arrives during it forms the next one.
        async for records in _records(lambda: self._receive(receive)):
            for start in range(0, len(records), IN_FLIGHT_MAX):
                for report in await self._write(records[start : start + IN_FLIGHT_MAX]):
                    await _send(send, report)
                    if report["error_code"] == MALFORMED:
                        return

    async def _receive(self, receive: Receive) -> Message:
        """Wait for more of the body. Raises RequestError if the credentials or stream expire."""
        while time.monotonic() < self._deadline:
            try:
                async with asyncio.timeout(IDLE_CHECK_S):
                    message = await receive()
            except TimeoutError:
                await self._credentials.verify()
            else:
                await self._credentials.verify()
                return message
        raise RequestError(408, "The stream reached its 24-hour limit; open a new one.")


async def _send(send: Send, report: Report) -> None:
    # Clients rely on one HTTP chunk per report.
    body = json.dumps(report, separators=(",", ":")).encode() + b"\r\n"
    await send({"type": "http.response.body", "body": body, "more_body": True})


async def _records(receive: Receive) -> AsyncIterator[list[bytes]]:
    """Yield the records that each chunk completes. Raises RequestError if one is too large."""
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
                raise RequestError(TOO_LARGE, f"the record exceeds {RECORD_MAX_BYTES} bytes")
            await asyncio.sleep(0)
    if is_empty:
        raise RequestError(MALFORMED, "Malformed JSON: the body is empty")
