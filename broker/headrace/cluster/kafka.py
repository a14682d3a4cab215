"""Kafka's requests in the name of a user: the engine runs them as it runs those of clients."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from headrace.errors import DeadlineError, EngineError, InvalidArgumentError, UnavailableError
from headrace.proxy.errors import INVALID, NOT_REACHABLE, KafkaError, ProxyError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from headrace.bridge.client import EngineApi

DOOR = "http_proxy"
# A coordinator that moves is back within seconds.
PATIENCE_S = 10.0
PAUSE_S = 0.1
MOVING = frozenset({"COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR"})
LATEST, EARLIEST = -1, -2
# From this feature level on, every node runs version 0.3 or later.
UPGRADED_LEVEL = 3


class TopicPartition(NamedTuple):
    """A partition."""

    topic: str
    partition: int


@dataclass(frozen=True)
class User:
    """Who calls: `User:ann` and the groups of a token, and from where."""

    names: tuple[str, ...]
    host: str
    # The port, as the audit log has it.
    door: str = DOOR

    def asking(self) -> dict[str, Any]:
        """As questions about rights begin."""
        return {"principal": self.names[0], "groups": self.names[1:], "host": self.host}

    def told(self) -> dict[str, Any]:
        """As the engine wants it."""
        return {"names": self.names, "host": self.host, "door": self.door}


class Kafka:
    """The cluster, as one user may use it."""

    def __init__(self, engine: EngineApi, user: User) -> None:
        """Asks nothing yet."""
        self.engine = engine
        self.user = user
        self._user = user.told()

    async def _engine(self, operation: str, timeout_s: float = 30.0, **arguments: Any) -> Any:
        arguments["user"] = self._user
        return await self._operation(operation, arguments, timeout_s)

    async def _operation(self, operation: str, arguments: dict[str, Any], timeout_s: float) -> Any:
        try:
            return await self.engine.call(operation, arguments, timeout_s)
        except InvalidArgumentError as error:
            raise ProxyError(INVALID, str(error)) from error
        except (UnavailableError, DeadlineError) as error:
            code = 429 if error.code == "busy" else NOT_REACHABLE
            raise ProxyError(code, str(error)) from error
        except EngineError as error:
            raise ProxyError(500, str(error)) from error

    async def is_upgraded(self) -> bool:
        """Whether all nodes understand compact event ids and this node's consumer requests."""
        cluster = await self._operation("cluster_info", {}, PATIENCE_S)
        return bool(cluster["feature_level"] >= UPGRADED_LEVEL)

    async def call(
        self,
        api: str,
        request: dict[str, Any],
        *,
        node: int | None = None,
        group: str | None = None,
    ) -> dict[str, Any]:
        """The answer of this node, of another, or of a group's coordinator.

        What that refuses is in it. Raises ProxyError if nobody answers.
        """
        arguments: dict[str, Any] = {"api": api, "request": request, "node": node, "group": group}
        answer: dict[str, Any] = await self._engine("kafka", **arguments)
        return answer

    async def of_group(
        self, api: str, request: dict[str, Any], group: str, *, inside: str = ""
    ) -> dict[str, Any]:
        """The answer of a group's coordinator, or what it says of the group (in the list `inside`).

        Raises ProxyError with what it refuses.
        """

        def found_in(answer: dict[str, Any]) -> dict[str, Any]:
            found: dict[str, Any] = answer[inside][0] if inside else answer
            return found

        def refusal(answer: dict[str, Any]) -> KafkaError | None:
            found = found_in(answer)
            number = found.get("error_code", 0)
            return KafkaError(number, found.get("error_message"), group) if number else None

        return found_in(await self._ask_coordinator(api, request, group, refusal))

    async def _ask_coordinator(
        self,
        api: str,
        request: dict[str, Any],
        group: str,
        refusal: Callable[[dict[str, Any]], KafkaError | None],
    ) -> dict[str, Any]:
        """Its answer, once it has moved if it is doing so; raises what `refusal` finds in it."""
        deadline = time.monotonic() + PATIENCE_S
        while error := refusal(answer := await self.call(api, request, group=group)):
            if error.name not in MOVING or time.monotonic() > deadline:
                raise error
            await asyncio.sleep(PAUSE_S)
        return answer

    async def topics(self, names: Iterable[str] | None = None) -> list[dict[str, Any]]:
        """What Metadata says of these topics, or of all. Raises ProxyError if one is refused."""
        asked = None if names is None else [{"name": name} for name in names]
        request = {"topics": asked, "allow_auto_topic_creation": False}
        found: list[dict[str, Any]] = (await self.call("Metadata", request))["topics"]
        if asked is not None:
            for topic in found:
                # LEADER_NOT_AVAILABLE and such stand at partitions
                if topic["error_code"]:
                    raise KafkaError(topic["error_code"], about=topic["name"] or "")
        return found

    async def produce(self, topic: str, records: list[Any]) -> list[dict[str, Any]]:
        """Writes records: partition, key, value, headers, timestamp, with data in base64."""
        found: list[dict[str, Any]] = await self._engine("produce", topic=topic, records=records)
        return found

    async def fetch(
        self, positions: dict[TopicPartition, int], *, wait_s: float, **how: Any
    ) -> list[dict[str, Any]]:
        """Records from these offsets on, as soon as a partition has something to say."""
        partitions = [
            {"topic": place.topic, "partition": place.partition, "offset": offset}
            for place, offset in positions.items()
        ]
        how = {"max_bytes": 1 << 20, "min_bytes": 1, "read_committed": False} | how
        how["wait_ms"] = int(wait_s * 1000)
        found: list[dict[str, Any]] = await self._engine(
            "fetch", wait_s + 20, partitions=partitions, how=how
        )
        return found

    async def offsets(self, sought: dict[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Offsets by time: of the end, the beginning, or a moment (Unix milliseconds).

        Raises ProxyError if a partition has no answer.
        """
        partitions = [
            {"topic": place.topic, "partition": place.partition, "timestamp": timestamp}
            for place, timestamp in sought.items()
        ]
        found = await self._engine("offsets", partitions=partitions)
        for one in found:
            if one["error"]:
                raise KafkaError(one["error"], about=f"{one['topic']}-{one['partition']}")
        return {TopicPartition(one["topic"], one["partition"]): one["offset"] for one in found}

    async def bounds(self, place: TopicPartition) -> tuple[int, int]:
        """A partition's first offset, and the one that its next record gets. Raises ProxyError."""
        first = await self.offsets({place: EARLIEST})
        end = await self.offsets({place: LATEST})
        return first[place], end[place]

    async def committed(
        self, group: str, places: Iterable[TopicPartition]
    ) -> dict[TopicPartition, dict[str, Any]]:
        """What a group has committed of these partitions. Raises ProxyError."""
        by_topic: dict[str, list[int]] = {}
        for place in places:
            by_topic.setdefault(place.topic, []).append(place.partition)
        topics = [{"name": name, "partition_indexes": found} for name, found in by_topic.items()]
        request = {"groups": [{"group_id": group, "topics": topics}], "require_stable": True}
        answer = await self.of_group("OffsetFetch", request, group, inside="groups")
        return {
            TopicPartition(topic["name"], one["partition_index"]): one
            for topic in answer["topics"]
            for one in topic["partitions"]
            if one["committed_offset"] >= 0
        }

    async def commit(
        self,
        group: str,
        offsets: dict[TopicPartition, int],
        member: str = "",
        epoch: int = -1,
        metadata: dict[TopicPartition, str] | None = None,
    ) -> None:
        """Stores offsets for a group. Raises ProxyError."""
        by_topic: dict[str, list[dict[str, Any]]] = {}
        for place, offset in offsets.items():
            entry = {
                "partition_index": place.partition,
                "committed_offset": offset,
                "committed_metadata": (metadata or {}).get(place, ""),
            }
            by_topic.setdefault(place.topic, []).append(entry)
        request = {
            "group_id": group,
            "generation_id_or_member_epoch": epoch,
            "member_id": member,
            "topics": [{"name": name, "partitions": found} for name, found in by_topic.items()],
        }

        def refusal(answer: dict[str, Any]) -> KafkaError | None:
            refused = (
                KafkaError(one["error_code"], about=f"{topic['name']}-{one['partition_index']}")
                for topic in answer["topics"]
                for one in topic["partitions"]
                if one["error_code"]
            )
            return next(refused, None)

        await self._ask_coordinator("OffsetCommit", request, group, refusal)
