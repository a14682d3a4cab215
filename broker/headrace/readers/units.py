"""Parse and format numbers, sizes, rates and durations, such as `7d` and `10 GiB`.

Parsers raise InvalidValueError, also for a spelling with two plausible meanings. Their `name`
argument is used only in error messages.
"""

import re
from collections.abc import Mapping
from fractions import Fraction

from headrace.errors import EXIT_USAGE, HeadraceError

UNLIMITED = "unlimited"
TEXT_MAX_CHARS = 100
_INT64_MAX = 2**63 - 1
_KIB = 1024
_MINUTE_S, _HOUR_S, _DAY_S = 60, 3600, 86_400
_DURATION_UNITS = {
    name: factor
    for names, factor in {
        "ms msec millis millisecond milliseconds": 1,
        "s sec secs second seconds": 1_000,
        "m min mins minute minutes": 60_000,
        "h hr hrs hour hours": 3_600_000,
        "d day days": 86_400_000,
        "w week weeks": 604_800_000,
    }.items()
    for name in names.split()
}
_SIZE_UNITS = dict.fromkeys(("", "b", "byte", "bytes"), 1) | {
    prefix + unit: base**power
    for power, prefix in enumerate("kmgtp", 1)
    for unit, base in (("", _KIB), ("i", _KIB), ("ib", _KIB), ("b", 1000))
}
_RATE_UNITS = _SIZE_UNITS | {
    f"{prefix}bit": 1000**power // 8 for power, prefix in enumerate("kmgt", 1)
}
_TERM = re.compile(r"\+?(\.?\d(?:[\d.,_' ]*\d)?(?:[eE][+-]?\d\d?)?) ?([a-zA-Z%]*) ?", re.ASCII)
# Three digits after another separator, as in `1_000,000`, could be a group or a fraction.
_GROUPED = re.compile(r"([1-9]\d{0,2}([.,_' ])\d{3}(?:\2\d{3})*)(?:(?!\2)[.,](?!\d{3}$)(\d+))?")
_DECIMAL = re.compile(r"\d*[.,]?\d+(?:[eE][+-]?\d+)?")
_AMBIGUOUS = re.compile(r"(?!0\.)(\d{1,3})([.,])(\d{3})")
_ISO_DURATION = re.compile(r"P(?:\d+[WD])*(?:T(?:[\d.]+[HMS])+)?")
_PER_SECOND = re.compile(r" ?(?:/ ?|per )s(?:ec|econd)?$", re.IGNORECASE)


class InvalidValueError(HeadraceError, ValueError):
    """A value entered by the user cannot be parsed."""

    exit_status = EXIT_USAGE
    http_status = 400


def config_value(key: str, text: str) -> str:
    """Convert the value of a topic or cluster property to the form that the cluster stores.

    The end of the key selects the unit. Values of other keys are returned unchanged.
    """
    if key.endswith("cleanup.policy"):
        # kafka-configs takes lists in brackets.
        return re.sub(r" *, *", ",", text.strip("[] "))
    is_rate = key.endswith((".throttled.rate", ".bytes.per.second"))
    unit = "bytes/s" if is_rate else key.rpartition(".")[2]
    return setting_value(key, text, unit)


def setting_value(name: str, text: str, unit: str) -> str:
    """Convert a value to a number of `unit`, or to -1 for `unlimited`."""
    if unit not in {"bytes", "bytes/s", "ms", "seconds", "minutes", "hours"}:
        return text
    text = text.strip().replace("\N{MINUS SIGN}", "-")
    if text.lower() in {UNLIMITED, "infinite", "forever"}:
        return "-1"
    if re.fullmatch(r"-?[0-9]+|\D*", text):
        # Words pass through too, because the cluster's error message is more specific.
        return text
    if unit.startswith("bytes"):
        return str(parse_size(name, text) if unit == "bytes" else parse_byte_rate(name, text))
    count, remainder = divmod(parse_duration_ms(name, text, unit), _DURATION_UNITS[unit])
    if remainder:
        raise _invalid(name, text, f"expected a whole number of {unit}")
    return str(count)


def parse_duration_ms(name: str, text: str, default_unit: str = "ms") -> int:
    """Parse `7d`, `1.5 hours`, `1h30m` or `PT5M`."""
    spelling = _tidy(name, text)
    if _ISO_DURATION.fullmatch(spelling):
        spelling = re.sub("[PT]", "", spelling).lower()
    terms = _terms(spelling)
    if terms and terms[0][1] == "M":
        reason = f"write {terms[0][0]}min for minutes, or months in days, such as 180d"
        raise _invalid(name, text, f"M is ambiguous; {reason}")
    if any(re.fullmatch("y|(mo|mon|month|yr|year)s?", unit.lower()) for _, unit in terms):
        raise _invalid(name, text, "months and years vary in length; write days, such as 365d")
    units = _DURATION_UNITS | ({"": _DURATION_UNITS[default_unit]} if len(terms) == 1 else {})
    return _total(name, text, terms, units, "a number or a value such as 7d, 12h or 30min")


