"""Record files and tables, without a cluster."""

import io
import json
from decimal import Decimal
from uuid import UUID

import fastavro
import pytest
from hypothesis import given
from hypothesis import strategies as st

from headrace.codec.serde import Schema
from headrace.readers.textfile import InputError, read_lines
from headrace.records import jsonl
from headrace.records.cells import Cells, ColumnError, RowConverter
from headrace.records.csvfile import Table
from headrace.records.record import Record
from headrace.records.schemas import Serializer, schema_of
from headrace.registry.formats import AVRO, JSON, PROTOBUF, Source

from support.inputs.savedas import VARIANTS

PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 18, "scale": 2}
FIELDS = {
    "id": "long",
    "price": PRICE,
    "note": ["null", "string"],
    "paid": "boolean",
    "day": {"type": "int", "logicalType": "date"},
    "at": {"type": "long", "logicalType": "timestamp-micros"},
}
ORDER = {
    "type": "record",
    "name": "O",
    "fields": [{"name": n, "type": t} for n, t in FIELDS.items()],
}
PROTO = 'syntax = "proto3"; message Money { int64 cents = 1; } message Order { int64 id = 1; }'
SCHEMAS = {
    1: Schema(1, Source(AVRO, '["null", "long", "string"]')),
    2: Schema(2, Source(PROTOBUF, PROTO)),
    3: Schema(3, Source(JSON, '{"type": "object"}')),
}
PROTO_FIELDS = "int32 n = 1; bool b = 2; string s = 3;"
JSON_SCHEMA = {
    "properties": {
        "n": {"$ref": "#/definitions/n"},
        "b": {"oneOf": [{"type": "null"}, {"type": "boolean"}]},
    },
    "definitions": {"n": {"type": "integer"}},
}
GUID = b"\1" + bytes(16)


def find(_topic, _part, identifier):
    return SCHEMAS[2] if isinstance(identifier, UUID) else SCHEMAS.get(identifier)


def export(record):
    schemas = [schema_of(record, part, find) for part in ("key", "value")]
    return jsonl.to_line(jsonl.to_fields(record, schemas)).encode()


def parse(line, number=0):
    return jsonl.Parser("t", find, {}, lambda _: None).parse(line, number)


payloads = st.binary(max_size=6) | st.sampled_from(
    [b"\0", b"\2\2", b"\2\x82\0", b"\4\2x", b"\2\2\x08\x07", b"\0\x08\1\x78\1", b'{ "a":1.10}']
)
framed = st.builds(lambda i, data: b"\0\0\0\0" + bytes([i]) + data, st.integers(1, 4), payloads)
data = st.none() | framed | payloads | st.text().map(str.encode) | st.just(b'{"base64": "eA=="}')
headers = st.tuples(st.binary(max_size=3), data) | st.just((b"__value_schema_id", GUID + b"\2\2"))
records = st.builds(
    Record,
    st.just("t"),
    st.integers(0, 2**31 - 1),
    st.just(0),
    st.integers(-1, 2**63 - 1),
    data,
    data,
    st.lists(headers, max_size=3),
)


@pytest.mark.random
@given(records)
def test_decoded_export_is_imported_with_equal_bytes(record):
    line = export(record)
    assert line.count(b"\n") == 1
    assert parse(line) == record


@pytest.mark.parametrize(
    ("value", "headers", "edited"),
    [
        (b"\0\0\0\0\2\2\2\x08\x07", [], b"\0\0\0\0\2\2\2\x08\x08"),
        # With an unknown field, so that the line also has the stored bytes.
        (b"\0\0\0\0\2\2\2\x08\x07\x78\1", [], b"\0\0\0\0\2\2\2\x08\x08"),
        (b"\x08\x07", [(b"__value_schema_id", GUID + b"\2\2")], b"\x08\x08"),
    ],
)
def test_edited_value_is_serialized_like_the_original(value, headers, edited):
    fields = json.loads(export(Record("t", 0, 0, 1, None, value, headers)))
    assert fields["value"] == {"id": "7"}
    assert parse(json.dumps(fields | {"value": {"id": 8}}).encode()).value == edited
    assert parse(json.dumps(fields | {"value": None}).encode()).value is None


