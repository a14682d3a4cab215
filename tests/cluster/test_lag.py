"""Lag counts what a consumer can still read, and every interface reports the same figure."""

import random
import time
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka import TopicPartition as Position

from headrace.bridge.peers import Peers
from headrace.cluster.api import KafkaAdmin
from headrace.cluster.diagnosis import diagnose
from headrace.cluster.errors import UNAUTHORIZED, RequestError
from headrace.cluster.group_offsets import GroupOffsets
from headrace.cluster.kafka import Kafka, User
from headrace.cluster.lag import LAG_FROM, partition_lags
from headrace.cluster.lag_monitor import GroupLags
from headrace.cluster.topic_spec import TopicSpec
from headrace.cluster.transport import TopicPartition
from headrace.errors import InvalidArgumentError

from support.clients.records import WAIT_SECONDS, eventually
from support.inputs.seed import SEED
from support.nodes.grouplag import (
    begin_transaction,
    cli,
    cli_json,
    commit,
    fill,
    metric,
    proxy_lags,
)

DAY_S = 86_400
LAG = "headrace_consumer_group_lag"


@pytest.fixture
def lag_at(run, engine, admin):
    """Return a function that measures the lag from each of a partition's offsets."""
    run(engine.call("set_cluster_config", {"set": {"authorization": "off"}, "remove": []}))

    def measure(topic, offsets):
        groups = {str(offset): {TopicPartition(topic, 0): offset} for offset in offsets}
        lags = run(admin.lag.of_offsets(groups)).values()
        return [(partition.lag, partition.next_timestamp_ms) for [partition] in lags]

    yield measure
    run(engine.call("set_cluster_config", {"set": {"authorization": "on"}, "remove": []}))


@pytest.fixture
def address(run, kafka):
    return "{host}:{port}".format_map(run(kafka.describe_cluster())["brokers"][0])


def readable_from(address, topic, offsets):
    """Return how many records a real consumer gets from each offset, and the first timestamp."""
    config = {"group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": address, "fetch.wait.max.ms": 10, **config})
    consumer.assign([Position(topic, 0, -2)])
    records = []
    while not (message := consumer.poll(WAIT_SECONDS)).error():
        records.append((message.offset(), message.timestamp()[1]))
    consumer.close()
    unread = [[stamp for at, stamp in records if at >= offset] for offset in offsets]
    return [(len(stamps), stamps[0] if stamps else None) for stamps in unread]


@pytest.mark.node
@pytest.mark.random
def test_lag_skips_markers_and_aborted_and_deleted_records(run, admin, address, lag_at):
    rng, now_ms = random.Random(SEED), int(time.time() * 1000)
    run(admin.topics.create(TopicSpec("mixed")))
    plain = Producer({"bootstrap.servers": address, "compression.type": "zstd"})
    writers = [begin_transaction(address, name) for name in "ab"]
    for _ in range(12):
        for producer in rng.sample([plain, *writers], 3):
            for _ in range(rng.randint(1, 4)):
                value = rng.randbytes(rng.choice([10, 4000]))
                producer.produce(
                    "mixed", value, partition=0, timestamp=now_ms - rng.randrange(9999)
                )
            fill(producer, "mixed")
        writer = rng.choice(writers)
        rng.choice([writer.commit_transaction, writer.abort_transaction])(WAIT_SECONDS)
        writer.begin_transaction()
    for writer in writers:
        writer.abort_transaction(WAIT_SECONDS)
    cli("topic", "trim", "mixed", "--partition", 0, "--before", 7, "-b", address)
    offsets = [*range(170), 2**63 - 1]
    eventually(
        lambda: lag_at("mixed", offsets) == readable_from(address, "mixed", offsets),
        "the lag to match what a consumer reads",
    )


@pytest.mark.long
def test_lag_skips_compacted_records(run, admin, address, lag_at):
    config = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
    run(admin.topics.create(TopicSpec("compacted", configs=tuple(config.items()))))
    producer = Producer({"bootstrap.servers": address})
    for key in "abcabd":
        fill(producer, "compacted", 100, key=key)

    def is_compacted():
        fill(producer, "compacted", 1, key="roll")
        return readable_from(address, "compacted", [0])[0][0] < 100

    eventually(is_compacted, "compaction", 120, interval=2)
    offsets = range(0, 700, 7)
    eventually(
        lambda: lag_at("compacted", offsets) == readable_from(address, "compacted", offsets),
        "the lag to match what a consumer reads",
    )


