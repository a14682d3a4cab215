"""Exact JSON, JSON Schema validation, Protobuf conversion, and the limits of a batch."""

import asyncio
import json
import random

import pytest

from headrace.codec import exactjson
from headrace.codec.batch import SKIPPED, Call, Converter, Failure
from headrace.codec.jsonstream import Splitter
from headrace.codec.serde import Schema, Style
from headrace.registry.formats import JSON, PROTOBUF, Referenced, Source

ATOMS = (
    *("0", "-0", "1.10", "1E5", "1e400", "1e-400", "12345678901234567.89", "9" * 5000, "0.1"),
    *("null", "true", r'"\ud83c"', r'"\udf88 x"', '"🎈"', r'"}\"]\\"', r'"\n{"'),
)
DRAFT_2020 = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
PROTO = """syntax = "proto3";
import "google/protobuf/any.proto";
import "google/protobuf/wrappers.proto";
message M {
  string user_name = 1; int64 id = 2; float ratio = 3; bytes data = 4; repeated M children = 5;
  map<string, sint64> counts = 6; google.protobuf.Any any = 7; google.protobuf.Int64Value big = 8;
}
message Other { int32 n = 1; }"""
MESSAGE = Schema(1, Source(PROTOBUF, PROTO))


def document(rng, depth=3):
    if not depth or rng.random() < 0.2:
        return rng.choice(ATOMS)
    items = [document(rng, depth - 1) for _ in range(rng.randrange(4))]
    if rng.random() < 0.5:
        return f"[{','.join(items)}]"
    return "{" + ",".join(f"{rng.choice(ATOMS[-5:])}:{item}" for item in items) + "}"


def test_json_is_printed_as_it_was_parsed():
    for seed in range(500):
        text = document(random.Random(seed))
        assert exactjson.dumps(exactjson.loads(text.encode())) == text, seed


def test_a_stream_is_split_wherever_its_chunks_end():
    for seed in range(100):
        rng = random.Random(seed)
        texts = [document(rng, 2).encode() for _ in range(5)]
        stream, splitter, size = b" \r\n".join(texts), Splitter(), rng.choice([1, 2, 7, 10_000])
        chunks = (stream[start : start + size] for start in range(0, len(stream), size))
        values = [value for chunk in chunks for value in splitter.feed(chunk)]
        assert values + splitter.feed(b"", is_last=True) == texts, seed


@pytest.mark.parametrize("stream", [b"}", b'{"a":1\n{"b":2}', b'{"a":"x}\n', b"nonsense\n"])
def test_malformed_input_is_noticed_before_the_stream_ends(stream):
    with pytest.raises(json.JSONDecodeError):
        json.loads(Splitter().feed(stream)[0])


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        ({"items": [{"type": "integer"}]}, '[1.00,"x"]', "[1.00000000000000000001]"),
        ({**DRAFT_2020, "prefixItems": [{"type": "integer"}]}, "[1e400]", '["x"]'),
        ({"dependencies": {"a": ["b"]}}, '{"a":1,"b":1}', '{"a":1}'),
        ({"pattern": r"^\p{L}+$"}, '"größe"', r'"a\n"'),
        ({"pattern": r"^[+-\d]+$"}, '"+5-"', '","'),
        ({"pattern": r"^\[[^]]+\]$"}, '"[abc]"', '"[]]"'),
        ({"pattern": r"^\[[^]+\]$"}, r'"[\n]"', '"[]"'),
        ({"pattern": r"^\p{L}{2}/{d}$"}, '"ab/{d}"', '"ab"'),
        ({"pattern": "(?m)^a$"}, r'"a\nb"', '"ab"'),
        ({"pattern": r"^(?<d>\d)\k<d>$"}, '"33"', '"٣٣"'),
        (
            {"patternProperties": {r"^\p{Lu}": {}}, "additionalProperties": False},
            '{"Ä":1}',
            '{"ä":1}',
        ),
        ({"multipleOf": 0.01}, "19.99", "19.991"),
        ({"minimum": 0.1}, "0.10", "0.09999999999999999999999"),
        ({"enum": [0.1]}, "0.10", "0.10000000000000000001"),
        ({"properties": {"a": {"$ref": "cents.json"}}}, '{"a":0.070}', '{"a":0.071}'),
        ({"$id": "https://example.com/a.json#", "items": {"$ref": "cents.json"}}, "[1]", "[0.001]"),
        ({"$id": "https://example.com/a#b", "type": "array"}, "[]", "1"),
        ({"$id": "urn:a", "items": {"$id": "urn:a", "type": "integer"}}, "[1]", "[[]]"),
        ({"items": {"$id": "", "type": "integer"}}, "[1]", "[[]]"),
        ({"type": "array", "items": {"$ref": "#"}}, "[[]]", "[[1]]"),
        ({"properties": {"a": {"type": "string"}}}, r'{"a":"\ud83c"}', '{"a":1,"a":"x"}'),
    ],
)
def test_json_schema_validation(schema, valid, invalid):
    cents = Referenced("cents.json", json.dumps({**DRAFT_2020, "multipleOf": 0.01}))
    registered = Schema(1, Source(JSON, json.dumps(schema), (cents,)))
    assert registered.encode(valid)[5:] == valid.encode()
    with pytest.raises(ValueError, match=r"^\$|duplicate"):
        registered.encode(invalid)


