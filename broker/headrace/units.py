"""Parse and format sizes and durations, such as `7d`, `10 GiB` and `unlimited`."""

import re

from headrace.errors import EXIT_USAGE, HeadraceError

UNLIMITED = "unlimited"
_KIB = 1024
_MINUTE_S, _HOUR_S, _DAY_S = 60, 3600, 86_400
_DURATION_UNITS = {
    "ms": 1,
    "s": 1_000,
    "m": 60_000,
    "min": 60_000,
    "h": 3_600_000,
    "d": 86_400_000,
    "w": 604_800_000,
}
_SIZE_UNITS = {"b": 1} | {
    prefix + unit: base**power
    for power, prefix in enumerate("kmgt", 1)
    for unit, base in (("", _KIB), ("b", 1000), ("ib", _KIB))
}
_QUANTITY = re.compile(r"(\d{1,3}(?:[_ ,]\d{3})+|\d+(?:[.,]\d+)?)\s*([a-zA-Z]*)")
_GROUPED_DIGITS = re.compile(r"\d{1,3}(?:[_ ,]\d{3})+")


class InvalidValueError(HeadraceError, ValueError):
    """A value entered by the user cannot be parsed."""

    exit_status = EXIT_USAGE
    http_status = 400


def config_value(key: str, text: str) -> str:
    """Convert a value with a unit to the plain number that the cluster expects.

    Only keys that end in `.ms` or `.bytes` take units. `GB` is decimal; `GiB` and `G` are binary.
    Raise InvalidValueError if the unit does not apply to the key.
    """
    if key.endswith(".ms"):
        return _parse_quantity(key, text, _DURATION_UNITS)
    return byte_count(key, text) if key.endswith(".bytes") else text


def byte_count(key: str, text: str) -> str:
    """Convert a size to a number of bytes. `key` is used only in the error message."""
    return _parse_quantity(key, text, _SIZE_UNITS)


def format_size(size_bytes: float) -> str:
    """Format a size in binary units: `512 B`, `3.2 GiB`."""
    if round(size_bytes) < _KIB:
        return f"{size_bytes:.0f} B"
    size = size_bytes / _KIB
    for unit in ("KiB", "MiB", "GiB"):
        if round(size, 1) < _KIB:
            return f"{size:.1f} {unit}"
        size /= _KIB
    return f"{size:.1f} TiB"


def format_duration(seconds: float) -> str:
    """Format a duration, rounded down: `40 s`, `5 min`, `3 h 20 min`, `2 d 4 h`."""
    seconds = max(0, int(seconds))
    if seconds < _MINUTE_S:
        return f"{seconds} s"
    if seconds < _HOUR_S:
        return f"{seconds // _MINUTE_S} min"
    if seconds < _DAY_S:
        return f"{seconds // _HOUR_S} h {seconds % _HOUR_S // _MINUTE_S} min"
    return f"{seconds // _DAY_S} d {seconds % _DAY_S // _HOUR_S} h"


def _parse_quantity(key: str, text: str, units: dict[str, int]) -> str:
    quantity = text.strip()
    if quantity.lower() in {UNLIMITED, "infinite", "forever"}:
        return "-1"
    match = _QUANTITY.fullmatch(quantity)
    if match is None or quantity.isdecimal():
        # Malformed values pass through too, because the cluster's error message is more specific.
        return quantity
    number, unit = match[1], match[2].lower()
    if _GROUPED_DIGITS.fullmatch(number):
        number = re.sub("[_ ,]", "", number)
    if unit and unit not in units:
        examples = "7d, 12h or 30min" if units is _DURATION_UNITS else "10GiB or 500MB"
        raise InvalidValueError(f"{key}={text}: expected a number or a value such as {examples}")
    return str(round(float(number.replace(",", ".")) * units.get(unit, 1)))
