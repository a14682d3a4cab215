"""An in-process Kafka client. The engine handles its requests like those of any other client."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, TypedDict

from headrace.cluster.errors import (
    INVALID,
    NOT_REACHABLE,
    TOO_MANY,
    KafkaError,
    RequestError,
    raise_for_error,
)
from headrace.cluster.nodes import Nodes
from headrace.errors import DeadlineError, EngineError, InvalidArgumentError, UnavailableError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from headrace.bridge.client import EngineApi

# Coordinator failover takes a few seconds at most.
COORDINATOR_TIMEOUT_S = 10.0
RETRY_BACKOFF_S = 0.1
BROADCAST_TIMEOUT_S = 2.0
OFFSETS_TIMEOUT_MS = 3_000
# Small enough for a leader to read the log for each query within the timeout.
OFFSETS_PER_REQUEST = 500
NOT_LEADER_OR_FOLLOWER = 6
COORDINATOR_ERRORS = frozenset(
    {"COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR"}
)
LATEST, EARLIEST = -1, -2
# From this feature level on, every node runs version 0.3 or later.
UPGRADED_LEVEL = 3
ANONYMOUS = ("User:ANONYMOUS",)


class TopicPartition(NamedTuple):
    topic: str
    partition: int


# An offset in each partition.
Positions = dict[TopicPartition, int]


def partitions_in(topic: dict[str, Any]) -> list[TopicPartition]:
    """Return the partitions in a topic's metadata."""
    return [TopicPartition(topic["name"], p["partition_index"]) for p in topic["partitions"]]


class BrokerEndpoint(TypedDict):
    broker_id: int
    host: str
    port: int
    rack: str | None


class ClusterDescription(TypedDict):
    cluster_id: str
    controller_id: int
    brokers: list[BrokerEndpoint]


@dataclass(frozen=True)
class User:
    """The caller of a request."""

    # The user principal (`User:ann`), followed by the group principals of its token.
    names: tuple[str, ...]
    host: str
    # The listener name that the audit log records for Kafka requests.
    listener: str = "http_proxy"

    @property
    def principal(self) -> str:
        return self.names[0]

    def identity(self) -> dict[str, Any]:
        """Return the arguments that identify the caller in an authorization check."""
        return {"principal": self.principal, "groups": list(self.names[1:]), "host": self.host}


