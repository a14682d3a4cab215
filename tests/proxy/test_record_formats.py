"""Keys and values stay the same through the HTTP proxy, the console and the CLI."""

import html
import json
import uuid
from base64 import b64decode
from decimal import Decimal

import httpx
import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import SerializationContext

from support.clients.proxyclient import media
from support.clients.records import eventually
from support.nodes.forkedcli import run_cli

TRICKY_JSON = r'{"n":2,"amount":12345678901234567.89,"huge":1e400,"text":"party \ud83c"}'
PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}
ORDER = {"type": "record", "name": "Sale", "fields": [{"name": "price", "type": ["null", PRICE]}]}
AMOUNT = "12345678901234567890.10"


@pytest.fixture
def node(dev_cluster):
    return dev_cluster.info["nodes"][0]


@pytest.fixture
def v3(proxy, topic):
    return f"{proxy.get('/v3/clusters')['data'][0]['metadata']['self']}/topics/{topic}/records"


@pytest.fixture
def register(node):
    def call(subject, schema, schema_type="AVRO"):
        text = schema if isinstance(schema, str) else json.dumps(schema)
        body = {"schema": text, "schemaType": schema_type}
        url = f"{node['registry']}/subjects/{subject}/versions"
        return httpx.post(url, json=body, timeout=60).raise_for_status().json()

    return call


@pytest.fixture
def produce(dev_cluster, topic):
    def call(*values, **options):
        producer = Producer({"bootstrap.servers": dev_cluster.bootstrap})
        for value in values:
            producer.produce(topic, value, **options)
        assert producer.flush(60) == 0

    return call


@pytest.fixture
def cli(dev_cluster, node):
    def call(*arguments, lines=""):
        addresses = ["--brokers", dev_cluster.bootstrap, "--registry", node["registry"]]
        return run_cli("topic", *arguments, *addresses, stdin=lines)

    return call


@pytest.fixture
def console_shows(node, topic):
    def check(path, expected, **query):
        def is_shown():
            response = httpx.get(
                f"{node['console']}/topics/{topic}{path}", params=query, timeout=60
            )
            assert response.status_code != 500
            return expected in html.unescape(response.text)

        # This node's replica may be behind the leader.
        eventually(is_shown, f"{path} {query} shows {expected}")

    return check


def post(proxy, topic, form, body):
    return proxy.request(
        "POST", f"/topics/{topic}", content=body, headers={"content-type": media(form)}
    )


def fetch(proxy, topic, form, offset=0):
    path = f"/topics/{topic}/partitions/0/records?offset={offset}&timeout=20000"
    return proxy.request("GET", path, headers={"accept": media(form)})


def stored(proxy, topic, count):
    records = []
    while len(records) < count:
        more = fetch(proxy, topic, "binary", len(records)).raise_for_status().json()
        assert more
        records += more
    return [b64decode(record["value"]) for record in records]


def reports(proxy, v3, *records):
    lines = [record if isinstance(record, str) else json.dumps(record) for record in records]
    response = proxy.request("POST", v3, content="\n".join(lines))
    return [json.loads(line) for line in response.text.splitlines()]


@pytest.mark.parametrize("padding", [0, 100_000], ids=["event loop", "worker"])
def test_every_produce_route_stores_json_as_sent(proxy, topic, v3, padding):
    value = f'[{TRICKY_JSON},{{"a":1,"a":2}},"{"x" * padding}"]'
    post(proxy, topic, "json", f'{{"records":[{{"value":{value}}}]}}').raise_for_status()
    field = f'"value":{{"type":"JSON","data":{value}}}'
    assert reports(proxy, v3, f"{{{field}}}")[0]["value"]["size"] == len(value)
    proxy.request("POST", f"{v3}:batch", content=f'{{"entries":[{{"id":"a",{field}}}]}}')
    assert stored(proxy, topic, 3) == [value.encode()] * 3
    assert value in fetch(proxy, topic, "json").text


