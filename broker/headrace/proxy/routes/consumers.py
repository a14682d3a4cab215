"""REST v2: consumers that the proxy keeps for its clients."""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Annotated, Any, Literal
from urllib.parse import quote

from fastapi import APIRouter, Body, Depends, Path, Query, Request, Response
from pydantic import AliasChoices, BeforeValidator, Field

from headrace.cluster.kafka import EARLIEST, LATEST
from headrace.proxy.consumer import Options
from headrace.proxy.errors import INVALID, OTHER_FORMAT, ProxyError
from headrace.proxy.formats import Delivery, json_array
from headrace.proxy.frame import WANTED
from headrace.proxy.routes import INT_MAX, LONG_MAX, Authenticated, Model, base_url, proxy_of
from headrace.web.numbers import NUMBER

if TYPE_CHECKING:
    from headrace.proxy.consumers import Consumers
    from headrace.proxy.logins import Login

router = APIRouter(prefix="/consumers/{group:quoted}", tags=["v2: consumers"])

READ_BYTES = 16 << 20
READ_BYTES_MAX = 64 << 20
READ_MS_MAX = 30_000


def _lower(value: Any) -> Any:
    return value.lower() if isinstance(value, str) else value


def _format(value: Any) -> Any:
    return "binary" if value is None else _lower(value)


class NewConsumer(Model):
    """A consumer that is to be made. Numbers and booleans may be text."""

    name: str | None = Field(
        default=None, min_length=1, max_length=200, description="Empty: one that nobody guesses."
    )
    format: Annotated[
        Literal["binary", "json", "avro", "jsonschema", "protobuf"], BeforeValidator(_format)
    ] = Field(default="binary", description="How records are written.")
    reset: Annotated[Literal["earliest", "latest", "none"], BeforeValidator(_lower)] = Field(
        default="latest",
        alias="auto.offset.reset",
        description="Where it begins if its group has stored no offset.",
    )
    auto_commit: bool = Field(
        default=True,
        alias="auto.commit.enable",
        description="Stores by itself how far its client has come.",
    )
    min_bytes: Annotated[int, NUMBER] = Field(
        default=-1,
        ge=-1,
        le=READ_BYTES_MAX,
        alias="fetch.min.bytes",
        description="A read waits for so much; -1: for any record.",
    )
    timeout_ms: Annotated[int, NUMBER] = Field(
        default=1_000,
        ge=1,
        le=READ_MS_MAX,
        alias="consumer.request.timeout.ms",
        description="How long a read waits.",
    )
    isolation: Annotated[Literal["read_uncommitted", "read_committed"], BeforeValidator(_lower)] = (
        Field(
            default="read_uncommitted",
            alias="isolation.level",
            description="read_committed: without records of transactions that were given up.",
        )
    )


class Subscription(Model):
    """Topics, or a pattern of their names."""

    topics: list[str] | None = Field(default=None, max_length=10_000)
    topic_pattern: str | None = Field(default=None, max_length=10_000)


class PartitionModel(Model):
    """A partition."""

    topic: str
    partition: Annotated[int, NUMBER] = Field(ge=0, le=INT_MAX)


class OffsetModel(PartitionModel):
    """An offset in a partition."""

    offset: Annotated[int, NUMBER] = Field(ge=0, le=LONG_MAX - 1)
    metadata: str | None = None


class TimeModel(PartitionModel):
    """A time in a partition."""

    timestamp: Annotated[int, NUMBER] = Field(ge=0, le=LONG_MAX, description="Unix milliseconds.")


class Partitions(Model):
    """Some partitions."""

    partitions: list[PartitionModel] = Field(max_length=100_000)


class Offsets(Model):
    """The last records that were dealt with."""

    offsets: list[OffsetModel] = Field(
        max_length=100_000, validation_alias=AliasChoices("offsets", "partitions")
    )


