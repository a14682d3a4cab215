"""Splits a stream of concatenated JSON values without parsing them."""

from __future__ import annotations

import re

WHITESPACE = b" \t\r\n"
_STRING_BODY = rb'[^"\\\n]*(?:\\.[^"\\\n]*)*'
# Each pattern matches the bytes that need no attention in its state.
IN_STRING = re.compile(_STRING_BODY, re.DOTALL)
IN_CONTAINER = re.compile(rb'[^][{}"]*(?:"' + _STRING_BODY + rb'"[^][{}"]*)*', re.DOTALL)
BETWEEN_VALUES = re.compile(rb"[ \t\r\n]*")
IN_SCALAR = re.compile(rb'[^][{}" \t\r\n]*')


class Splitter:
    """Finds where values end, in linear time. Malformed input yields a piece that won't parse."""

    def __init__(self) -> None:
        # The start of the next value.
        self.pending = bytearray()
        self._position = 0
        self._depth = 0
        self._state = BETWEEN_VALUES

    def feed(self, chunk: bytes, *, is_last: bool = False) -> list[bytes]:
        """Return the values that this chunk completes."""
        self.pending += chunk
        values = []
        while True:
            if match := self._state.match(self.pending, self._position):
                self._position = match.end()
            if self._state is BETWEEN_VALUES:
                self._take()
            byte = bytes(self.pending[self._position : self._position + 1])
            if not byte or (byte == b"\\" and self._state is IN_STRING):
                break
            if self._state is IN_SCALAR or self._advance(byte):
                values.append(self._take())
        if is_last and self.pending:
            self._position = len(self.pending)
            values.append(self._take())
        return values

    def _take(self) -> bytes:
        value = bytes(self.pending[: self._position])
        del self.pending[: self._position]
        self._position, self._depth, self._state = 0, 0, BETWEEN_VALUES
        return value

    def _advance(self, byte: bytes) -> bool:
        """Consume one significant byte, and return whether it ends the value."""
        self._position += 1
        if self._state is IN_STRING:
            self._state = IN_CONTAINER
            return byte != b'"' or self._depth == 0
        if byte in b"]}":
            self._depth -= 1
            return self._depth <= 0
        if byte in b"[{":
            self._depth += 1
            self._state = IN_CONTAINER
            # Otherwise a record without its closing brace would swallow all later ones.
            return self._depth > 1 and self._preceding() not in b":,["
        self._state = IN_STRING if byte == b'"' else IN_SCALAR
        return False

    def _preceding(self) -> int:
        """Return the last byte before the current one that is not whitespace."""
        end = self._position - 1
        while not (window := self.pending[max(0, end - 256) : end].rstrip(WHITESPACE)):
            end -= 256
        return window[-1]