def test_every_reader_returns_json_as_stored(proxy, topic, group, produce, console_shows):
    produce(TRICKY_JSON.replace(",", ",\r\n"))
    consumer = proxy.consumer(group)
    partition = {"partitions": [{"topic": topic, "partition": 0}]}
    proxy.expect_no_content("POST", f"{consumer}/assignments", partition)
    for url in proxy.urls:
        proxy.expect_no_content("POST", f"{consumer}/positions/beginning", partition)
        records = f"{url}{httpx.URL(consumer).path}/records"
        eventually(
            lambda path=records: TRICKY_JSON in proxy.http.get(path).text, f"{url} returns it"
        )
    proxy.expect_no_content("DELETE", consumer)
    with proxy.http.stream("GET", f"{proxy.urls[0]}/events?topic={topic}&from=earliest") as events:
        assert TRICKY_JSON in next(line for line in events.iter_lines() if line.startswith("data:"))
    console_shows("", TRICKY_JSON, q="value.n = 2")
    console_shows("/records/0/0", r'"text": "party \ud83c"')


def test_a_json_schema_value_is_exact_everywhere(proxy, topic, register, cli, console_shows):
    register(f"{topic}-value", {"type": "object"}, "JSON")
    assert cli("produce", topic, "--schema", f"{topic}-value", lines=TRICKY_JSON).returncode == 0
    assert TRICKY_JSON in fetch(proxy, topic, "jsonschema").text
    spaced = TRICKY_JSON.replace(",", ", ").replace(":", ": ")
    assert spaced in cli("consume", topic, "-n", "1", "--decode", "--format", "json").stdout
    console_shows("/export", spaced, q="value.huge > 1")


def test_an_invalid_envelope_fails_only_its_record(proxy, topic, v3):
    invalid = ['{"key":null,"key":null}', r'{"\ud83c":1}', r'{"headers":[{"key":"\ud83c"}]}']
    invalid.append(json.dumps({"headers": [{"key": "", "name": ""}] * 10_001}))
    body = f'{{"records":[{",".join(invalid)},{{"value":"QQ=="}}]}}'
    offsets = post(proxy, topic, "binary", body).json()["offsets"]
    assert [entry["offset"] for entry in offsets] == [None, None, None, None, 0]
    assert post(proxy, topic, "json", '{"records":[{}],"records":[{}]}').status_code == 400
    twice = '{"value":{"type":"JSON","data":1,"data":2}}'
    text = {"value": {"type": "STRING", "data": "\ud83c"}}
    results = reports(proxy, v3, *invalid, twice, text, {}, "{,}", {})
    assert [report["error_code"] for report in results] == [*[40002] * 5, 42203, 200, 400]


def test_decimals_are_numbers(proxy, topic, node, register, *, cli, console_shows):
    schema_id, value = register(f"{topic}-value", ORDER)["id"], f'{{"price": {AMOUNT}}}'
    body = f'{{"value_schema_id":{schema_id},"records":[{{"value":{value}}}]}}'
    post(proxy, topic, "avro", body).raise_for_status()
    result = cli("produce", topic, "--schema", str(schema_id), lines=f'{value}\n{{"price":0.001}}')
    assert result.returncode == 2
    assert "1 record produced" in result.stderr
    assert "line 2: price: 0.001 does not fit" in result.stderr
    with SchemaRegistryClient({"url": node["registry"]}) as client:
        for data in stored(proxy, topic, 2):
            decoded = AvroDeserializer(client)(data, SerializationContext(topic, "value"))
            assert decoded == {"price": Decimal(AMOUNT)}
    assert cli("consume", topic, "-n", "1", "--decode").stdout.strip() == value
    for condition in ("value.price > 100", "value.price.bytes > 100"):
        console_shows("", AMOUNT, q=condition)
    console_shows("", "found 0", q="value.price < 100")


def test_schemas_named_in_headers(proxy, topic, register, produce, console_shows):
    schema = 'syntax = "proto3"; message A {} message B { string user_name = 1; int32 n = 2; }'
    guid = uuid.UUID(register(f"{topic}-value", schema, "PROTOBUF")["guid"])
    header = b"\1" + guid.bytes + b"\2\2"
    produce(b"\n\3ann", key=b"", headers={"__key_schema_id": header, "__value_schema_id": header})
    (record,) = fetch(proxy, topic, "protobuf").json()
    assert record["key"] == {"userName": "", "n": 0}
    assert record["value"] == {"userName": "ann", "n": 0}
    console_shows("", '{"user_name":"ann","n":0}', q="value.user_name = ann and key.n = 0")


