"""Parsing, validation and canonical printing of schemas."""

from __future__ import annotations

import gc
import json
import weakref

import pytest

from headrace.registry.content import Content, Reference
from headrace.registry.formats import (
    AVRO,
    JSON,
    PROTOBUF,
    InvalidSchemaError,
    Referenced,
    Source,
    parse,
)

# As Java's `Schema.toString` prints it.
USER = (
    '{"type":"record","name":"User","namespace":"a.b","doc":"x","fields":'
    '[{"name":"id","type":{"type":"long","logicalType":"timestamp-millis"},"default":0},'
    '{"name":"kind","type":["null",{"type":"enum","name":"Kind","symbols":["A","B"]}],'
    '"default":null},'
    '{"name":"next","type":["null","User"]}],"weight":1.0E10,"aliases":["Old","c.D"]}'
)
AS_WRITTEN = """\ufeff// a comment
{"weight": 1e10, "aliases": ["a.b.Old", "c.D"], "namespace": "a.b", "name": "User", "doc": "x",
 "fields": [
   {"default": 0, "type": {"logicalType": "timestamp-millis", "type": "long"}, "name": "id"},
   {"name": "kind", "order": "Ascending", "default": null,
    "type": ["null", {"name": "a.b.Kind", "type": "enum", "symbols": ["A", "B"]}]},
   {"name": "next", "type": ["null", {"type": "a.b.User"}]}],
 "type": "record"}"""


@pytest.mark.parametrize("text", [USER, AS_WRITTEN, AS_WRITTEN.replace("\n", "\r\n")])
def test_avro_text_matches_java(text):
    assert parse(AVRO, text, is_new=True).text == USER


def test_normalized_avro_has_its_properties_in_order():
    first = '{"type":"array","items":"int","z":1,"a":{"d":1,"c":2}}'
    second = '{"a":{"c":2,"d":1},"type":"array","z":1,"items":"int"}'
    assert parse(AVRO, first).text != parse(AVRO, second).text
    assert parse(AVRO, first).normalized().text == parse(AVRO, second).normalized().text


def test_references_can_be_inlined():
    user = Referenced("User", USER)
    order = parse(
        AVRO, '{"type":"record","name":"Order","fields":[{"name":"by","type":"a.b.User"}]}', [user]
    )
    assert '"type":"a.b.User"' in order.text
    resolved = order.formatted("resolved")
    assert json.loads(resolved)["fields"][0]["type"]["name"] == "User"
    assert parse(AVRO, resolved).text == resolved, "the result is self-contained"


PROTO = """\
syntax = "proto3";
package io.acme;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "io.acme.orders";

message Order {
  reserved 20 to 30;

  string id = 1 [
    deprecated = true,
    (confluent.field_meta) = { tags: "PII" }
  ];
  map<string, Line> lines = 2;
  optional int64 total = 3;
  google.protobuf.Timestamp at = 4;

  oneof paid {
    string card = 5;
    bool cash = 6;
  }

  message Line {
    int32 count = 1;
  }
}
"""


def test_protobuf_is_the_same_from_text_and_from_a_descriptor():
    written = PROTO.replace("\n\n", "\n // a comment\n").replace(" Line>", " .io.acme.Order.Line>")
    order = parse(PROTOBUF, written, is_new=True)
    assert order.text == PROTO
    # The Python and .NET clients register serialized descriptors.
    assert parse(PROTOBUF, order.formatted("serialized")).text == PROTO
    assert order.names()[0,] == "io.acme.Order"


def test_json_keeps_the_order_of_its_keys():
    assert parse(JSON, '{ "type" : "object",\n "a": 1.0 }').text == '{"type":"object","a":1.0}'
    first, second = (
        parse(JSON, text).normalized().text for text in ('{"a":1,"b":2}', '{"b":2,"a":1}')
    )
    assert first == second


