"""Wire-level behavior that client libraries hide: versions, sequences, epochs, error codes."""

from __future__ import annotations

import re
import struct
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import NewTopic
from kafka.protocol.consumer import ListOffsetsRequest

from support.clients.anyrequest import fetch, only_partition, produce, send_request
from support.clients.rawkafka import (
    API_VERSIONS,
    LIST_OFFSETS,
    PRODUCE,
    RawConnection,
    batch,
    string,
)
from support.clients.records import RECENT_MS, eventually, read_partition

PAGE = Path(__file__).parents[2] / "docs/protocol/api-versions.md"
SASL_HANDSHAKE, FIND_COORDINATOR, OFFSET_FOR_LEADER_EPOCH, FETCH = 17, 10, 23, 1
# The replica ID that kafka-replica-verification uses.
DEBUGGING_REPLICA_ID = -2
# Advertised only while a client metrics subscription exists.
TELEMETRY = {71, 72}
UNKNOWN_TOPIC = "there-is-no-such-topic"


@pytest.fixture
def first_broker(bootstrap):
    with RawConnection(bootstrap.split(",")[0]) as connection:
        yield connection


@pytest.fixture
def leader(bootstrap, make_topic):
    """Yield a new single-partition topic and a connection to its leader."""
    topic = make_topic()

    def find():
        with RawConnection(bootstrap.split(",")[0]) as connection:
            return connection.leader_of(topic)

    with RawConnection(eventually(find, "a leader")) as connection:
        yield topic, connection


def test_advertised_api_versions_match_the_documentation(dev_cluster):
    """Headrace only: Apache Kafka advertises more APIs."""
    row = re.compile(r"^\| (\d+) \| \w+ \| ([\d-]+) \| ([\d-]+) \|", re.MULTILINE)
    documented = {}
    for key, advertised, _ in row.findall(PAGE.read_text()):
        if advertised != "-" and int(key) not in TELEMETRY:
            low, _, high = advertised.partition("-")
            documented[int(key)] = (int(low), int(high or low))
    assert len(documented) > 20
    for node in dev_cluster.info["nodes"]:
        with RawConnection(node["kafka"]) as connection:
            assert connection.api_versions() == documented


def test_api_versions_of_an_unknown_version_falls_back(first_broker):
    response = first_broker.request(API_VERSIONS, 99, b"\x04raw\x041.0\0", flexible=True)
    error, count = struct.unpack_from(">hi", response)
    assert error == KafkaError.UNSUPPORTED_VERSION
    assert count == 1
    assert struct.unpack_from(">hhh", response, 6) == (API_VERSIONS, 0, 5)
    assert len(response) == 12
    # The connection stays open so that the client can retry with a supported version.
    assert first_broker.api_versions()[API_VERSIONS] == (0, 5)


def test_api_versions_with_a_malformed_client_name(first_broker):
    response = first_broker.request(API_VERSIONS, 3, b"\x05a b!\x041.0\0", flexible=True)
    assert struct.unpack_from(">h", response)[0] == KafkaError.INVALID_REQUEST


@pytest.mark.parametrize("version", [3, 4])
def test_the_flexible_api_versions_has_the_old_header(first_broker, version):
    response = first_broker.request(API_VERSIONS, version, b"\x04raw\x041.0\0", flexible=True)
    error, count = struct.unpack_from(">hB", response)
    assert error == 0
    assert count > 20
    assert struct.unpack_from(">hhh", response, 3) == (PRODUCE, 0, 13)


@pytest.mark.parametrize(
    ("key", "version"), [(PRODUCE, 2), (PRODUCE, 99), (FETCH, 3), (999, 0), (-5, 0)]
)
def test_unknown_api_or_version_closes_the_connection(first_broker, key, version):
    first_broker.send(first_broker.frame(key, version, b"\0" * 32))
    assert first_broker.is_closed_by_broker()


def test_sasl_on_a_plaintext_listener_is_rejected(first_broker):
    response = first_broker.request(SASL_HANDSHAKE, 1, string("PLAIN"))
    error = struct.unpack_from(">h", response)[0]
    assert error in {KafkaError.UNSUPPORTED_SASL_MECHANISM, KafkaError.ILLEGAL_SASL_STATE}


def test_responses_keep_the_order_of_requests(first_broker):
    frames = [first_broker.frame(API_VERSIONS, 0, b"") for _ in range(20)]
    first_broker.send(b"".join(frames))
    ids = []
    for _ in frames:
        response = first_broker.receive(struct.unpack(">i", first_broker.receive(4))[0])
        ids.append(struct.unpack_from(">i", response)[0])
    assert ids == sorted(ids)


