"""Event streams."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from fastapi import APIRouter, Header, Query, Request
from fastapi.responses import Response
from pydantic import AfterValidator

from headrace.cluster.kafka import EARLIEST, LATEST, Kafka
from headrace.proxy.errors import TOO_MANY, ProxyError
from headrace.proxy.events import Events, positions
from headrace.proxy.routes import LONG_MAX, login_of, proxy_of

router = APIRouter(tags=["events"])
STREAM: dict[int | str, dict[str, Any]] = {
    200: {"description": "Events without an end.", "content": {"text/event-stream": {}}}
}
TIMES = {"latest": LATEST, "earliest": EARLIEST}


def _moment(value: str) -> str:
    if value not in TIMES and not (value.isascii() and value.isdigit() and int(value) <= LONG_MAX):
        raise ValueError("earliest, latest, or a time in Unix milliseconds")
    return value


class Stream(Response):
    """Counts itself as long as it is open."""

    def __init__(self, request: Request, events: Events) -> None:
        """Sends nothing yet."""
        super().__init__()
        self._counts = proxy_of(request).counts
        self._events = events

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Sends events."""
        self._counts["streams"] += 1
        try:
            await self._events(scope, receive, send)
        finally:
            self._counts["streams"] -= 1


@router.get("/events", summary="Follow topics", responses=STREAM, response_class=Response)
async def follow(
    request: Request,
    topic: Annotated[
        list[str], Query(description="A topic; give more of them for more.", min_length=1)
    ],
    begin: Annotated[
        str,
        AfterValidator(_moment),
        Query(alias="from", description="latest, earliest, or a time in Unix milliseconds."),
    ] = "latest",
    form: Annotated[
        Literal["binary", "json", "avro", "jsonschema", "protobuf"],
        Query(alias="format", description="How records are written."),
    ] = "json",
    last_event_id: Annotated[
        str, Header(description="Where a stream goes on that was broken off.")
    ] = "",
    access_token: Annotated[
        str | None, Query(description="A login's token, for browsers: they send no header here.")
    ] = None,
) -> Stream:
    """Server-sent events, one a record; their ids hold all offsets, so that none is missed."""
    proxy = proxy_of(request)
    if proxy.counts["streams"] >= proxy.settings.streams_max:
        most = proxy.settings.streams_max
        raise ProxyError(TOO_MANY, f"This node has {most} event streams open, which is the most.")
    login = await login_of(request, access_token)
    kafka = Kafka(proxy.engine, login.user)
    where = TIMES[begin] if begin in TIMES else int(begin)
    begun = await positions(kafka, topic, last_event_id, where)
    return Stream(request, Events(proxy.tails, login, form, begun, proxy.stopping))