def test_json_reference_resolves_by_name():
    address = Referenced("address.json", '{"type":"string"}')
    text = '{"$id":"http://acme.com/user.json","properties":{"home":{"$ref":"address.json"}}}'
    parse(JSON, text, [address], is_new=True)
    with pytest.raises(InvalidSchemaError, match="are not fetched"):
        parse(JSON, text, is_new=True)


def test_guid_matches_confluent():
    # From `printf '"string"' | md5sum`.
    assert Content.of(AVRO, '"string"').guid == "095d71cf-1255-6b9d-5e33-0ad575b3df5d"
    # The digest that Confluent's 7.5 client computes for this reference.
    with_reference = Content.of(AVRO, "", (Reference("User", "u-value", 3),))
    assert with_reference.digest.hex() == "fa343871bb12efdd3079c27bd10fb24d"
    plain = Content.of(AVRO, '"string"')
    variants = [
        Content.of(AVRO, '"string"', (Reference("a", "b", 1),)),
        Content.of(AVRO, '"string"', metadata={"properties": {"a": "b"}}),
        Content.of(AVRO, '"string"', rules={"domainRules": [{"name": "a", "type": "CEL"}]}),
    ]
    assert len({content.guid for content in (plain, *variants)}) == 4


@pytest.mark.parametrize(
    ("kind", "text", "message"),
    [
        (AVRO, "{", "not valid JSON"),
        (AVRO, '"nothing"', "Undefined name"),
        (AVRO, '{"type":"record","name":"A"}', "no list of fields"),
        (AVRO, '{"type":"record","name":"1","fields":[]}', "not a valid Avro name"),
        (AVRO, '{"type":"enum","name":"E","symbols":["A","A"]}', "Duplicate symbol"),
        (AVRO, '{"type":"enum","name":"E","symbols":["A"],"default":"B"}', "not a symbol"),
        (AVRO, '["int","int"]', "already in Union"),
        (
            AVRO,
            '{"type":"record","name":"A","fields":[{"name":"a","type":"int","default":"x"}]}',
            "Invalid default for field a",
        ),
        (AVRO, "[" * 10_000 + "]" * 10_000, "nested too deeply"),
        (AVRO, '{"type":"array","items":' * 300 + '"int"' + "}" * 300, "nested more than"),
        (JSON, '{"type":"strin"}', "strin"),
        (AVRO, '[{"type":"fixed","name":"F","size":1},"F"]', "already in Union"),
        (AVRO, '["int",["long"]]', "cannot contain other unions"),
        (AVRO, '{"type":"fixed","name":"F","size":"1"}', "non-negative integer"),
        (AVRO, '{"type":"enum","name":"E","symbols":[1]}', "list of strings"),
        (AVRO, '{"type":"int","x":"\\ud800"}', "unpaired surrogate"),
        (JSON, '{"$id":5}', "not of type 'string'"),
        (JSON, '{"items":{"$id":[]}}', "items"),
        (JSON, '{"$id":"http://["}', "malformed"),
        (JSON, "5", "an object or a boolean"),
        (JSON, '{"not":' * 10_000 + "{}" + "}" * 10_000, "nested too deeply"),
        (JSON, '{"not":' * 300 + "{}" + "}" * 300, "nested"),
        (PROTOBUF, 'syntax = "proto3"; message A { B b = 1; }', "'B' is not defined"),
        (PROTOBUF, 'import "no.proto";', "'no.proto' not found"),
        (PROTOBUF, "message A {" * 10_000 + "}" * 10_000, "nested more than"),
    ],
)
def test_invalid_schema_is_rejected_with_a_reason(kind, text, message):
    with pytest.raises(InvalidSchemaError, match=message):
        parse(kind, text, is_new=True)


def test_comparison_over_the_step_limit_is_rejected():
    def branches(kind):
        constants = ({"const": f"{kind}{index}"} for index in range(1_000))
        return parse(JSON, json.dumps({"anyOf": list(constants)}))

    with pytest.raises(InvalidSchemaError, match="too large to compare"):
        branches("a").reads(branches("b"))


