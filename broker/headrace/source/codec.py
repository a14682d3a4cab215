"""Encode and decode Kafka messages by schema.

A schema is the name of a primitive type, a list that holds the schema of an array's items, or a
dict of a structure's fields. Strings, bytes and arrays can be None. Flexible versions (KIP-482)
have compact lengths and tagged fields, which are skipped.
"""

import struct
from typing import Any, TypeAlias

from headrace.source.errors import MalformedError

Schema: TypeAlias = "str | list[Schema] | dict[str, Schema]"

FIXED = {
    "bool": struct.Struct(">?"),
    "int8": struct.Struct(">b"),
    "int16": struct.Struct(">h"),
    "int32": struct.Struct(">i"),
    "int64": struct.Struct(">q"),
    "float64": struct.Struct(">d"),
    "uuid": struct.Struct("16s"),
}
MORE = 0x80


def encode(schema: Schema, value: Any, *, flexible: bool = False) -> bytes:
    if isinstance(schema, dict):
        fields = (encode(field, value[name], flexible=flexible) for name, field in schema.items())
        return b"".join(fields) + (b"\0" if flexible else b"")
    if isinstance(schema, str) and schema in FIXED:
        return FIXED[schema].pack(value)
    if value is None:
        length, content = -1, b""
    elif isinstance(schema, list):
        length = len(value)
        content = b"".join(encode(schema[0], item, flexible=flexible) for item in value)
    else:
        content = value.encode() if schema == "string" else value
        length = len(content)
    return (_varint(length + 1) if flexible else _length_type(schema).pack(length)) + content


def _length_type(schema: Schema) -> struct.Struct:
    return FIXED["int16" if schema == "string" else "int32"]


def _varint(number: int) -> bytes:
    encoded = bytearray()
    while number >= MORE:
        encoded.append(number % MORE | MORE)
        number //= MORE
    return bytes([*encoded, number])


class Decoder:
    """Reads values from one response. Raises MalformedError."""

    def __init__(self, data: bytes, *, flexible: bool = False) -> None:
        self._data = data
        self._flexible = flexible
        self._position = 0

    def read(self, schema: Schema) -> Any:
        if isinstance(schema, dict):
            fields = {name: self.read(field) for name, field in schema.items()}
            for _ in range(self._varint() if self._flexible else 0):
                self._varint()
                self._take(self._varint())
            return fields
        if isinstance(schema, str) and (fixed := FIXED.get(schema)):
            return self._fixed(fixed)
        length = self._varint() - 1 if self._flexible else self._fixed(_length_type(schema))
        if isinstance(schema, list):
            # Every item takes at least one byte, so a false length ends at the end of the data.
            return [self.read(schema[0]) for _ in range(length)]
        if length < 0:
            return None
        content = self._take(length)
        return content.decode(errors="replace") if schema == "string" else content

    def _fixed(self, layout: struct.Struct) -> Any:
        return layout.unpack(self._take(layout.size))[0]

    def _take(self, length: int) -> bytes:
        start = self._position
        self._position += length
        if self._position > len(self._data):
            raise MalformedError("the response is truncated")
        return self._data[start : self._position]

    def _varint(self) -> int:
        number = 0
        for shift in range(0, 35, 7):
            (byte,) = self._take(1)
            number |= byte % MORE << shift
            if byte < MORE:
                return number
        raise MalformedError("the response has an invalid length")
