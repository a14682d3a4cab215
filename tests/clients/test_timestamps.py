"""Timestamp types, timestamp bounds and ListOffsets lookups."""

from __future__ import annotations

import time
from functools import partial

import pytest
from confluent_kafka import KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from support.clients.anyrequest import fetch, list_offset, produce
from support.clients.rawkafka import batch
from support.clients.records import RECENT_MS, WAIT_SECONDS, eventually, read_partition

HOUR_MS = 3_600_000
CREATE_TIME, LOG_APPEND_TIME = 1, 2
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = range(-1, -7, -1)
UNSUPPORTED_VERSION = KafkaError.UNSUPPORTED_VERSION


def delivery_error(bootstrap, topic, timestamp_ms):
    """Produce a record with this timestamp and return its error code, if any."""
    errors = []
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce(topic, b"v", timestamp=timestamp_ms, on_delivery=lambda e, _: errors.append(e))
    assert producer.flush(WAIT_SECONDS) == 0
    (error,) = errors
    return error and error.code()


def test_create_time_within_its_bounds(bootstrap, make_topic):
    bounds = {"before": str(2 * HOUR_MS), "after": str(HOUR_MS)}
    topic = make_topic(
        **{f"message_timestamp_{side}_max_ms": bound for side, bound in bounds.items()}
    )
    now_ms = int(time.time() * 1000)
    times = [now_ms - HOUR_MS, now_ms + HOUR_MS // 2]
    assert [delivery_error(bootstrap, topic, time_ms) for time_ms in times] == [None, None]
    for time_ms in (now_ms - 3 * HOUR_MS, now_ms + 2 * HOUR_MS):
        assert delivery_error(bootstrap, topic, time_ms) == KafkaError.INVALID_TIMESTAMP
    messages = read_partition(bootstrap, topic, 2)
    assert [message.timestamp() for message in messages] == [
        (CREATE_TIME, time_ms) for time_ms in times
    ]


def test_the_record_out_of_bounds_is_named(connect_to_leader, make_topic):
    """The response identifies the invalid record in the batch (KIP-467)."""
    topic = make_topic(message_timestamp_before_max_ms=str(HOUR_MS))
    response = produce(connect_to_leader(topic), topic, batch([b"a"], timestamp_ms=1_000))
    assert response.error_code == KafkaError.INVALID_TIMESTAMP
    assert [error.batch_index for error in response.record_errors] == [0]
    assert response.error_message


def test_log_append_time_has_no_bounds(bootstrap, make_topic):
    topic = make_topic(
        message_timestamp_type="LogAppendTime",
        message_timestamp_before_max_ms=str(HOUR_MS),
        message_timestamp_after_max_ms=str(HOUR_MS),
    )
    now_ms = int(time.time() * 1000)
    for time_ms in (1_000, now_ms + 100 * HOUR_MS):
        assert delivery_error(bootstrap, topic, time_ms) is None
    stamps = [message.timestamp() for message in read_partition(bootstrap, topic, 2)]
    assert {kind for kind, _ in stamps} == {LOG_APPEND_TIME}
    assert all(now_ms - HOUR_MS < time_ms < now_ms + HOUR_MS for _, time_ms in stamps)


def stored_time(broker, topic):
    """Return the max timestamp from the header of the first batch."""
    return int.from_bytes(bytes(fetch(broker, topic).records)[35:43])


def test_produce_response_has_the_log_append_time(connect_to_leader, make_topic):
    stamped, plain = make_topic(message_timestamp_type="LogAppendTime"), make_topic()
    response = produce(connect_to_leader(stamped), stamped, batch([b"v"], timestamp_ms=RECENT_MS))
    assert response.log_append_time_ms > RECENT_MS
    assert stored_time(connect_to_leader(stamped), stamped) == response.log_append_time_ms
    assert produce(connect_to_leader(plain), plain, batch([b"v"])).log_append_time_ms == -1


@pytest.mark.parametrize(
    ("timestamp", "case"),
    [
        (LATEST, (1, -1, 5)),
        (EARLIEST, (1, -1, 2)),
        (MAX_TIMESTAMP, (7, RECENT_MS + 9_000, 3)),
        (EARLIEST_LOCAL, (8, -1, 2)),
        (LATEST_TIERED, (9, -1, -1)),
        (PENDING_UPLOAD, (11, -1, -1)),
    ],
    ids=["latest", "earliest", "largest", "local", "tiered", "pending"],
)
def test_special_timestamps(admin, connect_to_leader, make_topic, timestamp, case):
    """Timestamps -1 to -6 are rejected before the version that introduced each.

    `case` holds that version and the expected timestamp and offset.
    """
    first_version, *expected = case
    topic = make_topic()
    broker = connect_to_leader(topic)
    for time_ms in (1_000, 2_000, 3_000, 9_000, 4_000):
        sent = batch([b"v"], timestamp_ms=RECENT_MS + time_ms)
        assert broker.produce(topic, sent).error == 0
    start = TopicPartition(topic, 0, 2)
    assert admin.delete_records([start])[start].result(WAIT_SECONDS).low_watermark == 2
    for version in range(1, 12):
        response = list_offset(broker, topic, timestamp, version)
        if version < first_version:
            assert response.error_code == UNSUPPORTED_VERSION, version
        else:
            assert response.error_code == 0, version
            assert [response.timestamp, response.offset] == expected, version


def test_other_negative_timestamps_are_rejected(connect_to_leader, make_topic):
    topic = make_topic()
    response = list_offset(connect_to_leader(topic), topic, -7)
    assert response.error_code == UNSUPPORTED_VERSION


def test_retention_check_interval_is_dynamic(admin, connect_to_leader, bootstrap, make_topic):
    """Headrace only: in Apache Kafka, the interval is a static broker config."""

    def set_check_interval(value, operation=AlterConfigOpType.SET):
        key = "log.retention.check.interval.ms"
        entry = ConfigEntry(key, value, incremental_operation=operation)
        for node in admin.list_topics(timeout=WAIT_SECONDS).brokers:
            broker = ConfigResource("broker", str(node), incremental_configs=[entry])
            admin.incremental_alter_configs([broker])[broker].result(WAIT_SECONDS)

    topic = make_topic()
    assert delivery_error(bootstrap, topic, 1_000) is None
    set_check_interval("1000")
    try:
        log_start = partial(list_offset, connect_to_leader(topic), topic, EARLIEST, 2)
        eventually(lambda: log_start().offset == 1, "the record is deleted")
    finally:
        set_check_interval(None, AlterConfigOpType.DELETE)
