"""Record batch edge cases: sizes, sequence numbers, legacy formats and empty batches."""

from __future__ import annotations

import struct
import zlib

import pytest
from confluent_kafka import KafkaError, Producer
from kafka.protocol.admin import DescribeProducersRequest

from support.clients.anyrequest import only_partition, produce, send_request
from support.clients.rawkafka import batch, lz4_frame, repacked, string
from support.clients.records import WAIT_SECONDS, eventually, read_partition
from support.clients.records import produce as produce_all

OUT_OF_ORDER = KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER
UNKNOWN_SERVER_ERROR = KafkaError.UNKNOWN


def message_set(magic: int) -> bytes:
    """Encode one message in the format of Kafka 0.8 to 0.10 (magic 0 or 1)."""
    stamp = struct.pack(">q", 1_700_000_000_000) if magic else b""
    body = struct.pack(">bb", magic, 0) + stamp + struct.pack(">ii", -1, 1) + b"v"
    return struct.pack(">qiI", 0, len(body) + 4, zlib.crc32(body)) + body


@pytest.mark.parametrize("magic", [0, 1])
@pytest.mark.parametrize("version", [3, 12])
def test_legacy_message_formats_are_rejected(connect_to_leader, make_topic, magic, version):
    topic = make_topic()
    broker = connect_to_leader(topic)
    response = produce(broker, topic, message_set(magic), version)
    assert response.error_code == KafkaError.INVALID_RECORD
    assert broker.end_offset(topic) == 0


def test_legacy_produce_versions_close_the_connection(connect_to_leader, make_topic):
    """Versions 0 to 2 are advertised for librdkafka but not supported (KIP-896)."""
    topic = make_topic()
    for version in range(3):
        broker = connect_to_leader(topic)
        body = struct.pack(">hii", -1, 1_000, 1) + string(topic) + struct.pack(">iii", 1, 0, 0)
        broker.send(broker.frame(0, version, body))
        assert broker.is_closed_by_broker()


@pytest.mark.parametrize("stored", ["producer", "gzip"])
def test_lz4_frame_with_linked_blocks_is_rejected(connect_to_leader, bootstrap, make_topic, stored):
    """Java consumers cannot decode linked blocks and would be stuck at the batch forever."""
    topic = make_topic(compression_type=stored)
    broker = connect_to_leader(topic)
    plain = batch([b"first", b"second"])
    linked = repacked(plain, 3, lz4_frame(plain[61:], linked=True))
    assert produce(broker, topic, linked).error_code == UNKNOWN_SERVER_ERROR
    assert broker.end_offset(topic) == 0
    independent = repacked(plain, 3, lz4_frame(plain[61:]))
    assert produce(broker, topic, independent).error_code == 0
    messages = read_partition(bootstrap, topic, 2)
    assert [message.value() for message in messages] == [b"first", b"second"]


@pytest.mark.parametrize("records", [b"", batch([])], ids=["no batch", "no records"])
def test_empty_batch_is_rejected(connect_to_leader, make_topic, records):
    topic = make_topic()
    broker = connect_to_leader(topic)
    assert produce(broker, topic, records).error_code == KafkaError.INVALID_RECORD
    assert broker.end_offset(topic) == 0


def test_truncated_batch_is_rejected(connect_to_leader, make_topic):
    topic = make_topic()
    broker = connect_to_leader(topic)
    complete = batch([b"first", b"second"])
    for length in range(1, len(complete), 7):
        code = produce(broker, topic, complete[:length]).error_code
        assert code in {KafkaError.INVALID_RECORD, KafkaError.INVALID_MSG}, length
    assert produce(broker, topic, complete).base_offset == 0


