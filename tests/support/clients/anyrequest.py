"""Send any version of any Kafka request over a raw connection, using kafka-python's codec.

Fields use kafka-python's names; omitted fields take their defaults.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Any

from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest
from kafka.protocol.producer import ProduceRequest

if TYPE_CHECKING:
    from collections.abc import Mapping

    from support.clients.rawkafka import RawConnection


def build_message(message_class: Any, fields: Mapping[str, Any], version: int | None = None) -> Any:
    """Build a kafka-python message or nested struct from a dictionary."""
    values = dict(fields)
    for name, value in fields.items():
        field = message_class._struct.fields[name]
        if field.is_struct_array() and value is not None:
            values[name] = [build_message(field.data_class, element) for element in value]
        elif field.is_struct() and value is not None:
            values[name] = build_message(field.data_class, value)
    return message_class(**values) if version is None else message_class(version=version, **values)


def send(connection: RawConnection, message_class: Any, version: int, **fields: Any) -> Any:
    """Send a request and return it, for passing to `receive`."""
    message = build_message(message_class, fields, version)
    message.with_header(correlation_id=version, client_id="raw")
    connection.send(message.encode(header=True, framed=True))
    return message


def receive(connection: RawConnection, message: Any) -> Any:
    """Read the next response, which must belong to `message`."""
    data = connection.receive(struct.unpack(">i", connection.receive(4))[0])
    response = message.header.get_response_class().decode(data, header=True)
    assert response.header.correlation_id == message.header.correlation_id
    return response


def send_request(connection: RawConnection, message_class: Any, version: int, **fields: Any) -> Any:
    """Send a request and return the decoded response."""
    return receive(connection, send(connection, message_class, version, **fields))


def only_partition(response: Any) -> Any:
    """Return the only partition in a response."""
    topics = response.responses if hasattr(response, "responses") else response.topics
    (topic,) = topics
    for name in ("partitions", "partition_responses"):
        if hasattr(topic, name):
            (partition,) = getattr(topic, name)
            return partition
    raise TypeError(type(response).__name__)


def fetch_fields(topic: str, offset: int = 0, **overrides: Any) -> dict[str, Any]:
    """Return the fields of a Fetch request for partition 0."""
    partition = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1 << 20}
    for name in ("current_leader_epoch", "last_fetched_epoch", "partition_max_bytes"):
        if name in overrides:
            partition[name] = overrides.pop(name)
    limits = {"replica_id": -1, "max_wait_ms": 100, "min_bytes": 1, "max_bytes": 1 << 26}
    return limits | overrides | {"topics": [{"topic": topic, "partitions": [partition]}]}


def fetch(connection: RawConnection, topic: str, offset: int = 0, **overrides: Any) -> Any:
    """Return the Fetch v12 response for partition 0."""
    return only_partition(
        send_request(connection, FetchRequest, 12, **fetch_fields(topic, offset, **overrides))
    )


def list_offset(
    connection: RawConnection, topic: str, timestamp: int, version: int = 11, epoch: int = -1
) -> Any:
    """Return the ListOffsets response for partition 0."""
    partition = {
        "partition_index": 0,
        "timestamp": timestamp,
        "current_leader_epoch": epoch,
    }
    topics = [{"name": topic, "partitions": [partition]}]
    fields = {"replica_id": -1, "isolation_level": 0, "topics": topics}
    if version >= 10:
        fields["timeout_ms"] = 5_000
    return only_partition(send_request(connection, ListOffsetsRequest, version, **fields))


def produce(connection: RawConnection, topic: str, records: bytes, version: int = 12) -> Any:
    """Produce to partition 0 with acks=all and return its response."""
    partitions = [{"index": 0, "records": records}]
    topics = [{"name": topic, "partition_data": partitions}]
    fields = {"transactional_id": None, "acks": -1, "timeout_ms": 10_000, "topic_data": topics}
    return only_partition(send_request(connection, ProduceRequest, version, **fields))
