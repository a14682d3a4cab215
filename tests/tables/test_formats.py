"""Each format's types, checked against another library's encoder and two readers."""

import io
import json
import math
from base64 import b64encode
from datetime import UTC, date, datetime, time
from decimal import Decimal
from uuid import UUID

import fastavro
import polars as pl
import pytest
from hypothesis import given
from hypothesis import strategies as st

from headrace.codec.serde import Schema, Style
from headrace.registry.formats import Source
from headrace_tables.formats import avro
from headrace_tables.formats.shape import DECODE_ERRORS

from support.doubles.memorynode import NOW_MS, change, connect_json, fields_of, struct

MOMENT = datetime(1969, 12, 31, 23, 59, 59, 999_999, UTC)
LOCAL = MOMENT.replace(tzinfo=None)
ID = UUID(int=7)


def record(name="R", **fields):
    return {
        "type": "record",
        "name": name,
        "fields": [{"name": n, "type": t} for n, t in fields.items()],
    }


def logical(kind, name, **parameters):
    return {"type": kind, "logicalType": name, **parameters}


def encode(schema, value) -> bytes:
    output = io.BytesIO()
    fastavro.schemaless_writer(output, schema, value)
    return output.getvalue()


def reasons(node) -> list[str]:
    return [row["kafka_error"] for row in node.rows("errors")]


# The type, a value, and what the table has if that differs.
AVRO = [
    ("boolean", True),
    ("int", -(2**31)),
    ("long", 2**63 - 1),
    ("long", -(2**63)),
    ("float", 0.5),
    ("double", -math.inf),
    ("string", "é😀\0" * 40),
    ("bytes", b"\0\xff"),
    ({"type": "fixed", "name": "F", "size": 2}, b"ab"),
    ({"type": "enum", "name": "E", "symbols": ["A", "B"]}, "B"),
    (logical("bytes", "decimal", precision=5, scale=2), Decimal("-999.99")),
    (logical("bytes", "decimal", precision=38, scale=1), Decimal("9" * 37 + ".9")),
    (logical("bytes", "decimal", precision=50, scale=0), Decimal("1" * 50), "1" * 50),
    (logical("string", "uuid"), ID, str(ID)),
    (logical("int", "date"), date(1, 1, 1)),
    (logical("int", "time-millis"), time(23, 59, 59, 999_000)),
    (logical("long", "timestamp-micros"), MOMENT),
    (logical("long", "local-timestamp-micros"), LOCAL),
    (logical("long", "timestamp-nanos"), 2**63 - 1),
    ({"type": "array", "items": ["null", "int"]}, [1, None]),
    ({"type": "map", "values": record("V", a="int")}, {"k": {"a": 1}}, [("k", {"a": 1})]),
    (record("Empty"), {}, "{}"),
    (
        record("Node", n="int", next=["null", "Node"]),
        {"n": 1, "next": {"n": 2, "next": None}},
        {"n": 1, "next": '{"n":2,"next":null}'},
    ),
]


def test_avro_types(make_node):
    node = make_node()
    fields = {f"c{number}": ["null", kind] for number, (kind, *_) in enumerate(AVRO)}
    schema = record(**fields, either=["int", "string", "null"])
    prefix = node.register("AVRO", schema)
    values = {name: case[1] for name, case in zip(fields, AVRO, strict=True)}
    node.produce(prefix + encode(schema, values | {"either": "x"}), b"k", headers=[("h", None)])
    node.produce(prefix + encode(schema, dict.fromkeys([*fields, "either"])))
    node.produce(None, b"k", time_ms=-1)
    node.copy()
    full, empty, tombstone = node.rows()
    expected = {name: case[-1] for name, case in zip(fields, AVRO, strict=True)}
    assert fields_of(full) == expected | {"either": {"int": None, "string": "x"}}
    assert full["kafka_ts"].timestamp() * 1000 == NOW_MS
    assert (full["kafka_key"], full["kafka_value"]) == (b"k", None)
    assert full["kafka_headers"] == [{"key": "h", "value": None}]
    # pyiceberg reads a null map of structs as an empty one.
    second = pl.scan_iceberg(node.table()).filter(kafka_offset=1).collect().to_dicts()[0]
    assert fields_of(second) == dict.fromkeys(fields_of(full))
    assert [row["kafka_tombstone"] for row in (full, empty, tombstone)] == [False, False, True]
    assert tombstone["kafka_ts"] is None


