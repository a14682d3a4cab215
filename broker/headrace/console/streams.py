"""Ends streamed responses (live tail, downloads) when their session ends."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING

from headrace.errors import EngineError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from starlette.types import Message, Send

    from headrace.console.sessions import Session, Sessions

CHECK_INTERVAL_S = 0.1
LAST_EVENT = b'event: ended\ndata: "your session has ended; sign in again"\n\n'
LAST_LINE = b'{"cut": "your session has ended"}\n'


@contextlib.asynccontextmanager
async def while_signed_in(sessions: Sessions, session: Session, send: Send) -> AsyncIterator[Send]:
    """Yield a `send` that checks the session between chunks and cancels the block if it ended."""
    checked_at, is_active, last_chunk = time.monotonic(), True, LAST_LINE
    cancellation = asyncio.timeout(None)

    async def checked_send(message: Message) -> None:
        nonlocal checked_at, is_active, last_chunk
        if b"event-stream" in dict(message.get("headers", ())).get(b"content-type", b""):
            last_chunk = LAST_EVENT
        if message.get("more_body") and time.monotonic() - checked_at > CHECK_INTERVAL_S:
            try:
                is_active = await sessions.is_active(session)
            except EngineError:
                is_active = False
            checked_at = time.monotonic()
        if not is_active:
            cancellation.reschedule(0)
            await asyncio.Future()
        await send(message)

    try:
        async with cancellation:
            yield checked_send
    except TimeoutError:
        if is_active:
            raise
        await send({"type": "http.response.body", "body": last_chunk})
