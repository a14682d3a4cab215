"""What a request can do to a consumer.

An action may run on a node of another release, so its `name` and fields must not change. Arguments
and results travel as JSON, in which tuples become lists.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypedDict, TypeVar

from headrace.cluster.transport import TopicPartition

if TYPE_CHECKING:
    from headrace.proxy.consumer import Consumer

T = TypeVar("T")
# Each row starts with a topic and a partition.
Rows = Sequence[Sequence[Any]]


class Description(TypedDict):
    format: str
    timeout_ms: int
    # Always true. A node of 0.5.0 sends `Deliveries` only if it is.
    deliveries: bool


class Action(ABC, Generic[T]):
    name: ClassVar[str]

    @abstractmethod
    async def run(self, consumer: Consumer) -> T: ...


class Describe(Action[Description]):
    name = "describe"

    async def run(self, consumer: Consumer) -> Description:
        config = consumer.config
        return {"format": config.format, "timeout_ms": config.timeout_ms, "deliveries": True}


class Delete(Action[None]):
    name = "delete"

    async def run(self, consumer: Consumer) -> None:
        await consumer.close(all_processed=True)


@dataclass
class Revoke(Action[None]):
    """Close a consumer that has expired or lost its credentials, if it was idle for `idle_s`."""

    name = "revoke"
    idle_s: float

    async def run(self, consumer: Consumer) -> None:
        await consumer.abandon()


@dataclass
class Subscribe(Action[None]):
    name = "subscribe"
    topics: list[str]
    pattern: str | None

    async def run(self, consumer: Consumer) -> None:
        await consumer.subscribe(self.topics, self.pattern)


class Unsubscribe(Action[None]):
    name = "unsubscribe"

    async def run(self, consumer: Consumer) -> None:
        await consumer.unsubscribe()


class GetSubscription(Action[list[str]]):
    name = "subscription"

    async def run(self, consumer: Consumer) -> list[str]:
        return consumer.subscription()


@dataclass
class Assign(Action[None]):
    name = "assign"
    places: Rows

    async def run(self, consumer: Consumer) -> None:
        await consumer.assign([TopicPartition(*tp) for tp in self.places])


class GetAssignment(Action[Rows]):
    name = "assignment"

    async def run(self, consumer: Consumer) -> Rows:
        return consumer.assignment()


@dataclass
class Deliveries(Action[Rows]):
    """Poll, and return the fields of each `Delivery`."""

    name = "deliveries"
    timeout_ms: int | None
    max_bytes: int

    async def run(self, consumer: Consumer) -> Rows:
        return await consumer.records(self.timeout_ms, self.max_bytes)


@dataclass
class Commit(Action[None]):
    name = "commit"
    offsets: Rows | None
    metadata: Rows = ()

    async def run(self, consumer: Consumer) -> None:
        offsets = None if self.offsets is None else _by_partition(self.offsets)
        await consumer.commit(offsets, _by_partition(self.metadata))


@dataclass
class GetCommitted(Action[Rows]):
    name = "committed"
    places: Rows

    async def run(self, consumer: Consumer) -> Rows:
        partitions = [TopicPartition(*tp) for tp in self.places] or consumer.assignment()
        committed = await consumer.kafka.committed(consumer.group, partitions)
        return [
            [*tp, committed[tp]["committed_offset"], committed[tp]["metadata"] or ""]
            for tp in partitions
            if tp in committed
        ]


@dataclass
class Seek(Action[None]):
    name = "seek"
    offsets: Rows
    times: Rows

    async def run(self, consumer: Consumer) -> None:
        consumer.seek(_by_partition(self.offsets))
        if self.times:
            await consumer.seek_to(_by_partition(self.times))


@dataclass
class Rewind(Action[None]):
    name = "rewind"
    offsets: Rows

    async def run(self, consumer: Consumer) -> None:
        consumer.rewind(_by_partition(self.offsets))


def decode(name: str, arguments: dict[str, Any]) -> Action[Any]:
    """Rebuild the action that a peer has forwarded."""
    kinds: dict[str, Any] = {kind.name: kind for kind in Action.__subclasses__()}
    action: Action[Any] = kinds[name](**arguments)
    return action


def _by_partition(entries: Rows) -> dict[TopicPartition, Any]:
    """Index (topic, partition, value) triples by partition."""
    return {TopicPartition(topic, partition): value for topic, partition, value in entries}