def test_saved_link_records_are_a_record_file():
    saved = {"fence": "f", "topic": "t", "partition": 1, "offset": 2, "timestamp": 3}
    saved |= {"key": "aw==", "value": None, "headers": [["h", "dg=="]]}
    with pytest.raises(ValueError, match="link replay"):
        parse(json.dumps(saved).encode())
    line = json.dumps(saved | {"timestamp_ms": 3, "encoding": "base64"}).encode()
    assert parse(line) == Record("t", 1, 0, 3, b"k", None, [(b"h", b"v")])


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        (b'{"key": "k"}', 'no "value"'),
        (b'{"value": 1, "haeders": []}', 'unknown field "haeders"'),
        (b'{"value": 1, "value": 2}', "duplicate"),
        (b'[{"value": 1}]', "jq -c"),
        (b"{", "jq -c"),
        (b'{"value": "\xe9"}', "--encoding"),
        (b'{"value": "\\ud800"}', "surrogate"),
        (b'{"value": {"base64": "?"}}', "base64"),
        (b'{"value": 1, "partition": 1.5}', "partition"),
        (b'{"value": 1, "headers": 5}', "headers"),
        (b'{"value": 1, "value_schema": {"id": 9}}', "schema 9 not found"),
        (b'{"value": "x", "masked": true}', "masked"),
        (b'{"cut": "truncated"}', "cut this export off"),
        (b"[" * 100_000, "nested"),
    ],
)
def test_invalid_line_names_its_cause(line, reason):
    with pytest.raises(ValueError, match=reason):
        parse(line)


def rows(file, content, separator=None):
    file.write_bytes(content)
    return [row for _, row in Table(file, (line for _, line in read_lines(file)), separator)]


@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("separator", ",;\t|")
@pytest.mark.parametrize(
    "title", ["", "Orders\n", "Orders of May\n\n", "Orders~~\n~~\n", "sep=~\n"]
)
def test_table_is_the_same_however_it_was_saved(tmp_path, variant, separator, title):
    text = f'{title}id~name~note\n0815~Müller~"a, b; c|d"\n2~"say ""hi"""~"two\nlines"\n~~\n'
    assert rows(tmp_path / "t.csv", VARIANTS[variant](text.replace("~", separator))) == [
        {"id": "0815", "name": "Müller", "note": "a, b; c|d"},
        {"id": "2", "name": 'say "hi"', "note": "two\nlines"},
    ]


@pytest.mark.parametrize("variant", VARIANTS)
def test_record_file_is_the_same_however_it_was_saved(tmp_path, variant):
    originals = [Record("t", 0, n, 5, "ü\u2028".encode(), b"a\r\nb\xff", []) for n in (1, 2, 3)]
    file = tmp_path / "records.jsonl"
    file.write_bytes(VARIANTS[variant](b"".join(map(export, originals)).decode()))
    assert [parse(line, number) for number, line in read_lines(file)] == originals


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"a,b\n1,2\n1,2,3\n", "row 3: has 3 cells"),
        (b'a;b\n"x\ny";2\nTotal\n', "row 3: has 1 cells"),
        (b"a,b\n1,M\xfcller\n", 'row 2, column "b": is not UTF-8'),
        (b'a,b\n1,"open\n2,3\n', "row 2: invalid CSV"),
        (b"a,a\n1,2\n", "twice"),
        (b"a,,b\n1,2,3\n", "without a name"),
        (b"", "is empty"),
        (b"price\n19,99\n5,50\n", "row 2: is either the header"),
        (b"name\nSmith, John\nDoe, Jane\n", "row 2: is either the header"),
        (b"path\na\nb|c\nd|e\n", "row 3: is either the header"),
        (b"name;price, EUR\nA;1,50\n", "row 1: can be split at ',' or ';'"),
        (b"a,b\n1,2\na,b\n3,4\n", "row 3: repeats the header"),
        (b'{"key": "a", "value": 1}\n{"key": "b", "value": 2}\n', "--input json"),
        (b"PK\x03\x04\x14\0", "workbook"),
    ],
)
def test_invalid_table_names_its_row(tmp_path, content, reason):
    with pytest.raises(InputError, match=reason):
        rows(tmp_path / "t.csv", content)


def test_spaces_after_separators_are_data_unless_the_header_has_them(tmp_path):
    file = tmp_path / "t.csv"
    assert rows(file, b'a, b, c\n1, x, " y, z"\n') == [{"a": "1", "b": "x", "c": " y, z"}]
    assert rows(file, b"a,b\n1, x\n") == [{"a": "1", "b": " x"}]


def test_delimiter_settles_the_layout_unless_it_is_a_typo(tmp_path):
    file = tmp_path / "t.csv"
    assert rows(file, b"price\n19,99\n", ";") == [{"price": "19,99"}]
    assert rows(file, b"Sales\nid,2026\n1,2\n", ",") == [{"id": "1", "2026": "2"}]
    with pytest.raises(InputError, match="is separated by ','"):
        rows(file, b"a,b\n1,2\n", ";")