def parse_size(name: str, text: str) -> int:
    """Parse a size in bytes. `GB` is decimal; `GiB`, `Gi` and `G` are binary."""
    terms = _terms(_tidy(name, text), single=True)
    return _total(name, text, terms, _SIZE_UNITS, "a number or a value such as 10GiB or 500MB")


def parse_byte_rate(name: str, text: str) -> int:
    """Parse `10MB`, `10 MiB/s` or `80Mbit/s` as bytes per second."""
    spelling = _tidy(name, text)
    if bits := re.fullmatch(r"(.*?)([KMGT](?=b/s)|[mgt](?=bps))b[/p]s", spelling):
        amount = bits[1] + bits[2].upper()
        raise _invalid(name, text, f"the unit is ambiguous; write {amount}B/s or {amount}bit/s")
    spelling = _PER_SECOND.sub("", spelling.replace("Bps", "B").replace("bps", "bit"))
    terms = _terms(spelling, single=True)
    return _total(name, text, terms, _RATE_UNITS, "a number or a value such as 10MiB/s")


def parse_count(name: str, text: str) -> int:
    """Parse a whole number that is not negative, such as `1200` or `1,200`."""
    return _total(name, text, _terms(_tidy(name, text), single=True), {"": 1}, "a whole number")


def parse_number(name: str, text: str, unit: str) -> float:
    """Parse a number that may have a fraction and end in `unit`, which is `%` or `/s`."""
    spelling = _tidy(name, text)
    spelling = _PER_SECOND.sub("", spelling) if unit == "/s" else spelling.removesuffix(unit)
    terms = _terms(spelling, single=True)
    if not terms or terms[0][1]:
        raise _invalid(name, text, f"expected a number, such as 50 or 50{unit}")
    return float(_number(name, text, *terms[0], is_whole=False))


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


def _invalid(name: str, text: str, reason: str) -> InvalidValueError:
    return InvalidValueError(f"{name}={text[:TEXT_MAX_CHARS]}: {reason}")


def _tidy(name: str, text: str) -> str:
    """Replace the spaces and apostrophes of word processors with ASCII."""
    if len(text) > TEXT_MAX_CHARS:
        raise _invalid(name, text, f"is longer than the limit of {TEXT_MAX_CHARS} characters")
    return " ".join(text.split()).replace("\u2019", "'")


def _terms(spelling: str, *, single: bool = False) -> list[tuple[str, str]]:
    """Split text into numbers and their units. Return nothing if anything else remains."""
    terms = _TERM.findall(spelling)
    return [] if _TERM.sub("", spelling) or (single and len(terms) > 1) else terms


def _total(
    name: str, text: str, terms: list[tuple[str, str]], units: Mapping[str, int], expected: str
) -> int:
    factors = [units.get(unit.lower(), 0) for _, unit in terms]
    if not factors or 0 in factors or factors != sorted(set(factors), reverse=True):
        raise _invalid(name, text, f"expected {expected}")
    total = Fraction()
    for (digits, unit), factor in zip(terms, factors, strict=True):
        total += factor * _number(name, text, digits, unit, is_whole=factor == 1)
    if 0 < total < 1 or (factors == [1] and total.denominator != 1):
        raise _invalid(name, text, f"cannot have a fraction; expected {expected}")
    if total > _INT64_MAX:
        raise _invalid(name, text, f"exceeds the limit of {_INT64_MAX}")
    return round(total)


def _number(name: str, text: str, digits: str, unit: str, *, is_whole: bool) -> Fraction:
    """Parse digits with separators. If `is_whole`, the comma in `60,000` groups thousands."""
    grouped = _GROUPED.fullmatch(digits)
    if (parts := _AMBIGUOUS.fullmatch(digits)) and not (is_whole and grouped and parts[2] == ","):
        decimal = f"{parts[1]}.{parts[3]}".rstrip("0").rstrip(".")
        decimal += "0" if _AMBIGUOUS.fullmatch(decimal) else ""
        spellings = f"{int(parts[1] + parts[3])}{unit} or {decimal}{unit}"
        raise _invalid(name, text, f"the separator is ambiguous; write {spellings}")
    if grouped:
        return Fraction(f"{grouped[1].replace(grouped[2], '')}.{grouped[3] or 0}")
    if not _DECIMAL.fullmatch(digits):
        raise _invalid(name, text, "misplaced separator; write the number without separators")
    return Fraction(digits.replace(",", "."))
