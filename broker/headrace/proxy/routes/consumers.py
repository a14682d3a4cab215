"""REST v2: consumer instances."""

from __future__ import annotations

import contextlib
from typing import Annotated, Any, Literal, TypeVar
from urllib.parse import quote

from fastapi import APIRouter, Body, Depends, Path, Query, Request, Response
from pydantic import AliasChoices, BeforeValidator, Field

from headrace.cluster.errors import INVALID, RequestError
from headrace.cluster.transport import EARLIEST, LATEST
from headrace.proxy import actions
from headrace.proxy.consumer import ConsumerConfig
from headrace.proxy.errors import FORMAT_MISMATCH
from headrace.proxy.formats import Delivery, json_array
from headrace.proxy.protocol import ACCEPT_FORMAT
from headrace.proxy.routes import INT_MAX, LONG_MAX, Authenticated, Model, base_url, proxy_of
from headrace.web.numbers import NUMBER

router = APIRouter(prefix="/consumers/{group:quoted}", tags=["v2: consumers"])

T = TypeVar("T")
READ_BYTES = 16 << 20
READ_BYTES_MAX = 64 << 20
READ_MS_MAX = 30_000


def _lower(value: Any) -> Any:
    return value.lower() if isinstance(value, str) else value


def _format(value: Any) -> Any:
    return "binary" if value is None else _lower(value)


class NewConsumer(Model):
    """The configuration of a new consumer. Numbers and booleans may be sent as strings."""

    name: str | None = Field(
        default=None, min_length=1, max_length=200, description="Generated if omitted."
    )
    format: Annotated[
        Literal["binary", "json", "avro", "jsonschema", "protobuf"], BeforeValidator(_format)
    ] = Field(default="binary", description="The embedded format of keys and values.")
    reset: Annotated[Literal["earliest", "latest", "none"], BeforeValidator(_lower)] = Field(
        default="latest",
        alias="auto.offset.reset",
        description="Where to start if the group has no committed offset.",
    )
    auto_commit: bool = Field(
        default=True,
        alias="auto.commit.enable",
        description="Whether to commit offsets automatically.",
    )
    min_bytes: Annotated[int, NUMBER] = Field(
        default=-1,
        ge=-1,
        le=READ_BYTES_MAX,
        alias="fetch.min.bytes",
        description="The minimum bytes that a fetch waits for; -1 returns on the first record.",
    )
    timeout_ms: Annotated[int, NUMBER] = Field(
        default=1_000,
        ge=1,
        le=READ_MS_MAX,
        alias="consumer.request.timeout.ms",
        description="The longest time that a fetch waits for records.",
    )
    isolation: Annotated[Literal["read_uncommitted", "read_committed"], BeforeValidator(_lower)] = (
        Field(
            default="read_uncommitted",
            alias="isolation.level",
            description="With read_committed, records of open and aborted transactions are "
            "omitted.",
        )
    )


class Subscription(Model):
    """A list of topics, or a regular expression for topic names."""

    topics: list[str] | None = Field(default=None, max_length=10_000)
    topic_pattern: str | None = Field(default=None, max_length=10_000)


class PartitionModel(Model):
    """A topic partition."""

    topic: str
    partition: Annotated[int, NUMBER] = Field(ge=0, le=INT_MAX)


class OffsetModel(PartitionModel):
    """An offset in a partition."""

    offset: Annotated[int, NUMBER] = Field(ge=0, le=LONG_MAX - 1)
    metadata: str | None = None


class TimeModel(PartitionModel):
    """A timestamp to seek to in a partition."""

    timestamp: Annotated[int, NUMBER] = Field(ge=0, le=LONG_MAX, description="Unix milliseconds.")


class Partitions(Model):
    """A list of topic partitions."""

    partitions: list[PartitionModel] = Field(max_length=100_000)


class Offsets(Model):
    """The offsets of the last processed records."""

    offsets: list[OffsetModel] = Field(
        max_length=100_000, validation_alias=AliasChoices("offsets", "partitions")
    )


