"""Avro conversion, checked against fastavro, which Confluent's Python serializer uses."""

import io
import json
import random
import struct
import uuid
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import fastavro
import pytest

from headrace.codec import exactjson, wire
from headrace.codec.serde import Schema, Style
from headrace.registry.formats import AVRO, Referenced, Source

PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}
BIG_DECIMAL = {"type": "bytes", "logicalType": "big-decimal"}
EPOCH = datetime.fromtimestamp(0, UTC)


def record(name, **fields):
    fields = [{"name": field, "type": type_} for field, type_ in fields.items()]
    return {"type": "record", "name": name, "fields": fields}


EVENTS = [record("acme.Created", id="int"), record("acme.Deleted", id="int")]


def encode(schema, text, references=()):
    return Schema(1, Source(AVRO, json.dumps(schema), references)).encode(text)[5:]


def decode(schema, payload, style=Style.CLI):
    return exactjson.dumps(Schema(1, Source(AVRO, json.dumps(schema))).decode(payload, style))


def logical_case(rng, name):
    """Return a union tag, a schema, a value for fastavro, and the same value as JSON."""
    precision = rng.randint(1, 38)
    scale = rng.randint(0, precision)
    amount = Decimal(f"{rng.randint(1 - 10**precision, 10**precision - 1)}e-{scale}")
    number = exactjson.loads(f"{amount:f}")
    decimal = {"logicalType": "decimal", "precision": precision, "scale": scale}
    identifier = uuid.UUID(int=rng.getrandbits(128))
    count = rng.randrange(1_000_000)
    millis, micros = EPOCH + timedelta(milliseconds=count), EPOCH + timedelta(microseconds=count)
    simple = [
        ("string", "uuid", identifier, str(identifier)),
        ("int", "date", (EPOCH + timedelta(count)).date(), count),
        ("int", "time-millis", millis.time(), count),
        ("long", "time-micros", micros.time(), count),
        ("long", "timestamp-millis", millis, count),
        ("long", "timestamp-micros", micros, count),
        ("long", "local-timestamp-millis", millis.replace(tzinfo=None), count),
        ("long", "local-timestamp-micros", micros.replace(tzinfo=None), count),
        ("long", "timestamp-nanos", count, count),
    ]
    kind, logical, native, value = rng.choice(simple)
    return rng.choice(
        [
            ("bytes", {"type": "bytes", **decimal}, amount, number),
            (name, {"type": "fixed", "name": name, "size": 16, **decimal}, amount, number),
            (kind, {"type": kind, "logicalType": logical}, native, value),
        ]
    )


def scalar_case(rng, name):
    data = rng.randbytes(12)
    values = {
        "null": None,
        "boolean": rng.random() < 0.5,
        "int": rng.choice([0, -1, 64, -(2**31), 2**31 - 1]),
        "long": rng.choice([5, -(2**63), 2**63 - 1, rng.getrandbits(60)]),
        "float": round(rng.random(), 4),
        "double": rng.random() * 10.0 ** rng.randint(-300, 300),
        "string": rng.choice(["", "B", "größe 🎈", '"\n\0', "NaN"]),
    }
    duration = {"type": "fixed", "name": name, "size": 12, "logicalType": "duration"}
    return rng.choice(
        [
            *((kind, kind, value, value) for kind, value in values.items()),
            ("bytes", "bytes", data, data.decode("latin-1")),
            (name, duration, data, data.decode("latin-1")),
            (name, {"type": "enum", "name": name, "symbols": ["A", "B"]}, "B", "B"),
        ]
    )


def case(rng, depth):
    name = f"n{rng.randrange(2)}.T{rng.getrandbits(40)}"
    kind = rng.choice(["array", "map", "record", "union", "union", "leaf"]) if depth else "leaf"
    if kind == "leaf":
        return rng.choice([logical_case, scalar_case])(rng, name)
    if kind == "union":
        branches = [case(rng, rng.randrange(depth)) for _ in range(5)] + [case(rng, 0)]
        branches = list({each[0]: each for each in branches if each[0] != "union"}.values())
        tag, _, native, value = rng.choice(branches)
        value = None if tag == "null" else {tag: value}
        return kind, [each[1] for each in branches], (tag, native), value
    _, schema, native, value = case(rng, depth - 1)
    count = rng.randrange(3)
    if kind == "array":
        return kind, {"type": kind, "items": schema}, [native] * count, [value] * count
    if kind == "map":
        keys = ["string", "ü"][:count]
        return (
            kind,
            {"type": kind, "values": schema},
            *(dict.fromkeys(keys, x) for x in (native, value)),
        )
    return name, record(name, a=schema, b="int"), {"a": native, "b": 1}, {"a": value, "b": 1}


def test_random_data_is_encoded_as_by_fastavro_and_survives_every_style():
    for seed in range(1500):
        _, schema, native, value = case(random.Random(seed), 3)
        stream = io.BytesIO()
        fastavro.schemaless_writer(stream, schema, native)
        payload, text = stream.getvalue(), exactjson.dumps(value)
        assert decode(schema, payload, Style.CONSOLE) == text, seed
        for style in Style:
            assert encode(schema, decode(schema, payload, style)) == payload, (seed, style)


