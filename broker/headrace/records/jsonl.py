"""The record file: one JSON object per line. docs/protocol/record-files.md describes it."""

from __future__ import annotations

import contextlib
import json
import time
from base64 import b64decode, b64encode
from typing import TYPE_CHECKING, Any

from headrace.codec import exactjson, wire
from headrace.codec.serde import Schema, Style
from headrace.readers.dates import parse_time_ms
from headrace.records.record import (
    NO_PARTITION,
    NO_TIMESTAMP,
    PARTS,
    SCHEMA_HEADERS,
    Headers,
    Part,
    Record,
)
from headrace.records.schemas import (
    Serializer,
    decode,
    original_serializer,
    payload_of,
    schema_of,
    serializer,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from headrace.records.schemas import Find

Json = dict[str, Any]

BASE64 = "base64"
# Failback of release 0.4.0 wrote exactly these, with data in base64 but nothing that says so.
SAVED_FIELDS = {"topic", "partition", "offset", "timestamp", "key", "value", "headers"}
FIELDS = SAVED_FIELDS | {"timestamp_ms", "key_schema", "value_schema", "encoding"}
FAILBACK_FIELDS = {"fence", "inferred"}


def bytes_to_json(data: bytes | None) -> Any:
    """Represent bytes in JSON: a string if they are valid UTF-8, otherwise `{"base64": ...}`."""
    if data is None:
        return None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {BASE64: b64encode(data).decode()}


def to_fields(record: Record, schemas: Sequence[Schema | None] = (None, None)) -> Json:
    """Return a record's JSON object, with its key and value decoded by their `schemas`."""
    fields: Json = {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp_ms": None if record.timestamp_ms == NO_TIMESTAMP else record.timestamp_ms,
        "key": bytes_to_json(record.key),
        "value": bytes_to_json(record.value),
        "headers": [
            {"key": bytes_to_json(k), "value": bytes_to_json(v)} for k, v in record.headers
        ],
    }
    for part, schema in zip(PARTS, schemas, strict=True):
        if schema and (decoded := decode(record, part, schema, Style.CLI)):
            fields[part] = decoded.value
            fields[f"{part}_schema"] = _describe_schema(record, part, schema, decoded.value)
    return fields


def _describe_schema(record: Record, part: Part, schema: Schema, value: object) -> Json:
    original, data = original_serializer(schema, payload_of(record, part)), record.data(part)
    description: Json = {"id": schema.id}
    if name := original.message_name():
        description["message"] = name
    with contextlib.suppress(ValueError):
        # Null would be read as a tombstone.
        if value is not None and original.encode(exactjson.dumps(value)) == data:
            return description
    return description | {"stored": b64encode(data or b"").decode()}


def to_line(fields: Json) -> str:
    return exactjson.dumps(fields, exactjson.SPACED) + "\n"


def to_bytes(value: Any) -> bytes | None:
    """Reverse `bytes_to_json`. Any other JSON stands for its own text. Raise ValueError."""
    match value:
        case None:
            return None
        case str():
            return exactjson.utf8(value)
        case {"base64": str(encoded), **others} if not others:
            return _from_base64(encoded)
    return exactjson.dumps(value).encode()


def _from_base64(text: Any) -> bytes | None:
    try:
        return None if text is None else b64decode("".join(text.split()), validate=True)
    except (ValueError, AttributeError):
        raise ValueError(f"expected base64, got {exactjson.excerpt(text)}") from None


def to_headers(headers: Any, convert: Callable[[Any], bytes | None] = to_bytes) -> Headers:
    """Read a list of objects or pairs, or one object. Raise ValueError."""
    if isinstance(headers, dict):
        headers = list(headers.items())
    pairs = []
    for header in headers if isinstance(headers, list) else [None]:
        match header:
            case {"key": name, "value": value} | [name, value] if name is not None:
                pairs.append((to_bytes(name) or b"", convert(value)))
            case _:
                raise ValueError('headers: expected {"NAME": VALUE} or a list of pairs')
    return pairs


def _integer(name: str, value: Any, default: int, bits: int) -> int:
    if value is None:
        return default
    if not exactjson.is_integral(value) or not -1 <= value < 1 << bits:
        raise ValueError(f"{name}: expected a whole number, not {exactjson.excerpt(value)}")
    return int(value)


def _timestamp(fields: Json) -> int:
    value = fields.get("timestamp_ms", fields.get("timestamp", int(time.time() * 1000)))
    value = parse_time_ms(value) if isinstance(value, str) else value
    return _integer("timestamp_ms", value, NO_TIMESTAMP, 63)


def _parse_object(line: bytes) -> Json:
    try:
        fields = exactjson.loads(line.decode())
    except UnicodeDecodeError:
        reason = "is not UTF-8; name its encoding, for example with --encoding cp1252"
        raise ValueError(reason) from None
    except json.JSONDecodeError as error:
        is_indented = line.strip() in {b"{", b"["}
        hint = "; convert indented JSON with jq -c" if is_indented else ""
        reason = f"expected one record per line: {error.msg} at column {error.colno}{hint}"
        raise ValueError(reason) from None
    if not isinstance(fields, dict):
        hint = "; split an array with jq -c '.[]'" if isinstance(fields, list) else ""
        reason = f'expected a record such as {{"key": "k", "value": "v"}}{hint}'
        raise ValueError(reason)  # noqa: TRY004
    exactjson.require_unique(fields)
    if "cut" in fields:
        raise ValueError("the console cut this export off; export the rest, or delete this line")
    if "masked" in fields:
        raise ValueError("the console has masked fields of this record, so it cannot be imported")
    if "value" not in fields:
        raise ValueError('the record has no "value"; for one value per line, omit --input json')
    if unknown := fields.keys() - FIELDS - FAILBACK_FIELDS:
        raise ValueError(
            f"unknown field {exactjson.excerpt(min(unknown))}; expected key, value, headers, "
            "timestamp_ms or partition"
        )
    if fields.get("encoding", BASE64) != BASE64:
        raise ValueError(f'encoding: expected "{BASE64}", or no such field')
    if fields.keys() - FAILBACK_FIELDS == SAVED_FIELDS and not any(
        isinstance(header, dict) for header in fields["headers"] or ()
    ):
        raise ValueError(
            "an earlier `link failback` may have saved this record in base64; use `link replay`, "
            'or rename "timestamp" to "timestamp_ms" if its data is text'
        )
    return fields


class Parser:
    """Reads the lines of a record file."""

    def __init__(
        self,
        topic: str,
        find: Find,
        selected: Mapping[Part, Serializer | None],
        default: Callable[[Part], Serializer | None],
    ) -> None:
        """Create a parser for records that go to `topic`.

        Args:
            topic: Stands in for a line's own topic, which selects the context of schema IDs.
            find: Looks up the schemas that lines name.
            selected: Replaces those schemas. None selects plain data.
            default: Returns the serializer for JSON values in lines that name no schema.
        """
        self._topic, self._find, self._selected, self._default = topic, find, selected, default

    def parse(self, line: bytes, number: int) -> Record:
        """Return a line's record, with its `number` as the offset. Raise ValueError."""
        fields = _parse_object(line)
        convert = _from_base64 if "encoding" in fields else to_bytes
        record = Record(
            str(fields.get("topic") or ""),
            _integer("partition", fields.get("partition"), NO_PARTITION, 31),
            number,
            _timestamp(fields),
            None,
            None,
            to_headers(fields.get("headers") or [], convert),
        )
        data = []
        for part in PARTS:
            try:
                data.append(self._data(record, part, fields, convert))
            except ValueError as error:
                raise ValueError(f"{part}: {error}") from None
        # Consumers would prefer such a header to the schema ID in the data.
        stale = {SCHEMA_HEADERS[part] for part in self._selected if f"{part}_schema" in fields}
        headers = [header for header in record.headers if header[0] not in stale]
        return record._replace(key=data[0], value=data[1], headers=headers)

    def _data(
        self, record: Record, part: Part, fields: Json, convert: Callable[[Any], bytes | None]
    ) -> bytes | None:
        value, description = fields.get(part), fields.get(f"{part}_schema")
        if description is not None and part not in self._selected:
            return self._serialized(record, part, value, description)
        if value is None:
            return None
        data = convert(value) if description is None else exactjson.dumps(value).encode()
        is_stored_form = isinstance(value, str) or (
            isinstance(value, dict) and value.keys() == {BASE64}
        )
        if part in self._selected:
            chosen = self._selected[part]
        else:
            chosen = None if is_stored_form else self._default(part)
        try:
            return chosen.encode(data or b"") if chosen else data
        except (UnicodeDecodeError, json.JSONDecodeError):
            hint = "export records that have a schema with --decode"
            raise ValueError(f"expected JSON for the selected schema; {hint}") from None

    def _serialized(self, record: Record, part: Part, value: Any, description: Any) -> bytes | None:
        """Return the stored form of a decoded value: the original, unless it has been edited."""
        if not isinstance(description, dict) or type(description.get("id")) is not int:
            raise ValueError(f'expected {part}_schema such as {{"id": 7}}')
        stored = _from_base64(description.get("stored"))
        if stored is None and value is None:
            return None
        data = wire.prefix(description["id"] % 2**32) if stored is None else stored
        original = record._replace(topic=record.topic or self._topic, key=data, value=data)
        schema, framing = schema_of(original, part, self._find), original.framing(part)
        if schema is None or framing is None:
            option = "--schema" if part == "value" else "--key-schema"
            raise ValueError(f"schema {description['id']} not found; select one with {option}")
        text = exactjson.dumps(value)
        for style in (Style.CLI, Style.CONSOLE) if stored is not None else ():
            decoded = decode(original, part, schema, style)
            if decoded and exactjson.dumps(decoded.value) == text:
                return stored
        if value is None:
            return None
        encoded = serializer(schema, str(description.get("message") or "")).encode(text)
        # A header names the schema and the message instead of a prefix.
        return encoded if framing.start else encoded[wire.ID_END + len(framing.indexes) :]