def test_a_schema_id_must_belong_to_the_subject(proxy, topic, v3, register):
    other = f"{topic}-other-value"
    schema_id = register(other, ORDER)["id"]
    body = json.dumps({"value_schema_id": schema_id, "records": [{"value": {}}]})
    assert post(proxy, topic, "avro", body).json()["error_code"] == 42205
    value = {"schema_id": schema_id, "data": {}}
    rejected, named, latest = reports(
        proxy,
        v3,
        {"value": value},
        {"value": value | {"subject": other}},
        {"value": {"subject": other, "data": {}}},
    )
    assert rejected["error_code"] == 42205
    assert named["value"] == latest["value"] == {"type": "AVRO", "schema_id": schema_id, "size": 6}
    register(f"{topic}-Sale", ORDER)
    assert post(proxy, topic, "avro", body).status_code == 200


def test_a_schema_id_may_belong_to_the_target_of_an_alias(proxy, topic, node, register):
    schema_id = register(f"{topic}-shared", ORDER)["id"]
    alias = {"alias": f"{topic}-shared"}
    proxy.http.put(f"{node['registry']}/config/{topic}-value", json=alias).raise_for_status()
    proxy.write(topic, {"value": {}}, form="avro", value_schema_id=schema_id)


def test_an_id_is_resolved_only_in_a_context_with_the_subject(
    proxy, topic, node, *, register, produce, cli
):
    def import_schema(name, schema_id, text):
        subject, registry = f":.{topic}:{name}", node["registry"]
        proxy.http.put(f"{registry}/mode/{subject}", json={"mode": "IMPORT"}).raise_for_status()
        body = {"schema": text, "id": schema_id}
        proxy.http.post(f"{registry}/subjects/{subject}/versions", json=body).raise_for_status()

    shared_id, unrelated_id = register(f"{topic}-other", '"int"')["id"], 0x01010101
    produce(*(b"\0" + schema_id.to_bytes(4) + b"\6abc" for schema_id in (shared_id, unrelated_id)))
    import_schema("unrelated", unrelated_id, '"long"')
    for _ in proxy.urls:
        assert fetch(proxy, topic, "avro", 1).json()["error_code"] == 40801
    # Every node knows this ID from the default context, and must notice its new meaning.
    import_schema(f"{topic}-value", shared_id, '"string"')
    for _ in proxy.urls:
        assert fetch(proxy, topic, "avro").json()[0]["value"] == "abc"
    decoded, raw = cli("consume", topic, "-n", "2", "--decode").stdout.splitlines()
    assert decoded == '"abc"'
    assert raw.endswith("\6abc")


def test_a_backtracking_pattern_fails_only_its_record(proxy, topic):
    records = [{"value": text} for text in ("a", "a" * 80 + "!", "aa")]
    schema = json.dumps({"pattern": "^(a|aa)+$"})
    offsets = proxy.write(topic, *records, form="jsonschema", value_schema=schema)["offsets"]
    assert [entry["offset"] for entry in offsets] == [0, None, 1]
    assert "CPU time" in offsets[1]["error"]


def test_a_large_request_keeps_its_order(proxy, topic):
    records = [{"value": number} for number in range(21_000)]
    records.insert(15_000, {"value": "x"})
    offsets = proxy.write(topic, *records, form="avro", value_schema='"int"')["offsets"]
    assert offsets.pop(15_000)["error_code"] == 50002
    assert [entry["offset"] for entry in offsets] == list(range(21_000))
    values = []
    while len(values) < len(offsets):
        values += [record["value"] for record in fetch(proxy, topic, "avro", len(values)).json()]
    assert values == list(range(21_000))


def test_the_console_does_not_resend_what_a_form_would_change(produce, console_shows):
    produce(b"a\rb", b"a\0b")
    for header in (("n", None), ("n", " x"), ("a:b", "x"), ("n", "x\ny: z")):
        produce(b"text", headers=[header])
    produce(b"\nplain\n", headers=[("n", ""), ("n", "a: b")])
    for offset in range(6):
        console_shows("/produce", "a form would change it", again=f"0-{offset}")
    console_shows("/produce", "\n\nplain\n</textarea>", again="0-6")


@pytest.mark.parametrize("limit", [2_000, 3_000_000])
def test_the_cli_produces_lines_up_to_the_topics_limit(make_topic, cli, limit):
    topic = make_topic(max_message_bytes=str(limit))
    lines = [*["small line"] * 1000, "x" * (limit - 200), "x" * (limit + 1), "not sent"]
    result = cli("produce", topic, lines="\n".join(lines))
    assert result.returncode == 3
    assert "1001 records produced" in result.stderr
    assert "line 1002: 1 record not delivered" in result.stderr
