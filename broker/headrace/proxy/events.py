"""Streams records as server-sent events (the HTML standard's EventSource).

Each event ID holds the offsets of all partitions, so a client that reconnects resumes exactly where
it stopped. Nothing is fetched while the client is not reading.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING

from headrace.cluster.errors import INVALID, RequestError
from headrace.cluster.kafka import Kafka
from headrace.cluster.transport import EARLIEST
from headrace.proxy.event_fetcher import FETCH_S, event
from headrace.proxy.event_ids import from_id, to_id
from headrace.proxy.positions import METADATA_MAX_AGE_S, partitions_of, with_new_partitions

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send

    from headrace.cluster.transport import Positions
    from headrace.proxy.credentials import Credentials
    from headrace.proxy.event_fetcher import EventFetcher

HEARTBEAT_S = 15.0
# The browser's reconnection delay.
RETRY_MS = 1_000
PARTITIONS_MAX = 1_000
HEADERS = [
    (b"content-type", b"text/event-stream; charset=utf-8"),
    (b"cache-control", b"no-store"),
    # Disables buffering in reverse proxies.
    (b"x-accel-buffering", b"no"),
]


def _check_size(partitions: int) -> None:
    if partitions > PARTITIONS_MAX:
        message = (
            f"These topics have {partitions} partitions; a stream reads at most {PARTITIONS_MAX}."
        )
        raise RequestError(INVALID, message)


async def start_positions(
    kafka: Kafka, topics: list[str], last_id: str, timestamp: int
) -> Positions:
    """Return the start offsets, from the last event ID or by timestamp. Raises RequestError."""
    partitions = await partitions_of(kafka, topics)
    _check_size(len(partitions))
    resumed = from_id(last_id) if last_id else {}
    # A partition that was added since the last event is read from its start.
    timestamps = {tp: EARLIEST if resumed else timestamp for tp in partitions if tp not in resumed}
    offsets = await kafka.offsets_or_end(timestamps) if timestamps else {}
    return {tp: resumed.get(tp, offsets.get(tp, 0)) for tp in partitions}


class EventStream:
    """An unbounded text/event-stream response."""

    def __init__(
        self,
        event_fetcher: EventFetcher,
        credentials: Credentials,
        format_: str,
        positions: Positions,
        stopping: asyncio.Event,
    ) -> None:
        self._fetcher = event_fetcher
        self._credentials = credentials
        self._format = format_
        self._positions = positions
        self._stopping = stopping

    async def __call__(self, _: Scope, receive: Receive, send: Send) -> None:
        """Send events until the client disconnects, the node stops or an error occurs."""
        await send({"type": "http.response.start", "status": 200, "headers": HEADERS})
        sending = asyncio.create_task(self._send_all(send))
        disconnect = asyncio.create_task(_wait_for_disconnect(receive))
        stopping = asyncio.create_task(self._stopping.wait())
        tasks = (sending, disconnect, stopping)
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        if disconnect.done() and not disconnect.cancelled():
            return
        last_event = b""
        if not sending.cancelled() and (error := sending.exception()) is not None:
            if not isinstance(error, RequestError):
                raise error
            payload = {"error_code": error.code, "message": error.message}
            last_event = event(payload, to_id(self._positions), "error")
        with contextlib.suppress(OSError):
            await send({"type": "http.response.body", "body": last_event})

    async def _send_all(self, send: Send) -> None:
        body = f"retry: {RETRY_MS}\n\n".encode()
        await send({"type": "http.response.body", "body": body, "more_body": True})
        kafka = Kafka(self._credentials.engine, self._credentials.user)
        sent_at = refreshed_at = time.monotonic()
        while True:
            if time.monotonic() - refreshed_at >= METADATA_MAX_AGE_S:
                refreshed = await with_new_partitions(kafka, self._positions)
                _check_size(len(refreshed))
                self._positions, refreshed_at = refreshed, time.monotonic()
            events, advanced = await self._fetcher.read(kafka.user, self._format, self._positions)
            # After the fetch, so that no record produced after a revocation is sent.
            await self._credentials.verify()
            self._positions = advanced
            if not events and time.monotonic() - sent_at > HEARTBEAT_S - FETCH_S:
                # Keeps intermediaries from closing the connection as idle.
                events = b": \n\n"
            if events:
                sent_at = time.monotonic()
                await send({"type": "http.response.body", "body": events, "more_body": True})


async def _wait_for_disconnect(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
