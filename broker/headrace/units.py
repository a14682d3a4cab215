"""Values of topic configurations as people write them: `7d`, `10 GiB`, `unlimited`."""

import re

from headrace.cli.errors import USAGE, CliError

_MS = {
    "ms": 1,
    "s": 1_000,
    "m": 60_000,
    "min": 60_000,
    "h": 3_600_000,
    "d": 86_400_000,
    "w": 604_800_000,
}
_BYTES = {"b": 1} | {
    prefix + unit: base**power
    for power, prefix in enumerate("kmgt", 1)
    for unit, base in (("", 1024), ("b", 1000), ("ib", 1024))
}
_UNITS = {".ms": _MS, ".bytes": _BYTES}
_NUMBER = re.compile(r"(\d{1,3}(?:[_ ,]\d{3})+|\d+(?:[.,]\d+)?)\s*([a-zA-Z]*)")
_GROUPED = re.compile(r"\d{1,3}(?:[_ ,]\d{3})+")
UNLIMITED = "unlimited"


def config_value(key: str, text: str) -> str:
    """What the cluster takes for `text`. Raises CliError for a unit that the key cannot have.

    Only keys that end in `.ms` or `.bytes` have units; `10GB` are a thousand million bytes each,
    `10GiB` and `10G` are powers of two.
    """
    units = next((units for end, units in _UNITS.items() if key.endswith(end)), None)
    return text if units is None else _number(key, text, units)


def byte_count(key: str, text: str) -> str:
    """As `config_value`, for a number of bytes whatever the key is called."""
    return _number(key, text, _BYTES)


def _number(key: str, text: str, units: dict[str, int]) -> str:
    value = text.strip()
    if value.lower() in {UNLIMITED, "infinite", "forever"}:
        return "-1"
    found = _NUMBER.fullmatch(value)
    if found is None or value.isdecimal():
        # A plain number, or something that the cluster names better.
        return value
    number, unit = found[1], found[2].lower()
    if _GROUPED.fullmatch(number):
        number = re.sub("[_ ,]", "", number)
    if unit not in units and unit:
        known = "7d, 12h, 30min" if units is _MS else "10GiB, 500MB"
        raise CliError(f"{key}={text}: write a number, or one like {known}", USAGE)
    return str(round(float(number.replace(",", ".")) * units.get(unit, 1)))
