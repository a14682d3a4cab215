"""Produce reactions to three posts. Usage: python produce.py COUNT."""

import sys
import time
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, Message, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from addresses import BROKERS, REGISTRY

POSTS = ("cats", "cats", "cats", "coffee", "coffee", "bikes")
SCHEMA = Path(__file__).with_name("reaction.json").read_text(encoding="utf-8")


def check_delivery(error: KafkaError | None, _message: Message) -> None:
    if error:
        raise KafkaException(error)


def produce(count: int) -> None:
    serialize = JSONSerializer(SCHEMA, SchemaRegistryClient({"url": REGISTRY}))
    context = SerializationContext("reactions", MessageField.VALUE)
    producer = Producer({"bootstrap.servers": BROKERS, "enable.idempotence": True})
    for number in range(count):
        post = POSTS[number % len(POSTS)]
        reaction = {"post": post, "kind": "like", "email": f"user{number}@example.com"}
        value = serialize(reaction, context)
        producer.produce("reactions", key=post, value=value, on_delivery=check_delivery)
        producer.poll(0)
        time.sleep(0.002)  # Imitate live traffic.
    producer.flush()


if __name__ == "__main__":
    produce(int(sys.argv[1]))
