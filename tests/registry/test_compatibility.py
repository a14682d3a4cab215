"""Compatibility rules, with expected results taken from the specifications.

Avro: "Schema Resolution" in its specification. Protobuf: "Updating A Message Type" in its language
guide. Protobuf and JSON Schema: Confluent's "Schema Evolution and Compatibility".
"""

from __future__ import annotations

import json
from functools import cache

import pytest

from headrace.registry.formats import AVRO, JSON, PROTOBUF, Parsed, parse


@cache
def parsed(kind: str, text: str) -> Parsed:
    return parse(kind, text, is_new=True)


def reads(kind: str, new: str, old: str) -> bool:
    return not parsed(kind, new).reads(parsed(kind, old))


# -- Avro --

# The reader types that can read each writer type.
PROMOTIONS = {
    "null": "null",
    "boolean": "boolean",
    "int": "int long float double",
    "long": "long float double",
    "float": "float double",
    "double": "double",
    "bytes": "bytes string",
    "string": "string bytes",
}
CONTAINERS = {
    "alone": lambda kind: kind,
    "in an array": lambda kind: {"type": "array", "items": kind},
    "in a map": lambda kind: {"type": "map", "values": kind},
    "in a record": lambda kind: {
        "type": "record",
        "name": "R",
        "fields": [{"name": "f", "type": {"type": "array", "items": kind}}],
    },
}


@pytest.mark.parametrize("container", CONTAINERS)
@pytest.mark.parametrize("writer", PROMOTIONS)
@pytest.mark.parametrize("reader", PROMOTIONS)
def test_avro_promotes_types(reader, writer, container):
    wrap = CONTAINERS[container]
    compatible = reader in PROMOTIONS[writer].split()
    assert reads(AVRO, json.dumps(wrap(reader)), json.dumps(wrap(writer))) is compatible


def record(*fields, name="R", **extra):
    return {"type": "record", "name": name, "fields": list(fields), **extra}


def field(name, kind, **extra):
    return {"name": name, "type": kind, **extra}


def enum(*symbols, name="E", **extra):
    return {"type": "enum", "name": name, "symbols": list(symbols), **extra}


def fixed(size, name="F", **extra):
    return {"type": "fixed", "name": name, "size": size, **extra}


