"""An in-process Kafka client. The engine handles its requests like those of any other client."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypedDict, TypeVar

from headrace.cluster.errors import INVALID, NOT_REACHABLE, TOO_MANY, RequestError
from headrace.cluster.transport import TopicPartition, Transport
from headrace.errors import DeadlineError, EngineError, InvalidArgumentError, UnavailableError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Iterable

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated import models
    from headrace.cluster.generated import messages

T = TypeVar("T")

OFFSETS_TIMEOUT_MS = 3_000
ANONYMOUS = ("User:ANONYMOUS",)


class Identity(TypedDict):
    principal: str
    groups: list[str]
    host: str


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

    def identity(self) -> Identity:
        """Return the arguments that identify the caller in an authorization check."""
        return {"principal": self.principal, "groups": list(self.names[1:]), "host": self.host}


async def as_request(operation: Awaitable[T]) -> T:
    """Await an engine operation, and convert its errors to RequestError."""
    try:
        return await operation
    except InvalidArgumentError as error:
        raise RequestError(INVALID, str(error)) from error
    except (UnavailableError, DeadlineError) as error:
        code = TOO_MANY if error.code == "busy" else NOT_REACHABLE
        raise RequestError(code, str(error)) from error
    except EngineError as error:
        raise RequestError(500, str(error)) from error


class Kafka(Transport):
    def __init__(self, engine: EngineApi, user: User) -> None:
        self.engine = engine
        self.user = user
        self._identity: models.UserIdentity = {
            "names": list(user.names),
            "host": user.host,
            "door": user.listener,
        }
        self._caller: models.Caller = self._identity

    @staticmethod
    def as_node(engine: EngineApi) -> Kafka:
        """Return a client whose admin requests bypass ACLs and quotas."""
        kafka = Kafka(engine, User(ANONYMOUS, "127.0.0.1"))
        kafka._caller = None
        return kafka

    async def call(
        self,
        api: str,
        request: dict[str, Any],
        *,
        node: int | None = None,
        group: str | None = None,
    ) -> dict[str, Any]:
        return await as_request(
            self.engine.kafka_request(
                user=self._caller, api=api, request=request, node=node, group=group
            )
        )

    async def liveness(self) -> dict[int, bool]:
        return {broker["id"]: broker["is_alive"] for broker in await self.engine.brokers()}

    async def list_offsets(
        self,
        queries: list[tuple[TopicPartition, int]],
        *,
        read_committed: bool = False,
        waits: bool = True,
    ) -> list[models.ListedOffset]:
        lookup = self.engine.list_offsets(
            user=self._caller,
            partitions=[
                {"topic": topic, "partition": index, "timestamp": timestamp}
                for (topic, index), timestamp in queries
            ],
            read_committed=read_committed,
            timeout_ms=None if waits else OFFSETS_TIMEOUT_MS,
        )
        return await as_request(lookup)

    async def describe_cluster(self) -> messages.DescribeClusterResponse:
        return await self.broker().describe_cluster({})

    async def topics_page(self, query: models.TopicQuery) -> models.TopicsPage:
        """Return a filtered, sorted page of the topics visible to the user. Raises EngineError."""
        return await self.engine.topics_page(**self.user.identity(), query=query)

    async def partition_map(self, measure: models.Measure, columns: int) -> models.PartitionMap:
        """Return the load per node for ranges of visible partitions. Raises EngineError."""
        return await self.engine.partition_map(
            **self.user.identity(), measure=measure, columns=columns
        )

    async def produce(self, topic: str, records: list[Any]) -> list[models.ProduceResult]:
        """Produce records given as (partition, key, value, headers, timestamp), bytes in base64."""
        return await as_request(
            self.engine.produce(user=self._identity, topic=topic, records=records)
        )

    async def fetch(
        self,
        positions: dict[TopicPartition, int],
        *,
        wait_s: float,
        min_bytes: int = 1,
        max_bytes: int = 1 << 20,
        max_records: int | None = None,
        read_committed: bool = False,
    ) -> list[models.FetchedPartition]:
        """Fetch from the given offsets; return as soon as any partition has records or an error."""
        fetch = self.engine.fetch(
            user=self._identity,
            partitions=[
                {"topic": topic, "partition": index, "offset": offset}
                for (topic, index), offset in positions.items()
            ],
            options={
                "min_bytes": min_bytes,
                "max_bytes": max_bytes,
                "max_records": max_records,
                "read_committed": read_committed,
                "wait_ms": int(wait_s * 1000),
            },
            masks=self._masks_of(positions),
            timeout_s=wait_s + 20,
        )
        return await as_request(fetch)

    def _masks_of(self, _partitions: Iterable[TopicPartition], /) -> dict[str, list[str]]:
        """Return the fields to mask, by topic."""
        return {}
