"""Serialization by a registered schema. The cost is unbounded: a node calls this in a worker."""

from __future__ import annotations

from base64 import b64decode, b64encode
from enum import Enum, auto
from functools import lru_cache
from importlib import import_module
from typing import Any, NamedTuple, Protocol

from headrace.codec import exactjson, wire
from headrace.registry.formats import AVRO, JSON, PROTOBUF, InvalidSchemaError, Source

# A format's libraries are loaded with its first schema.
MODULES = {AVRO: "avro", JSON: "json_schema", PROTOBUF: "protobuf"}


class Style(Enum):
    """The JSON representation of decoded data."""

    # As Confluent REST Proxy prints it.
    PROXY = auto()
    # Decimals as numbers, and Protobuf field names as in the schema.
    CONSOLE = auto()
    # Additionally without redundant union tags and Protobuf default values.
    CLI = auto()


class Tagged(dict[str, Any]):
    """A decoded value of an Avro union, under the name of its branch."""


class _Codec(Protocol):
    def encode(self, value: Any) -> bytes: ...

    def decode(self, payload: bytes, style: Style) -> Any: ...


@lru_cache(maxsize=64)
def _codec(source: Source) -> _Codec:
    try:
        parsed = source.parse()
    except InvalidSchemaError as error:
        raise ValueError(f"invalid schema: {error}") from None
    codec: _Codec = import_module(f"headrace.codec.{MODULES[source.type]}").Codec(parsed)
    return codec


class Schema(NamedTuple):
    """A registered schema."""

    id: int
    source: Source

    def encode(self, text: str | bytes) -> bytes:
        """Serialize JSON, with the schema ID in front. Raise ValueError."""
        try:
            return wire.prefix(self.id) + _codec(self.source).encode(exactjson.loads_datum(text))
        except RecursionError:
            raise ValueError("the value or its schema is nested too deeply") from None

    def decode(self, payload: bytes, style: Style) -> Any:
        """Deserialize a payload into a value for `exactjson.dumps`. Raise ValueError."""
        try:
            return _codec(self.source).decode(payload, style)
        except RecursionError:
            raise ValueError("the value is nested too deeply") from None
        except ValueError as error:
            raise ValueError(f"it does not match schema {self.id}: {error}") from None


class Serialized(NamedTuple):
    """A key or value in base64, with the schema that it names."""

    data: str
    framing: wire.Framing
    schema: Schema

    def decode(self, style: Style) -> Any:
        """Deserialize it. Raise ValueError."""
        return self.schema.decode(self.framing.payload(b64decode(self.data)), style)


def encode_base64(schema: Schema, text: str) -> str:
    """Serialize JSON for the engine. Raise ValueError."""
    return b64encode(schema.encode(text)).decode()


def record_name(source: Source) -> str | None:
    """Return the name that RecordNameStrategy uses for data written by `Schema.encode`."""
    try:
        return next(iter(source.parse().names().values()), None)
    except InvalidSchemaError:
        return None