A, B = field("a", "int"), field("b", "string")
TREE = record(field("v", "int"), field("next", ["null", "R"]))
# Test ID, writer schema, reader schema, and whether they are compatible.
AVRO_CASES = [
    ("a field removed", record(A, B), record(A), True),
    ("a field added, with a default", record(A), record(A, field("b", "string", default="")), True),
    ("a field added, without one", record(A), record(A, B), False),
    ("null as default", record(A), record(A, field("b", ["null", "int"], default=None)), True),
    (
        "a union with null is not a default",
        record(A),
        record(A, field("b", ["null", "int"])),
        False,
    ),
    ("fields in another order", record(A, B), record(B, A), True),
    ("a field renamed, with an alias", record(A), record(field("c", "int", aliases=["a"])), True),
    ("a field renamed, without one", record(A), record(field("c", "int")), False),
    ("an alias for a different field", record(A), record(field("c", "int", aliases=["b"])), False),
    ("another type of field", record(A), record(field("a", "string")), False),
    ("a wider type of field", record(A), record(field("a", "long")), True),
    ("another name", record(A), record(A, name="S"), False),
    ("another name, with an alias", record(A), record(A, name="S", aliases=["R"]), True),
    ("another namespace", record(A, namespace="x"), record(A, namespace="y"), True),
    (
        "an alias has its type's namespace",
        record(A, namespace="x"),
        record(A, name="S", namespace="x", aliases=["R"]),
        True,
    ),
    (
        "an alias of another namespace",
        record(A, namespace="x"),
        record(A, name="S", namespace="y", aliases=["R"]),
        False,
    ),
    ("doc and order", record(A), record(field("a", "int", doc="x", order="ignore"), doc="y"), True),
    ("a logical type added", "long", {"type": "long", "logicalType": "timestamp-millis"}, True),
    ("a symbol added", enum("A"), enum("A", "B"), True),
    ("a symbol removed", enum("A", "B"), enum("A"), False),
    ("a symbol removed, with a default", enum("A", "B"), enum("A", default="A"), True),
    ("the writer's default is ignored", enum("A", "B", default="A"), enum("A"), False),
    ("symbols in another order", enum("A", "B"), enum("B", "A"), True),
    ("an enum renamed", enum("A"), enum("A", name="X"), False),
    ("an enum renamed, with an alias", enum("A"), enum("A", name="X", aliases=["E"]), True),
    ("an enum as a string", enum("A"), "string", False),
    ("a string as an enum", "string", enum("A"), False),
    ("the same size", fixed(4), fixed(4), True),
    ("another size", fixed(4), fixed(8), False),
    ("a fixed renamed", fixed(4), fixed(4, name="X"), False),
    ("a fixed as bytes", fixed(4), "bytes", False),
    ("a branch added", ["int"], ["int", "string"], True),
    ("a branch removed", ["int", "string"], ["int"], False),
    ("branches in another order", ["int", "string"], ["string", "int"], True),
    ("a type into a union that has it", "int", ["null", "int"], True),
    ("a type into a union that has a wider one", "int", ["null", "long"], True),
    ("a type into a union without it", "string", ["null", "int"], False),
    ("a union into one type that reads all branches", ["int", "long"], "double", True),
    ("a union into one of its types", ["null", "int"], "int", False),
    ("an empty union was never written", [], "int", True),
    (
        "an enum in a union in an array",
        {"type": "array", "items": ["null", enum("A", "B")]},
        {"type": "array", "items": ["null", enum("A")]},
        False,
    ),
    (
        "an enum with a default in a map",
        {"type": "map", "values": enum("A", "B")},
        {"type": "map", "values": enum("A", default="A")},
        True,
    ),
    ("a recursive record", TREE, TREE, True),
    (
        "a recursive record, narrower",
        TREE,
        record(field("v", "string"), field("next", ["null", "R"])),
        False,
    ),
    (
        "a recursive record, with a field added",
        TREE,
        record(*TREE["fields"], field("w", "int", default=0)),
        True,
    ),
    (
        "an array as a map",
        {"type": "array", "items": "int"},
        {"type": "map", "values": "int"},
        False,
    ),
    ("a record as a map", record(A), {"type": "map", "values": "int"}, False),
    (
        "a record in a union by its name",
        ["null", record(A)],
        ["null", record(A, field("n", "int", default=1))],
        True,
    ),
    ("a record in a union, renamed", ["null", record(A)], ["null", record(A, name="S")], False),
]


@pytest.mark.parametrize(
    ("writer", "reader", "compatible"), [c[1:] for c in AVRO_CASES], ids=[c[0] for c in AVRO_CASES]
)
def test_avro_resolves_schemas(writer, reader, compatible):
    assert reads(AVRO, json.dumps(reader), json.dumps(writer)) is compatible


# -- Protobuf --

GROUPS = [
    "int32 int64 uint32 uint64 bool Kind",
    "sint32 sint64",
    "string bytes",
    "fixed32 sfixed32",
    "fixed64 sfixed64",
    "float",
    "double",
    "Other",
]
SCALARS = " ".join(GROUPS).split()


def proto(body, package="a"):
    types = "enum Kind { NONE = 0; } message Other {}"
    return f'syntax = "proto3"; package {package}; {types} {body}'


def message(fields):
    return proto(f"message M {{ {fields} }}")


@pytest.mark.parametrize("writer", SCALARS)
@pytest.mark.parametrize("reader", SCALARS)
def test_protobuf_types_are_compatible_within_their_group(reader, writer):
    compatible = any({reader, writer} <= set(group.split()) for group in GROUPS)
    assert reads(PROTOBUF, message(f"{reader} f = 1;"), message(f"{writer} f = 1;")) is compatible