@pytest.mark.parametrize(
    ("separator", "kind", "texts"),
    [
        ("\t", "number", ["1.500"]),
        ("|", "number", ["1.500"]),
        (",", "integer", ["2.000"]),
        (",", "number", ["19,99", "1.500"]),
        (",", "number", ["1.500", "1.234.567"]),
    ],
)
def test_a_point_that_may_group_thousands_is_not_guessed(separator, kind, texts):
    cells = Cells(separator)
    for text in texts[:-1]:
        cells.parse(text, kind)
    with pytest.raises(ValueError, match="ambiguous"):
        cells.parse(texts[-1], kind)


ROW = {"ID": "7", "price": "19.99", "note": "", "paid": "TRUE", "day": "2026-01-31"}
ROW |= {"at": "2026-01-31 14:00:00.000001"}


def convert(separator=",", mark=None, **changes):
    serializer = Serializer(Schema(1, Source(AVRO, json.dumps(ORDER))))
    data = RowConverter(list(ROW), serializer, Cells(separator, mark)).convert(ROW | changes)
    return fastavro.schemaless_reader(io.BytesIO(data[5:]), ORDER)


def test_cells_take_the_types_of_their_fields():
    order = convert()
    assert [order[name] for name in ("id", "price", "note", "paid")] == [
        7,
        Decimal("19.99"),
        None,
        True,
    ]
    assert (str(order["day"]), str(order["at"])) == (
        "2026-01-31",
        "2026-01-31 14:00:00.000001+00:00",
    )
    for text in ("1234.5", "1234,5", "1,234.50", "1.234,50", "1 234,5", " 1'234.5 "):
        assert convert(";", price=text)["price"] == Decimal("1234.5"), text
    assert convert(";", ",", price="1.500")["price"] == 1500
    assert convert(",", price="1.500")["price"] == Decimal("1.5")


@pytest.mark.parametrize(
    ("column", "text", "reason"),
    [
        ("price", "n/a", "expected a number"),
        ("price", "1.500", "ambiguous"),
        ("price", "1,2,3", "expected a number"),
        ("price", "0.001", "does not fit"),
        ("price", "", "missing"),
        ("ID", "1.23457E+11", "rounded"),
        ("ID", "1,5", "expected an integer"),
        ("paid", "maybe", "true or false"),
        ("day", "01/02/2026", "ambiguous"),
        ("day", "46053", "invalid time"),
        ("day", "2026-01-31 14:00", "more precise"),
    ],
)
def test_invalid_cell_names_its_column(column, text, reason):
    with pytest.raises(ColumnError, match=reason) as raised:
        convert(";", **{column: text})
    assert raised.value.column == column


@pytest.mark.parametrize(
    ("source", "payload"),
    [
        (
            Source(PROTOBUF, f'syntax = "proto3"; message M {{ {PROTO_FIELDS} }}'),
            b"\0\x08\1\x10\1\x1a\x0207",
        ),
        (Source(JSON, json.dumps(JSON_SCHEMA)), b'{"n":1,"b":true,"s":"07"}'),
    ],
)
def test_other_formats_type_their_columns(source, payload):
    converter = RowConverter(list("nbs"), Serializer(Schema(1, source)), Cells(","))
    assert converter.convert({"n": "1", "b": "yes", "s": "07"})[5:] == payload


@pytest.mark.parametrize(
    ("type_", "text", "payload"),
    [
        (PRICE, '"19.99"', b"\4\x07\xcf"),
        (PRICE, '"5"', b"\4\x01\xf4"),
        (PRICE, '"n/a"', None),
        (["null", PRICE], '"n/a"', None),
        (PRICE | {"type": "fixed", "name": "F", "size": 5}, '"19.99"', b"\0\0\0\x07\xcf"),
        ({"type": "bytes", "logicalType": "big-decimal"}, r'"\u0002a\u0000"', None),
        (
            {"type": "fixed", "name": "U", "size": 16, "logicalType": "uuid"},
            '"not yet assigned"',
            None,
        ),
    ],
)
def test_typed_text_is_never_read_as_the_bytes_of_a_logical_type(type_, text, payload):
    serializer = Serializer(Schema(1, Source(AVRO, json.dumps(type_))))
    if payload is None:
        with pytest.raises(ValueError, match="expected a"):
            serializer.encode(text)
    else:
        assert serializer.encode(text)[5:] == payload
