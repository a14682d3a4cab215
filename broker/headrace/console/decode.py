"""Format detection and decoding of keys and values. Unrecognized data is shown as hex."""

from __future__ import annotations

import contextlib
import re
from base64 import b64decode
from codecs import getincrementaldecoder
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from headrace.codec import exactjson, wire
from headrace.codec.serde import Serialized, Style
from headrace.records import jsonl
from headrace.records.record import from_base64
from headrace.records.schemas import original_serializer
from headrace.registry.formats import AVRO, JSON, PROTOBUF

if TYPE_CHECKING:
    from headrace.bridge.generated.models import FetchedRecord

LINE_CHARS = 200
PAGE_CHARS = 256 * 1024
PRINTED_CHARS = 16 * PAGE_CHARS
HEX_LINE_BYTES = 16
HEX_DUMP_BYTES_MAX = 4096
ASCII = 128
# Control characters except newline and tab, and zero-width and bidirectional formatting marks.
INVISIBLE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]")
SCHEMA_TYPE_LABELS = {AVRO: "Avro", JSON: "JSON Schema", PROTOBUF: "Protobuf"}


class Part(NamedTuple):
    """A key, value or header value in base64, with its schema or the reason why it has none."""

    data: str | None
    serialized: Serialized | None = None
    note: str = ""

    @property
    def schema_chars(self) -> int:
        return self.serialized.schema.source.size_chars if self.serialized else 0


@dataclass(frozen=True)
class DisplayValue:
    """A key or value, formatted for display."""

    text: str
    # "JSON", "text", "hex", "null", or the schema's type and ID.
    kind: str
    size: int = 0
    note: str = ""

    @property
    def is_null(self) -> bool:
        return self.kind == "null"

    def line(self) -> str:
        """Return a one-line preview."""
        text = " ".join(self.text[: 2 * LINE_CHARS].split())
        return text if len(text) <= LINE_CHARS else f"{text[:LINE_CHARS]}…"


def escape_invisible(text: str) -> str:
    """Escape invisible and bidirectional control characters."""
    return INVISIBLE.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def _format_json(value: Any, *, full: bool) -> str:
    return exactjson.dumps(value, exactjson.INDENTED if full else exactjson.COMPACT)


def as_hex(raw: bytes) -> str:
    """Return a hex dump with offsets and printable characters."""
    lines = []
    for offset in range(0, len(raw), HEX_LINE_BYTES):
        part = raw[offset : offset + HEX_LINE_BYTES]
        characters = "".join(
            chr(byte) if chr(byte).isprintable() and byte < ASCII else "·" for byte in part
        )
        lines.append(f"{offset:08x}  {part.hex(' '):<47}  {characters}")
    return "\n".join(lines)


def display(part: Part, full: bool) -> DisplayValue:
    """Format data for the record page (`full`) or for a table row."""
    if part.data is None:
        return DisplayValue("", "null")
    raw = b64decode(part.data)
    if part.serialized is None:
        return _plain(raw, part.note, full=full)
    try:
        text = _format_json(part.serialized.decode(Style.CONSOLE), full=full)
    except ValueError as error:
        return _plain(raw, exactjson.escape_surrogates(str(error)), full=full)
    schema = part.serialized.schema
    return _truncated(
        text, f"{SCHEMA_TYPE_LABELS[schema.source.type]}, schema {schema.id}", raw, "", full
    )


def _truncated(text: str, kind: str, raw: bytes, note: str, full: bool) -> DisplayValue:
    limit = PRINTED_CHARS if full else 4 * LINE_CHARS
    if full and len(text) > limit:
        note = f"the first {limit:,} of {len(text):,} characters"
    return DisplayValue(escape_invisible(text[:limit]), kind, len(raw), note)


class Editable(NamedTuple):
    """The form fields that reproduce a key or value."""

    text: str
    schema_id: int | None = None
    message_type: str = ""


def editable(part: Part) -> Editable:
    """Raise ValueError if no form fields reproduce the data."""
    raw = b64decode(part.data or "")
    if part.serialized is None:
        return Editable(raw.decode())
    schema = part.serialized.schema
    if schema.source.type == JSON and raw.startswith(prefix := wire.prefix(schema.id)):
        return Editable(raw.removeprefix(prefix).decode(), schema.id)
    original = original_serializer(schema, part.serialized.framing.payload(raw))
    for style in (Style.CLI, Style.CONSOLE):
        text = _format_json(part.serialized.decode(style), full=True)
        with contextlib.suppress(ValueError):
            if original.encode(text) == raw:
                return Editable(text, schema.id, original.message_name() or "")
    raise ValueError("serializing it again would change it")


class Export(NamedTuple):
    topic: str
    is_masked: bool


def export_line(
    partition: int, fetched: FetchedRecord, key: Part, value: Part, export: Export
) -> str:
    """Return a record as a line of a record file."""
    schemas = [part.serialized.schema if part.serialized else None for part in (key, value)]
    record = from_base64(export.topic, partition, fetched)
    fields = jsonl.to_fields(record, schemas)
    return jsonl.to_line(fields | {"masked": True} if export.is_masked else fields)


def _plain(raw: bytes, note: str, *, full: bool) -> DisplayValue:
    limit = PAGE_CHARS if full else 4 * LINE_CHARS
    prefix = raw[:limit]
    is_complete = len(raw) <= limit
    try:
        # Truncation may split a multibyte character, which is not an error.
        text = getincrementaldecoder("utf-8")().decode(prefix, final=is_complete)
    except UnicodeDecodeError:
        return DisplayValue(as_hex(prefix[:HEX_DUMP_BYTES_MAX]), "hex", len(raw), note)
    if full and not is_complete:
        note = note or f"the first {limit:,} of {len(raw):,} bytes"
    if text[:1] in "{[" and is_complete:
        with contextlib.suppress(ValueError):
            printed = _format_json(exactjson.loads_datum(text), full=full)
            return _truncated(printed, "JSON", raw, note, full)
    if "\x00" in text and not text.isprintable():
        return DisplayValue(as_hex(raw[:HEX_DUMP_BYTES_MAX]), "hex", len(raw), note)
    return DisplayValue(escape_invisible(text), "text", len(raw), note)
