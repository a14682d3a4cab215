"""Confluent's serializers and Flink against the registry, including node failures."""

from __future__ import annotations

import itertools
import json
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.timestamp_pb2 import Timestamp

from support.clients.javatools import JavaTools
from support.clients.records import WAIT_SECONDS
from support.clients.registryclient import RegistryClient
from support.nodes.devcluster import DevCluster

AVRO = '{"type":"record","name":"User","fields":[{"name":"name","type":"string"}]}'
JSON = '{"title":"User","type":"object","properties":{"name":{"type":"string"}}}'
ROUNDS = 12
FLINK = "1.20.0"
JAVA = Path(__file__).parents[1] / "clients/java"

# The client leaves its sockets to the garbage collector.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


def avro(client):
    return AvroSerializer(client, AVRO), AvroDeserializer(client), {"name": "ann"}


def json_schema(client):
    return JSONSerializer(JSON, client), JSONDeserializer(JSON), {"name": "ann"}


def protobuf(client):
    conf = {"use.deprecated.format": False}
    serializer = ProtobufSerializer(Timestamp, client, conf)
    return serializer, ProtobufDeserializer(Timestamp, conf), Timestamp(seconds=5)


@pytest.mark.parametrize("kind", [avro, json_schema, protobuf])
def test_serializers_round_trip(kind, dev_cluster, make_topic):
    topic = make_topic()
    urls = ",".join(node["registry"] for node in dev_cluster.info["nodes"])
    serialize, deserialize, value = kind(SchemaRegistryClient({"url": urls}))
    context = SerializationContext(topic, MessageField.VALUE)
    producer = Producer({"bootstrap.servers": dev_cluster.bootstrap})
    producer.produce(topic, serialize(value, context))
    assert producer.flush(WAIT_SECONDS) == 0
    consumer = Consumer(
        {
            "bootstrap.servers": dev_cluster.bootstrap,
            "group.id": topic,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe([topic])
    message = consumer.poll(WAIT_SECONDS)
    consumer.close()
    assert deserialize(message.value(), context) == value
    # A new client has to fetch the schema by ID.
    _, fresh, _ = kind(SchemaRegistryClient({"url": urls.split(",")[-1]}))
    assert fresh(message.value(), context) == value


@pytest.mark.node
def test_client_survives_node_failures(tmp_path):
    cluster = DevCluster.up(tmp_path / "cluster", 3)
    try:
        urls = ",".join(node["registry"] for node in cluster.info["nodes"])
        client = SchemaRegistryClient({"url": urls})
        nodes = itertools.cycle(node["id"] for node in cluster.info["nodes"])
        for number in range(ROUNDS):
            if number % 4 == 2:
                cluster.kill(next(nodes))
            context = SerializationContext(f"topic-{number}", MessageField.VALUE)
            schema = AVRO.replace("User", f"User{number}")
            data = AvroSerializer(client, schema)({"name": "ann"}, context)
            assert AvroDeserializer(SchemaRegistryClient({"url": urls}))(data, context)
            if number % 4 == 3:
                cluster.restart_stopped()
    finally:
        cluster.down()


@pytest.mark.integration
def test_flink_uses_the_registry_during_node_failures(tmp_path):
    tools = JavaTools.assemble(FLINK, JAVA / "flink.xml", "flink-registry")
    cluster = DevCluster.up(tmp_path / "cluster", 3)
    try:
        url = cluster.info["nodes"][-1]["registry"]
        with cluster.crashing_nodes():
            process = tools.run(str(JAVA / "FlinkRegistryCheck.java"), url, "users-value", AVRO)
        with RegistryClient([url]) as registry:
            id_ = registry.get("/subjects/users-value/versions/latest")["id"]
    finally:
        cluster.down()
    written, read = process.stdout.splitlines()
    assert written == f"00{id_:08x}06616e6e"
    assert json.loads(read) == {"name": "ann"}