class Positions(Model):
    """The positions to seek to, by offset or by timestamp."""

    offsets: list[OffsetModel] = Field(default=[], max_length=100_000)
    timestamps: list[TimeModel] = Field(default=[], max_length=100_000)


Group = Annotated[str, Path(description="The consumer group ID.", min_length=1)]
Name = Annotated[str, Path(description="The consumer's `instance_id`.", min_length=1)]


class ConsumerHandle:
    """The consumer in a request's path, which may be on another node."""

    def __init__(
        self, request: Request, credentials: Authenticated, group: Group, instance: Name
    ) -> None:
        self._consumers = proxy_of(request).consumers
        self._target = (credentials, group, instance)

    async def call(self, action: actions.Action[T], wait_ms: int = 0) -> T:
        """Run an action on the consumer. Raises RequestError."""
        return await self._consumers.dispatch(*self._target, action, wait_ms)


Instance = Annotated[ConsumerHandle, Depends(ConsumerHandle)]
INSTANCE = "/instances/{instance:quoted}"


@router.post("", summary="Create a consumer")
async def create(
    request: Request, credentials: Authenticated, group: Group, body: NewConsumer | None = None
) -> dict[str, str]:
    """The consumer is reachable through every node. By default it expires after 5 idle minutes."""
    config = body or NewConsumer()
    options = ConsumerConfig(
        config.format,
        config.reset,
        config.auto_commit,
        max(1, config.min_bytes),
        config.timeout_ms,
        config.isolation == "read_committed",
    )
    name = await proxy_of(request).consumers.create(credentials, group, config.name, options)
    path = f"/consumers/{quote(group, safe='')}/instances/{quote(name, safe='')}"
    return {"instance_id": name, "base_uri": base_url(request) + path}


@router.delete(INSTANCE, status_code=204, summary="Delete a consumer")
async def delete(consumer: Instance) -> None:
    """The consumer leaves its group immediately."""
    await consumer.call(actions.Delete())


@router.post(f"{INSTANCE}/subscription", status_code=204, summary="Subscribe")
async def subscribe(consumer: Instance, body: Subscription) -> None:
    """Join the group, which distributes the topics' partitions among its members."""
    if (body.topics is None) == (body.topic_pattern is None):
        raise RequestError(INVALID, "Specify exactly one of topics and topic_pattern.")
    await consumer.call(actions.Subscribe(topics=body.topics or [], pattern=body.topic_pattern))


@router.get(f"{INSTANCE}/subscription", summary="Get the subscription")
async def subscription(consumer: Instance) -> dict[str, list[str]]:
    """Return the topics that the consumer is subscribed to."""
    return {"topics": await consumer.call(actions.GetSubscription())}


@router.delete(f"{INSTANCE}/subscription", status_code=204, summary="Unsubscribe")
async def unsubscribe(consumer: Instance) -> None:
    """Leave the group and release the assigned partitions."""
    await consumer.call(actions.Unsubscribe())


@router.post(f"{INSTANCE}/assignments", status_code=204, summary="Assign partitions")
async def assign(consumer: Instance, body: Partitions) -> None:
    """Assign partitions manually, regardless of the group's other members."""
    await consumer.call(actions.Assign(places=_pairs(body.partitions)))


@router.get(f"{INSTANCE}/assignments", summary="Get the assignment")
async def assignments(consumer: Instance) -> dict[str, list[dict[str, Any]]]:
    """Return the partitions that were assigned manually or by the group."""
    partitions = await consumer.call(actions.GetAssignment())
    return {
        "partitions": [{"topic": topic, "partition": partition} for topic, partition in partitions]
    }