class Kafka:
    """Sends Kafka requests as one user. Methods raise RequestError."""

    def __init__(self, engine: EngineApi, user: User) -> None:
        self.engine = engine
        self.user = user
        identity = {"names": user.names, "host": user.host, "door": user.listener}
        self._user: dict[str, Any] | None = identity

    @staticmethod
    def as_node(engine: EngineApi) -> Kafka:
        """Return a client that bypasses ACLs and quotas. It cannot produce or fetch."""
        kafka = Kafka(engine, User(ANONYMOUS, "127.0.0.1"))
        kafka._user = None
        return kafka

    async def _engine(self, operation: str, timeout_s: float = 30.0, **arguments: Any) -> Any:
        arguments["user"] = self._user
        return await self._operation(operation, arguments, timeout_s)

    async def _operation(self, operation: str, arguments: dict[str, Any], timeout_s: float) -> Any:
        try:
            return await self.engine.call(operation, arguments, timeout_s)
        except InvalidArgumentError as error:
            raise RequestError(INVALID, str(error)) from error
        except (UnavailableError, DeadlineError) as error:
            code = TOO_MANY if error.code == "busy" else NOT_REACHABLE
            raise RequestError(code, str(error)) from error
        except EngineError as error:
            raise RequestError(500, str(error)) from error

    async def is_upgraded(self) -> bool:
        """Return whether all nodes support compact event IDs and this node's consumer requests."""
        cluster = await self._operation("cluster_info", {}, COORDINATOR_TIMEOUT_S)
        return cluster["feature_level"] >= UPGRADED_LEVEL

    async def call(
        self,
        api: str,
        request: dict[str, Any],
        *,
        node: int | None = None,
        group: str | None = None,
    ) -> dict[str, Any]:
        """Send a request to this broker, to `node`, or to the coordinator of `group`.

        Error codes in the response are left for the caller to check.
        """
        return await self._engine("kafka", api=api, request=request, node=node, group=group)

    async def broadcast(
        self, api: str, request: dict[str, Any]
    ) -> tuple[dict[int, dict[str, Any]], list[int]]:
        """Return the response of each broker, and the brokers that are down or timed out."""
        brokers = await Nodes(self.engine).brokers()

        async def send(node: int) -> tuple[int, dict[str, Any] | None]:
            try:
                async with asyncio.timeout(BROADCAST_TIMEOUT_S):
                    return node, await self.call(api, request, node=node)
            except (RequestError, TimeoutError):
                return node, None

        attempts = await asyncio.gather(*(send(b["id"]) for b in brokers if b["is_alive"]))
        responses = {node: response for node, response in attempts if response is not None}
        return responses, [broker["id"] for broker in brokers if broker["id"] not in responses]

    async def call_coordinator(
        self, api: str, request: dict[str, Any], group: str
    ) -> dict[str, Any]:
        """Send a request about one group, and return the group's entry in the response."""
        response = await self._retry_coordinator(
            api, request, group, lambda response: raise_for_error(response["groups"][0], group)
        )
        return response["groups"][0]

    async def _retry_coordinator(
        self, api: str, request: dict[str, Any], group: str, check: Callable[[dict[str, Any]], None]
    ) -> dict[str, Any]:
        """Return the coordinator's response, retrying while `check` raises a failover error."""
        deadline = time.monotonic() + COORDINATOR_TIMEOUT_S
        while True:
            response = await self.call(api, request, group=group)
            try:
                check(response)
            except KafkaError as error:
                if error.name not in COORDINATOR_ERRORS or time.monotonic() > deadline:
                    raise
                await asyncio.sleep(RETRY_BACKOFF_S)
            else:
                return response

    async def describe_cluster(self) -> ClusterDescription:
        return await self._engine("kafka", api="DescribeCluster", request={}, node=None, group=None)

    async def topics(self, names: Iterable[str] | None = None) -> list[dict[str, Any]]:
        """Return the metadata of the named topics, or of all topics."""
        requested = None if names is None else [{"name": name} for name in names]
        request = {"topics": requested, "allow_auto_topic_creation": False}
        topics = (await self.call("Metadata", request))["topics"]
        if requested is not None:
            for topic in topics:
                # Errors such as LEADER_NOT_AVAILABLE are per partition and do not raise.
                raise_for_error(topic, topic["name"] or "")
        return topics

    async def topic(self, name: str) -> dict[str, Any]:
        return (await self.topics([name]))[0]

    async def produce(self, topic: str, records: list[Any]) -> list[dict[str, Any]]:
        """Produce records given as (partition, key, value, headers, timestamp), bytes in base64."""
        return await self._engine("produce", topic=topic, records=records)

    async def fetch(
        self, positions: dict[TopicPartition, int], *, wait_s: float, **options: Any
    ) -> list[dict[str, Any]]:
        """Fetch from the given offsets; return as soon as any partition has records or an error."""
        partitions = [
            {"topic": topic, "partition": partition, "offset": offset}
            for (topic, partition), offset in positions.items()
        ]
        options = {"max_bytes": 1 << 20, "min_bytes": 1, "read_committed": False} | options
        options["wait_ms"] = int(wait_s * 1000)
        return await self._engine("fetch", wait_s + 20, partitions=partitions, how=options)

    async def offsets(self, timestamps: dict[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Look up offsets by timestamp: LATEST, EARLIEST or Unix milliseconds."""
        partitions = [
            {"topic": topic, "partition": partition, "timestamp": timestamp}
            for (topic, partition), timestamp in timestamps.items()
        ]
        offsets = {}
        for entry in await self._engine("offsets", partitions=partitions):
            if entry["error"]:
                raise KafkaError(entry["error"], about=f"{entry['topic']}-{entry['partition']}")
            offsets[TopicPartition(entry["topic"], entry["partition"])] = entry["offset"]
        return offsets

    async def offsets_or_end(self, timestamps: dict[TopicPartition, int]) -> Positions:
        """Like `offsets`, but return the log end offset where all records are older."""
        offsets = await self.offsets(timestamps)
        if past_end := {tp: LATEST for tp, offset in offsets.items() if offset < 0}:
            offsets |= await self.offsets(past_end)
        return offsets

    async def bounds(self, partitions: list[TopicPartition]) -> tuple[Positions, Positions]:
        """Return the start offsets and the end offsets."""
        start = await self.offsets(dict.fromkeys(partitions, EARLIEST))
        return start, await self.offsets(dict.fromkeys(partitions, LATEST))

    async def available_offsets(
        self, queries: Iterable[tuple[TopicPartition, int]], *, read_committed: bool = False
    ) -> dict[tuple[TopicPartition, int], tuple[int, int]]:
        """Return the offset and timestamp for each (partition, timestamp), omitting failures.

        Unlike `offsets`, this does not wait for offline partitions.
        """
        results = {}

        async def send(batch: list[tuple[TopicPartition, int]]) -> list[tuple[TopicPartition, int]]:
            """Return the queries whose leader has just changed."""
            entries = await self._engine(
                "offsets",
                partitions=[{**tp._asdict(), "timestamp": timestamp} for tp, timestamp in batch],
                read_committed=read_committed,
                timeout_ms=OFFSETS_TIMEOUT_MS,
            )
            moved = []
            for query, entry in zip(batch, entries, strict=True):
                if not entry["error"]:
                    results[query] = (entry["offset"], entry["timestamp"])
                elif entry["error"] == NOT_LEADER_OR_FOLLOWER:
                    moved.append(query)
            return moved

        pending = list(queries)
        for index in range(0, len(pending), OFFSETS_PER_REQUEST):
            if moved := await send(pending[index : index + OFFSETS_PER_REQUEST]):
                await asyncio.sleep(RETRY_BACKOFF_S)
                await send(moved)
        return results

    async def available_bounds(
        self, partitions: Iterable[TopicPartition], *, read_committed: bool = False
    ) -> tuple[Positions, Positions]:
        """Return the start offsets and the end offsets of the partitions that are available."""
        requested = list(partitions)
        queries = [(tp, bound) for tp in requested for bound in (EARLIEST, LATEST)]
        offsets = await self.available_offsets(queries, read_committed=read_committed)
        known = [tp for tp in requested if (tp, EARLIEST) in offsets and (tp, LATEST) in offsets]
        starts = {tp: offsets[tp, EARLIEST][0] for tp in known}
        return starts, {tp: offsets[tp, LATEST][0] for tp in known}

    async def committed(
        self, group: str, partitions: Iterable[TopicPartition]
    ) -> dict[TopicPartition, dict[str, Any]]:
        """Return a group's stable committed offsets, with their metadata."""
        by_topic: dict[str, list[int]] = {}
        for name, index in partitions:
            by_topic.setdefault(name, []).append(index)
        topics = [{"name": name, "partition_indexes": by_topic[name]} for name in by_topic]
        request = {"groups": [{"group_id": group, "topics": topics}], "require_stable": True}
        response = await self.call_coordinator("OffsetFetch", request, group)
        return {
            TopicPartition(topic["name"], partition["partition_index"]): partition
            for topic in response["topics"]
            for partition in topic["partitions"]
            if partition["committed_offset"] >= 0
        }

    async def commit(
        self,
        group: str,
        offsets: dict[TopicPartition, int],
        member: str = "",
        epoch: int = -1,
        metadata: dict[TopicPartition, str] | None = None,
    ) -> None:
        by_topic: dict[str, list[dict[str, Any]]] = {}
        for topic_partition, offset in offsets.items():
            entry = {
                "partition_index": topic_partition.partition,
                "committed_offset": offset,
                "committed_metadata": (metadata or {}).get(topic_partition, ""),
            }
            by_topic.setdefault(topic_partition.topic, []).append(entry)
        request = {
            "group_id": group,
            "generation_id_or_member_epoch": epoch,
            "member_id": member,
            "topics": [{"name": name, "partitions": entries} for name, entries in by_topic.items()],
        }

        def check(response: dict[str, Any]) -> None:
            for topic in response["topics"]:
                for partition in topic["partitions"]:
                    raise_for_error(partition, f"{topic['name']}-{partition['partition_index']}")

        await self._retry_coordinator("OffsetCommit", request, group, check)