PROTOBUF_CASES = [
    ("a field added", message("int32 a = 1;"), message("int32 a = 1; int32 b = 2;"), True),
    ("a field removed", message("int32 a = 1; int32 b = 2;"), message("int32 a = 1;"), True),
    ("a field renamed", message("int32 a = 1;"), message("int32 z = 1;"), True),
    (
        "a field renumbered to another type",
        message("int32 a = 1; string b = 2;"),
        message("string b = 1;"),
        False,
    ),
    ("a message added", message(""), message("") + "message N {}", True),
    ("a message removed", message("") + "message N {}", message(""), False),
    (
        "a message moved after another",
        proto("message M {} message N {}"),
        proto("message N {} message M {}"),
        True,
    ),
    ("another package", proto("message M {}"), proto("message M {}", "b"), False),
    ("an enum removed", message("") + "enum X { Z = 0; }", message(""), True),
    (
        "a constant removed",
        message("") + "enum X { Z = 0; Y = 1; }",
        message("") + "enum X { Z = 0; }",
        True,
    ),
    ("a string repeated", message("string a = 1;"), message("repeated string a = 1;"), True),
    ("bytes no longer repeated", message("repeated bytes a = 1;"), message("bytes a = 1;"), True),
    ("a number repeated", message("int32 a = 1;"), message("repeated int32 a = 1;"), True),
    (
        "a number no longer repeated",
        message("repeated int32 a = 1;"),
        message("optional int32 a = 1;"),
        False,
    ),
    (
        "another message's type",
        proto("message N {} message M { N a = 1; }"),
        proto("message N {} message M { Other a = 1; }"),
        False,
    ),
    (
        "a message's field within a field",
        proto("message N { int32 x = 1; } message M { N a = 1; }"),
        proto("message N { string x = 1; } message M { N a = 1; }"),
        False,
    ),
    (
        "a map's value",
        message("map<string, int32> a = 1;"),
        message("map<string, string> a = 1;"),
        False,
    ),
    (
        "a map's wider value",
        message("map<string, int32> a = 1;"),
        message("map<string, int64> a = 1;"),
        True,
    ),
    (
        "an entire oneof added",
        message("int32 a = 1;"),
        message("int32 a = 1; oneof x { int32 b = 2; int32 c = 3; }"),
        True,
    ),
    (
        "an entire oneof removed",
        message("oneof x { int32 b = 2; int32 c = 3; }"),
        message(""),
        True,
    ),
    (
        "a field added to a oneof",
        message("oneof x { int32 a = 1; }"),
        message("oneof x { int32 a = 1; int32 b = 2; }"),
        True,
    ),
    (
        "a field removed from a oneof",
        message("oneof x { int32 a = 1; int32 b = 2; }"),
        message("oneof x { int32 a = 1; }"),
        False,
    ),
    (
        "a field moved out of a oneof",
        message("oneof x { int32 a = 1; int32 b = 2; }"),
        message("int32 b = 2; oneof x { int32 a = 1; }"),
        False,
    ),
    (
        "one field into a new oneof",
        message("int32 a = 1;"),
        message("oneof x { int32 a = 1; }"),
        True,
    ),
    (
        "two fields into a new oneof",
        message("int32 a = 1; int32 b = 2;"),
        message("oneof x { int32 a = 1; int32 b = 2; }"),
        False,
    ),
    (
        "a field into an old oneof",
        message("int32 a = 1; oneof x { int32 b = 2; }"),
        message("oneof x { int32 a = 1; int32 b = 2; }"),
        False,
    ),
    (
        "a required field added",
        'syntax="proto2"; message M {}',
        'syntax="proto2"; message M { required int32 a = 1; }',
        False,
    ),
    (
        "a required field removed",
        'syntax="proto2"; message M { required int32 a = 1; }',
        'syntax="proto2"; message M {}',
        False,
    ),
    (
        "comments, options, services",
        message("int32 a = 1;"),
        message("int32 a = 1 [deprecated = true]; /* x */") + "service S {}",
        True,
    ),
]


@pytest.mark.parametrize(
    ("writer", "reader", "compatible"),
    [c[1:] for c in PROTOBUF_CASES],
    ids=[c[0] for c in PROTOBUF_CASES],
)
def test_protobuf_schemas_evolve(writer, reader, compatible):
    assert reads(PROTOBUF, reader, writer) is compatible


# -- JSON Schema --

INT, STR, NUM = {"type": "integer"}, {"type": "string"}, {"type": "number"}
CLOSED = {"additionalProperties": False}


def obj(properties=None, **extra):
    return {"type": "object", "properties": properties or {}, **extra}


def limited(kind, **limits):
    return {"type": kind, **limits}


