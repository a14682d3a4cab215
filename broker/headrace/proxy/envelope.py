"""Parsing of produce request bodies and rendering of fetched records."""

from __future__ import annotations

import binascii
import marshal
import time
from base64 import b64decode, b64encode
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, NamedTuple

from headrace.cluster.errors import INVALID, RequestError
from headrace.codec.batch import Failure
from headrace.codec.exactjson import dumps, excerpt, loads, require_unique, utf8, verbatim
from headrace.codec.serde import Serialized, Style
from headrace.proxy.errors import SERIALIZATION_FAILED, TOO_LARGE
from headrace.registry.formats import AVRO, JSON, PROTOBUF

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

# The engine's record layout: partition, key, value, headers, timestamp. Data is base64, except that
# a key or value that is not serialized yet is JSON text.
Row = list[Any]
COLUMNS = {"key": 1, "value": 2}
# The registry's schema types, by the format's name in a media type.
SCHEMA_TYPES = {"avro": AVRO, "jsonschema": JSON, "protobuf": PROTOBUF}
MALFORMED = 400
INT_MAX, LONG_MAX = 2**31 - 1, 2**63 - 1
RECORDS_MAX = 1 << 19
HEADERS_MAX = 10_000
# Records plus their headers.
CHUNK_ITEMS = 20_000
CENTURY_S = 100 * 365 * 86_400
EPOCH = datetime.fromtimestamp(0, UTC)

V2_BODY = {"records", "key_schema", "key_schema_id", "value_schema", "value_schema_id"}
V2_RECORD = {"key", "value", "partition", "headers", "timestamp"}
V3_RECORD = {"key", "value", "partition_id", "headers", "timestamp"}
V3_SELECTORS = ("schema", "schema_id", "schema_version")
V3_DATA = {"type", "data", "subject", "subject_name_strategy", *V3_SELECTORS}
V3_TYPES = "BINARY, JSON, STRING, AVRO, JSONSCHEMA, PROTOBUF"
TOPIC_NAME_STRATEGIES = ("TOPIC_NAME", "TopicNameStrategy", None)


class Selector(NamedTuple):
    """The format and schema that a request specifies for a key or value."""

    # In lower case; empty if the schema determines it.
    format: str
    id: int | None = None
    text: str | None = None
    version: int | None = None
    subject: str | None = None

    @property
    def is_latest(self) -> bool:
        """Whether no particular schema is named."""
        return self.id is None and self.text is None and self.version is None


class V2Request(NamedTuple):
    """A parsed v2 produce request."""

    # For "key" and "value", if they need a schema.
    selectors: dict[str, Selector]
    # Packed, because unpacking all records at once would block the event loop.
    chunks: list[bytes]


class V3Record(NamedTuple):
    """A parsed v3 record, with selectors for "key" and "value" if it has them."""

    selectors: dict[str, Selector]
    row: Row


class Rejection(NamedTuple):
    """Why a v3 record is not produced, with the field names of its delivery report."""

    error_code: int
    message: str


def _expect(value: Any, type_: type, name: str, description: str) -> Any:
    if not isinstance(value, type_):
        raise ValueError(f"{name} must be {description}, not {excerpt(value)}")  # noqa: TRY004
    return value


def _check_object(value: Any, name: str, fields: set[str]) -> None:
    require_unique(_expect(value, dict, name, "an object"))
    if unknown := value.keys() - fields:
        raise ValueError(f"{name} has an unknown field {excerpt(min(unknown))}")


def _from_base64(value: Any) -> str:
    text: str = _expect(value, str, "binary data", "a base64 string")
    try:
        # Encoded again: the engine rejects a whole call for nonzero padding bits in one value.
        return b64encode(binascii.a2b_base64(text, strict_mode=True)).decode()
    except ValueError as error:
        hint = "use application/vnd.kafka.json.v2+json to send JSON"
        raise ValueError(f"invalid base64: {error}; {hint}") from None


PLAIN: dict[str, Callable[[Any], str]] = {
    "binary": _from_base64,
    "json": lambda value: b64encode(dumps(value).encode()).decode(),
    "string": lambda value: b64encode(utf8(_expect(value, str, "data", "a string"))).decode(),
}


def _data(value: Any, format_: str) -> str | None:
    return None if value is None else PLAIN.get(format_, dumps)(value)