def avro_record(*types, name="R", **extra):
    fields = [{"name": f"f{index}", "type": kind} for index, kind in enumerate(types)]
    return {"type": "record", "name": name, "fields": fields, **extra}


def test_avro_type_may_be_defined_again_only_identically():
    currency = {"type": "enum", "name": "Currency", "symbols": ["EUR"]}
    money = avro_record("long", ["null", currency], name="a.Money")
    twice = parse(AVRO, json.dumps(avro_record(money, money)), is_new=True)
    assert twice.text == parse(AVRO, json.dumps(avro_record(money, "a.Money"))).text
    for other in (("int", ["null", currency]), ("long", ["null", {**currency, "symbols": []}])):
        with pytest.raises(InvalidSchemaError, match="Can't redefine"):
            parse(AVRO, json.dumps(avro_record(money, avro_record(*other, name="a.Money"))))


@pytest.mark.parametrize("namespace", ["", "a", "b"])
def test_inlined_avro_reference_keeps_its_namespace(namespace):
    inner, name = avro_record(name="Inner", namespace=namespace), f"{namespace}.Inner".lstrip(".")
    references = [Referenced(name, json.dumps(inner))]
    outer = parse(AVRO, json.dumps(avro_record(name, name="a.Outer")), references)
    inlined = parse(AVRO, json.dumps(avro_record(inner, name="a.Outer")))
    assert outer.formatted("resolved") == inlined.text


@pytest.mark.parametrize(
    ("logical_type", "order"), [("uuid", "logicalType a z"), ("custom", "a logicalType z")]
)
def test_normalization_puts_only_known_logical_types_first(logical_type, order):
    text = json.dumps({"type": "string", "z": 1, "logicalType": logical_type, "a": 2})
    assert list(json.loads(parse(AVRO, text).normalized().text)) == ["type", *order.split()]


@pytest.mark.parametrize("opening", ["/* ", '\\"', "// /*"])
def test_unterminated_comments_and_strings_are_scanned_once(opening):
    with pytest.raises(InvalidSchemaError, match="not valid JSON"):
        parse(JSON, "/**/" + opening * 300_000)


@pytest.mark.parametrize("value", ["1.5", "inf", "-inf", "nan"])
@pytest.mark.parametrize("scalar", ["float", "double"])
@pytest.mark.parametrize(
    ("owner", "usage"),
    [
        ("File", "option %s;"),
        ("Message", "message M { option %s; }"),
        ("Field", "message M { int32 limit = 1 [%s]; int32 a = 2; }"),
        ("Oneof", "message M { oneof o { option %s; int32 x = 1; } }"),
        ("EnumValue", "enum E { Z = 0 [%s]; }"),
        ("Service", "service S { option %s; }"),
    ],
)
def test_protobuf_keeps_options_defined_in_the_same_file(owner, usage, scalar, value):
    header = 'syntax = "proto3"; package a; import "google/protobuf/descriptor.proto";'
    extension = f"extend google.protobuf.{owner}Options {{ {scalar} limit = 50000; }}"
    schema = parse(PROTOBUF, header + extension + usage % f"(.a.limit) = {value}")
    assert f"limit) = {value}" in schema.text
    assert parse(PROTOBUF, schema.text).text == schema.text
    assert parse(PROTOBUF, schema.formatted("serialized")).text == schema.text


def test_protobuf_variant_type_is_built_in():
    text = 'import "confluent/type/variant.proto"; message M { optional %s v = 1; }'
    assert "Variant v" in parse(PROTOBUF, text % "confluent.type.Variant").text


def test_parse_cache_is_bounded_by_size():
    sources = [Source(JSON, json.dumps({"title": letter * 800_000})) for letter in "abc"]
    parsed = [weakref.ref(source.parse()) for source in sources]
    gc.collect()
    assert parsed[0]() is None
    assert parsed[2]() is sources[2].parse()
