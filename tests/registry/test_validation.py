"""Broker-side schema validation of produced records."""

from __future__ import annotations

from uuid import UUID

import pytest
from confluent_kafka import KafkaError, Producer

from support.clients.records import WAIT_SECONDS, eventually

PROTO = 'syntax = "proto3"; package acme; message Order {} message Line { message Part {} }'


@pytest.fixture
def send(bootstrap):
    """A function that produces a record and returns its error code, or None."""
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0})

    def produce(topic, value, key=None, headers=None):
        outcome = []
        producer.produce(
            topic, value, key, headers=headers, on_delivery=lambda error, _: outcome.append(error)
        )
        assert producer.flush(WAIT_SECONDS) == 0
        return outcome[0] and outcome[0].code()

    return produce


def framed(id_, data=b"\x02"):
    return b"\0" + id_.to_bytes(4, "big") + data


REJECTED = KafkaError.INVALID_RECORD


@pytest.mark.parametrize(
    "setting", ["confluent.value.schema.validation", "redpanda.value.schema.id.validation"]
)
def test_value_schema_must_be_registered_for_the_topic(setting, make_topic, registry, send, record):
    topic = make_topic(**{setting: "true"})
    other = registry.register(f"{topic}-other", record("a"))
    assert send(topic, b"plain text") == REJECTED
    assert send(topic, framed(99_999_999)) == REJECTED
    assert send(topic, framed(other["id"])) == REJECTED, "it is registered for another topic"
    # A newly registered schema is accepted despite the earlier misses.
    registered = registry.register(f"{topic}-value", record("b"))
    eventually(lambda: send(topic, framed(registered["id"])) is None, "the new schema is accepted")
    header = [("__value_schema_id", b"\1" + UUID(registered["guid"]).bytes)]
    assert send(topic, b"\x02", headers=header) is None
    assert send(topic, None, key=b"k") is None, "a tombstone has no schema"
    registry.request("DELETE", f"/subjects/{topic}-value")
    eventually(lambda: send(topic, framed(registered["id"])) == REJECTED, "the schema was deleted")


def test_key_validation_is_enabled_separately(make_topic, registry, send, record):
    topic = make_topic(**{"confluent.key.schema.validation": "true"})
    registered = registry.register(f"{topic}-key", record("a"))
    assert send(topic, b"any value", key=framed(registered["id"])) is None
    assert send(topic, b"any value", key=b"plain") == REJECTED
    assert send(topic, b"any value") is None


def test_topic_record_name_strategy(make_topic, registry, send, record):
    package = "io.confluent.kafka.serializers.subject"
    topic = make_topic(
        **{
            "confluent.value.schema.validation": "true",
            "confluent.value.subject.name.strategy": f"{package}.TopicRecordNameStrategy",
        }
    )
    schema = record("a")
    registered = registry.register(f"{topic}-value", schema)
    assert send(topic, framed(registered["id"])) == REJECTED
    registry.register(f"{topic}-{schema['name']}", schema)
    eventually(lambda: send(topic, framed(registered["id"])) is None, "the schema is accepted")


def test_protobuf_messages_are_validated_individually(make_topic, registry, send):
    topic = make_topic(
        **{
            "redpanda.value.schema.id.validation": "true",
            "redpanda.value.subject.name.strategy": "RecordNameStrategy",
        }
    )
    registered = registry.register("acme.Line.Part", PROTO, schemaType="PROTOBUF")
    # Indexes [1, 0] select the first nested message of the second message.
    assert send(topic, framed(registered["id"], b"\x04\x02\x00")) is None
    assert send(topic, framed(registered["id"], b"\x00")) == REJECTED
    assert send(topic, framed(registered["id"], b"\x02\x02")) == REJECTED
