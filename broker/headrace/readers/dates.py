"""Parse points in time, such as `2026-01-31 14:00`, `1769868000000` and `2h ago`."""

import re
import time
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta, tzinfo

from headrace.readers.units import TEXT_MAX_CHARS, InvalidValueError, parse_duration_ms

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# Unix times since 2001 have 10 digits in seconds, 13 in milliseconds, and so on.
_UNIX = re.compile(r"@?([0-9]{10})(?:\.([0-9]+)|((?:[0-9]{3}){0,3}))")
# `fromisoformat` alone would read `14.30` as 14:00:00.3, and `14-15` as a time and an offset.
_ISO = re.compile(
    r"\d{4}-?(?:\d\d-?\d\d|W\d\d(?:-?\d)?)"
    r"(?:[T _]\d\d(?::?\d\d(?::?\d\d(?:[.,]\d+)?)?|(?!-\d\d$))(?: ?(?:Z|[+-][\d:]+))?)?"
)
_CLOCK = re.compile(
    r"(?P<date>.+?)(?:,? |T)(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?)"
    r" ?(?P<half>[AP]M)? ?(?:(?:UTC|GMT)?(?P<offset>[+-]\d\d(?::?\d\d)?))? ?(?P<zone>[A-Z]+)?"
)
# The output of `date` has the year last.
_YEAR_LAST = re.compile(r"(.*[A-Z] \d\d?)( \d\d?:.*)( \d{4})$")
_WEEKDAY = re.compile(r"^(?:MON|TUE|WED|THU|FRI|SAT|SUN)[A-Z]*,? ")
_DATE_FORMATS = ("%Y %m %d", "%d %m %Y", "%m %d %Y", "%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y")
_HALF_DAY_HOURS = 12


def parse_time_ms(text: str, zone: tzinfo = UTC) -> int:
    """Return a time in Unix milliseconds, or raise InvalidValueError.

    `zone` applies unless the text has an offset. A suffix such as `EST` selects one of the hours
    that repeat when daylight saving time ends; the default is the first.
    """
    text = " ".join(text.split())
    invalid = InvalidValueError(
        f"invalid time {text[:TEXT_MAX_CHARS]!r}; example: 2026-01-31 14:00"
    )
    if len(text) > TEXT_MAX_CHARS:
        raise invalid
    if unix := _UNIX.fullmatch(text):
        return int(unix[1] + (unix[2] or unix[3]).ljust(3, "0")[:3])
    if relative := re.fullmatch(r"now|(?:now ?)?-(.*[a-z])|(.*[a-z]) ago", text, re.IGNORECASE):
        return int(time.time() * 1000) - parse_duration_ms(
            "time", relative[1] or relative[2] or "0"
        )
    try:
        parsed, abbreviation = _parse(text.upper())
        if parsed.tzinfo is None:
            parsed = _localize(parsed, abbreviation, zone)
        return (parsed - _EPOCH) // timedelta(milliseconds=1)
    except InvalidValueError as error:
        raise InvalidValueError(f"{text!r}: {error}") from None
    except (ValueError, OverflowError):
        raise invalid from None


def _parse(text: str) -> tuple[datetime, str | None]:
    if _ISO.fullmatch(text):
        with suppress(ValueError):
            return datetime.fromisoformat(text), None
    clock = _CLOCK.fullmatch(_YEAR_LAST.sub(r"\1\3\2", text))
    if clock is None:
        return datetime.fromisoformat(str(_parse_date(text))), None
    hour = int(clock["hour"])
    if clock["half"]:
        if not 1 <= hour <= _HALF_DAY_HOURS:
            raise ValueError(text)
        hour = hour % _HALF_DAY_HOURS + (_HALF_DAY_HOURS if clock["half"] == "PM" else 0)
    iso = f"{_parse_date(clock['date'])}T{hour:02}{clock['rest']}{clock['offset'] or ''}"
    return datetime.fromisoformat(iso), clock["zone"]


def _parse_date(text: str) -> date:
    words, readings = re.sub(r"[-/., ]+", " ", _WEEKDAY.sub("", text)), set()
    for form in _DATE_FORMATS:
        with suppress(ValueError):
            readings.add(date(*time.strptime(words, form)[:3]))
    if len(readings) > 1:
        spellings = " or ".join(map(str, sorted(readings)))
        raise InvalidValueError(f"the date is ambiguous; write {spellings}")
    if not readings:
        raise ValueError(text)
    return readings.pop()


def _localize(local: datetime, abbreviation: str | None, zone: tzinfo) -> datetime:
    if abbreviation in {"UTC", "GMT", "Z"}:
        return local.replace(tzinfo=UTC)
    for fold in (0, 1):
        candidate = local.replace(tzinfo=zone, fold=fold)
        if abbreviation in {None, str(candidate.tzname()).upper()}:
            return candidate
    raise InvalidValueError(f"{zone} does not use {abbreviation} at that time")
