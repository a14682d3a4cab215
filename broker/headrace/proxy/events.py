"""Event streams: records as they come, for browsers, too (the HTML standard's EventSource).

Each event's id holds the offsets of all partitions: who comes back with the last one goes on
exactly there. Nothing is fetched while a client does not read.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING

from headrace.cluster.kafka import EARLIEST, LATEST, Kafka
from headrace.proxy.errors import INVALID, ProxyError
from headrace.proxy.eventids import from_id, to_id
from headrace.proxy.positions import METADATA_MAX_AGE_S, partitions_of, with_new_partitions
from headrace.proxy.tails import FETCH_S, event

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send

    from headrace.proxy.logins import Login
    from headrace.proxy.positions import Positions
    from headrace.proxy.tails import Tails

HEARTBEAT_S = 15.0
# Browsers wait so long before they come back.
RETRY_MS = 1_000
PARTITIONS_MAX = 1_000
HEADERS = [
    (b"content-type", b"text/event-stream; charset=utf-8"),
    (b"cache-control", b"no-store"),
    # proxies on the way are to pass each event on
    (b"x-accel-buffering", b"no"),
]


def _check_size(partitions: int) -> None:
    if partitions > PARTITIONS_MAX:
        why = f"These topics have {partitions} partitions; a stream reads at most {PARTITIONS_MAX}."
        raise ProxyError(INVALID, why)


async def positions(kafka: Kafka, topics: list[str], last_id: str, begin: int) -> Positions:
    """Where to begin in each partition: behind the last event, else by time. Raises ProxyError."""
    places = await partitions_of(kafka, topics)
    _check_size(len(places))
    known = from_id(last_id) if last_id else {}
    # a partition that came since is read from its first record
    rest = {place: EARLIEST if known else begin for place in places if place not in known}
    found = await kafka.offsets(rest) if rest else {}
    if late := {place: LATEST for place, offset in found.items() if offset < 0}:
        found |= await kafka.offsets(late)
    return {place: known.get(place, found.get(place, 0)) for place in places}


class Events:
    """An answer that has no end."""

    def __init__(
        self, tails: Tails, login: Login, form: str, begun: Positions, stopping: asyncio.Event
    ) -> None:
        """Stream records in the format `form`, starting at the positions `begun`."""
        self._tails = tails
        self._login = login
        self._form = form
        self._positions = begun
        self._stopping = stopping

    async def __call__(self, _: Scope, receive: Receive, send: Send) -> None:
        """Sends events until the client goes, or something ends the stream, which it is told."""
        await send({"type": "http.response.start", "status": 200, "headers": HEADERS})
        sending = asyncio.create_task(self._send_all(send))
        leaving = asyncio.create_task(_gone(receive))
        stopping = asyncio.create_task(self._stopping.wait())
        tasks = (sending, leaving, stopping)
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        if leaving.done() and not leaving.cancelled():
            return
        last = b""
        if not sending.cancelled() and (error := sending.exception()) is not None:
            if not isinstance(error, ProxyError):
                raise error
            refusal = {"error_code": error.code, "message": error.message}
            last = event(refusal, to_id(self._positions, compact=self._tails.compact_ids), "error")
        with contextlib.suppress(OSError):
            await send({"type": "http.response.body", "body": last})

    async def _send_all(self, send: Send) -> None:
        """Raises ProxyError with what ends the stream."""
        body = f"retry: {RETRY_MS}\n\n".encode()
        await send({"type": "http.response.body", "body": body, "more_body": True})
        kafka = Kafka(self._login.engine, self._login.user)
        sent_at = refreshed_at = time.monotonic()
        while True:
            if time.monotonic() - refreshed_at >= METADATA_MAX_AGE_S:
                refreshed = await with_new_partitions(kafka, self._positions)
                _check_size(len(refreshed))
                self._positions, refreshed_at = refreshed, time.monotonic()
            events, advanced = await self._tails.read(kafka.user, self._form, self._positions)
            # After the fetch, so that no record produced after a revocation is sent.
            await self._login.verify()
            self._positions = advanced
            if not events and time.monotonic() - sent_at > HEARTBEAT_S - FETCH_S:
                # whoever closes what is idle sees that this is not
                events = b": \n\n"
            if events:
                sent_at = time.monotonic()
                await send({"type": "http.response.body", "body": events, "more_body": True})


async def _gone(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
