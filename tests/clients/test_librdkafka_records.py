"""librdkafka's producer, consumer and classic consumer groups."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import (
    OFFSET_INVALID,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import OffsetSpec

from support.clients.members import member, poll_all
from support.clients.records import (
    RECENT_MS,
    WAIT_SECONDS,
    consume,
    eventually,
    produce,
    read_partition,
)

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


@pytest.mark.parametrize("acks", ["0", "1", "all"])
@pytest.mark.parametrize("codec", CODECS)
def test_every_codec_and_acknowledgement(bootstrap, make_topic, acks, codec):
    topic = make_topic()
    values = [b"%d:" % n + b"payload " * (n % 50) for n in range(200)]
    delivered = produce(bootstrap, topic, values, acks=acks, compression_type=codec, linger_ms=20)
    assert len(delivered) == len(values)
    messages = read_partition(bootstrap, topic, len(values))
    assert [message.value() for message in messages] == values
    assert [message.offset() for message in messages] == list(range(len(values)))
    if acks != "0":
        assert [message.offset() for message in delivered] == list(range(len(values)))


@pytest.mark.parametrize("stored", ["uncompressed", "gzip", "snappy", "lz4", "zstd"])
def test_topic_level_compression(admin, bootstrap, make_topic, stored):
    """Recompression preserves values, offsets and timestamp lookups."""
    topic = make_topic(compression_type=stored, compression_gzip_level="9")
    sent: list[bytes] = []
    for codec in CODECS:
        config = {"compression.type": codec, "linger.ms": 1000, "bootstrap.servers": bootstrap}
        producer = Producer(config)
        for n in range(40):
            value = b"%s %d " % (codec.encode(), n) + b"again and " * n
            timestamp = RECENT_MS + len(sent) * 1000
            producer.produce(topic, value, key=b"%d" % n, partition=0, timestamp=timestamp)
            sent.append(value)
        assert producer.flush(WAIT_SECONDS) == 0
    messages = read_partition(bootstrap, topic, len(sent))
    assert [message.value() for message in messages] == sent
    assert [message.offset() for message in messages] == list(range(len(sent)))
    assert [message.timestamp()[1] for message in messages] == [
        RECENT_MS + n * 1000 for n in range(len(sent))
    ]
    partition = TopicPartition(topic, 0)
    for n in (0, 17, 55, 120, 199):
        spec = OffsetSpec.for_timestamp(RECENT_MS + n * 1000 - 1)
        response = admin.list_offsets({partition: spec})[partition].result(WAIT_SECONDS)
        assert response.offset == n


def test_nulls_headers_and_timestamps(bootstrap, make_topic):
    topic = make_topic()
    producer = Producer({"bootstrap.servers": bootstrap})
    headers = [("a", b"1"), ("a", None), ("empty", b"")]
    producer.produce(topic, key=None, value=None, partition=0, timestamp=RECENT_MS + 1)
    producer.produce(topic, key=b"", value=b"", partition=0, timestamp=RECENT_MS + 2)
    producer.produce(topic, key="ключ".encode(), value=b"\0\xff", headers=headers, partition=0)
    assert producer.flush(WAIT_SECONDS) == 0
    first, second, third = read_partition(bootstrap, topic, 3)
    assert (first.key(), first.value(), first.timestamp()[1]) == (None, None, RECENT_MS + 1)
    assert (second.key(), second.value(), second.timestamp()[1]) == (b"", b"", RECENT_MS + 2)
    assert (third.key(), third.value()) == ("ключ".encode(), b"\0\xff")
    assert third.headers() == headers
    assert first.headers() is None


def test_an_idempotent_producer_keeps_order(bootstrap, make_topic):
    topic = make_topic(partitions=3)
    producer = Producer(
        {"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 2}
    )
    failed = []
    for n in range(6000):
        producer.produce(
            topic,
            b"%d" % n,
            partition=n % 3,
            on_delivery=lambda error, _: failed.append(error) if error else None,
        )
        producer.poll(0)
    assert producer.flush(WAIT_SECONDS) == 0
    assert not failed
    for partition in range(3):
        messages = read_partition(bootstrap, topic, 2000, partition)
        assert [int(message.value()) for message in messages] == list(range(partition, 6000, 3))


def test_keys_choose_partitions(bootstrap, make_topic):
    topic = make_topic(partitions=6)
    producer = Producer({"bootstrap.servers": bootstrap, "partitioner": "murmur2_random"})
    by_key: dict[bytes, set[int]] = {}
    for n in range(300):
        key = b"key-%d" % (n % 30)
        producer.produce(
            topic,
            b"v",
            key=key,
            on_delivery=lambda _, m: by_key.setdefault(m.key(), set()).add(m.partition()),
        )
    assert producer.flush(WAIT_SECONDS) == 0
    assert len(by_key) == 30
    assert all(len(partitions) == 1 for partitions in by_key.values())
    assert len(set.union(*by_key.values())) > 1


def test_a_record_larger_than_the_topic_allows(bootstrap, make_topic):
    topic = make_topic(max_message_bytes="2000")
    errors = []
    producer = Producer({"bootstrap.servers": bootstrap})
    for value in (b"x" * 5000, b"fits"):
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(WAIT_SECONDS) == 0
    assert [error and error.code() for error in errors] == [KafkaError.MSG_SIZE_TOO_LARGE, None]


def test_record_larger_than_the_fetch_limit_is_returned(bootstrap, make_topic):
    topic = make_topic(max_message_bytes="5000000")
    produce(bootstrap, topic, [b"z" * 3_000_000], message_max_bytes=5_000_000)
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "unused",
            "fetch.message.max.bytes": 1000,
        }
    )
    consumer.assign([TopicPartition(topic, 0, 0)])
    try:
        (message,) = consume(consumer, 1)
        assert message.value() == b"z" * 3_000_000
    finally:
        consumer.close()


def test_offsets_by_time(admin, bootstrap, make_topic):
    topic = make_topic()
    producer = Producer({"bootstrap.servers": bootstrap})
    times = [RECENT_MS + step * 1000 for step in range(10)]
    for timestamp in times:
        # One record per batch, because the time index may have only batch granularity.
        producer.produce(topic, b"v", partition=0, timestamp=timestamp)
        assert producer.flush(WAIT_SECONDS) == 0
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused"})
    try:

        def offset_at(time_ms: int) -> int:
            query = [TopicPartition(topic, 0, time_ms)]
            return consumer.offsets_for_times(query, timeout=WAIT_SECONDS)[0].offset

        assert offset_at(0) == 0
        assert offset_at(times[4]) == 4
        assert offset_at(times[4] - 1) == 4
        assert offset_at(times[4] + 1) == 5
        # Past the last record, librdkafka returns OFFSET_END.
        assert offset_at(times[-1] + 1) == OFFSET_INVALID + 1000
        low, high = consumer.get_watermark_offsets(TopicPartition(topic, 0), timeout=WAIT_SECONDS)
        assert (low, high) == (0, 10)
    finally:
        consumer.close()
    partition = TopicPartition(topic, 0)
    for spec, offset in [
        (OffsetSpec.earliest(), 0),
        (OffsetSpec.latest(), 10),
        (OffsetSpec.max_timestamp(), 9),
        (OffsetSpec.for_timestamp(times[7]), 7),
    ]:
        response = admin.list_offsets({partition: spec})[partition].result(WAIT_SECONDS)
        assert response.offset == offset, spec


def out_of_range(bootstrap, topic, reset):
    """Return a consumer positioned beyond the log end offset."""
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "unused", "auto.offset.reset": reset}
    )
    consumer.assign([TopicPartition(topic, 0, 77)])
    return consumer


def test_out_of_range_offset_resets_to_earliest(bootstrap, make_topic):
    topic = make_topic()
    produce(bootstrap, topic, [b"only"])
    consumer = out_of_range(bootstrap, topic, "earliest")
    try:
        assert [message.value() for message in consume(consumer, 1)] == [b"only"]
    finally:
        consumer.close()


def test_out_of_range_offset_resets_to_latest(bootstrap, make_topic):
    topic = make_topic()
    produce(bootstrap, topic, [b"old"])
    consumer = out_of_range(bootstrap, topic, "latest")
    try:

        def produce_and_poll():
            produce(bootstrap, topic, [b"new"])
            return consumer.poll(0.5)

        first = eventually(produce_and_poll, "a record that came after the reset")
        assert (first.error(), first.value()) == (None, b"new")
    finally:
        consumer.close()


def test_out_of_range_offset_fails_without_a_reset_policy(bootstrap, make_topic):
    consumer = out_of_range(bootstrap, make_topic(), "error")
    try:

        def error():
            message = consumer.poll(0.5)
            return message and message.error()

        assert eventually(error, "a consumer error").code() == KafkaError._AUTO_OFFSET_RESET
    finally:
        consumer.close()


def test_long_poll_returns_when_a_record_arrives(bootstrap, make_topic):
    """The fetch wait time is longer than the test's timeout."""
    topic = make_topic()
    timeouts = {"fetch.wait.max.ms": 290_000, "socket.timeout.ms": 300_000}
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", **timeouts})
    consumer.assign([TopicPartition(topic, 0, 0)])
    try:
        assert consumer.poll(2) is None
        produce(bootstrap, topic, [b"now"])
        assert [message.value() for message in consume(consumer, 1)] == [b"now"]
    finally:
        consumer.close()


