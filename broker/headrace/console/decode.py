"""Format detection and decoding of keys and values. Unrecognized data is shown as hex."""

from __future__ import annotations

import contextlib
import re
from base64 import b64decode
from codecs import getincrementaldecoder
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from headrace.codec import exactjson, wire
from headrace.codec.serde import Serialized, Style, Tagged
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
# The engine's JSON parser stops at 128 levels.
FILTER_DEPTH_MAX = 100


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


def editable(part: Part) -> tuple[str, int | None]:
    """Return the text and schema ID that reproduce the data. Raise ValueError if none do."""
    raw = b64decode(part.data or "")
    if part.serialized is None:
        return raw.decode(), None
    schema = part.serialized.schema
    if schema.source.type == JSON and raw.startswith(prefix := wire.prefix(schema.id)):
        return raw.removeprefix(prefix).decode(), schema.id
    for style in (Style.CLI, Style.PROXY):
        text = _format_json(part.serialized.decode(style), full=True)
        with contextlib.suppress(ValueError):
            if schema.encode(text) == raw:
                return text, schema.id
    raise ValueError("serializing it again would change it")


def download_line(partition: int, record: FetchedRecord, key: Part, value: Part) -> str:
    """Return a record as a line of JSON."""
    fields = {
        "partition": partition,
        "offset": record[0],
        "timestamp": record[1],
        "key": _exported(key),
        "value": _exported(value),
        "headers": [[name, _exported(Part(data))] for name, data in record[4]],
    }
    return exactjson.dumps(fields, exactjson.SPACED) + "\n"


def _exported(part: Part) -> Any:
    """Decode data by its schema, or else as text, or else leave it in base64."""
    if part.serialized is not None:
        with contextlib.suppress(ValueError):
            return part.serialized.decode(Style.CONSOLE)
    try:
        return None if part.data is None else b64decode(part.data).decode()
    except UnicodeDecodeError:
        return {"base64": part.data}


def filter_input(
    partition: int, record: FetchedRecord, key: Part, value: Part, condition: str
) -> str:
    """Return a record with its decoded key and value as JSON, for the engine's filter."""
    fields = {"partition": partition, "record": record}
    for name, part in (("key", key), ("value", value)):
        try:
            if part.serialized is not None:
                decoded = part.serialized.decode(Style.CONSOLE)
            else:
                decoded = exactjson.loads(b64decode(part.data or ""))
        except ValueError:
            # Data that names a schema stays undecided; other data simply has no fields.
            decoded = None if part.serialized or part.note else {}
        fields[name] = _comparable(decoded, condition, FILTER_DEPTH_MAX)
    return exactjson.dumps(fields)


def _comparable(value: Any, condition: str, depth: int) -> Any:
    """Replace what the engine cannot parse, and drop union tags that the condition omits."""
    if isinstance(value, Tagged):
        (tag,) = value
        if not _names_branch(condition, tag):
            value = value[tag]
    if isinstance(value, dict):
        fields = value.items() if depth else ()
        return {
            exactjson.escape_surrogates(name): _comparable(item, condition, depth - 1)
            for name, item in fields
        }
    if isinstance(value, list):
        return [_comparable(item, condition, depth - 1) for item in value] if depth else []
    if isinstance(value, exactjson.Number | float) or (type(value) is int and abs(value) >= 2**63):
        # The filter compares numeric strings as numbers.
        return repr(value)
    return exactjson.escape_surrogates(value) if isinstance(value, str) else value


@lru_cache(maxsize=1024)
def _names_branch(condition: str, tag: str) -> bool:
    """Return whether a step of a path in the condition, such as value.note.string, is the tag."""
    return re.search(rf"""[.\[]["']?{re.escape(tag)}(?![\w-])""", condition) is not None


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