@pytest.mark.parametrize(
    "schema", [{"pattern": "("}, {"$ref": "#"}, {"$ref": "gone.json"}, {"type": "text"}]
)
def test_an_unusable_json_schema_rejects_the_value(schema):
    with pytest.raises(ValueError, match=r"invalid|nested"):
        Schema(1, Source(JSON, json.dumps(schema))).encode('"x"')


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"userName":"a","ratio":0.10}', {"user_name": "a", "ratio": 0.1}),
        ('{"id":9007199254740993.0}', {"id": "9007199254740993"}),
        ('{"big":"9.007199254740993e15"}', {"big": "9007199254740993"}),
        ('{"counts":{"a":-1e18}}', {"counts": {"a": "-1000000000000000000"}}),
        ('{"any":{"@type":"x/Other","n":1}}', {"any": {"@type": "x/Other", "n": 1}}),
    ],
)
def test_protobuf_values_are_exact(text, expected):
    assert MESSAGE.decode(MESSAGE.encode(text)[5:], Style.CLI) == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"children":[{"userName":"a","user_name":"b"}]}', "duplicate"),
        (r'{"userName":"\ud83c"}', "surrogate"),
        (r'{"\ud83c":1}', "surrogate"),
        ('{"id":9007199254740993.5}', "integer"),
        ('{"ratio":"1e400"}', "range"),
        (f'{{"ratio":{10**40}}}', "too large"),
        ('{"data":"%%%%"}', "base64"),
        ("[]", "object"),
    ],
)
def test_protobuf_values_that_would_change_are_rejected(text, message):
    with pytest.raises(ValueError, match=message):
        MESSAGE.encode(text)


def test_message_indexes_select_the_protobuf_message():
    assert MESSAGE.decode(b"\2\2", Style.PROXY) == {"n": 0}
    with pytest.raises(ValueError, match="no message"):
        MESSAGE.decode(b"\2\4", Style.PROXY)


def test_only_the_call_that_exceeds_a_limit_fails():
    calls = [Call((size,), 1) for size in (1, 1 << 30, 2)]
    first, second, third = asyncio.run(Converter("t", inline_bytes=0).map(bytes, calls))
    assert (first, third) == (b"\0", b"\0\0")
    assert isinstance(second, Failure)
    assert "memory" in second.message


def test_calls_beyond_the_budget_are_skipped():
    calls = [Call(("x",), 1 << 20)] * 3
    results = asyncio.run(Converter("t", output_chars=2).map(str, calls))
    assert results == ["x", "x", SKIPPED]