class Positions(Model):
    """Where to read on: by offset, or by time."""

    offsets: list[OffsetModel] = Field(default=[], max_length=100_000)
    timestamps: list[TimeModel] = Field(default=[], max_length=100_000)


Group = Annotated[str, Path(description="The group of consumers.", min_length=1)]
Name = Annotated[str, Path(description="The consumer's `instance_id`.", min_length=1)]


class Asked:
    """A consumer that a request is about."""

    def __init__(self, consumers: Consumers, login: Login, group: str, name: str) -> None:
        """It may live on another node."""
        self._consumers = consumers
        self._who = (login, group, name)

    async def to(self, action: str, wait_ms: int = 0, **arguments: Any) -> Any:
        """Has it do something. Raises ProxyError."""
        return await self._consumers.ask(*self._who, action, wait_ms, **arguments)


def _asked(request: Request, login: Authenticated, group: Group, instance: Name) -> Asked:
    return Asked(proxy_of(request).consumers, login, group, instance)


One = Annotated[Asked, Depends(_asked)]
INSTANCE = "/instances/{instance:quoted}"


@router.post("", summary="Make a consumer")
async def create(
    request: Request, login: Authenticated, group: Group, body: NewConsumer | None = None
) -> dict[str, str]:
    """It lives on this node and is reached through every one; unused for five minutes, it ends."""
    given = body or NewConsumer()
    options = Options(
        given.format,
        given.reset,
        given.auto_commit,
        max(1, given.min_bytes),
        given.timeout_ms,
        given.isolation == "read_committed",
    )
    name = await proxy_of(request).consumers.create(login, group, given.name, options)
    at = f"/consumers/{quote(group, safe='')}/instances/{quote(name, safe='')}"
    return {"instance_id": name, "base_uri": base_url(request) + at}


@router.delete(INSTANCE, status_code=204, summary="End a consumer")
async def delete(one: One) -> None:
    """It leaves its group at once."""
    await one.to("delete")


@router.post(f"{INSTANCE}/subscription", status_code=204, summary="Subscribe")
async def subscribe(one: One, body: Subscription) -> None:
    """To topics that the group's members share."""
    if (body.topics is None) == (body.topic_pattern is None):
        raise ProxyError(INVALID, "Give topics or topic_pattern, and not both.")
    await one.to("subscribe", topics=body.topics or [], pattern=body.topic_pattern)


@router.get(f"{INSTANCE}/subscription", summary="The subscription")
async def subscription(one: One) -> dict[str, list[str]]:
    """The topics."""
    return {"topics": await one.to("subscription")}


@router.delete(f"{INSTANCE}/subscription", status_code=204, summary="Unsubscribe")
async def unsubscribe(one: One) -> None:
    """It gives its partitions back."""
    await one.to("unsubscribe")


@router.post(f"{INSTANCE}/assignments", status_code=204, summary="Assign partitions")
async def assign(one: One, body: Partitions) -> None:
    """By hand, whatever other members of the group read."""
    await one.to("assign", places=_places(body.partitions))


@router.get(f"{INSTANCE}/assignments", summary="The partitions that it reads")
async def assignments(one: One) -> dict[str, list[dict[str, Any]]]:
    """Given by hand or by its group."""
    found = await one.to("assignment")
    return {"partitions": [{"topic": topic, "partition": number} for topic, number in found]}