@pytest.mark.node
def test_large_backlogs_are_measured_with_bounded_reads(run, admin, address, lag_at):
    run(admin.topics.create(TopicSpec("large", 1)))
    writer = begin_transaction(address, "large")
    fill(writer, "large", 30, value=bytes(100_000))
    assert lag_at("large", [0])[0][0] == 30, "records of an open transaction are lag"
    writer.abort_transaction(WAIT_SECONDS)
    eventually(lambda: lag_at("large", [0]) == [(0, None)], "the abort marker")
    stamp = int(time.time() * 1000)
    fill(
        Producer({"bootstrap.servers": address}), "large", 30, value=bytes(100_000), timestamp=stamp
    )
    assert lag_at("large", [0, 31, 40]) == [(30, stamp), (30, stamp), (21, stamp)]


@pytest.mark.node
def test_lag_respects_acls_but_the_monitor_sees_all_groups(run, engine, kafka, admin):
    run(admin.topics.create(TopicSpec("private")))
    run(kafka.produce("private", [(0, None, "eA==", [], None)]))
    offsets = {TopicPartition("private", 0): 0}
    run(kafka.commit("private", offsets))
    stranger = Kafka(engine, User(("User:ann",), "127.0.0.1"))
    assert run(stranger.available_offsets([(TopicPartition("private", 0), LAG_FROM)])) == {}
    for denied in (
        KafkaAdmin(stranger).lag.of_group("private"),
        diagnose(stranger, Peers(engine), "private"),
    ):
        with pytest.raises(RequestError) as caught:
            run(denied)
        assert caught.value.code == UNAUTHORIZED
    with pytest.raises(InvalidArgumentError, match="user"):
        run(engine.call("kafka_request", {"api": "ListGroups", "request": {}}))
    monitor = GroupLags(engine, Peers(engine))
    run(monitor.sample())
    assert monitor.by_group_and_topic["private", "private"].records == 1
    run(kafka.broker().delete_groups({"groups_names": ["private"]}))
    run(monitor.sample())
    assert monitor.by_group_and_topic == {}


def test_apache_kafka_yields_the_offset_difference():
    tp = TopicPartition("orders", 0)
    [lag] = partition_lags({tp: 2}, {tp: 5}, {tp: 9}, {(tp, LAG_FROM + 2): (-1, -1)})
    assert (lag.lag, lag.seconds) == (4, None)


def test_interfaces_agree(dev_cluster, unique):
    bootstrap, nodes = dev_cluster.bootstrap, dev_cluster.info["nodes"]
    topic, group = unique("topic"), unique("group")
    cli("topic", "create", topic, "-p", 3, "-b", bootstrap)
    writer = begin_transaction(bootstrap, group)
    fill(writer, topic, 10, 10, 10, timestamp=int((time.time() - DAY_S) * 1000))
    writer.commit_transaction(WAIT_SECONDS)
    cli("topic", "trim", topic, "--partition", 2, "--before", 8, "-b", bootstrap)
    commit(bootstrap, group, topic, 10, 4, 0)
    described = cli_json("group", "describe", group, "-b", bootstrap)["partitions"]
    assert [entry["lag"] for entry in described] == proxy_lags(nodes[0], group) == [0, 6, 2]
    assert [entry["lag_seconds"] // DAY_S for entry in described] == [0, 1, 1]
    eventually(lambda: metric(nodes, f"{LAG}_records", group=group) == [8], "the metric")
    assert metric(nodes, f"{LAG}_seconds", group=group)[0] // DAY_S == 1
    report = cli("group", "diagnose", group, "-a", nodes[1]["admin"])
    assert "lags by 8 records (1 d" in report
    assert "1. No members" in report
    counters = metric(nodes, "headrace_topic_records_total", topic=topic)
    assert sum(counters) == 30, "markers are not records"
    cli("cluster", "reassign", topic, 0, "1", "-a", nodes[0]["admin"])
    cli("cluster", "reassign", topic, 1, "1", "-a", nodes[0]["admin"])
    cli("cluster", "reassignments", "--watch", "-a", nodes[0]["admin"])
    assert metric(nodes, "headrace_topic_records_total", topic=topic) == counters
    # Partitions with one replica would keep later tests from draining that node.
    cli("topic", "delete", topic, "-b", bootstrap)


def test_share_partition_with_unavailable_state_is_not_omitted(run):
    coordinator_not_available = 15
    entry = {"partition_index": 2, "start_offset": -1, "starts_at_zero": False}
    entry["error_code"] = coordinator_not_available

    async def describe(_request):
        return {"groups": [{"topics": [{"topic_name": "jobs", "partitions": [entry]}]}]}

    coordinator = SimpleNamespace(describe_share_group_offsets=describe)
    kafka = SimpleNamespace(call_coordinator=lambda _group, request: request(coordinator))
    with pytest.raises(RequestError, match="jobs-2"):
        run(GroupOffsets(kafka).share_state("workers"))
