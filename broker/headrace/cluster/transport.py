"""The seam between the admin operations and a cluster, which is in this process or remote."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from headrace.cluster.errors import KafkaError, RequestError, raise_for_error

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping

    from headrace.bridge.generated.models import ListedOffset

T = TypeVar("T")

RETRY_BACKOFF_S = 0.1
# Small enough for a leader to read the log for each query within the timeout.
OFFSETS_PER_REQUEST = 500
NOT_LEADER_OR_FOLLOWER = 6
COORDINATOR_ERRORS = frozenset(
    {"COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR"}
)
LATEST, EARLIEST = -1, -2


class TopicPartition(NamedTuple):
    topic: str
    partition: int


# An offset in each partition.
Positions = dict[TopicPartition, int]


def partitions_in(topic: dict[str, Any]) -> list[TopicPartition]:
    """Return the partitions in a topic's metadata."""
    return [TopicPartition(topic["name"], p["partition_index"]) for p in topic["partitions"]]


def by_topic(
    entries: Mapping[TopicPartition, Mapping[str, Any]], name_key: str = "name"
) -> list[dict[str, Any]]:
    """Nest the fields of partitions in their topics, as requests have them."""
    topics: dict[str, list[dict[str, Any]]] = {}
    for (topic, index), fields in entries.items():
        topics.setdefault(topic, []).append({"partition_index": index, **fields})
    return [{name_key: name, "partitions": partitions} for name, partitions in topics.items()]


def by_partition(
    topics: Iterable[dict[str, Any]], name_key: str = "name"
) -> Iterator[tuple[TopicPartition, dict[str, Any]]]:
    """Flatten the topics of a response."""
    for topic in topics:
        for entry in topic["partitions"]:
            yield TopicPartition(topic[name_key], entry["partition_index"]), entry


def raise_for_partitions(topics: Iterable[dict[str, Any]], name_key: str = "name") -> None:
    for (topic, index), entry in by_partition(topics, name_key):
        raise_for_error(entry, f"{topic}-{index}")


class Transport(ABC):
    """Sends Kafka requests as one user. Methods raise RequestError."""

    # Coordinator failover takes a few seconds at most.
    retry_timeout_s = 10.0
    broadcast_timeout_s = 2.0

    @abstractmethod
    async def call(
        self,
        api: str,
        request: dict[str, Any],
        *,
        node: int | None = None,
        group: str | None = None,
    ) -> dict[str, Any]:
        """Send a request to the nearest broker, to `node`, or to the coordinator of `group`.

        Error codes in the response are left for the caller to check.
        """

    @abstractmethod
    async def liveness(self) -> dict[int, bool]:
        """Return whether each known broker is alive."""

    @abstractmethod
    async def list_offsets(
        self,
        queries: list[tuple[TopicPartition, int]],
        *,
        read_committed: bool = False,
        waits: bool = True,
    ) -> list[ListedOffset]:
        """Look up each (partition, timestamp) in order. If it `waits`, it outlasts an election."""

    async def broadcast(
        self, api: str, request: dict[str, Any]
    ) -> tuple[dict[int, dict[str, Any]], list[int]]:
        """Return the response of each broker, and the brokers that are down or timed out."""
        brokers = await self.liveness()

        async def send(node: int) -> tuple[int, dict[str, Any] | None]:
            try:
                async with asyncio.timeout(self.broadcast_timeout_s):
                    return node, await self.call(api, request, node=node)
            except (RequestError, TimeoutError):
                return node, None

        attempts = await asyncio.gather(*(send(node) for node in brokers if brokers[node]))
        responses = {node: response for node, response in attempts if response is not None}
        return responses, [node for node in brokers if node not in responses]

    async def retry(self, attempt: Callable[[], Awaitable[T]], errors: frozenset[str]) -> T:
        """Repeat an attempt for a while, as long as it raises one of the named Kafka errors."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + self.retry_timeout_s
        while True:
            try:
                return await attempt()
            except KafkaError as error:
                if error.name not in errors or clock() > deadline:
                    raise
            await asyncio.sleep(RETRY_BACKOFF_S)

    async def call_coordinator(
        self, api: str, request: dict[str, Any], group: str
    ) -> dict[str, Any]:
        """Send a request about one group, and return the response or the group's entry in it."""

        async def attempt() -> dict[str, Any]:
            response = await self.call(api, request, group=group)
            entry: dict[str, Any] = (
                response.get("groups") or response.get("results") or [response]
            )[0]
            raise_for_error(entry, group)
            if api == "OffsetCommit":
                # Its response repeats the group's error for each partition.
                raise_for_partitions(entry["topics"])
            return entry

        return await self.retry(attempt, COORDINATOR_ERRORS)

    async def topics(self, names: Iterable[str] | None = None) -> list[dict[str, Any]]:
        """Return the metadata of the named topics, or of all topics."""
        requested = None if names is None else [{"name": name} for name in names]
        request = {"topics": requested, "allow_auto_topic_creation": False}
        topics: list[dict[str, Any]] = (await self.call("Metadata", request))["topics"]
        if requested is not None:
            for topic in topics:
                # Errors such as LEADER_NOT_AVAILABLE are per partition and do not raise.
                raise_for_error(topic, topic["name"] or "")
        return topics

    async def topic(self, name: str) -> dict[str, Any]:
        return (await self.topics([name]))[0]

    async def offsets(self, timestamps: dict[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Look up offsets by timestamp: LATEST, EARLIEST or Unix milliseconds."""
        offsets = {}
        for entry in await self.list_offsets(list(timestamps.items())):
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
            entries = await self.list_offsets(batch, read_committed=read_committed, waits=False)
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
        indexes: dict[str, list[int]] = {}
        for name, index in partitions:
            indexes.setdefault(name, []).append(index)
        topics = [{"name": name, "partition_indexes": indexes[name]} for name in indexes]
        request = {"group_id": group, "topics": topics, "require_stable": True}
        entries = by_partition(
            (await self.call_coordinator("OffsetFetch", request, group))["topics"]
        )
        return {tp: entry for tp, entry in entries if entry["committed_offset"] >= 0}

    async def commit(
        self,
        group: str,
        offsets: dict[TopicPartition, int],
        member: str = "",
        epoch: int = -1,
        metadata: dict[TopicPartition, str] | None = None,
    ) -> None:
        entries = {
            tp: {"committed_offset": offset, "committed_metadata": (metadata or {}).get(tp, "")}
            for tp, offset in offsets.items()
        }
        request = {
            "group_id": group,
            "generation_id_or_member_epoch": epoch,
            "member_id": member,
            "topics": by_topic(entries),
        }
        await self.call_coordinator("OffsetCommit", request, group)
