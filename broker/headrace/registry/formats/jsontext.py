"""JSON as people write it and as Java's libraries print it."""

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


def _refuse_constant(name: str) -> Any:
    raise ValueError(f"{name} is no JSON")


def load(text: str) -> Any:
    """Reads JSON, comments and a byte order mark allowed. Raises InvalidSchemaError."""
    text = text.removeprefix("\ufeff")
    if "//" in text or "/*" in text:
        text = COMMENTS.sub(lambda match: " " if match[1] else match[0], text)
    try:
        return json.loads(text, parse_constant=_refuse_constant)
    except RecursionError:
        raise InvalidSchemaError("the schema is nested too deeply") from None
    except ValueError as error:
        raise InvalidSchemaError(f"it is no JSON: {error}") from None


def dump(value: Any) -> str:
    """Without blanks, keys in their order, numbers and escapes as Java's Jackson has them."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{quote(key)}:{dump(inner)}" for key, inner in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(dump, value)) + "]"
    if isinstance(value, str):
        return quote(value)
    if isinstance(value, float):
        return _java_double(value)
    return json.dumps(value)


def quote(text: str) -> str:
    """A string in quotes."""
    quoted = encode_basestring(text)
    if "\\u00" not in quoted:
        return quoted
    return SHORT_CONTROLS.sub(
        lambda found: "\\u" + found[0][2:].upper() if found[0][1] == "u" else found[0], quoted
    )


def _java_double(value: float) -> str:
    if value == 0 or PLAIN_MIN <= abs(value) < PLAIN_MAX:
        return repr(value)
    if math.isinf(value):
        raise InvalidSchemaError("a number is larger than any double")
    # the fewest digits that mean this number
    texts = (f"{value:.{precision}e}" for precision in range(1, 18))
    mantissa, _, exponent = next(text for text in texts if float(text) == value).partition("e")
    return f"{mantissa}E{int(exponent)}"
