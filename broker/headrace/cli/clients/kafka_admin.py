"""Admin requests over the Kafka port, for the CLI, the Kafka tools and the pytest fixture.

`options` are those of the confluent-kafka method, such as `request_timeout`. A failed request
raises KafkaException. The CLI imports this module lazily, because it loads librdkafka.
"""

# confluent_kafka.admin does not declare its exports.
# mypy: disable-error-code="attr-defined"

from collections.abc import Iterable, Mapping
from typing import Any

from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, TopicPartition, admin

from headrace.cluster.topic_spec import TopicSpec

# The `source` of a topic's overrides.
TOPIC_SOURCE = "dynamic_topic"


def result(futures: dict[Any, Any]) -> Any:
    """Wait for the only future of a request."""
    (future,) = futures.values()
    return future.result()


def create_topics(
    client: admin.AdminClient, specs: Iterable[TopicSpec], **options: Any
) -> dict[str, Any]:
    """Send one request without waiting, and return a future for each topic name."""
    topics = [
        admin.NewTopic(
            spec.name,
            spec.partitions,
            spec.replication_factor,
            config={key: value for key, value in spec.configs if value is not None},
        )
        for spec in specs
    ]
    return client.create_topics(topics, **options)


def set_partition_count(client: admin.AdminClient, topic: str, count: int, **options: Any) -> None:
    result(client.create_partitions([admin.NewPartitions(topic, count)], **options))


def topic_config(client: admin.AdminClient, topic: str, **options: Any) -> list[dict[str, Any]]:
    """Return the `name`, `value` and `source` of each property, sorted by name."""
    entries = result(client.describe_configs([admin.ConfigResource("topic", topic)], **options))
    return [
        {
            "name": name,
            "value": entry.value,
            "source": admin.ConfigSource(entry.source).name.lower().removesuffix("_config"),
        }
        for name, entry in sorted(entries.items())
    ]


def alter_topic_config(
    client: admin.AdminClient, topic: str, changes: Mapping[str, Any], **options: Any
) -> None:
    """Set overrides. A value of None removes one."""
    resource = admin.ConfigResource("topic", topic)
    for key, value in changes.items():
        operation = admin.AlterConfigOpType["DELETE" if value is None else "SET"]
        entry = admin.ConfigEntry(key, value, incremental_operation=operation)
        resource.add_incremental_config(entry)
    result(client.incremental_alter_configs([resource], **options))


def committed_offsets(
    client: admin.AdminClient, group: str, **options: Any
) -> dict[tuple[str, int], int]:
    """Return a group's offsets by topic and partition."""
    request = [ConsumerGroupTopicPartitions(group)]
    partitions = result(client.list_consumer_group_offsets(request, **options)).topic_partitions
    return {(p.topic, p.partition): p.offset for p in partitions if p.offset >= 0}


def commit_offsets(
    client: admin.AdminClient, group: str, offsets: Mapping[tuple[str, int], int], **options: Any
) -> None:
    """Set the offsets of a group that has no members."""
    partitions = [TopicPartition(*key, offset) for key, offset in offsets.items()]
    request = [ConsumerGroupTopicPartitions(group, partitions)]
    for entry in result(client.alter_consumer_group_offsets(request, **options)).topic_partitions:
        if entry.error:
            raise KafkaException(entry.error)
