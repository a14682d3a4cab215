"""The server-sent events endpoint."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from fastapi import APIRouter, Header, Query, Request
from fastapi.responses import Response
from pydantic import AfterValidator

from headrace.cluster.errors import TOO_MANY, RequestError
from headrace.cluster.kafka import Kafka
from headrace.cluster.transport import EARLIEST, LATEST
from headrace.proxy.events import EventStream, start_positions
from headrace.proxy.routes import LONG_MAX, credentials_of, proxy_of

router = APIRouter(tags=["events"])
STREAM: dict[int | str, dict[str, Any]] = {
    200: {"description": "An unbounded event stream.", "content": {"text/event-stream": {}}}
}
NAMED_STARTS = {"latest": LATEST, "earliest": EARLIEST}


def _validate_start(value: str) -> str:
    if value not in NAMED_STARTS and not (
        value.isascii() and value.isdigit() and int(value) <= LONG_MAX
    ):
        raise ValueError("must be earliest, latest or a timestamp in Unix milliseconds")
    return value


class Stream(Response):
    """An event stream that is counted against streams_max while it is open."""

    def __init__(self, request: Request, events: EventStream) -> None:
        super().__init__()
        self._counts = proxy_of(request).counts
        self._events = events

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        self._counts["streams"] += 1
        try:
            await self._events(scope, receive, send)
        finally:
            self._counts["streams"] -= 1


@router.get("/events", summary="Stream records", responses=STREAM, response_class=Response)
async def follow(
    request: Request,
    topic: Annotated[
        list[str],
        Query(description="A topic to stream. Repeat the parameter for several.", min_length=1),
    ],
    start: Annotated[
        str,
        AfterValidator(_validate_start),
        Query(alias="from", description="Where to start: latest, earliest or Unix milliseconds."),
    ] = "latest",
    format_: Annotated[
        Literal["binary", "json", "avro", "jsonschema", "protobuf"],
        Query(alias="format", description="The embedded format of keys and values."),
    ] = "json",
    last_event_id: Annotated[str, Header(description="Resume after the event with this ID.")] = "",
    access_token: Annotated[
        str | None,
        Query(description="A bearer token, for browsers: EventSource cannot send headers."),
    ] = None,
) -> Stream:
    """Send one event per record. Event IDs hold all offsets, so a stream resumes without gaps."""
    proxy = proxy_of(request)
    if proxy.counts["streams"] >= proxy.settings.streams_max:
        limit = proxy.settings.streams_max
        raise RequestError(TOO_MANY, f"This node is at its limit of {limit} event streams.")
    credentials = await credentials_of(request, access_token)
    kafka = Kafka(proxy.engine, credentials.user)
    timestamp = NAMED_STARTS[start] if start in NAMED_STARTS else int(start)
    positions = await start_positions(kafka, topic, last_event_id, timestamp)
    return Stream(
        request, EventStream(proxy.event_fetcher, credentials, format_, positions, proxy.stopping)
    )
