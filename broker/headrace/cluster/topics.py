"""Create, delete, grow and list topics."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, NamedTuple

from headrace.cluster.errors import raise_for_error
from headrace.cluster.topic_spec import CLUSTER_DEFAULT, TopicSpec

if TYPE_CHECKING:
    from headrace.bridge import models
    from headrace.cluster.kafka import Kafka

TIMEOUT_MS = 30_000


class OngoingReassignment(NamedTuple):
    topic: str
    partition: int
    adding_replicas: list[int]
    removing_replicas: list[int]


@dataclass(frozen=True)
class Topics:
    _kafka: Kafka

    async def create(
        self, spec: TopicSpec, *, validate_only: bool = False, timeout_ms: int = TIMEOUT_MS
    ) -> TopicSpec:
        """Create a topic; return `spec` with the actual partition count and replication factor."""
        topic = {
            "name": spec.name,
            "num_partitions": CLUSTER_DEFAULT if spec.assignments else spec.partitions,
            "replication_factor": CLUSTER_DEFAULT if spec.assignments else spec.replication_factor,
            "assignments": [
                {"partition_index": partition, "broker_ids": brokers}
                for partition, brokers in spec.assignments
            ],
            "configs": [{"name": name, "value": value} for name, value in spec.configs],
        }
        request = {"topics": [topic], "timeout_ms": timeout_ms, "validate_only": validate_only}
        created = (await self._kafka.call("CreateTopics", request))["topics"][0]
        raise_for_error(created)
        return replace(
            spec,
            partitions=created["num_partitions"],
            replication_factor=created["replication_factor"],
        )

    async def delete(self, name: str, *, timeout_ms: int = TIMEOUT_MS) -> None:
        request = {"topics": [{"name": name}], "timeout_ms": timeout_ms}
        raise_for_error((await self._kafka.call("DeleteTopics", request))["responses"][0], name)

    async def set_partition_count(self, name: str, count: int) -> None:
        topic = {"name": name, "count": count, "assignments": None}
        request = {"topics": [topic], "timeout_ms": TIMEOUT_MS}
        raise_for_error((await self._kafka.call("CreatePartitions", request))["results"][0])

    async def reassignments(self, name: str | None = None) -> list[OngoingReassignment]:
        """Return the ongoing reassignments of one topic, or of all topics."""
        topics = None
        if name is not None:
            indexes = await self._partition_indexes([name])
            topics = [{"name": name, "partition_indexes": indexes[name]}]
        request = {"topics": topics, "timeout_ms": TIMEOUT_MS}
        response = await self._kafka.call("ListPartitionReassignments", request)
        raise_for_error(response)
        return [
            OngoingReassignment(
                topic["name"],
                partition["partition_index"],
                partition["adding_replicas"],
                partition["removing_replicas"],
            )
            for topic in response["topics"]
            for partition in topic["partitions"]
        ]

    async def sizes(self, names: list[str]) -> tuple[dict[str, int], list[int]]:
        """Return each topic's bytes across all replicas, and the brokers that did not respond."""
        if not names:
            return {}, []
        indexes = await self._partition_indexes(names)
        topics = [{"topic": name, "partitions": indexes[name]} for name in indexes]
        responses, unreachable = await self._kafka.broadcast("DescribeLogDirs", {"topics": topics})
        sizes = dict.fromkeys(names, 0)
        for response in responses.values():
            for log_dir in response["results"]:
                for topic in log_dir["topics"]:
                    sizes[topic["name"]] += sum(p["partition_size"] for p in topic["partitions"])
        return sizes, unreachable

    async def page(self, **query: Any) -> models.TopicsPage:
        """Return a filtered, sorted page of the topics visible to the user. Raises EngineError."""
        arguments = self._kafka.user.identity() | {"wanted": query}
        return await self._kafka.engine.call("topics_page", arguments)

    async def partition_map(self, measure: str, columns: int) -> models.PartitionMap:
        """Return the load per node for ranges of visible partitions. Raises EngineError."""
        arguments = self._kafka.user.identity() | {"measure": measure, "columns": columns}
        return await self._kafka.engine.call("lanes", arguments)

    async def _partition_indexes(self, names: list[str]) -> dict[str, list[int]]:
        return {
            topic["name"]: [partition["partition_index"] for partition in topic["partitions"]]
            for topic in await self._kafka.topics(names)
        }