@pytest.mark.parametrize("assignor", ["range", "roundrobin", "cooperative-sticky"])
def test_members_share_partitions_and_take_over(bootstrap, make_topic, unique, assignor):
    topic, group = make_topic(partitions=6), unique("group")
    strategy = {"partition.assignment.strategy": assignor}
    first = member(bootstrap, group, topic, **strategy)
    try:
        poll_all([first], lambda _: len(first.assignment()) == 6)
        second = member(bootstrap, group, topic, **strategy)
        both = [first, second]
        poll_all(both, lambda _: [len(c.assignment()) for c in both] == [3, 3])
        first_partitions = {partition.partition for partition in first.assignment()}
        second_partitions = {partition.partition for partition in second.assignment()}
        assert first_partitions | second_partitions == set(range(6))
        second.close()
        poll_all([first], lambda _: len(first.assignment()) == 6)
    finally:
        first.close()


def test_group_resumes_from_its_committed_offset(bootstrap, make_topic, unique):
    topic, group = make_topic(), unique("group")
    values = [b"%d" % n for n in range(100)]
    produce(bootstrap, topic, values)
    reader = member(bootstrap, group, topic)
    try:
        seen = consume(reader, 40)
        offset = TopicPartition(topic, 0, 40, metadata="note")
        assert reader.commit(offsets=[offset], asynchronous=False)[0].error is None
        committed = reader.committed([TopicPartition(topic, 0)], timeout=WAIT_SECONDS)[0]
        assert (committed.offset, committed.metadata) == (40, "note")
    finally:
        reader.close()
    reader = member(bootstrap, group, topic)
    try:
        seen += consume(reader, 60)
        assert [message.value() for message in seen] == values
    finally:
        reader.close()