NESTED = record(
    a=["null", "long"],
    b={"type": "array", "items": "string"},
    c={"type": "map", "values": "bytes"},
    d="boolean",
    e="long",
    f="string",
    g="double",
)
NESTED_SHAPE = avro.shape_of("1", Source("AVRO", json.dumps(NESTED)).parse(), is_upsert=False)


@pytest.mark.random
@given(
    st.none() | st.integers(-(2**63), 2**63 - 1),
    st.lists(st.text()),
    st.dictionaries(st.text(), st.binary()),
    st.data(),
)
def test_avro_agrees_with_fastavro_and_rejects_every_truncation(a, b, c, data):
    flat = {"d": True, "e": a or 0, "f": "".join(b), "g": data.draw(st.floats(allow_nan=False))}
    payload = encode(NESTED, {"a": a, "b": b, "c": c} | flat)
    assert NESTED_SHAPE.read(payload) == (a, b, list(c.items()), *flat.values())
    for damaged in (payload[: data.draw(st.integers(0, len(payload) - 1))], payload + b"\0"):
        with pytest.raises(DECODE_ERRORS):
            NESTED_SHAPE.read(damaged)


PROTO = """syntax = "proto3";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
import "google/protobuf/struct.proto";
enum E { A = 0; B = 1; }
message Node { Node next = 1; int32 n = 2; }
message M {
  uint64 big = 1; uint32 small = 2; E e = 3; optional string s = 4; bytes b = 5;
  google.protobuf.Timestamp at = 6; google.protobuf.Int32Value wrapped = 7;
  map<int32, Node> nodes = 8; repeated double numbers = 9; google.protobuf.Struct free = 10;
  oneof choice { int32 x = 11; string y = 12; }
}"""


def test_protobuf_types(make_node):
    node = make_node()
    node.register("PROTOBUF", PROTO)

    def message(**fields):
        return Schema(1, Source("PROTOBUF", PROTO)).encode(json.dumps(fields), Style.CLI, (1,))

    first = {"big": 2**64 - 1, "small": 2**32 - 1, "e": "B", "s": "", "wrapped": 0, "x": 0}
    at, nodes = "1969-12-31T23:59:59.999999Z", {"1": {"next": {"n": 2}}}
    node.produce(message(**first, b="AP8=", at=at, nodes=nodes, numbers=[0.1], free={"a": [True]}))
    node.produce(message(e=5))
    inexact = [message(at="2000-01-01T00:00:00.000000001Z"), message() + b"\xf8\x01\x01"]
    for value in (*inexact, message() + b"\x22\x05a", message()[:5] + b"\x02\x08"):
        node.produce(value)
    node.copy()
    full, empty, *others = node.rows()
    assert fields_of(full) == first | {
        "b": b"\0\xff",
        "at": MOMENT,
        "nodes": [(1, {"next": '{"n":2}', "n": 0})],
        "numbers": [0.1],
        "free": '{"a":[true]}',
        "y": None,
    }
    assert [empty[name] for name in ("big", "e", "s", "at", "numbers")] == [0, "5", None, None, []]
    assert [row["kafka_value"] for row in (full, empty, *others)] == [None, None, *inexact]
    assert len(reasons(node)) == 2


def test_protobuf_messages_of_one_schema_are_told_apart(make_node):
    node = make_node()
    text = 'syntax = "proto3"; message A { int32 a = 1; bool b = 2; } message C { int32 c = 1; }'
    prefix = node.register("PROTOBUF", text)
    for indexes in (b"\0", b"\2\2", b"\0", b"\2\0", b"\2\2"):
        node.produce(prefix + indexes + b"\x08\x07")
    node.copy()
    first, second = (7, False, None), (None, None, 7)
    rows = [tuple(fields_of(row).values()) for row in node.rows()]
    assert rows == [first, second, first, first, second]