def _integer(fields: dict[str, Any], name: str, maximum: int = INT_MAX) -> int | None:
    value = fields.get(name)
    if value is None:
        return None
    if isinstance(value, str) and value.isascii() and value.isdigit():
        value = int(value)
    if type(value) is not int or not 0 <= value <= maximum:
        raise ValueError(f"{name}: {excerpt(value)} is not an integer from 0 to {maximum}")
    return value


def _text(value: Any, name: str) -> str:
    return utf8(_expect(value, str, name, "a string")).decode()


def _schema_text(value: Any) -> str | None:
    """Accept a schema as a string, or pasted into the request as JSON."""
    return value if value is None or isinstance(value, str) else dumps(value)


def _headers(headers: Any, name_field: str) -> list[tuple[str, str | None]]:
    if not headers:
        return []
    if len(_expect(headers, list, "headers", "an array")) > HEADERS_MAX:
        raise ValueError(f"a record can have at most {HEADERS_MAX} headers")
    pairs = []
    for header in headers:
        require_unique(_expect(header, dict, "a header", "an object"))
        name = _text(header.get(name_field), f"a header's {name_field}")
        pairs.append((name, _data(header.get("value"), "binary")))
    return pairs


def _document(text: bytes) -> Any:
    try:
        return loads(text)
    except ValueError as error:
        raise RequestError(MALFORMED, f"Malformed JSON: {error}") from None


def parse_v2(text: bytes, format_: str, partition: int | None) -> V2Request:
    """Parse a v2 produce request. Raise RequestError if it is invalid as a whole."""
    body = _document(text)
    try:
        _check_object(body, "the body", V2_BODY)
        records = body.get("records")
        if not isinstance(records, list) or not records:
            raise RequestError(INVALID, "records must be an array with at least one record")
        if len(records) > RECORDS_MAX:
            raise RequestError(TOO_LARGE, f"a request can have at most {RECORDS_MAX} records")
        for index, record in enumerate(records):
            if not isinstance(record, dict):
                raise RequestError(INVALID, f"records[{index}] must be an object")
        selectors = {
            part: Selector(
                format_,
                _integer(body, f"{part}_schema_id"),
                _schema_text(body.get(f"{part}_schema")),
            )
            for part in COLUMNS
            if format_ in SCHEMA_TYPES and any(record.get(part) is not None for record in records)
        }
    except ValueError as error:
        raise RequestError(INVALID, str(error)) from None
    return V2Request(
        selectors, list(_pack(_v2_row(record, format_, partition) for record in records))
    )


def _pack(rows: Iterable[Row | str]) -> Iterator[bytes]:
    chunk: list[Row | str] = []
    items = 0
    for row in rows:
        if items >= CHUNK_ITEMS:
            yield marshal.dumps(chunk)
            chunk, items = [], 0
        chunk.append(row)
        items += 1 if isinstance(row, str) else 1 + len(row[3])
    yield marshal.dumps(chunk)


def unpack(chunk: bytes) -> list[Row | str]:
    """Return the records of a V2Request's chunk: a row for each, or why it is invalid."""
    rows: list[Row | str] = marshal.loads(chunk)  # noqa: S302 - written by parse_v2
    return rows


def _v2_row(record: dict[str, Any], format_: str, partition: int | None) -> Row | str:
    try:
        _check_object(record, "the record", V2_RECORD)
        return [
            _integer(record, "partition") if partition is None else partition,
            _data(record.get("key"), format_),
            _data(record.get("value"), format_),
            _headers(record.get("headers"), "key"),
            _integer(record, "timestamp", LONG_MAX),
        ]
    except ValueError as error:
        return Failure.of(error).message


def parse_v3(text: bytes) -> V3Record | Rejection:
    try:
        record = _document(text)
        _check_object(record, "the record", V3_RECORD)
        parts = [part for part in COLUMNS if record.get(part) is not None]
        selectors = {part: _v3_selector(record[part], part) for part in parts}
        headers = _headers(record.get("headers"), "name")
        row: Row = [_integer(record, "partition_id"), None, None, headers, _v3_timestamp(record)]
    except RequestError as error:
        return Rejection(error.code, error.message)
    except ValueError as error:
        return Rejection(INVALID, str(error))
    for part, selector in selectors.items():
        try:
            row[COLUMNS[part]] = _data(record[part].get("data"), selector.format)
        except ValueError as error:
            return Rejection(SERIALIZATION_FAILED, f"{part}: {error}")
    return V3Record(selectors, row)


