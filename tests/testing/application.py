"""An application's tests. test_plugin.py and the wheel tests run them in a separate pytest."""

import asyncio
import os
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer


@pytest.fixture(scope="module")
def shared(kafka_session):
    Path(f"broker-{kafka_session.address}").touch()
    return kafka_session.topic("shared")


@pytest.mark.parametrize("attempt", range(2))
def test_topics_are_isolated(kafka, shared, attempt):
    assert os.environ["KAFKA_BOOTSTRAP_SERVERS"] == kafka.address
    assert kafka.topic("orders") == kafka.topic("orders") != "orders"
    assert kafka.topic("fixed", exact=True) == "fixed"
    for topic in ("orders", "fixed", "automatic"):
        kafka.produce(topic, {"attempt": attempt})
        assert [record.json() for record in kafka.records(topic)] == [{"attempt": attempt}]
    assert kafka.records(shared) == []


def test_records_keep_their_content(kafka):
    kafka.topic("orders", partitions=3)
    kafka.produce("orders", "é", b"\xff", "", None, key="k", headers={"h": "v"}, partition=2)
    records = kafka.records("orders", count=4)
    assert [record.value for record in records] == ["é".encode(), b"\xff", b"", None]
    assert (records[3].partition, records[3].offset, records[3].key) == (2, 3, b"k")
    assert records[3].headers == [("h", b"v")]


def test_failures_are_explained(kafka):
    kafka.topic("orders", config={"max.message.bytes": 100})
    with pytest.raises(KafkaException, match="too large"):
        kafka.produce("orders", "x" * 200)
    with pytest.raises(LookupError, match="ordres"):
        kafka.records("ordres")
    with pytest.raises(TimeoutError, match="has 0 of 1 records"):
        kafka.records("orders", count=1, timeout=0)
    with pytest.raises(TimeoutError, match="group 'nobody'"):
        kafka.wait_until_read("nobody", timeout=0)


def test_wait_until_read_requires_commits_and_skips_transaction_markers(kafka):
    topic = kafka.topic("orders", partitions=2)
    producer = Producer({**kafka.config, "transactional.id": topic})
    producer.init_transactions()
    for end in (producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce(topic, "order", partition=0)
        producer.flush()
        end()
    config = {
        "group.id": kafka.group("billing"),
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
    with closing(Consumer(kafka.config | config)) as consumer:
        consumer.subscribe([topic])
        message = consumer.poll(60)
        with pytest.raises(TimeoutError, match=f"has not committed offset 0 of {topic}/0"):
            kafka.wait_until_read("billing", timeout=0)
        consumer.commit(message, asynchronous=False)
    kafka.wait_until_read("billing")
    assert len(kafka.records("orders")) == 1
    kafka.produce("orders", "unread", partition=1)
    with pytest.raises(TimeoutError, match=f"{topic}/1"):
        kafka.wait_until_read("billing", "orders", timeout=0)


def test_environment_belongs_to_the_application(kafka, monkeypatch):
    monkeypatch.undo()
    assert os.environ["KAFKA_BOOTSTRAP_SERVERS"] == kafka.address
    assert "TYPER_USE_RICH" not in os.environ
    assert kafka.group(kafka.group("billing")) == kafka.group("billing")


def test_topic_can_be_declared_after_its_first_record(kafka):
    kafka.produce("late", "first")
    kafka.topic("late", partitions=3, config={"max.message.bytes": 5_000_000})
    kafka.produce("late", "x" * 2_000_000, partition=2)
    assert [record.partition for record in kafka.records("late", count=2)] == [0, 2]


def test_application_runs_in_the_event_loop_during_a_wait(kafka):
    async def scenario():
        asyncio.get_running_loop().call_soon(kafka.produce, kafka.topic("orders"), "order")
        with pytest.raises(TimeoutError, match="records_async"):
            kafka.records("orders", count=1, timeout=0)
        assert len(await kafka.records_async("orders", count=1)) == 1
        with pytest.raises(TimeoutError, match=r"orders-\w+/0$"):
            await kafka.wait_until_read_async("billing", "orders", timeout=0)

    asyncio.run(scenario())


def test_timeout_expires_while_the_clock_is_frozen(kafka, monkeypatch):
    monkeypatch.setattr("time.monotonic", lambda: 0.0)
    with pytest.raises(TimeoutError):
        kafka.records("orders", count=1, timeout=0.01)


def test_consumer_that_outlives_its_topic_is_reported(kafka_session, caplog):
    config = {"group.id": "app", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with closing(Consumer(kafka_session.config | config)) as consumer:
        with kafka_session.isolated() as kafka:
            kafka.produce("reused", "first")
            consumer.subscribe(["reused"])
            assert consumer.poll(60).value() == b"first"
        with kafka_session.isolated() as kafka:
            kafka.topic("reused", exact=True)
    assert "kafka_session.topic('reused', exact=True)" in caplog.text
