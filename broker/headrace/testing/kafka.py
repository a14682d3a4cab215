"""The object behind the `kafka` fixture."""

import asyncio
import contextlib
import json
import logging
import secrets
import time
from collections.abc import Coroutine, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

from headrace.cli.clients.remote import RemoteAdmin, RemoteKafka, wait
from headrace.cli.dev.child import client_environment
from headrace.cluster import errors
from headrace.cluster.configs import ResourceType, set_or_delete
from headrace.cluster.topic_spec import TopicSpec
from headrace.cluster.transport import partitions_in
from headrace.errors import HeadraceError
from headrace.readers.client_properties import read_properties

log = logging.getLogger(__name__)

T = TypeVar("T")
TIMEOUT_S = 30.0
POLL_INTERVAL_S = 0.02
# librdkafka's defaults add up to a second to the first request of every client.
LOW_LATENCY = {"enable.sparse.connections": False, "retry.backoff.ms": 10, "log_level": 3}


@dataclass(frozen=True)
class Record:
    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]

    def json(self) -> Any:
        """Parse the value as JSON. A tombstone is None."""
        return None if self.value is None else json.loads(self.value)


class Kafka:
    """The addresses of a running cluster, and helpers for tests.

    The helpers accept a name that was passed to `topic` or `group`, or any actual name.

    Attributes:
        address: The bootstrap servers.
        config: Connection properties for librdkafka clients, including any credentials.
        environment: The variables that `headrace dev run` sets.
    """

    def __init__(self, cluster: dict[str, Any]) -> None:
        """`cluster` is the JSON output of `headrace dev`."""
        self.address: str = cluster["bootstrap"]
        self.registry_url: str | None = cluster["nodes"][0]["registry"]
        self.proxy_url: str | None = cluster["nodes"][0]["proxy"]
        self.console_url: str | None = cluster["nodes"][0]["console"]
        self.environment = client_environment(cluster)
        self.config: dict[str, Any] = {"bootstrap.servers": self.address}
        if "client" in cluster:
            self.config |= read_properties(Path(cluster["client"]))
        self._cluster = cluster
        self._client_config = self.config | LOW_LATENCY
        self._suffix = secrets.token_hex(4)
        self._topics: dict[str, str] = {}
        self._groups: dict[str, str] = {}
        # Topics that `produce` used before any call of `topic`.
        self._undeclared: set[str] = set()
        # Topics that were deleted after an earlier test, and a group that was still reading each.
        self._interrupted: dict[str, str] = {}
        self._admin = RemoteAdmin(
            RemoteKafka(self.address, self.config, TIMEOUT_S, Path(cluster.get("client", "")))
        )
        self._producer: Producer | None = None

    def topic(
        self,
        name: str,
        partitions: int = 1,
        config: Mapping[str, object] | None = None,
        *,
        exact: bool = False,
    ) -> str:
        """Create a topic on the first call, and return its actual name.

        The name gets a suffix that is unique to the test, unless `exact` is true.
        """
        settings = {
            key: str(value).lower() if isinstance(value, bool) else str(value)
            for key, value in (config or {}).items()
        }
        if name in self._undeclared:
            self._undeclared.remove(name)
            if partitions > len(self._partitions([name])):
                _run(self._admin.topics.set_partition_count(name, partitions))
                # It has cached the old partition count.
                self._producer = None
            if settings:
                _run(self._admin.configs.alter(ResourceType.TOPIC, name, set_or_delete(settings)))
        elif name not in self._topics:
            actual = name if exact else f"{name}-{self._suffix}"
            self._warn_if_interrupted(actual)
            spec = TopicSpec(actual, partitions, configs=list(settings.items()))
            _run(self._admin.topics.create(spec))
            self._topics[name] = self._topics[actual] = actual
        return self._topics[name]

    def group(self, name: str) -> str:
        """Return a consumer group ID that is unique to the test."""
        actual = self._groups.setdefault(name, f"{name}-{self._suffix}")
        return self._groups.setdefault(actual, actual)

    def produce(
        self,
        topic: str,
        *values: object,
        key: object = None,
        headers: Mapping[str, str | bytes | None] | None = None,
        partition: int = -1,
    ) -> None:
        """Produce one record per value and wait for the acknowledgments. Raise KafkaException.

        Strings are encoded as UTF-8, and anything but bytes and None as JSON.
        """
        if self._producer is None:
            self._producer = Producer(
                {
                    **self._client_config,
                    "partitioner": "murmur2_random",
                    "message.timeout.ms": int(TIMEOUT_S * 1000),
                    "queue.buffering.max.messages": 0,
                    # The maximum, so that only the topic's limit applies.
                    "message.max.bytes": 1_000_000_000,
                    # Keeps the order across retries, without waiting for a producer ID.
                    "max.in.flight": 1,
                }
            )
        if topic not in self._topics:
            self._undeclared.add(topic)
            self._warn_if_interrupted(topic)
        topic = self._topics.setdefault(topic, topic)
        results: list[KafkaError | None] = []
        for value in [_encode(value) for value in values]:
            self._producer.produce(
                topic,
                value,
                _encode(key),
                partition,
                headers=dict(headers or {}),
                on_delivery=lambda error, _: results.append(error),
            )
        # Request the topic's metadata now instead of at the client's next periodic scan.
        self._producer.list_topics(topic, TIMEOUT_S)
        self._producer.flush()
        for error in results:
            if error is not None:
                raise KafkaException(error)

    def records(self, topic: str, count: int = 0, timeout: float = TIMEOUT_S) -> list[Record]:
        """Return a topic's committed records, ordered by partition and offset.

        Wait until there are at least `count`, or raise TimeoutError after `timeout` seconds.
        Without `count`, a missing topic raises LookupError, so that a typo cannot pass a test.
        """
        __tracebackhide__ = True
        topic = self._topics.get(topic, topic)
        deadline = _now() + timeout
        while True:
            partitions = self._partitions([topic])
            records = list(self._read(partitions))
            if partitions and len(records) >= count:
                return sorted(records, key=lambda record: (record.partition, record.offset))
            if not count:
                raise LookupError(f"topic {topic!r} not found; create it with kafka.topic()")
            if _now() >= deadline:
                state = f"has {len(records)} of {count} records" if partitions else "does not exist"
                raise _timeout(f"topic {topic!r} {state} after {timeout:g} s", "records")
            time.sleep(POLL_INTERVAL_S)

    def wait_until_read(self, group: str, *topics: str, timeout: float = TIMEOUT_S) -> None:
        """Wait until a consumer group has committed every record, or raise TimeoutError.

        `topics` defaults to those that the group is assigned or has committed offsets for.
        """
        __tracebackhide__ = True
        group = self._groups.get(group, group)
        names = {self._topics.get(topic, topic) for topic in topics}
        deadline = _now() + timeout
        while problem := self._unread(group, names):
            if _now() >= deadline:
                raise _timeout(f"after {timeout:g} s, group {group!r} {problem}", "wait_until_read")
            time.sleep(POLL_INTERVAL_S)

    async def records_async(
        self, topic: str, count: int = 0, timeout: float = TIMEOUT_S
    ) -> list[Record]:
        """Like `records`, without blocking the event loop."""
        return await asyncio.to_thread(self.records, topic, count, timeout)

    async def wait_until_read_async(
        self, group: str, *topics: str, timeout: float = TIMEOUT_S
    ) -> None:
        """Like `wait_until_read`, without blocking the event loop."""
        await asyncio.to_thread(self.wait_until_read, group, *topics, timeout=timeout)

    @contextlib.contextmanager
    def isolated(self) -> Iterator["Kafka"]:
        """Yield helpers with their own names, then delete the new topics and groups."""
        topics, groups = self._list_topics(), self._list_groups()
        try:
            with contextlib.closing(Kafka(self._cluster)) as scope:
                scope._interrupted = self._interrupted  # noqa: SLF001 - the same class
                yield scope
        finally:
            if new_topics := self._list_topics() - topics - set(self._topics.values()):
                self._interrupted |= self._readers(new_topics)
                for topic in new_topics:
                    _run(self._admin.topics.delete(topic))
            for name in self._list_groups() - groups - set(self._groups.values()):
                # A group with an unclosed consumer cannot be deleted.
                with contextlib.suppress(KafkaException):
                    if group := _run(self._admin.groups.find(name)):
                        _run(self._admin.groups.delete(group))

    def close(self) -> None:
        """Disconnect the helpers' clients."""
        del self._admin, self._producer

    def _readers(self, topics: set[str]) -> dict[str, str]:
        """Return a group for each of the topics that is assigned to a consumer."""
        groups = self._list_groups()
        return {topic: group for group in groups for topic in self._assigned(group) & topics}

    def _assigned(self, group: str) -> set[str]:
        description = _run(self._admin.groups.find(group))
        members = description.members if description else []
        return {tp.topic for member in members for tp in member.assignment}

    def _warn_if_interrupted(self, topic: str) -> None:
        # Not an error, because the member may belong to an application that was killed.
        if group := self._interrupted.pop(topic, None):
            log.warning(
                "topic %r was deleted after an earlier test while group %r was reading it, so that "
                "consumer will miss records; create it with kafka_session.topic(%r, exact=True)",
                topic,
                group,
                topic,
            )

    def _list_topics(self) -> set[str]:
        names = (topic["name"] for topic in _run(self._admin.kafka.topics()))
        return {name for name in names if not name.startswith("_")}

    def _list_groups(self) -> set[str]:
        return set(self._admin.group_ids())

    def _partitions(self, topics: Iterable[str]) -> dict[tuple[str, int], int]:
        """Return the partitions of the topics that exist, positioned at the beginning."""
        names, metadata = set(topics), _run(self._admin.kafka.topics())
        selected = (topic for topic in metadata if topic["name"] in names)
        return {tp: OFFSET_BEGINNING for topic in selected for tp in partitions_in(topic)}

    def _unread(self, group: str, topics: set[str]) -> str:
        """Describe what a group has not committed yet, or return an empty string."""
        try:
            offsets = _run(self._admin.groups.committed_offsets(group))
            assigned = self._assigned(group)
        except KafkaException as error:
            return f"is unavailable: {error.args[0].str()}"
        committed = {(tp.topic, tp.partition): offset for tp, offset in offsets.items()}
        partitions = self._partitions(topics or assigned | {topic for topic, _ in committed})
        if missing := topics - {topic for topic, _ in partitions}:
            return f"cannot read {min(missing)!r}, which does not exist"
        if not partitions:
            return "has no assigned partitions or committed offsets"
        # Read instead of comparing offsets: transaction markers keep the lag above zero.
        for record in self._read({key: committed.get(key, OFFSET_BEGINNING) for key in partitions}):
            return f"has not committed offset {record.offset} of {record.topic}/{record.partition}"
        return ""

    def _read(self, offsets: dict[tuple[str, int], int]) -> Iterator[Record]:
        """Yield the records from the given offsets to the end of each partition."""
        config = {
            **self._client_config,
            "group.id": "headrace-testing",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "earliest",
            "fetch.wait.max.ms": 1,
        }
        unfinished = set(offsets)
        with contextlib.closing(Consumer(config)) as consumer:
            consumer.list_topics(timeout=TIMEOUT_S)
            consumer.assign([TopicPartition(*key, offset) for key, offset in offsets.items()])
            while unfinished:
                message: Any = consumer.poll(TIMEOUT_S)
                if message is None:
                    raise TimeoutError(f"no response from {self.address} for {TIMEOUT_S:g} s")
                if message.error() is None:
                    yield _record(message)
                elif message.error().name() == "_PARTITION_EOF":
                    unfinished.discard((message.topic(), message.partition()))
                else:
                    raise KafkaException(message.error())


def _now() -> float:
    """Return monotonic time from a function that freezegun does not replace."""
    return time.clock_gettime(time.CLOCK_MONOTONIC)


def _timeout(message: str, method: str) -> TimeoutError:
    with contextlib.suppress(RuntimeError):
        asyncio.get_running_loop()
        message += f"; the wait blocked the event loop, so use: await kafka.{method}_async()"
    return TimeoutError(message)


def _record(message: Any) -> Record:
    return Record(
        message.topic(),
        message.partition(),
        message.offset(),
        message.timestamp()[1],
        message.key(),
        message.value(),
        message.headers() or [],
    )


def _encode(value: object) -> bytes | None:
    if value is None or isinstance(value, bytes):
        return value
    return (value if isinstance(value, str) else json.dumps(value)).encode()


def _run(operation: Coroutine[Any, Any, T]) -> T:
    """Wait for an admin operation. Like the other helpers, raise KafkaException."""
    try:
        return wait(operation)
    except HeadraceError as error:
        code = error.number if isinstance(error, errors.KafkaError) else KafkaError.UNKNOWN
        raise KafkaException(KafkaError(code, str(error))) from None
