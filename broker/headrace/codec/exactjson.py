"""JSON that survives parsing and printing: every digit, duplicate fields, unpaired surrogates."""

from __future__ import annotations

import json
import os
import re
from collections import Counter
from decimal import Decimal, InvalidOperation
from typing import Any, NoReturn, Self

# The standard encoder cannot print a number verbatim, so it prints a string with this prefix.
_MARK = os.urandom(16).hex()
_MARKED = re.compile(f'"{_MARK}([^"]*)"')
# Converting longer integers takes quadratic time.
INT_DIGITS_MAX = 1_000
EXCERPT_CHARS = 80


class Number(Decimal):
    """A number that an int or a float would print differently, such as 1.10 or 1e400."""

    __slots__ = ("text",)
    text: str

    def __new__(cls, text: str) -> Self:
        """Raise ValueError if the exponent has more than 18 digits."""
        try:
            number = super().__new__(cls, text)
        except InvalidOperation:
            raise ValueError(f"the exponent of {text[:EXCERPT_CHARS]} is out of range") from None
        number.text = text
        return number

    def __repr__(self) -> str:
        return self.text

    def __eq__(self, other: object) -> bool:
        return super().__eq__(exact(other) if isinstance(other, float) else other)

    def __hash__(self) -> int:
        return hash(float(self))


class Duplicates(dict[str, Any]):
    """An object that repeats a field. It is printed with all of its fields."""

    def __init__(self, pairs: list[tuple[str, Any]]) -> None:
        super().__init__(pairs)
        self._pairs = pairs

    def items(self) -> Any:
        """Return all fields, including the repeated ones."""
        return self._pairs


def is_number(value: Any) -> bool:
    """Return whether a parsed value is a JSON number."""
    return type(value) in {int, float, Number}


def exact(number: float | Decimal) -> Decimal:
    """Return the number as it was written: 0.1, not the nearest binary fraction."""
    return Decimal(repr(number) if isinstance(number, float) else number)


def is_integral(value: Any) -> bool:
    """Return whether a parsed value is a number without a fraction, such as 3, 3.0 or 3e2."""
    if not is_number(value):
        return False
    number = exact(value)
    return number.is_finite() and number == number.to_integral_value()


def require_unique(value: Any) -> None:
    """Raise ValueError if the value is an object that repeats a field."""
    if isinstance(value, Duplicates):
        ((name, _),) = Counter(name for name, _ in value.items()).most_common(1)
        raise ValueError(f"duplicate field {excerpt(name)}")  # noqa: TRY004 - invalid input


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    return fields if len(fields) == len(pairs) else Duplicates(pairs)


def _unique_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = _object(pairs)
    require_unique(fields)
    return fields


def _float(text: str) -> float | Number:
    number = float(text)
    return number if repr(number) == text else Number(text)


def _int(text: str) -> int | Number:
    return Number(text) if len(text) > INT_DIGITS_MAX or text == "-0" else int(text)


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not valid JSON")


def _mark(number: Number) -> str:
    return _MARK + number.text


_NUMBERS: dict[str, Any] = {"parse_float": _float, "parse_int": _int}
_DOCUMENT = json.JSONDecoder(object_pairs_hook=_object, parse_constant=_reject_constant, **_NUMBERS)
_DATUM = json.JSONDecoder(object_pairs_hook=_unique_object, **_NUMBERS)
_SYNTAX = json.JSONDecoder(parse_float=len, parse_int=len, parse_constant=_reject_constant)
_OPTIONS: dict[str, Any] = {"ensure_ascii": False, "allow_nan": False, "default": _mark}
COMPACT = json.JSONEncoder(separators=(",", ":"), **_OPTIONS)
SPACED = json.JSONEncoder(**_OPTIONS)
INDENTED = json.JSONEncoder(indent=2, **_OPTIONS)


def _text(data: bytes) -> str:
    return data.decode(json.detect_encoding(data), "surrogatepass")


def _parse(decoder: json.JSONDecoder, text: str | bytes) -> Any:
    if isinstance(text, bytes):
        text = _text(text)
    try:
        return decoder.decode(text)
    except RecursionError:
        raise ValueError("the value is nested too deeply") from None


def loads(text: str | bytes) -> Any:
    """Parse JSON without losing anything. Raise ValueError."""
    return _parse(_DOCUMENT, text)


def loads_datum(text: str | bytes) -> Any:
    """Parse input for a schema: fields must be unique, and NaN is allowed. Raise ValueError."""
    return _parse(_DATUM, text)


def verbatim(data: bytes) -> str:
    """Validate JSON and return it on one line, otherwise unchanged. Raise ValueError."""
    text = _text(data)
    _parse(_SYNTAX, text)
    return escape_surrogates(text.replace("\n", "").replace("\r", ""))


def dumps(value: Any, layout: json.JSONEncoder = COMPACT) -> str:
    """Print JSON that can be encoded as UTF-8. Raise ValueError."""
    try:
        text = layout.encode(value)
    except RecursionError:
        raise ValueError("the value is nested too deeply") from None
    return escape_surrogates(_MARKED.sub(r"\1", text) if _MARK in text else text)


def escape_surrogates(text: str) -> str:
    """Replace unpaired surrogates, which UTF-8 cannot represent, with JSON escapes."""
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def excerpt(value: Any) -> str:
    """Describe a parsed value briefly, for an error message."""
    if isinstance(value, dict | list):
        return "an object" if isinstance(value, dict) else "an array"
    text = repr(value) if is_number(value) else dumps(value)
    return text if len(text) <= EXCERPT_CHARS else f"{text[:EXCERPT_CHARS]}…"


def utf8(text: str) -> bytes:
    """Encode a parsed string. Raise ValueError if it has an unpaired surrogate."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        message = f"{excerpt(text)} contains an unpaired surrogate, which UTF-8 cannot represent"
        raise ValueError(message) from None
