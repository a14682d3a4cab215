"""What a key or value says, and how that was found out. Nothing is made up: bytes stay bytes."""

from __future__ import annotations

import contextlib
import re
from base64 import b64decode
from codecs import getincrementaldecoder
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, NamedTuple

from headrace.codec import exactjson
from headrace.codec.serde import Serialized, Style, Tagged
from headrace.registry.formats import AVRO, JSON, PROTOBUF

LINE_CHARS = 200
PAGE_CHARS = 256 * 1024
PRINTED_CHARS = 16 * PAGE_CHARS
HEX_BYTES = 16
HEX_SHOWN = 4096
ASCII = 128
# Controls but line ends and tabs; and what turns the direction of text around.
HIDDEN = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]")
KINDS = {AVRO: "Avro", JSON: "JSON Schema", PROTOBUF: "Protobuf"}
# The engine's JSON parser stops at 128 levels.
FILTER_DEPTH_MAX = 100


class Part(NamedTuple):
    """A key, value or header value in base64, with its schema or the reason why it has none."""

    data: str | None
    serialized: Serialized | None = None
    note: str = ""

    @property
    def schema_chars(self) -> int:
        """The size of its schema."""
        return self.serialized.schema.source.size_chars if self.serialized else 0


@dataclass(frozen=True)
class Shown:
    """A key or value for people."""

    text: str
    # JSON, text, Avro …, hex; "null" where there is none.
    kind: str
    size: int = 0
    note: str = ""

    @property
    def is_null(self) -> bool:
        """Absent, which is not empty."""
        return self.kind == "null"

    def line(self) -> str:
        """The beginning, on one line."""
        text = " ".join(self.text[: 2 * LINE_CHARS].split())
        return text if len(text) <= LINE_CHARS else f"{text[:LINE_CHARS]}…"


def visible(text: str) -> str:
    """Characters that hide, or turn text around, as their numbers."""
    return HIDDEN.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def _printed(value: Any, *, whole: bool) -> str:
    return exactjson.dumps(value, exactjson.INDENTED if whole else exactjson.COMPACT)


def as_hex(raw: bytes) -> str:
    """Offsets, bytes, and what of them is a letter."""
    lines = []
    for at in range(0, len(raw), HEX_BYTES):
        part = raw[at : at + HEX_BYTES]
        letters = "".join(
            chr(one) if chr(one).isprintable() and one < ASCII else "·" for one in part
        )
        lines.append(f"{at:08x}  {part.hex(' '):<47}  {letters}")
    return "\n".join(lines)


def show(part: Part, whole: bool) -> Shown:
    """Describe data for a record's page (`whole`) or for a row of a list."""
    if part.data is None:
        return Shown("", "null")
    raw = b64decode(part.data)
    if part.serialized is None:
        return _plain(raw, part.note, whole=whole)
    try:
        text = _printed(part.serialized.decode(Style.CONSOLE), whole=whole)
    except ValueError as error:
        return _plain(raw, exactjson.escape_surrogates(str(error)), whole=whole)
    schema = part.serialized.schema
    return _shortened(text, f"{KINDS[schema.source.type]}, schema {schema.id}", raw, "", whole)


def _shortened(text: str, kind: str, raw: bytes, note: str, whole: bool) -> Shown:
    limit = PRINTED_CHARS if whole else 4 * LINE_CHARS
    if whole and len(text) > limit:
        note = f"the first {limit:,} of {len(text):,} characters"
    return Shown(visible(text[:limit]), kind, len(raw), note)


def download_line(partition: int, record: list[Any], key: Part, value: Part) -> str:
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


def filter_input(partition: int, record: list[Any], key: Part, value: Part, condition: str) -> str:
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


def _plain(raw: bytes, note: str, *, whole: bool) -> Shown:
    limit = PAGE_CHARS if whole else 4 * LINE_CHARS
    cut = raw[:limit]
    is_all = len(raw) <= limit
    try:
        # A letter that the cut has parted is no fault.
        text = getincrementaldecoder("utf-8")().decode(cut, final=is_all)
    except UnicodeDecodeError:
        return Shown(as_hex(cut[:HEX_SHOWN]), "hex", len(raw), note)
    if whole and not is_all:
        note = note or f"the first {limit:,} of {len(raw):,} bytes"
    if text[:1] in "{[" and is_all:
        with contextlib.suppress(ValueError):
            printed = _printed(exactjson.loads_datum(text), whole=whole)
            return _shortened(printed, "JSON", raw, note, whole)
    if "\x00" in text and not text.isprintable():
        return Shown(as_hex(raw[:HEX_SHOWN]), "hex", len(raw), note)
    return Shown(visible(text), "text", len(raw), note)
