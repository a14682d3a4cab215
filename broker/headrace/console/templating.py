"""The Jinja environment, with filters for sizes and times."""

from __future__ import annotations

import time
from contextvars import ContextVar
from datetime import UTC, datetime
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any
from urllib.parse import quote
from zoneinfo import ZoneInfo, available_timezones

from jinja2 import Environment, PackageLoader, StrictUndefined, select_autoescape

from headrace.readers.units import format_duration, format_size
from headrace.words import plural

STATIC = Path(__file__).with_name("static")
ZONE: ContextVar[str] = ContextVar("zone", default="UTC")
MS_PER_S, KIB = 1000, 1024
UNKNOWN = "\N{EN DASH}"


def size(count: float | None) -> str:
    return UNKNOWN if count is None else format_size(count)


def number(count: int | None) -> str:
    return UNKNOWN if count is None else f"{count:,}"


def duration(seconds: float) -> str:
    return format_duration(seconds).removesuffix(" 0 h").removesuffix(" 0 min")


def config_hint(name: str, value: str | None) -> str:
    """Return a size or duration setting in readable units, or "" if it needs no conversion."""
    if value is None or not value.removeprefix("-").isdecimal():
        return ""
    count = int(value)
    if name.endswith((".ms", ".bytes")) and (count < 0 or count >= 2**63 - 1):
        return "unlimited"
    if name.endswith(".ms") and count >= MS_PER_S:
        return duration(count / MS_PER_S)
    return size(count) if name.endswith(".bytes") and count >= KIB else ""


def with_unit(value: float | None, unit: str) -> str:
    """Format a chart value with its unit."""
    if value is None:
        return UNKNOWN
    if unit == "latency":
        return f"{1000 * value:.1f} ms"
    if unit == "duration":
        return duration(value)
    if unit == "rate":
        return f"{size(value)}/s"
    if unit == "size":
        return size(value)
    return (f"{value:.1g}" if value < 1 else number(round(value))) + (
        "/s" if unit == "per_second" else ""
    )


def age(timestamp_s: float) -> str:
    return f"{format_duration(time.time() - timestamp_s)} ago"


def format_timestamp(timestamp_ms: float | None, *, millis: bool = True) -> str:
    """Format a timestamp in the user's time zone."""
    if timestamp_ms is None or timestamp_ms < 0:
        return UNKNOWN
    try:
        local = datetime.fromtimestamp(timestamp_ms / 1000, zone())
    except (ValueError, OverflowError, OSError):
        return f"{timestamp_ms:.0f} ms since 1970"
    text = local.strftime("%Y-%m-%d %H:%M:%S")
    text = f"{text}.{local.microsecond // 1000:03}" if millis else text
    # When daylight saving time ends, an hour repeats; the abbreviation disambiguates it.
    is_ambiguous = local.replace(fold=0).utcoffset() != local.replace(fold=1).utcoffset()
    return f"{text} {local.tzname()}" if is_ambiguous else text


def zone() -> ZoneInfo | Any:
    """Return the user's time zone."""
    name = ZONE.get()
    return UTC if name == "UTC" else ZoneInfo(name)


@cache
def zones() -> frozenset[str]:
    return frozenset(available_timezones()) | {"UTC"}


def clock() -> str:
    """Return the current time of day in the user's time zone."""
    return f"{datetime.now(zone()):%H:%M:%S} {datetime.now(zone()).tzname()}"


@cache
def asset(name: str) -> str:
    """Return a static file's URL, which includes a hash of its content for caching."""
    digest = sha256((STATIC / name).read_bytes()).hexdigest()[:12]
    return f"/static/{digest}/{name}"


def _environment() -> Environment:
    environment = Environment(
        loader=PackageLoader("headrace.console"),
        autoescape=select_autoescape(default=True, default_for_string=True),
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
    )
    environment.policies["json.dumps_kwargs"] = {"separators": (",", ":")}
    environment.filters |= {
        "size": size,
        "number": number,
        "duration": duration,
        "age": age,
        "config_hint": config_hint,
        "with_unit": with_unit,
        "timestamp": format_timestamp,
        "plural": plural,
        "path_segment": lambda text: quote(text, safe=""),
    }
    environment.globals |= {
        "asset": asset,
        "clock": clock,
        "clock_s": time.time,
        "zone": ZONE.get,
    }
    return environment


TEMPLATES = _environment()
