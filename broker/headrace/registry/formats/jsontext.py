"""Lenient JSON parsing, and printing that matches Java's Jackson library."""

from __future__ import annotations

import json
import math
import re
from json.encoder import encode_basestring
from typing import Any

from headrace.registry.formats.base import InvalidSchemaError

# A comment (group 1), or a string or unterminated comment to skip. Every opening delimiter
# produces a match, which keeps the scan linear.
COMMENTS = re.compile(r'"(?:\\.|[^"\\])*+"?|(//[^\n]*|/\*.*?\*/)|/\*.*', re.DOTALL)
SHORT_CONTROLS = re.compile(r"\\u00[0-9a-f]{2}|\\.")
# Java writes other numbers with an exponent.
PLAIN_MIN, PLAIN_MAX = 1e-3, 1e7


def _reject_constant(name: str) -> Any:
    raise ValueError(f"{name} is not valid JSON")


def load(text: str) -> Any:
    """Parse JSON, allowing comments and a byte order mark. Raise InvalidSchemaError."""
    text = text.removeprefix("\ufeff")
    if "//" in text or "/*" in text:
        text = COMMENTS.sub(lambda match: " " if match[1] else match[0], text)
    try:
        return json.loads(text, parse_constant=_reject_constant)
    except RecursionError:
        raise InvalidSchemaError("the schema is nested too deeply") from None
    except ValueError as error:
        raise InvalidSchemaError(f"not valid JSON: {error}") from None


def dump(value: Any) -> str:
    """Print compact JSON with Jackson's number format and escapes, keeping the key order."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{quote(key)}:{dump(inner)}" for key, inner in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(dump, value)) + "]"
    if isinstance(value, str):
        return quote(value)
    if isinstance(value, float):
        return _java_double(value)
    return json.dumps(value)


def sort_keys(value: Any) -> Any:
    """Sort the keys of all objects. Arrays keep their order."""
    if isinstance(value, dict):
        return {key: sort_keys(value[key]) for key in sorted(value)}
    return [sort_keys(element) for element in value] if isinstance(value, list) else value


def quote(text: str) -> str:
    """Quote a string, with uppercase hex digits in escapes."""
    quoted = encode_basestring(text)
    if "\\u00" not in quoted:
        return quoted
    return SHORT_CONTROLS.sub(
        lambda match: "\\u" + match[0][2:].upper() if match[0][1] == "u" else match[0], quoted
    )


def _java_double(value: float) -> str:
    if value == 0 or PLAIN_MIN <= abs(value) < PLAIN_MAX:
        return repr(value)
    if math.isinf(value):
        raise InvalidSchemaError("a number is outside the range of double")
    # Use the fewest digits that round-trip.
    texts = (f"{value:.{precision}e}" for precision in range(1, 18))
    mantissa, _, exponent = next(text for text in texts if float(text) == value).partition("e")
    return f"{mantissa}E{int(exponent)}"
