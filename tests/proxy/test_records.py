"""REST v2: produce, fetch and metadata, and interoperability with Kafka clients."""

from __future__ import annotations

import base64
import json

import pytest
from confluent_kafka import Consumer, Producer

from support.clients.proxyclient import media
from support.clients.records import eventually

USER = {"type": "record", "name": "User", "fields": [{"name": "nick", "type": ["null", "string"]}]}
PROTO = 'syntax = "proto3"; message User { string nick = 1; }'
JSON_SCHEMA = {"type": "object", "properties": {"nick": {"type": "string"}}, "required": ["nick"]}
SCHEMAS = {
    "avro": (json.dumps(USER), {"nick": {"string": "ann"}}, {"nick": {"int": 1}}),
    "protobuf": (PROTO, {"nick": "ann"}, {"name": "ann"}),
    "jsonschema": (json.dumps(JSON_SCHEMA), {"nick": "ann"}, {"nick": 3}),
}


def fetch_path(topic, partition=0, offset=0):
    return f"/topics/{topic}/partitions/{partition}/records?offset={offset}&timeout=30000"


def test_kafka_client_consumes_records_produced_over_http(dev_cluster, proxy, topic, group):
    headers = [{"key": "trace", "value": "AAE="}, {"key": "none", "value": None}]
    response = proxy.write(
        topic,
        {"key": {"id": 7}, "value": "größe", "headers": headers, "timestamp": 1_700_000_000_123},
        {"key": None, "value": None},
    )
    assert [(entry["partition"], entry["offset"]) for entry in response["offsets"]] == [
        (0, 0),
        (0, 1),
    ]
    consumer = Consumer(
        {
            "bootstrap.servers": dev_cluster.bootstrap,
            "group.id": group,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe([topic])
    records = consumer.consume(2, timeout=60)
    consumer.close()
    first, tombstone = records
    assert (first.key(), first.value()) == (b'{"id":7}', '"größe"'.encode())
    assert first.headers() == [("trace", b"\0\1"), ("none", None)]
    assert first.timestamp()[1] == 1_700_000_000_123
    assert (tombstone.key(), tombstone.value()) == (None, None)


def test_http_fetches_records_produced_by_a_kafka_client(dev_cluster, proxy, topic):
    producer = Producer({"bootstrap.servers": dev_cluster.bootstrap, "compression.type": "zstd"})
    producer.produce(topic, b"\xff\0", b"k", headers=[("h", b"v")], timestamp=5)
    producer.flush()
    records = proxy.get(fetch_path(topic), headers={"accept": media("binary")})
    assert records == [
        {
            "topic": topic,
            "key": "aw==",
            "value": "/wA=",
            "partition": 0,
            "offset": 0,
            "timestamp": 5,
            "headers": [{"key": "h", "value": "dg=="}],
        }
    ]


def test_partitioner_matches_the_java_client(dev_cluster, proxy, make_topic):
    topic = make_topic(partitions=7)
    keys = [f"key-{number}" for number in range(50)]
    expected = {}
    producer = Producer(
        {"bootstrap.servers": dev_cluster.bootstrap, "partitioner": "murmur2_random"}
    )
    for key in keys:
        producer.produce(
            topic, b"", key, on_delivery=lambda _, m: expected.update({m.key(): m.partition()})
        )
    producer.flush()
    records = [{"key": base64.b64encode(key.encode()).decode()} for key in keys]
    offsets = proxy.write(topic, *records, form="binary")["offsets"]
    assert [entry["partition"] for entry in offsets] == [expected[key.encode()] for key in keys]


@pytest.mark.parametrize("form", SCHEMAS)
def test_records_are_serialized_with_a_schema(proxy, topic, form):
    """Send the schema once, then its ID. A record that violates it is rejected."""
    schema, value, invalid = SCHEMAS[form]
    first = proxy.write(topic, {"value": value}, form=form, value_schema=schema)
    assert first["key_schema_id"] is None
    id_ = first["value_schema_id"]
    second = proxy.write(
        topic, {"value": value}, {"value": invalid}, form=form, value_schema_id=id_
    )
    assert second["value_schema_id"] == id_
    good, bad = second["offsets"]
    assert (good["offset"], bad["offset"], bad["error_code"]) == (1, None, 50002)
    records = proxy.get(fetch_path(topic, offset=1), headers={"accept": media(form)})
    assert [record["value"] for record in records] == [value]
    code, _ = proxy.expect_error(
        "POST", f"/topics/{topic}", {"records": [{"value": value}]},
        headers={"content-type": media(form)},
    )  # fmt: skip
    assert code == 42202


def test_invalid_records_do_not_fail_the_batch(proxy, make_topic):
    """The broker rejects one record and the proxy another."""
    topic = make_topic(max_message_bytes="20000")
    records = [{"value": number} for number in range(1_000)]
    records[400] = {"value": "x" * 30_000}
    records[700] = {"vaule": 700}
    offsets = proxy.write(topic, *records)["offsets"]
    failed = {
        index: entry for index, entry in enumerate(offsets) if entry["error_code"] is not None
    }
    assert failed.keys() == {400, 700}
    assert "max.message.bytes is 20000" in failed[400]["error"]
    assert "vaule" in failed[700]["error"]
    assert [entry["offset"] for entry in offsets if entry["error_code"] is None] == list(range(998))
    assert proxy.get(fetch_path(topic, offset=997))[0]["offset"] == 997


@pytest.mark.parametrize(
    ("body", "code", "named"),
    [
        ("{", 400, "JSON"),
        ("[]", 40002, "object"),
        ("{}", 40002, "records"),
        ('{"records":[3]}', 40002, "records[0]"),
        ('{"records":[{"value":"%%"}]}', 42203, "base64"),
        ('{"records":[{"partition":"one"}]}', 42203, "partition"),
        ('{"records":[{"partition":99}]}', 40402, "partitions 0 to 0"),
        ('{"record":[{}]}', 40002, "record"),
    ],
)
def test_invalid_body_is_rejected_with_a_reason(proxy, topic, body, code, named):
    actual, message = proxy.expect_error("POST", f"/topics/{topic}", content=body)
    assert actual == code
    assert named in message


def test_topics_and_partitions(proxy, make_topic):
    topic = make_topic(partitions=2, retention_ms="1234567")
    assert topic in proxy.get("/topics")
    assert not [name for name in proxy.get("/topics") if name.startswith("__")]
    assert proxy.get("/brokers") == {"brokers": [0, 1, 2]}
    description = proxy.get(f"/topics/{topic}")
    assert description["name"] == topic
    assert description["configs"]["retention.ms"] == "1234567"
    # Replicas of a new topic may join the ISR between the two requests.
    eventually(
        lambda: (
            proxy.get(f"/topics/{topic}")["partitions"] == proxy.get(f"/topics/{topic}/partitions")
        ),
        "both endpoints agree",
    )
    partition = proxy.get(f"/topics/{topic}/partitions/1")
    assert partition["partition"] == 1
    assert [replica["broker"] for replica in partition["replicas"] if replica["leader"]] == [
        partition["leader"]
    ]
    proxy.write(topic, {"value": 1, "partition": 1})
    offsets = proxy.get(f"/topics/{topic}/partitions/1/offsets")
    assert offsets == {"beginning_offset": 0, "end_offset": 1}
    assert proxy.expect_error("GET", "/topics/none")[0] == 40401
    assert proxy.expect_error("GET", f"/topics/{topic}/partitions/2")[0] == 40402


def test_cross_origin_post_is_rejected(proxy, topic):
    """A browser can send cross-site requests even to a node that listens on loopback."""
    body = {"records": [{"value": "QQ=="}]}
    for origin in ("https://evil.example.com", "null"):
        code, message = proxy.expect_error(
            "POST", f"/topics/{topic}", body, headers={"origin": origin}
        )
        assert (code, "allow_origins" in message) == (40301, True)
        assert (
            proxy.expect_error("POST", "/consumers/g", {}, headers={"origin": origin})[0] == 40301
        )
    for url in proxy.urls:
        same_origin = proxy.http.post(f"{url}/topics/{topic}", json=body, headers={"origin": url})
        assert same_origin.status_code == 200


def test_media_types(proxy, topic):
    """Plain JSON implies the binary format. Unsupported types are rejected."""
    response = proxy.request("POST", f"/topics/{topic}", {"records": [{"value": "QQ=="}]})
    assert response.headers["content-type"] == "application/vnd.kafka.v2+json"
    # curl's default content type.
    headers = {"content-type": "application/x-www-form-urlencoded"}
    record = {"records": [{"value": "QQ=="}]}
    for path in (f"/topics/{topic}", f"/topics/{topic}/partitions/0", "/consumers/g"):
        body = {} if path == "/consumers/g" else record
        assert proxy.request("POST", path, body, headers=headers).status_code == 200
    headers = {"content-type": "text/csv"}
    assert proxy.expect_error("POST", f"/topics/{topic}", {}, headers=headers)[0] == 415
    assert proxy.expect_error("GET", "/topics", headers={"accept": "image/png"})[0] == 406
    accept = {"accept": "image/png, application/json;q=0.5"}
    assert (
        proxy.request("GET", "/topics", headers=accept).headers["content-type"]
        == "application/json"
    )