def test_duplicate_batch_returns_its_original_offset(leader, bootstrap):
    topic, broker = leader
    producer_id, epoch = broker.init_producer_id()
    sent = []
    for number in range(5):
        records = batch(
            [b"%d-a" % number, b"%d-b" % number],
            producer_id=producer_id,
            producer_epoch=epoch,
            sequence=2 * number,
        )
        sent.append((records, broker.produce(topic, records)))
    assert [response.error for _, response in sent] == [0] * 5
    assert [response.base_offset for _, response in sent] == [0, 2, 4, 6, 8]
    for records, first in sent:
        assert broker.produce(topic, records) == first
    assert broker.end_offset(topic) == 10
    values = [message.value() for message in read_partition(bootstrap, topic, 10)]
    assert values == [b"%d-%s" % (n, half) for n in range(5) for half in (b"a", b"b")]


def test_sequence_gap_is_rejected(leader):
    topic, broker = leader
    producer_id, epoch = broker.init_producer_id()
    ids = {"producer_id": producer_id, "producer_epoch": epoch}
    assert broker.produce(topic, batch([b"a"], sequence=0, **ids)).error == 0
    skipped = broker.produce(topic, batch([b"c"], sequence=2, **ids))
    assert skipped.error == KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert broker.produce(topic, batch([b"b"], sequence=1, **ids)).error == 0
    assert broker.end_offset(topic) == 2


def test_an_older_epoch_is_fenced(leader):
    topic, broker = leader
    producer_id, epoch = broker.init_producer_id()
    newer = batch([b"a"], producer_id=producer_id, producer_epoch=epoch + 1, sequence=0)
    assert broker.produce(topic, newer).error == 0
    older = batch([b"b"], producer_id=producer_id, producer_epoch=epoch, sequence=0)
    assert broker.produce(topic, older).error == KafkaError.INVALID_PRODUCER_EPOCH
    assert broker.end_offset(topic) == 1


def test_producer_ids_are_unique(bootstrap):
    allocated = []
    for address in bootstrap.split(",") * 3:
        with RawConnection(address) as broker:
            allocated.append(broker.init_producer_id())
    assert len({producer_id for producer_id, _ in allocated}) == len(allocated)
    assert {epoch for _, epoch in allocated} == {0}


def test_an_unknown_topic_or_partition(leader):
    topic, broker = leader
    for name, partition in [(UNKNOWN_TOPIC, 0), (topic, 7)]:
        response = broker.produce(name, batch([b"v"]), partition=partition)
        assert response.error == KafkaError.UNKNOWN_TOPIC_OR_PART


@pytest.fixture
def follower(leader, bootstrap):
    """Yield the same topic as `leader` and a connection to a follower."""
    topic, broker = leader
    host, port = broker.socket.getpeername()
    address = next(other for other in bootstrap.split(",") if other != f"{host}:{port}")
    with RawConnection(address) as connection:
        yield topic, connection


def test_follower_rejects_produce(follower):
    topic, broker = follower
    response = broker.produce(topic, batch([b"v"]))
    assert response.error == KafkaError.NOT_LEADER_FOR_PARTITION


def test_follower_serves_fetch(follower):
    topic, broker = follower
    eventually(lambda: fetch(broker, topic).error_code == 0, "the follower knows its leader")


def test_follower_serves_list_offsets_to_the_debugging_replica(follower):
    topic, broker = follower
    partition = {"partition_index": 0, "timestamp": -1, "current_leader_epoch": -1}
    topics = [{"name": topic, "partitions": [partition]}]
    fields = {"replica_id": DEBUGGING_REPLICA_ID, "isolation_level": 0, "topics": topics}
    request = partial(send_request, broker, ListOffsetsRequest, 7, **fields)
    eventually(lambda: only_partition(request()).error_code == 0, "the follower has the replica")


def test_invalid_acks_is_rejected(leader):
    topic, broker = leader
    response = broker.produce(topic, batch([b"v"]), acks=2)
    assert response.error == KafkaError.INVALID_REQUIRED_ACKS


def test_min_insync_replicas_is_capped_at_the_replication_factor(bootstrap, make_topic):
    topic = make_topic(replicas=1, min_insync_replicas="2")
    with RawConnection(bootstrap.split(",")[0]) as any_broker:
        address = any_broker.leader_of(topic)
    assert address is not None
    with RawConnection(address) as broker:
        assert broker.produce(topic, batch([b"v"]), acks=-1).error == 0