# A limit, its type, a strict value and a loose one.
LIMITS = [
    ("maxLength", "string", 5, 9),
    ("minLength", "string", 5, 2),
    ("maximum", "number", 5, 9),
    ("exclusiveMaximum", "number", 5, 9),
    ("minimum", "number", 5, 2),
    ("exclusiveMinimum", "number", 5, 2),
    ("maxItems", "array", 5, 9),
    ("minItems", "array", 5, 2),
    ("maxProperties", "object", 5, 9),
    ("minProperties", "object", 5, 2),
]


@pytest.mark.parametrize(("limit", "kind", "strict", "loose"), LIMITS, ids=[c[0] for c in LIMITS])
def test_json_bounds_can_only_be_loosened(limit, kind, strict, loose):
    tight, wide, unbounded = (
        json.dumps(limited(kind, **bounds)) for bounds in ({limit: strict}, {limit: loose}, {})
    )
    assert reads(JSON, wide, tight)
    assert reads(JSON, unbounded, tight)
    assert not reads(JSON, tight, wide)
    assert not reads(JSON, tight, unbounded)


JSON_CASES = [
    ("a wider type", INT, NUM, True),
    ("a narrower type", NUM, INT, False),
    ("another type", INT, STR, False),
    ("more types", STR, {"type": ["string", "null"]}, True),
    ("fewer types", {"type": ["string", "null"]}, STR, False),
    ("true accepts everything", INT, True, True),
    ("an empty schema accepts everything", obj({"a": INT}), {}, True),
    ("a pattern added", STR, limited("string", pattern="^a"), False),
    ("a pattern removed", limited("string", pattern="^a"), STR, True),
    ("another pattern", limited("string", pattern="^a"), limited("string", pattern="^b"), False),
    ("a divisor", limited("integer", multipleOf=10), limited("integer", multipleOf=5), True),
    ("a multiple", limited("integer", multipleOf=5), limited("integer", multipleOf=10), False),
    ("multipleOf added", INT, limited("integer", multipleOf=5), False),
    ("uniqueItems added", limited("array"), limited("array", uniqueItems=True), False),
    ("uniqueItems removed", limited("array", uniqueItems=True), limited("array"), True),
    ("more values", {"enum": ["a"]}, {"enum": ["a", "b"]}, True),
    ("fewer values", {"enum": ["a", "b"]}, {"enum": ["a"]}, False),
    ("enum added", STR, {"type": "string", "enum": ["a"]}, False),
    ("a required property removed", obj({"a": INT}, required=["a"]), obj({"a": INT}), True),
    ("a required property added", obj({"a": INT}), obj({"a": INT}, required=["a"]), False),
    (
        "a required property added, with a default",
        obj({"a": INT}),
        obj({"a": {**INT, "default": 1}}, required=["a"]),
        True,
    ),
    ("a property added, closed", obj({}, **CLOSED), obj({"a": INT}, **CLOSED), True),
    ("a property added, open", obj({}), obj({"a": INT}), False),
    ("an unconstrained property added, open", obj({}), obj({"a": {}}), True),
    ("a property removed, open", obj({"a": INT}), obj({}), True),
    ("a property removed, closed", obj({"a": INT}, **CLOSED), obj({}, **CLOSED), False),
    (
        "a property added that was covered",
        obj({}, additionalProperties=INT),
        obj({"a": INT}, additionalProperties=INT),
        True,
    ),
    (
        "a property added that was not covered",
        obj({}, additionalProperties=STR),
        obj({"a": INT}, additionalProperties=STR),
        False,
    ),
    (
        "a property removed that is covered",
        obj({"a": INT}, additionalProperties=INT),
        obj({}, additionalProperties=INT),
        True,
    ),
    (
        "a property removed that is not covered",
        obj({"a": INT}, additionalProperties=STR),
        obj({}, additionalProperties=STR),
        False,
    ),
    (
        "a property by a pattern",
        obj({}, patternProperties={"^a": INT}, **CLOSED),
        obj({"ab": INT}, patternProperties={"^a": INT}, **CLOSED),
        True,
    ),
    ("another type of a property", obj({"a": INT}), obj({"a": STR}), False),
    ("closed", obj({"a": INT}), obj({"a": INT}, **CLOSED), False),
    ("opened", obj({"a": INT}, **CLOSED), obj({"a": INT}), True),
    ("additionalProperties restricted", obj({}), obj({}, additionalProperties=INT), False),
    ("additionalProperties relaxed", obj({}, additionalProperties=INT), obj({}), True),
    ("a dependency removed", obj({}, dependencies={"a": ["b"]}), obj({}), True),
    ("a dependency added", obj({}), obj({}, dependencies={"a": ["b"]}), False),
    ("a branch added", {"oneOf": [INT]}, {"oneOf": [INT, STR]}, True),
    ("a branch removed", {"oneOf": [INT, STR]}, {"oneOf": [INT]}, False),
    (
        "branches in another order",
        {"anyOf": [INT, STR, {"type": "null"}]},
        {"anyOf": [{"type": "null"}, INT, STR]},
        True,
    ),
    ("anyOf reduced to one branch", {"anyOf": [INT, STR]}, INT, False),
    ("a type wrapped in anyOf", INT, {"anyOf": [STR, INT]}, True),
    (
        "a condition removed",
        {"allOf": [obj({"a": INT}), obj({"b": INT})]},
        {"allOf": [obj({"a": INT})]},
        True,
    ),
    (
        "a condition added",
        {"allOf": [obj({"a": INT})]},
        {"allOf": [obj({"a": INT}), obj({"b": INT}, required=["b"])]},
        False,
    ),
    ("negation narrowed", {"not": {"enum": [1, 2]}}, {"not": {"enum": [1]}}, True),
    ("negation widened", {"not": {"enum": [1]}}, {"not": {"enum": [1, 2]}}, False),
    (
        "annotations removed",
        {**INT, "title": "a", "description": "b", "default": 1, "$id": "x"},
        INT,
        True,
    ),
    ("items of another type", limited("array", items=INT), limited("array", items=STR), False),
    ("items of a wider type", limited("array", items=INT), limited("array", items=NUM), True),
    (
        "the same type through a different reference",
        {"$defs": {"n": INT}, "type": "array", "items": {"$ref": "#/$defs/n"}},
        {"definitions": {"m": INT}, "type": "array", "items": {"$ref": "#/definitions/m"}},
        True,
    ),
    (
        "another type behind the same reference",
        {"$defs": {"n": INT}, "type": "array", "items": {"$ref": "#/$defs/n"}},
        {"$defs": {"n": STR}, "type": "array", "items": {"$ref": "#/$defs/n"}},
        False,
    ),
    (
        "a recursive schema",
        {"$defs": {"n": obj({"v": INT, "next": {"$ref": "#/$defs/n"}})}, "$ref": "#/$defs/n"},
        {"$defs": {"n": obj({"v": NUM, "next": {"$ref": "#/$defs/n"}})}, "$ref": "#/$defs/n"},
        True,
    ),
]


