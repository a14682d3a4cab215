"""The input and output type of Python transforms."""

from __future__ import annotations

import json as _json
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable

# Marks an omitted argument, since None is a valid value.
_UNCHANGED: Any = object()


def _bytes(value: bytes | str | None, field: str) -> bytes | None:
    if isinstance(value, str):
        return value.encode()
    if value is None or isinstance(value, bytes):
        return value
    if isinstance(value, bytearray | memoryview):
        return bytes(value)
    raise TypeError(f"a {field} must be bytes, str or None, not {type(value).__name__}")


class Record:
    """A Kafka record with its source topic and offset.

    Treat records as immutable: `replace` and `to` return copies.
    """

    __slots__ = ("headers", "key", "offset", "output", "timestamp", "topic", "value")

    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    timestamp: int
    offset: int
    topic: str
    # The destination topic, or None for the first output topic.
    output: str | None

    def __init__(
        self,
        value: bytes | str | None = None,
        *,
        key: bytes | str | None = None,
        headers: Iterable[tuple[str, bytes | str | None]] = (),
        timestamp: int = 0,
        offset: int = 0,
        topic: str = "",
    ) -> None:
        """Create a record. Strings are encoded as UTF-8; `timestamp` is Unix milliseconds."""
        self.value = _bytes(value, "value")
        self.key = _bytes(key, "key")
        self.headers = tuple((name, _bytes(content, "header")) for name, content in headers)
        self.timestamp = timestamp
        self.offset = offset
        self.topic = topic
        self.output = None

    def text(self) -> str:
        """Decode the value as UTF-8. Raise ValueError if it is null or invalid."""
        if self.value is None:
            raise ValueError("the record has no value")
        return self.value.decode()

    def json(self) -> Any:
        """Parse the value as JSON. Raise ValueError if it is null or invalid."""
        if self.value is None:
            raise ValueError("the record has no value")
        return _json.loads(self.value)

    def header(self, name: str) -> bytes | None:
        """Return the value of the last header with this name, or None."""
        values = (content for key, content in reversed(self.headers) if key == name)
        return next(values, None)

    def replace(
        self,
        *,
        value: bytes | str | None = _UNCHANGED,
        json: Any = _UNCHANGED,
        key: bytes | str | None = _UNCHANGED,
        headers: Iterable[tuple[str, bytes | str | None]] = _UNCHANGED,
        timestamp: int = _UNCHANGED,
    ) -> Record:
        """Return a copy with the given fields replaced. `json` is serialized as the value."""
        if json is not _UNCHANGED:
            if value is not _UNCHANGED:
                raise TypeError("pass either `value` or `json`, not both")
            value = _json.dumps(json, ensure_ascii=False, separators=(",", ":"), allow_nan=False)
        other = Record(
            self.value if value is _UNCHANGED else value,
            key=self.key if key is _UNCHANGED else key,
            headers=self.headers if headers is _UNCHANGED else headers,
            timestamp=self.timestamp if timestamp is _UNCHANGED else timestamp,
            offset=self.offset,
            topic=self.topic,
        )
        other.output = self.output
        return other

    def to(self, topic: str) -> Record:
        """Return a copy that is routed to the given output topic."""
        other = self.replace()
        other.output = topic
        return other

    def __eq__(self, other: object) -> bool:
        """Compare the fields that are written, ignoring the source topic and offset."""
        if not isinstance(other, Record):
            return NotImplemented
        return self._output_fields() == other._output_fields()

    def __hash__(self) -> int:
        return hash(self._output_fields())

    def _output_fields(self) -> tuple[Any, ...]:
        return self.output, self.key, self.value, self.headers, self.timestamp

    def __repr__(self) -> str:
        rest = {name: getattr(self, name) for name in ("key", "headers", "timestamp")}
        parts = [f"{name}={value!r}" for name, value in rest.items() if value]
        text = f"Record({', '.join([repr(self.value), *parts])})"
        return f"{text}.to({self.output!r})" if self.output is not None else text