@router.get(f"{INSTANCE}/records", summary="Fetch records", response_model=list[dict[str, Any]])
async def records(
    request: Request,
    consumer: Instance,
    credentials: Authenticated,
    wait_ms: Annotated[
        int | None,
        Query(alias="timeout", description="Shortens the fetch timeout, in ms.", ge=0, le=INT_MAX),
    ] = None,
    max_bytes: Annotated[
        int,
        Query(
            description="The most bytes to return; the first record may exceed it.",
            ge=-1,
            le=LONG_MAX,
        ),
    ] = READ_BYTES,
) -> Response:
    """Return records as soon as any are available, or an empty list on timeout."""
    accepted = request.scope[ACCEPT_FORMAT]
    config = await consumer.call(actions.Describe())
    if accepted and accepted != config["format"]:
        message = (
            f"The consumer's format is {config['format']}, but the request accepts {accepted}."
        )
        raise RequestError(FORMAT_MISMATCH, message)
    limit = READ_BYTES if max_bytes < 0 else min(max_bytes, READ_BYTES_MAX)
    rows = await consumer.call(actions.Deliveries(wait_ms, limit), config["timeout_ms"])
    deliveries = [Delivery(*row) for row in rows]
    try:
        # The credentials may have been revoked during the long poll.
        await credentials.verify()
    except RequestError:
        await _rewind(consumer, deliveries)
        raise
    if await request.is_disconnected():
        await _rewind(consumer, deliveries)
    return Response(
        json_array(delivery.text for delivery in deliveries), media_type="application/json"
    )


async def _rewind(consumer: ConsumerHandle, undelivered: list[Delivery]) -> None:
    """Seek back to records that will not reach the client, so that they are not committed."""
    first = {(row.topic, row.partition): row.offset for row in reversed(undelivered)}
    if not first:
        return
    # A consumer that is gone resumes from its committed offsets anyway.
    with contextlib.suppress(RequestError):
        await consumer.call(
            actions.Rewind(offsets=[(*key, offset) for key, offset in first.items()])
        )


@router.post(f"{INSTANCE}/offsets", summary="Commit offsets")
async def commit(consumer: Instance, body: Offsets | None = None) -> dict[str, Any]:
    """Commit the offsets of the last processed records or, without a body, of all fetched ones."""
    offsets, metadata = None, []
    if body is not None:
        # Kafka commits the offset of the next record to read.
        offsets = [(entry.topic, entry.partition, entry.offset + 1) for entry in body.offsets]
        metadata = [(entry.topic, entry.partition, entry.metadata or "") for entry in body.offsets]
    await consumer.call(actions.Commit(offsets=offsets, metadata=metadata))
    return {}


@router.get(f"{INSTANCE}/offsets", summary="Get committed offsets")
async def committed(
    consumer: Instance, body: Annotated[Partitions | None, Body()] = None
) -> dict[str, list[dict[str, Any]]]:
    """Return the committed offsets of the given partitions or, by default, all assigned ones."""
    offsets = await consumer.call(
        actions.GetCommitted(places=_pairs(body.partitions if body else []))
    )
    keys = ("topic", "partition", "offset", "metadata")
    return {"offsets": [dict(zip(keys, entry, strict=True)) for entry in offsets]}


@router.post(f"{INSTANCE}/positions", status_code=204, summary="Seek")
async def seek(consumer: Instance, body: Positions) -> None:
    """Seek to an offset, or to the first record at or after a timestamp."""
    offsets = [(entry.topic, entry.partition, entry.offset) for entry in body.offsets]
    times = [(entry.topic, entry.partition, entry.timestamp) for entry in body.timestamps]
    await consumer.call(actions.Seek(offsets=offsets, times=times))


@router.post(f"{INSTANCE}/positions/beginning", status_code=204, summary="Seek to the beginning")
async def seek_to_beginning(consumer: Instance, body: Partitions) -> None:
    """Seek to the log start offset of each partition."""
    times = [(*tp, EARLIEST) for tp in _pairs(body.partitions)]
    await consumer.call(actions.Seek(offsets=[], times=times))


@router.post(f"{INSTANCE}/positions/end", status_code=204, summary="Seek to the end")
async def seek_to_end(consumer: Instance, body: Partitions) -> None:
    """Seek to the log end offset of each partition."""
    times = [(*tp, LATEST) for tp in _pairs(body.partitions)]
    await consumer.call(actions.Seek(offsets=[], times=times))


def _pairs(partitions: list[PartitionModel]) -> list[tuple[str, int]]:
    return [(entry.topic, entry.partition) for entry in partitions]
