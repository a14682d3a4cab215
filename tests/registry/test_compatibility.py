"""Which data can be read by which schema: the answers are the specifications', not ours.

Avro: "Schema Resolution" of its specification. Protobuf: "Updating A Message Type" of its language
guide, and Confluent's "Schema Evolution and Compatibility", whose rules for JSON Schema hold, too.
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

# A row for each written type: what may read it.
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
AROUND = {
    "alone": lambda kind: kind,
    "in an array": lambda kind: {"type": "array", "items": kind},
    "in a map": lambda kind: {"type": "map", "values": kind},
    "in a record": lambda kind: {
        "type": "record",
        "name": "R",
        "fields": [{"name": "f", "type": {"type": "array", "items": kind}}],
    },
}


@pytest.mark.parametrize("around", AROUND)
@pytest.mark.parametrize("written", PROMOTIONS)
@pytest.mark.parametrize("read", PROMOTIONS)
def test_avro_promotes_types(read, written, around):
    wrap = AROUND[around]
    can = read in PROMOTIONS[written].split()
    assert reads(AVRO, json.dumps(wrap(read)), json.dumps(wrap(written))) is can


def record(*fields, name="R", **more):
    return {"type": "record", "name": name, "fields": list(fields), **more}


def field(name, kind, **more):
    return {"name": name, "type": kind, **more}


def enum(*symbols, name="E", **more):
    return {"type": "enum", "name": name, "symbols": list(symbols), **more}


def fixed(size, name="F", **more):
    return {"type": "fixed", "name": name, "size": size, **more}


A, B = field("a", "int"), field("b", "string")
TREE = record(field("v", "int"), field("next", ["null", "R"]))
# What it is, the schema that wrote, the one that reads, whether it can.
AVRO_CASES = [
    ("a field less", record(A, B), record(A), True),
    ("a field more, with a default", record(A), record(A, field("b", "string", default="")), True),
    ("a field more, without one", record(A), record(A, B), False),
    ("null as default", record(A), record(A, field("b", ["null", "int"], default=None)), True),
    ("a union with null is no default", record(A), record(A, field("b", ["null", "int"])), False),
    ("fields in another order", record(A, B), record(B, A), True),
    ("a field renamed, with an alias", record(A), record(field("c", "int", aliases=["a"])), True),
    ("a field renamed, without one", record(A), record(field("c", "int")), False),
    ("an alias that names another", record(A), record(field("c", "int", aliases=["b"])), False),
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
    ("a logical type more", "long", {"type": "long", "logicalType": "timestamp-millis"}, True),
    ("a symbol more", enum("A"), enum("A", "B"), True),
    ("a symbol less", enum("A", "B"), enum("A"), False),
    ("a symbol less, with a default", enum("A", "B"), enum("A", default="A"), True),
    ("the writer's default does not count", enum("A", "B", default="A"), enum("A"), False),
    ("symbols in another order", enum("A", "B"), enum("B", "A"), True),
    ("an enum renamed", enum("A"), enum("A", name="X"), False),
    ("an enum renamed, with an alias", enum("A"), enum("A", name="X", aliases=["E"]), True),
    ("an enum as a string", enum("A"), "string", False),
    ("a string as an enum", "string", enum("A"), False),
    ("the same size", fixed(4), fixed(4), True),
    ("another size", fixed(4), fixed(8), False),
    ("a fixed renamed", fixed(4), fixed(4, name="X"), False),
    ("a fixed as bytes", fixed(4), "bytes", False),
    ("a branch more", ["int"], ["int", "string"], True),
    ("a branch less", ["int", "string"], ["int"], False),
    ("branches in another order", ["int", "string"], ["string", "int"], True),
    ("a type into a union that has it", "int", ["null", "int"], True),
    ("a type into a union that has a wider one", "int", ["null", "long"], True),
    ("a type into a union without it", "string", ["null", "int"], False),
    ("a union into one type that takes all", ["int", "long"], "double", True),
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
    ("a record that holds itself", TREE, TREE, True),
    (
        "a record that holds itself, narrower",
        TREE,
        record(field("v", "string"), field("next", ["null", "R"])),
        False,
    ),
    (
        "a record that holds itself, with a field more",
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
    ("written", "read", "can"), [c[1:] for c in AVRO_CASES], ids=[c[0] for c in AVRO_CASES]
)
def test_avro_resolves_schemas(written, read, can):
    assert reads(AVRO, json.dumps(read), json.dumps(written)) is can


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


@pytest.mark.parametrize("written", SCALARS)
@pytest.mark.parametrize("read", SCALARS)
def test_protobuf_types_are_alike_within_their_group(read, written):
    can = any({read, written} <= set(group.split()) for group in GROUPS)
    assert reads(PROTOBUF, message(f"{read} f = 1;"), message(f"{written} f = 1;")) is can


PROTOBUF_CASES = [
    ("a field more", message("int32 a = 1;"), message("int32 a = 1; int32 b = 2;"), True),
    ("a field less", message("int32 a = 1; int32 b = 2;"), message("int32 a = 1;"), True),
    ("a field renamed", message("int32 a = 1;"), message("int32 z = 1;"), True),
    (
        "a field renumbered to another type",
        message("int32 a = 1; string b = 2;"),
        message("string b = 1;"),
        False,
    ),
    ("a message more", message(""), message("") + "message N {}", True),
    ("a message less", message("") + "message N {}", message(""), False),
    (
        "a message moved behind another",
        proto("message M {} message N {}"),
        proto("message N {} message M {}"),
        True,
    ),
    ("another package", proto("message M {}"), proto("message M {}", "b"), False),
    ("an enum less", message("") + "enum X { Z = 0; }", message(""), True),
    (
        "a constant less",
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
        "a oneof added whole",
        message("int32 a = 1;"),
        message("int32 a = 1; oneof x { int32 b = 2; int32 c = 3; }"),
        True,
    ),
    ("a oneof removed whole", message("oneof x { int32 b = 2; int32 c = 3; }"), message(""), True),
    (
        "a field more in a oneof",
        message("oneof x { int32 a = 1; }"),
        message("oneof x { int32 a = 1; int32 b = 2; }"),
        True,
    ),
    (
        "a field less in a oneof",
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
        "a required field more",
        'syntax="proto2"; message M {}',
        'syntax="proto2"; message M { required int32 a = 1; }',
        False,
    ),
    (
        "a required field less",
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
    ("written", "read", "can"), [c[1:] for c in PROTOBUF_CASES], ids=[c[0] for c in PROTOBUF_CASES]
)
def test_protobuf_schemas_evolve(written, read, can):
    assert reads(PROTOBUF, read, written) is can


# -- JSON Schema --

INT, STR, NUM = {"type": "integer"}, {"type": "string"}, {"type": "number"}
CLOSED = {"additionalProperties": False}


def obj(properties=None, **more):
    return {"type": "object", "properties": properties or {}, **more}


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


@pytest.mark.parametrize(
    ("limit", "kind", "strict", "loose"), LIMITS, ids=[one[0] for one in LIMITS]
)
def test_limits_of_json_may_only_be_loosened(limit, kind, strict, loose):
    tight, wide, free = (
        json.dumps(limited(kind, **how)) for how in ({limit: strict}, {limit: loose}, {})
    )
    assert reads(JSON, wide, tight)
    assert reads(JSON, free, tight)
    assert not reads(JSON, tight, wide)
    assert not reads(JSON, tight, free)


JSON_CASES = [
    ("a wider type", INT, NUM, True),
    ("a narrower type", NUM, INT, False),
    ("another type", INT, STR, False),
    ("more types", STR, {"type": ["string", "null"]}, True),
    ("fewer types", {"type": ["string", "null"]}, STR, False),
    ("true takes everything", INT, True, True),
    ("an empty schema takes everything", obj({"a": INT}), {}, True),
    ("a pattern more", STR, limited("string", pattern="^a"), False),
    ("a pattern less", limited("string", pattern="^a"), STR, True),
    ("another pattern", limited("string", pattern="^a"), limited("string", pattern="^b"), False),
    ("a divisor", limited("integer", multipleOf=10), limited("integer", multipleOf=5), True),
    ("a multiple", limited("integer", multipleOf=5), limited("integer", multipleOf=10), False),
    ("multiples only", INT, limited("integer", multipleOf=5), False),
    ("different items only", limited("array"), limited("array", uniqueItems=True), False),
    ("equal items, too", limited("array", uniqueItems=True), limited("array"), True),
    ("more values", {"enum": ["a"]}, {"enum": ["a", "b"]}, True),
    ("fewer values", {"enum": ["a", "b"]}, {"enum": ["a"]}, False),
    ("values only", STR, {"type": "string", "enum": ["a"]}, False),
    ("one required less", obj({"a": INT}, required=["a"]), obj({"a": INT}), True),
    ("one required more", obj({"a": INT}), obj({"a": INT}, required=["a"]), False),
    (
        "one required more, with a default",
        obj({"a": INT}),
        obj({"a": {**INT, "default": 1}}, required=["a"]),
        True,
    ),
    ("a property more, closed", obj({}, **CLOSED), obj({"a": INT}, **CLOSED), True),
    ("a property more, open", obj({}), obj({"a": INT}), False),
    ("a free property more, open", obj({}), obj({"a": {}}), True),
    ("a property less, open", obj({"a": INT}), obj({}), True),
    ("a property less, closed", obj({"a": INT}, **CLOSED), obj({}, **CLOSED), False),
    (
        "a property more that was covered",
        obj({}, additionalProperties=INT),
        obj({"a": INT}, additionalProperties=INT),
        True,
    ),
    (
        "a property more that was not",
        obj({}, additionalProperties=STR),
        obj({"a": INT}, additionalProperties=STR),
        False,
    ),
    (
        "a property less that is covered",
        obj({"a": INT}, additionalProperties=INT),
        obj({}, additionalProperties=INT),
        True,
    ),
    (
        "a property less that is not",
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
    ("others limited", obj({}), obj({}, additionalProperties=INT), False),
    ("others freed", obj({}, additionalProperties=INT), obj({}), True),
    ("a dependency less", obj({}, dependencies={"a": ["b"]}), obj({}), True),
    ("a dependency more", obj({}), obj({}, dependencies={"a": ["b"]}), False),
    ("a branch more", {"oneOf": [INT]}, {"oneOf": [INT, STR]}, True),
    ("a branch less", {"oneOf": [INT, STR]}, {"oneOf": [INT]}, False),
    (
        "branches in another order",
        {"anyOf": [INT, STR, {"type": "null"}]},
        {"anyOf": [{"type": "null"}, INT, STR]},
        True,
    ),
    ("one of the branches from now on", {"anyOf": [INT, STR]}, INT, False),
    ("a branch from now on", INT, {"anyOf": [STR, INT]}, True),
    (
        "a condition less",
        {"allOf": [obj({"a": INT}), obj({"b": INT})]},
        {"allOf": [obj({"a": INT})]},
        True,
    ),
    (
        "a condition more",
        {"allOf": [obj({"a": INT})]},
        {"allOf": [obj({"a": INT}), obj({"b": INT}, required=["b"])]},
        False,
    ),
    ("less refused", {"not": {"enum": [1, 2]}}, {"not": {"enum": [1]}}, True),
    ("more refused", {"not": {"enum": [1]}}, {"not": {"enum": [1, 2]}}, False),
    (
        "words for people",
        {**INT, "title": "a", "description": "b", "default": 1, "$id": "x"},
        INT,
        True,
    ),
    ("items of another type", limited("array", items=INT), limited("array", items=STR), False),
    ("items of a wider type", limited("array", items=INT), limited("array", items=NUM), True),
    (
        "the same by a reference",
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
        "a schema that holds itself",
        {"$defs": {"n": obj({"v": INT, "next": {"$ref": "#/$defs/n"}})}, "$ref": "#/$defs/n"},
        {"$defs": {"n": obj({"v": NUM, "next": {"$ref": "#/$defs/n"}})}, "$ref": "#/$defs/n"},
        True,
    ),
]


@pytest.mark.parametrize(
    ("written", "read", "can"), [c[1:] for c in JSON_CASES], ids=[c[0] for c in JSON_CASES]
)
def test_json_schemas_evolve(written, read, can):
    assert reads(JSON, json.dumps(read), json.dumps(written)) is can


def test_the_lenient_policy_takes_new_properties():
    old, new = (parsed(JSON, json.dumps(one)) for one in (obj({}), obj({"a": INT})))
    assert not new.reads(old, lenient=True)
    other = parsed(JSON, json.dumps(obj({"a": STR})))
    assert other.reads(new, lenient=True), "another type stays another type"


def test_a_finding_names_the_field_and_the_way_out():
    (found,) = parsed(AVRO, json.dumps(record(A, B))).reads(parsed(AVRO, json.dumps(record(A))))
    assert found.text().startswith("{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'")
    assert "'b'" in found.description
    assert "default" in found.description