def test_json_schema_types(make_node):
    node = make_node()
    properties = {
        "n": {"type": "integer"},
        "x": {"oneOf": [{"type": "null"}, {"type": "number"}]},
        "at": {"type": "string", "format": "date-time"},
        "tags": {"type": "array", "items": {"type": ["string", "null"]}},
        "counts": {"type": "object", "additionalProperties": {"type": "integer"}},
        "point": {"$ref": "#/definitions/point"},
        "any": {},
        "parent": {"$ref": "#"},
    }
    definitions = {"point": {"type": "object", "properties": {"y": {"type": "boolean"}}}}
    prefix = node.register("JSON", {"properties": properties, "definitions": definitions})
    node.produce(
        prefix + b'{"n":3.0,"x":0.10,"at":"1970-01-01T00:59:59.999999+01:00","tags":["a",null],'
        b'"counts":{"a":1},"point":{"y":true},"any":[1.10,1e400],"parent":{"n":1}}'
    )
    inexact = [
        b'{"x":9007199254740993}',
        b'{"point":{"z":1}}',
        b'{"at":"2000-01-01T00:00:00.0000001Z"}',
    ]
    for value in inexact:
        node.produce(prefix + value)
    node.copy()
    full, *others = node.rows()
    assert fields_of(full) == {
        "n": 3,
        "x": 0.1,
        "at": MOMENT,
        "tags": ["a", None],
        "counts": [("a", 1)],
        "point": {"y": True},
        "any": "[1.10,1e400]",
        "parent": '{"n":1}',
    }
    assert [row["kafka_value"] for row in (full, *others)] == [None, *(prefix + v for v in inexact)]


def test_connect_types(make_node):
    def named(kind, name, **parameters):
        return {"type": kind, "name": name, "parameters": parameters}

    money = named("bytes", "org.apache.kafka.connect.data.Decimal", scale="2")
    variable = struct({"scale": "int32", "value": "bytes"})
    cases = [
        ("int16", -5, -5),
        ("float", 0.1, 0.10000000149011612),
        ("double", "Infinity", math.inf),
        ("bytes", "AP8=", b"\0\xff"),
        ({"type": "string", "default": "d"}, None, None),
        (money, b64encode(b"\xff\x38").decode(), Decimal("-2.00")),
        (money, 1.5, Decimal("1.50")),
        (
            variable | {"name": "io.debezium.data.VariableScaleDecimal"},
            {"scale": 30, "value": "AQ=="},
            f"0.{1:030}",
        ),
        (named("int32", "io.debezium.time.Date"), -1, date(1969, 12, 31)),
        (named("int64", "io.debezium.time.MicroTimestamp"), -1, LOCAL),
        (named("string", "io.debezium.time.ZonedTimestamp"), "1969-12-31T23:59:59.999999Z", MOMENT),
        ({"type": "array", "items": struct({"a": "int8"})}, [{"a": 1}, None], [{"a": 1}, None]),
        (
            {"type": "map", "keys": {"type": "int8"}, "values": {"type": "int8"}},
            [[1, 2]],
            "[[1,2]]",
        ),
    ]
    names = [f"c{number}" for number in range(len(cases))]
    fields, payload, expected = (
        dict(zip(names, part, strict=True)) for part in zip(*cases, strict=True)
    )
    node, value = make_node(), connect_json(fields, payload)
    # The second is not laid out as the converter does it.
    for text in (value, json.dumps(json.loads(value), sort_keys=True).encode(), value):
        node.produce(text)
    node.copy()
    assert [(fields_of(row), row["kafka_value"]) for row in node.rows()] == [(expected, None)] * 3


BAD_JSON = {
    b'{"n":1.5}': "n: expected an integer",
    b'{"n":2147483648}': "does not fit its column",
    b'{"n":"1"}': "n: expected an integer",
    b'{"n":true}': "n: expected an integer",
    b'{"n":1,"n":2}': "duplicate field",
    b'{"d":1.234}': "does not fit decimal(5,2)",
    b'{"d":"1e999999999"}': "does not fit decimal(5,2)",
    b'{"f":1e60}': "f: ",
    b'{"s":"\\ud800"}': "does not fit its column",
    b'{"s":"\xff"}': "invalid JSON",
    b'{"at":"2000-01-01T00:00:00"}': "with a time zone",
    b'{"n":1} {"n":2}': "invalid JSON",
    b"[" * 100_000: "recursion",
    b"[]": "expected an object",
    b"": "invalid JSON",
    b"\0\0\0\0\x09{}": "schema 9 is not in the registry",
}


def test_each_undecodable_record_goes_to_the_error_table_with_its_bytes(make_node):
    columns = {"n": "int", "d": "decimal(5,2)", "f": "float", "s": "string", "at": "timestamptz"}
    node = make_node(columns=columns)
    for number, value in enumerate(BAD_JSON):
        node.produce(b'{"n":%d,"d":"1.5"}' % number)
        node.produce(value, b"key", headers=[("h", b"1")])
    node.produce(b"{}", time_ms=2**63 - 1)
    node.copy()
    assert [(r["n"], r["d"]) for r in node.rows()] == [(n, 1.5) for n in range(len(BAD_JSON))]
    *errors, late = node.rows("errors")
    for number, (row, (value, reason)) in enumerate(zip(errors, BAD_JSON.items(), strict=True)):
        assert (row["kafka_offset"], row["kafka_key"]) == (2 * number + 1, b"key")
        assert (row["kafka_value"], row["kafka_headers"]) == (value, [{"key": "h", "value": b"1"}])
        assert reason in row["kafka_error"]
    assert late["kafka_timestamp_ms"] == 2**63 - 1