def test_an_unknown_group_has_no_offsets(bootstrap, make_topic, unique):
    topic = make_topic()
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": unique("group")})
    try:
        committed = consumer.committed([TopicPartition(topic, 0)], timeout=WAIT_SECONDS)[0]
        assert committed.offset == OFFSET_INVALID
    finally:
        consumer.close()


def test_a_member_that_stops_polling_is_replaced(bootstrap, make_topic, unique):
    topic, group = make_topic(partitions=2), unique("group")
    short_timeouts = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
    silent = member(bootstrap, group, topic, **short_timeouts, **{"max.poll.interval.ms": 6000})
    try:
        poll_all([silent], lambda _: len(silent.assignment()) == 2)
        successor = member(bootstrap, group, topic, **short_timeouts)
        try:
            # `silent` stops polling, so it leaves the group after max.poll.interval.ms.
            poll_all([successor], lambda _: len(successor.assignment()) == 2)
        finally:
            successor.close()
    finally:
        silent.close()


def test_closing_during_a_rebalance_does_not_deadlock(start_cluster, unique):
    """A plain Consumer blocks forever in about one of a hundred such closes."""
    # A separate cluster keeps these groups out of other tests' listings.
    bootstrap, topic = start_cluster(1, "headrace.auto_create_topics_enable=true").bootstrap, "t"
    produce(bootstrap, topic, [b"v"])

    def close_with_unhandled_assignment(_):
        consumer = member(bootstrap, unique("group"), topic)
        consumer.poll(0)
        time.sleep(0.3)
        consumer.close()

    with ThreadPoolExecutor(20) as pool:
        assert len(list(pool.map(close_with_unhandled_assignment, range(300)))) == 300


def test_static_member_rejoins_without_a_rebalance(bootstrap, make_topic, unique):
    topic, group = make_topic(partitions=4), unique("group")
    static = {"group.instance.id": "one", "session.timeout.ms": 30_000}
    first = member(bootstrap, group, topic, **static)
    other = member(bootstrap, group, topic, **{**static, "group.instance.id": "two"})
    both = [first, other]
    poll_all(both, lambda _: [len(c.assignment()) for c in both] == [2, 2])
    assigned = {partition.partition for partition in first.assignment()}
    first.close()
    rejoined = member(bootstrap, group, topic, **static)
    try:
        poll_all([rejoined, other], lambda _: len(rejoined.assignment()) == 2)
        assert {partition.partition for partition in rejoined.assignment()} == assigned
        assert len(other.assignment()) == 2
    finally:
        rejoined.close()
        other.close()


def test_commit_from_a_non_member_is_rejected(bootstrap, make_topic, unique):
    topic, group = make_topic(), unique("group")
    produce(bootstrap, topic, [b"v"])
    reader = member(bootstrap, group, topic)
    non_member = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    try:
        consume(reader, 1)
        with pytest.raises(KafkaException) as rejected:
            non_member.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
        assert rejected.value.args[0].code() == KafkaError.UNKNOWN_MEMBER_ID
    finally:
        non_member.close()
        reader.close()


def test_a_pattern_finds_new_topics(bootstrap, make_topic, unique):
    group = unique("group")
    first = make_topic()
    prefix = first.split("-")[0]
    reader = member(bootstrap, group, f"^{prefix}.*", **{"topic.metadata.refresh.interval.ms": 500})
    try:
        poll_all([reader], lambda _: len(reader.assignment()) == 1)
        second = make_topic()
        poll_all([reader], lambda _: len(reader.assignment()) == 2)
        assert {partition.topic for partition in reader.assignment()} == {first, second}
    finally:
        reader.close()


def test_librdkafka_logs_no_warnings(bootstrap, make_topic, capfd):
    topic = make_topic()
    produce(bootstrap, topic, [b"v"], acks="all")
    assert len(read_partition(bootstrap, topic, 1)) == 1
    assert capfd.readouterr().err == ""