@router.get(f"{INSTANCE}/records", summary="Read records", response_model=list[dict[str, Any]])
async def records(
    request: Request,
    one: One,
    login: Authenticated,
    wait_ms: Annotated[
        int | None,
        Query(alias="timeout", description="Wait less than usual, in ms.", ge=0, le=INT_MAX),
    ] = None,
    max_bytes: Annotated[
        int, Query(description="No more than this, but for a first record.", ge=-1, le=LONG_MAX)
    ] = READ_BYTES,
) -> Response:
    """As soon as there are some; an empty list if there are none so long."""
    wanted = request.scope[WANTED]
    about = await one.to("describe")
    if wanted and wanted != about["format"]:
        why = f"This consumer reads {about['format']}, and the request accepts {wanted}."
        raise ProxyError(OTHER_FORMAT, why)
    most = READ_BYTES if max_bytes < 0 else min(max_bytes, READ_BYTES_MAX)
    action = "deliveries" if about.get("deliveries") else "records"
    result = await one.to(action, about["timeout_ms"], timeout_ms=wait_ms, max_bytes=most)
    found = [Delivery(*each) if action == "deliveries" else _delivery(each) for each in result]
    # Consumers on nodes of version 0.2 cannot rewind.
    rewindable = found if action == "deliveries" else []
    try:
        # The credentials may have been revoked during the long poll.
        await login.verify()
    except ProxyError:
        await _rewind(one, rewindable)
        raise
    if await request.is_disconnected():
        await _rewind(one, rewindable)
    return Response(json_array(each.text for each in found), media_type="application/json")


def _delivery(record: dict[str, Any]) -> Delivery:
    """Convert a record from a consumer on a node of version 0.2, where NaN becomes null."""
    text = json.dumps(json.loads(json.dumps(record), parse_constant=lambda _: None))
    return Delivery(record["topic"], record["partition"], record["offset"], text)


async def _rewind(consumer: Asked, undelivered: list[Delivery]) -> None:
    """Seek back to records that will not reach the client, so that they are not committed."""
    first = {(row.topic, row.partition): row.offset for row in reversed(undelivered)}
    if not first:
        return
    # A consumer that is gone resumes from its committed offsets anyway.
    with contextlib.suppress(ProxyError):
        await consumer.to("rewind", offsets=[(*key, offset) for key, offset in first.items()])


@router.post(f"{INSTANCE}/offsets", summary="Store offsets")
async def commit(one: One, body: Offsets | None = None) -> dict[str, Any]:
    """Of the last records that were dealt with; without a body, of all that were read."""
    offsets, metadata = None, []
    if body is not None:
        # what is stored is where to go on
        offsets = [(entry.topic, entry.partition, entry.offset + 1) for entry in body.offsets]
        metadata = [(entry.topic, entry.partition, entry.metadata or "") for entry in body.offsets]
    await one.to("commit", offsets=offsets, metadata=metadata)
    return {}


@router.get(f"{INSTANCE}/offsets", summary="Stored offsets")
async def committed(
    one: One, body: Annotated[Partitions | None, Body()] = None
) -> dict[str, list[dict[str, Any]]]:
    """Of some partitions, or of all that it reads."""
    found = await one.to("committed", places=_places(body.partitions if body else []))
    keys = ("topic", "partition", "offset", "metadata")
    return {"offsets": [dict(zip(keys, entry, strict=True)) for entry in found]}


@router.post(f"{INSTANCE}/positions", status_code=204, summary="Read on elsewhere")
async def seek(one: One, body: Positions) -> None:
    """From an offset, or from the first record at or after a time."""
    offsets = [(entry.topic, entry.partition, entry.offset) for entry in body.offsets]
    times = [(entry.topic, entry.partition, entry.timestamp) for entry in body.timestamps]
    await one.to("seek", offsets=offsets, times=times)


@router.post(f"{INSTANCE}/positions/beginning", status_code=204, summary="Read from the start")
async def seek_to_beginning(one: One, body: Partitions) -> None:
    """Of these partitions."""
    times = [(*place, EARLIEST) for place in _places(body.partitions)]
    await one.to("seek", offsets=[], times=times)


@router.post(f"{INSTANCE}/positions/end", status_code=204, summary="Read what comes next")
async def seek_to_end(one: One, body: Partitions) -> None:
    """In these partitions."""
    times = [(*place, LATEST) for place in _places(body.partitions)]
    await one.to("seek", offsets=[], times=times)


def _places(partitions: list[PartitionModel]) -> list[tuple[str, int]]:
    return [(entry.topic, entry.partition) for entry in partitions]