@pytest.mark.parametrize(
    ("writer", "reader", "compatible"), [c[1:] for c in JSON_CASES], ids=[c[0] for c in JSON_CASES]
)
def test_json_schemas_evolve(writer, reader, compatible):
    assert reads(JSON, json.dumps(reader), json.dumps(writer)) is compatible


@pytest.mark.parametrize(
    "nest",
    [
        lambda schema: schema,
        lambda schema: {"allOf": [schema, {"minProperties": 1}]},
        lambda schema: {"oneOf": [{"type": "null"}, schema]},
        lambda schema: obj({"list": {"items": {"anyOf": [STR, {"allOf": [schema]}]}}}),
        lambda schema: {"oneOf": [STR, {"$ref": "#/definitions/a"}], "definitions": {"a": schema}},
    ],
)
def test_lenient_policy_allows_new_optional_properties(nest):
    schemas = obj({}), obj({"a": INT}), obj({"a": STR}), obj({"a": INT}) | {"required": ["a"]}
    old, optional, retyped, required = (parsed(JSON, json.dumps(nest(s))) for s in schemas)
    assert optional.reads(old)
    assert not optional.reads(old, lenient=True)
    assert retyped.reads(optional, lenient=True)
    assert required.reads(old, lenient=True)


def test_finding_names_the_field_and_the_fix():
    (finding,) = parsed(AVRO, json.dumps(record(A, B))).reads(parsed(AVRO, json.dumps(record(A))))
    assert finding.text().startswith(
        "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'"
    )
    assert "'b'" in finding.description
    assert "default" in finding.description