def _v3_selector(fields: Any, part: str) -> Selector:
    _check_object(fields, part, V3_DATA)
    format_ = _text(fields.get("type") or "", f"{part}.type").lower()
    if format_ in PLAIN:
        return Selector(format_)
    if format_ and format_ not in SCHEMA_TYPES:
        raise ValueError(f"{part}.type: {excerpt(fields['type'])} is not one of {V3_TYPES}")
    if fields.get("subject_name_strategy") not in TOPIC_NAME_STRATEGIES:
        raise ValueError("subject_name_strategy must be TOPIC_NAME; use subject for other subjects")
    chosen = [name for name in V3_SELECTORS if fields.get(name) is not None]
    if len(chosen) > 1:
        raise ValueError(f"{part}: {' and '.join(chosen)} are mutually exclusive")
    return Selector(
        format_,
        _integer(fields, "schema_id"),
        _schema_text(fields.get("schema")),
        _integer(fields, "schema_version"),
        _text(fields.get("subject") or "", f"{part}.subject"),
    )


def _v3_timestamp(record: dict[str, Any]) -> int | None:
    """Return Unix milliseconds for a number or an ISO 8601 time."""
    value = record.get("timestamp")
    if not isinstance(value, str) or value.isdigit():
        # The delivery report prints it as a date.
        return _integer(record, "timestamp", int(time.time() + CENTURY_S) * 1000)
    try:
        timestamp = datetime.fromisoformat(value)
        timestamp = timestamp.astimezone(UTC) if timestamp.tzinfo else timestamp.replace(tzinfo=UTC)
    except (ValueError, OverflowError):
        message = f"timestamp: {excerpt(value)} is not a time such as 2026-01-31T12:00:00Z"
        raise ValueError(message) from None
    return (timestamp - EPOCH) // timedelta(milliseconds=1)


def split_v3_batch(text: bytes, entries_max: int, id_chars_max: int) -> dict[str, bytes]:
    """Return the records of a v3 batch request by their IDs. Raise RequestError."""
    body, records = _document(text), {}
    try:
        _check_object(body, "the body", {"entries"})
        entries = _expect(body.get("entries"), list, "entries", "an array")
        if not 1 <= len(entries) <= entries_max:
            raise RequestError(422, f"entries must have 1 to {entries_max} items")
        for entry in entries:
            require_unique(_expect(entry, dict, "an entry", "an object"))
            entry_id = _text(entry.pop("id", None), "an entry's id")
            if not 1 <= len(entry_id) <= id_chars_max:
                raise RequestError(422, f"an entry's id must have 1 to {id_chars_max} characters")
            if entry_id in records:
                raise RequestError(INVALID, f"entries: duplicate id {excerpt(entry_id)}")
            records[entry_id] = dumps(entry).encode()
    except ValueError as error:
        raise RequestError(422, str(error)) from None
    return records


def render(format_: str, topic: str, partition: int, record: Sequence[Any]) -> str:
    """Return a fetched record as JSON text. Raise ValueError if it is not in this format."""
    offset, timestamp, key, value, headers = record
    # Topic names and base64 need no escaping.
    text = (
        f'{{"topic":"{topic}","key":{_decoded(key, format_)},"value":{_decoded(value, format_)},'
        f'"partition":{partition},"offset":{offset},"timestamp":{timestamp}'
    )
    if headers:
        text += ',"headers":' + dumps([{"key": name, "value": data} for name, data in headers])
    return text + "}"


def _decoded(data: Serialized | Failure | str | None, format_: str) -> str:
    if data is None:
        return "null"
    if format_ == "binary":
        return f'"{data}"'
    if isinstance(data, Serialized):
        return dumps(data.decode(Style.PROXY))
    if isinstance(data, Failure):
        raise ValueError(data.message)  # noqa: TRY004 - its schema was not found
    try:
        return verbatim(b64decode(data))
    except ValueError as error:
        raise ValueError(f"it is not valid JSON: {error}") from None