def test_hostile_schemas_do_not_stall_the_table(make_node):
    node, doubling = make_node(), record("T0", a="int")
    for level in range(1, 25):
        doubling = record(f"T{level}", a=doubling, b=f"T{level - 1}")
    node.produce(node.register("AVRO", doubling) + b"\0")
    nulls = node.register("AVRO", {"type": "array", "items": "null"})
    node.produce(nulls + b"\xfe\xff\xff\xff\x0f\0")
    node.produce(connect_json({"a": {"type": "array"}}, {}))
    node.produce(connect_json({"a.b": "int8", "a": struct({"b": "int8"})}, {}))
    node.produce(connect_json({"": "int8"}, {}))
    node.produce(b'{"schema":{"type":"struct","fields":[{"type":"int8","field":1}]},"payload":{}}')
    node.produce(
        connect_json({"d": {"type": "int32", "name": "io.debezium.time.Date"}}, {"d": 2**40})
    )
    node.produce(b"plain text")
    node.produce(connect_json({"n": "int8"}, {"n": 1}))
    node.copy()
    assert [fields_of(row) for row in node.rows()] == [{"n": 1}]
    assert len(reasons(node)) == 8


def test_dates_that_python_cannot_represent_are_stored(make_node):
    node = make_node()
    kind = {"type": "int64", "name": "io.debezium.time.MicroTimestamp"}
    node.produce(connect_json({"at": kind}, {"at": 2**63 - 1}))
    node.copy()
    assert node.table().scan().to_arrow()["at"].cast("int64").to_pylist() == [2**63 - 1]


def test_raw_values(make_node):
    node = make_node(raw=True)
    for value in (b"\0\0\0\0\1", b"", None):
        node.produce(value)
    node.copy()
    stored = [(row["kafka_value"], row["kafka_tombstone"]) for row in node.rows()]
    assert stored == [(b"\0\0\0\0\1", False), (b"", False), (None, True)]


@pytest.mark.parametrize("records_per_commit", [1, 100])
def test_schema_changes(make_node, records_per_commit):
    node = make_node()
    node.fetch_records = records_per_commit

    def items(**fields):
        return {"type": "array", "items": struct(fields)}

    versions = [
        ({"id": "int32", "price": "float", "old": "string"}, {"id": 1, "price": 0.5, "old": "x"}),
        ({"id": "int64", "price": "double", "new": "boolean"}, {"id": 2**40, "price": 0.1}),
        (
            {"id": "int32", "price": "string", "l": items(a="int32")},
            {"id": 3, "price": "free", "l": [{"a": 1}]},
        ),
        ({"ID": "int32", "l": items(b="string", a="int64")}, {"ID": 4, "l": [{"a": 2, "b": "y"}]}),
        ({"kafka_offset": "string", "a b": "int8"}, {"kafka_offset": "mine", "a b": 5}),
    ]
    for version in versions:
        node.produce(connect_json(*version))
    node.copy()
    own = ("kafka_offset__value",)
    # pyiceberg reads a null list of structs as an empty one.
    stored = pl.scan_iceberg(node.table()).collect().sort("kafka_offset").to_dicts()
    rows = [fields_of(row) | {name: row[name] for name in own} for row in stored]
    assert len(node.rows()) == len(rows)
    assert [{name: v for name, v in row.items() if v is not None} for row in rows] == [
        {"id": 1, "price": 0.5, "old": "x"},
        {"id": 2**40, "price": 0.1},
        {"id": 3, "price__string": "free", "l": [{"a": 1, "b": None}]},
        {"ID__int": 4, "l": [{"a": 2, "b": "y"}]},
        {"kafka_offset__value": "mine", "a b": 5},
    ]
    assert "new" in rows[0]
    assert node.table().scan(row_filter="id == 1").to_arrow().num_rows == 1


def test_an_append_table_keeps_debeziums_envelope(make_node):
    node = make_node()
    node.produce(change({"id": "int32"}, "d", before={"id": 1}))
    node.copy()
    (row,) = node.rows()
    assert fields_of(row) == {"before": {"id": 1}, "after": None, "source": {"db": None}, "op": "d"}
