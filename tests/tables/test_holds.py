"""Retention waits for a table, within its limits."""

import os
from functools import partial

import pytest
from confluent_kafka import Consumer, TopicPartition

from support.clients.records import eventually, produce
from support.nodes.devcluster import DevCluster
from support.nodes.tabling import WAIT_SECONDS, Tables
from support.services.objectstores import Operator

RECORDS, RECORD_BYTES = 48, 128 << 10
SEGMENTS = ("--topic-config=segment.bytes=1048576", "--topic-config=segment.ms=1000")


@pytest.fixture(scope="module")
def tables(tmp_path_factory):
    directory = tmp_path_factory.mktemp("holds")
    cluster = DevCluster.up(directory / "cluster", 1)
    (directory / "bucket").mkdir()
    Operator(cluster).use_bucket(directory / "bucket")
    yield Tables(cluster)
    cluster.down()
    assert not cluster.unexpected_log_lines()


def log_start(tables, topic) -> int:
    consumer = Consumer({"bootstrap.servers": tables.cluster.bootstrap, "group.id": "unused"})
    try:
        return consumer.get_watermark_offsets(TopicPartition(topic, 0), 60)[0]
    finally:
        consumer.close()


def fill(tables, topic, *table_options, configs=(), has_table=True):
    """Create a topic with a paused table, and write more than it is about to retain."""
    operator = Operator(tables.cluster)
    operator(
        "topic", "create", topic, *SEGMENTS, *(f"--topic-config={config}" for config in configs)
    )
    if has_table:
        tables.create(topic, "--raw", *table_options)
        tables.run("pause", topic)
    values = [os.urandom(RECORD_BYTES) for _ in range(RECORDS)]
    produce(tables.cluster.bootstrap, topic, values)
    return values


def wait_for_retention(tables, topic):
    eventually(partial(log_start, tables, topic), f"{topic} is trimmed", WAIT_SECONDS, 1)


@pytest.mark.node
def test_uncopied_records_outlast_retention_and_a_restart(tables):
    by_age, by_size = ["retention.ms=1000"], ["retention.bytes=1048576"]
    held = {
        "aged": fill(tables, "aged", configs=by_age),
        "large": fill(tables, "large", configs=by_size),
    }
    fill(tables, "limited", "--hold-size=1MiB", configs=by_age)
    fill(tables, "brief", "--hold-time=1s", configs=by_age)
    for topic in ("limited", "brief"):
        wait_for_retention(tables, topic)
    assert log_start(tables, "limited") < RECORDS
    tables.cluster.kill(0)
    tables.cluster.restart_stopped()
    # Once this topic is trimmed, retention has also checked the older ones.
    fill(tables, "control", configs=by_age, has_table=False)
    wait_for_retention(tables, "control")
    for topic, values in held.items():
        assert log_start(tables, topic) == 0
        tables.run("resume", topic)
        tables.wait(topic, rows=RECORDS)
        assert [row["kafka_value"] for row in tables.rows(topic)] == values
        wait_for_retention(tables, topic)
        tables.run("drop", topic, "--yes")
    tables.run("resume", "limited")
    assert "before they were copied" in tables.wait("limited", state="stopped")["error"]


@pytest.mark.integration
def test_records_that_are_only_in_the_bucket_are_held_and_copied(tables):
    operator = Operator(tables.cluster)
    tiered = ["remote.storage.enable=true", "local.retention.ms=1000"]
    values = fill(tables, "tiered", configs=tiered)
    fill(tables, "unheld", configs=tiered, has_table=False)
    for topic in ("tiered", "unheld"):
        eventually(
            lambda t=topic: operator.topic(t)["remote_only_records"] >= 0.9 * RECORDS,
            f"{topic} is in the bucket",
            WAIT_SECONDS,
            1,
        )
        operator("topic", "alter", topic, "--set=retention.ms=2000")
    wait_for_retention(tables, "unheld")
    assert log_start(tables, "tiered") == 0
    tables.run("resume", "tiered")
    tables.wait("tiered", rows=RECORDS)
    assert [row["kafka_value"] for row in tables.rows("tiered")] == values
    wait_for_retention(tables, "tiered")