@pytest.mark.parametrize(
    ("schema", "text", "payload"),
    [
        (EVENTS, '{"acme.Created":{"id":1}}', b"\0\2"),
        (EVENTS, '{"acme.Deleted":{"id":1}}', b"\2\2"),
        (["int", "long"], "5", b"\0\n"),
        (["int", "long"], '{"long":5}', b"\2\n"),
        (["long", "boolean"], "true", b"\2\1"),
        (["double", "long"], "9007199254740993", b"\2" + wire.varint(2**53 + 1)),
        (["float", "double"], "0.1", b"\2" + struct.pack("<d", 0.1)),
        (["bytes", "string"], '"ü"', b"\2\4\xc3\xbc"),
        (record("N", next=["null", "N"]), '{"next":{"next":null}}', b"\2\0"),
        ("double", '"-Infinity"', struct.pack("<d", float("-inf"))),
        (["null", PRICE], "1234567.98", b"\2\x08\x07[\xcd\x1e"),
        (PRICE, "-1.28", b"\2\x80"),
        (PRICE, "0.00", b"\2\0"),
        (BIG_DECIMAL, "1.20", b"\6\2\x78\4"),
        (
            {"type": "fixed", "name": "U", "size": 16, "logicalType": "uuid"},
            f'"{uuid.UUID(int=1)}"',
            (1).to_bytes(16),
        ),
    ],
)
def test_known_encodings(schema, text, payload):
    assert encode(schema, text) == payload
    assert decode(schema, payload) == text


@pytest.mark.parametrize(
    "text", ['"1234567.98"', "1234567.980", "123456798e-2", r'"\u0007[Í\u001e"']
)
def test_spellings_of_a_decimal(text):
    assert decode(PRICE, encode(PRICE, text)) == "1234567.98"


@pytest.mark.parametrize("digits", ["5", "12", "123", "9.99", "-1e5"])
def test_decimal_bytes_that_look_like_a_number_round_trip_unchanged(digits):
    text, data = json.dumps(digits), digits.encode()
    fixed = {**PRICE, "type": "fixed", "name": "F", "size": len(data)}
    for schema, payload in ((PRICE, wire.sized(data)), (fixed, data)):
        assert decode(schema, payload, Style.PROXY) == text
        assert encode(schema, text) == payload


def test_big_decimal_string_is_a_number_only_if_it_is_invalid_as_bytes():
    # "2" is the length 25, and the last character is the scale.
    payload = wire.sized(b"2" * 27)
    assert encode(BIG_DECIMAL, decode(BIG_DECIMAL, payload, Style.PROXY)) == payload
    assert encode(BIG_DECIMAL, '"1.20"') == encode(BIG_DECIMAL, "1.20")


@pytest.mark.parametrize(
    ("schema", "text", "message"),
    [
        (EVENTS, '{"id":1}', "matches both"),
        (["int", "long"], '{"int":2147483648}', "range"),
        (EVENTS[0], '{"id":1,"id":2}', "duplicate"),
        (EVENTS[0], '{"id":1,"di":2}', "no field"),
        (EVENTS[0], "{}", "missing"),
        ("long", "true", "expected long"),
        ("long", "1.00000000000000000001", "expected long"),
        ("long", "1e999999999", "range"),
        ("float", "1e39", "range"),
        ("double", "1e400", "range"),
        ("string", r'"\ud83c"', "surrogate"),
        ({"type": "map", "values": "int"}, r'{"\ud83c":1}', "surrogate"),
        ({"type": "string", "logicalType": "uuid"}, '"x"', "UUID"),
        ({"type": "int", "logicalType": "time-millis"}, "86400000", "range"),
        (PRICE, "0.001", "does not fit"),
        (PRICE, "100000000", "does not fit"),
        (PRICE, "1e999999999", "does not fit"),
        (PRICE, "NaN", "does not fit"),
        (PRICE, '"twelve euros"', "not a valid"),
    ],
)
def test_values_that_would_change_are_rejected(schema, text, message):
    with pytest.raises(ValueError, match=message):
        encode(schema, text)


def test_defaults_take_the_first_branch_and_references_are_resolved():
    schema = record("my-app.R", size=["long", "int"], price=PRICE, event=["null", "acme.Created"])
    schema["fields"][0]["default"], schema["fields"][1]["default"] = 5, "100"
    references = (Referenced("acme.Created", json.dumps(EVENTS[0])),)
    assert encode(schema, "{}", references) == b"\0\n\x06100\0"


@pytest.mark.parametrize(
    ("schema", "payload"),
    [
        ({"type": "array", "items": "null"}, wire.varint(2**60)),
        ("string", wire.varint(2**60)),
        ("bytes", wire.varint(-1)),
        ("long", b"\xff" * 11),
        (["int", "null"], wire.varint(-1)),
        (record("N", next="N"), b""),
    ],
)
def test_malformed_payloads_are_rejected(schema, payload):
    with pytest.raises(ValueError, match=r"does not match|nested"):
        decode(schema, payload)
