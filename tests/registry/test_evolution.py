"""Compatibility of large unions, imported types and less common JSON Schema keywords."""

from __future__ import annotations

import json

import pytest

from headrace.registry.formats import AVRO, JSON, PROTOBUF, Referenced, parse

STRING = {"type": "string"}
OPEN = {"type": "object", "properties": {"a": STRING}}
SEALED = {**OPEN, "unevaluatedProperties": False}
CONDITIONAL = {**OPEN, "if": {"required": ["a"]}, "then": {"maxProperties": 3}}
BYTES = {"connect.type": "bytes"}


def is_backward_compatible(kind, old, new):
    return not parse(kind, json.dumps(new)).reads(parse(kind, json.dumps(old)))


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (CONDITIONAL, {**CONDITIONAL, "then": {"maxProperties": 2}}, True),
        (OPEN, CONDITIONAL, False),
        (OPEN, {**OPEN, "patternProperties": {"^b": STRING}}, True),
        (OPEN, {**OPEN, "propertyNames": {"minLength": 1}}, True),
        (OPEN, {**OPEN, "required": ["undeclared"]}, True),
        (OPEN, SEALED, False),
        (SEALED, OPEN, True),
        (SEALED, {**SEALED, "properties": {"a": STRING, "b": STRING}}, True),
        (SEALED, {**SEALED, "properties": {"a": STRING, "b": {}}, "required": ["b"]}, False),
        (SEALED, {**SEALED, "properties": {}}, False),
        ({"allOf": [OPEN]}, {"allOf": [OPEN], "unevaluatedProperties": False}, False),
        ({"type": "array"}, {"type": "array", "unevaluatedItems": False}, False),
        ({**STRING, **BYTES}, {"type": "number", **BYTES}, True),
        (STRING, {"type": "number", **BYTES}, False),
        ({"allOf": [OPEN]}, {"allOf": [OPEN, OPEN]}, True),
        ({"anyOf": [OPEN]}, {"oneOf": [STRING, OPEN]}, True),
        ({"anyOf": [STRING, OPEN]}, {"oneOf": [STRING, OPEN]}, False),
    ],
)
def test_json_schema_keywords(old, new, expected):
    assert is_backward_compatible(JSON, old, new) is expected


@pytest.mark.parametrize("kind", [AVRO, JSON])
def test_large_union_is_compared_within_the_step_limit(kind):
    def union(numbers):
        if kind == JSON:
            return {"oneOf": [{"const": number} for number in numbers]}
        fields = [{"name": "id", "type": "long"}]
        return [{"type": "record", "name": f"E{number}", "fields": fields} for number in numbers]

    smaller, larger = union(range(1, 2_000)), union(range(2_000))
    assert is_backward_compatible(kind, smaller, larger)
    assert not is_backward_compatible(kind, larger, smaller)


def test_avro_union_branch_is_matched_by_alias():
    old = {"type": "fixed", "name": "a.Old", "size": 1}
    assert is_backward_compatible(AVRO, [old], [{**old, "name": "a.New", "aliases": ["Old"]}])


@pytest.mark.parametrize(("scalar", "expected"), [("int64", True), ("string", False)])
def test_protobuf_message_in_another_package_is_compared_by_its_fields(scalar, expected):
    def schema(package, scalar):
        imported = f"package {package}; message Item {{ optional {scalar} id = 1; }}"
        text = f'import "item.proto"; message M {{ optional {package}.Item item = 1; }}'
        return parse(PROTOBUF, text, [Referenced("item.proto", imported)])

    assert (not schema("v2", scalar).reads(schema("v1", "int32"))) is expected
