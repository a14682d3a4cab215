"""The supported schema formats."""

from __future__ import annotations

from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass
from importlib import import_module
from typing import TYPE_CHECKING

from headrace.registry.formats.base import InvalidSchemaError, Parsed, Referenced, as_invalid_schema

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

AVRO = "AVRO"
JSON = "JSON"
PROTOBUF = "PROTOBUF"
TYPES = (JSON, PROTOBUF, AVRO)

__all__ = [
    "AVRO",
    "JSON",
    "PROTOBUF",
    "TYPES",
    "InvalidSchemaError",
    "Parsed",
    "Referenced",
    "Source",
]

# A parsed schema takes up to 30 bytes per character, so the cache is bounded by size.
CACHE_CHARS_MAX = 2_000_000
CACHE_ENTRIES_MAX = 64


@dataclass(frozen=True, slots=True)
class Source:
    """Everything needed to parse a schema, in a form that can be sent to a worker process."""

    type: str
    text: str
    # Direct and indirect references, dependencies first.
    references: tuple[Referenced, ...] = ()
    # The same as release 0.2 resolved them, in the default context. Empty unless they differ.
    legacy_references: tuple[Referenced, ...] = ()

    @property
    def size_chars(self) -> int:
        """The length of the schema and its references."""
        references = self.references + self.legacy_references
        return len(self.text) + sum(len(reference.text) for reference in references)

    def resolves(self) -> bool:
        """Return whether `references` define every name that the schema uses."""
        try:
            with as_invalid_schema():
                return parse(self.type, self.text, self.references).is_complete()
        except InvalidSchemaError:
            return False

    def needs_legacy_references(self) -> bool:
        """Return whether the schema resolves only with `legacy_references`."""
        legacy = Source(self.type, self.text, self.legacy_references)
        return bool(self.legacy_references) and not self.resolves() and legacy.resolves()

    def parse(self) -> Parsed:
        """Parse as an existing schema, using a per-process cache. Raise InvalidSchemaError."""
        parsed = _cache.pop(self, None)
        if parsed is not None:
            _cache[self] = parsed
            return parsed
        references = self.legacy_references if self.needs_legacy_references() else self.references
        parsed = _cache[self] = parse(self.type, self.text, references)
        while (
            len(_cache) > CACHE_ENTRIES_MAX
            or sum(source.size_chars for source in _cache) > CACHE_CHARS_MAX
        ):
            _cache.popitem(last=False)
        return parsed


_cache: OrderedDict[Source, Parsed] = OrderedDict()


def parse(
    schema_type: str, text: str, references: Sequence[Referenced] = (), *, is_new: bool = False
) -> Parsed:
    """Parse a schema, given all its direct and indirect references, dependencies first.

    Raises:
        InvalidSchemaError: The schema is invalid or exceeds a size limit.
    """
    read = _parser(schema_type)
    first_by_name: dict[str, Referenced] = {}
    for reference in references:
        first_by_name.setdefault(reference.name, reference)
    # The first reference of each name wins, unless the schema needs a later one.
    if len(first_by_name) < len(references):
        with suppress(InvalidSchemaError), as_invalid_schema():
            parsed = read(text, tuple(first_by_name.values()), is_new=is_new)
            if parsed.is_complete():
                return parsed
    with as_invalid_schema():
        parsed = read(text, references, is_new=is_new)
        # An escape sequence can produce an unpaired surrogate, which cannot be stored.
        parsed.text.encode()
        return parsed


def _parser(schema_type: str) -> Callable[..., Parsed]:
    """Return a format's parser, importing its libraries on first use."""
    if schema_type not in TYPES:
        raise InvalidSchemaError(
            f"Invalid schema type {schema_type}: expected one of {', '.join(TYPES)}"
        )
    name = {AVRO: "avro", JSON: "json_schema", PROTOBUF: "protobuf"}[schema_type]
    read: Callable[..., Parsed] = import_module(f"{__name__}.{name}").read
    return read