def test_huge_and_many_headers(bootstrap, make_topic):
    topic = make_topic(max_message_bytes="3000000")
    many = [(f"header {n}", b"%d" % n) for n in range(5_000)]
    huge = [("k" * 30_000, b"\xfe" * 1_000_000), ("", b""), ("null", None)]
    producer = Producer({"bootstrap.servers": bootstrap, "message.max.bytes": 3_000_000})
    for headers in (many, huge):
        producer.produce(topic, None, None, partition=0, headers=headers)
        assert producer.flush(WAIT_SECONDS) == 0
    messages = read_partition(bootstrap, topic, 2)
    assert [message.headers() for message in messages] == [many, huge]
    assert [(message.key(), message.value()) for message in messages] == [(None, None)] * 2


def test_max_message_bytes_is_an_exact_limit(connect_to_leader, bootstrap, make_topic):
    fits = batch([b"x" * 1_000])
    topic = make_topic(max_message_bytes=str(len(fits)))
    broker = connect_to_leader(topic)
    assert produce(broker, topic, fits).error_code == 0
    response = produce(broker, topic, batch([b"x" * 1_001]))
    assert response.error_code == KafkaError.MSG_SIZE_TOO_LARGE
    # The limit applies to the compressed size.
    values = [b"z" * 900] * 10
    produced = produce_all(bootstrap, topic, values, compression_type="zstd")
    assert len(produced) == len(values)


def test_oversized_batch_fails_only_its_partition(connect_to_leader, bootstrap, make_topic):
    topic = make_topic(max_message_bytes="1000")
    other = make_topic()
    errors: dict[str, KafkaError | None] = {}
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 200})
    for name in (topic, other):
        producer.produce(name, b"y" * 5_000, on_delivery=lambda e, m: errors.update({m.topic(): e}))
    assert producer.flush(WAIT_SECONDS) == 0
    error = errors[topic]
    assert error is not None
    assert error.code() == KafkaError.MSG_SIZE_TOO_LARGE
    assert errors[other] is None
    assert connect_to_leader(topic).end_offset(topic) == 0


def test_sequences_older_than_five_batches(connect_to_leader, make_topic):
    """The last five batches are deduplicated; older ones are rejected as out of order."""
    topic = make_topic()
    broker = connect_to_leader(topic)
    producer_id, epoch = broker.init_producer_id()

    def numbered(sequence):
        ids = {"producer_id": producer_id, "producer_epoch": epoch}
        return batch([b"%d" % sequence], sequence=sequence, **ids)

    for n in range(7):
        assert broker.produce(topic, numbered(n)).base_offset == n
    responses = [broker.produce(topic, numbered(n)) for n in range(7)]
    assert [response.error for response in responses] == [OUT_OF_ORDER] * 2 + [0] * 5
    assert [response.base_offset for response in responses[2:]] == [2, 3, 4, 5, 6]
    assert broker.produce(topic, numbered(9)).error == OUT_OF_ORDER
    assert broker.end_offset(topic) == 7


@pytest.mark.usefixtures("dev_cluster")
def test_idle_producer_id_expires(connect_to_leader, make_topic, set_property):
    """Headrace only: Apache Kafka checks for expiry every ten minutes."""
    topic = make_topic()
    broker = connect_to_leader(topic)
    producer_id, epoch = broker.init_producer_id()
    ids = {"producer_id": producer_id, "producer_epoch": epoch}
    assert broker.produce(topic, batch([b"a"], sequence=0, **ids)).error == 0

    def active():
        topics = [{"name": topic, "partition_indexes": [0]}]
        response = only_partition(send_request(broker, DescribeProducersRequest, 0, topics=topics))
        assert response.error_code == 0
        return [producer.producer_id for producer in response.active_producers]

    assert active() == [producer_id]
    assert broker.produce(topic, batch([b"gap"], sequence=5, **ids)).error == OUT_OF_ORDER
    set_property("producer.id.expiration.ms", "1000")
    eventually(lambda: not active(), "the producer ID expires")
    # Without producer state, any sequence number is accepted.
    assert broker.produce(topic, batch([b"b"], sequence=5, **ids)).error == 0
    assert broker.end_offset(topic) == 2