@pytest.mark.usefixtures("dev_cluster")
def test_unclean_leader_election_is_rejected(admin, unique):
    """Headrace only: the unsupported setting is rejected rather than silently ignored."""
    topic = unique("topic")
    new = NewTopic(topic, 1, 3, config={"unclean.leader.election.enable": "true"})
    with pytest.raises(KafkaException, match="never made leader") as rejected:
        admin.create_topics([new])[topic].result(30)
    assert rejected.value.args[0].code() == KafkaError.INVALID_CONFIG


def test_timestamps_set_by_the_broker(bootstrap, make_topic):
    topic = make_topic(message_timestamp_type="LogAppendTime")
    with RawConnection(bootstrap.split(",")[0]) as any_broker:
        address = any_broker.leader_of(topic)
    assert address is not None
    old = RECENT_MS
    with RawConnection(address) as broker:
        assert broker.produce(topic, batch([b"v"], timestamp_ms=old)).error == 0
    (message,) = read_partition(bootstrap, topic, 1)
    kind, timestamp_ms = message.timestamp()
    assert kind == 2
    assert timestamp_ms > old


def test_fetch_at_the_log_boundaries(admin, leader):
    """Offsets outside the log are out of range; a fetch at the log end offset is empty."""
    topic, broker = leader
    for _ in range(5):
        assert broker.produce(topic, batch([b"v"])).error == 0
    start = TopicPartition(topic, 0, 2)
    assert admin.delete_records([start])[start].result(30).low_watermark == 2
    responses = {offset: fetch(broker, topic, offset) for offset in (1, 2, 5, 6)}
    out_of_range = KafkaError.OFFSET_OUT_OF_RANGE
    assert {position: a.error_code for position, a in responses.items()} == {
        1: out_of_range,
        2: 0,
        5: 0,
        6: out_of_range,
    }
    assert (responses[2].log_start_offset, responses[2].high_watermark) == (2, 5)
    assert len(responses[2].records) == 3 * len(batch([b"v"]))
    assert not responses[5].records


def test_internal_topics_are_listed_and_read_only(admin, connect_to_leader, bootstrap, unique):
    internal = "__consumer_offsets"
    group = Consumer({"bootstrap.servers": bootstrap, "group.id": unique("group")})
    try:
        # The topic is created on first use.
        group.committed([TopicPartition(unique("topic"), 0)], timeout=30)
    finally:
        group.close()
    eventually(lambda: internal in admin.list_topics(timeout=30).topics, "the topic is listed")
    description = admin.describe_topics(TopicCollection([internal]))[internal].result(30)
    assert description.is_internal
    broker = connect_to_leader(internal)
    assert fetch(broker, internal).error_code == 0
    assert produce(broker, internal, batch([b"v"])).error_code == KafkaError.TOPIC_EXCEPTION
    error = admin.create_topics([NewTopic(internal, 1, 1)])[internal].exception(30)
    assert error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS


def test_offsets_of_an_unknown_partition(leader):
    topic, broker = leader
    body = struct.pack(">i", -1) + struct.pack(">i", 1) + string(topic)
    response = broker.request(LIST_OFFSETS, 1, body + struct.pack(">iiq", 1, 9, -1))
    error = struct.unpack_from(">ih", response, 4 + 2 + len(topic) + 4)[1]
    assert error == KafkaError.UNKNOWN_TOPIC_OR_PART


def test_unknown_leader_epoch_has_no_end_offset(leader):
    topic, broker = leader
    assert broker.produce(topic, batch([b"a", b"b"])).error == 0
    body = struct.pack(">i", 1) + string(topic) + struct.pack(">iiii", 1, 0, -1, 1 << 30)
    response = broker.request(OFFSET_FOR_LEADER_EPOCH, 2, body)
    position = 4 + 4 + 2 + len(topic) + 4
    error, partition, epoch, end = struct.unpack_from(">hiiq", response, position)
    assert (error, partition) == (0, 0)
    assert (epoch, end) == (-1, -1)


def test_an_empty_group_id_has_no_coordinator(first_broker):
    response = first_broker.request(FIND_COORDINATOR, 1, string("") + b"\0")
    assert struct.unpack_from(">h", response, 4)[0] in {0, KafkaError.INVALID_GROUP_ID}
