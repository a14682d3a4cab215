"""Times and durations in the output of commands. All arguments are in milliseconds."""

import time

from headrace.readers.units import format_duration


def format_time(unix_ms: int, zone: str = " UTC") -> str:
    """Producers choose record timestamps, so the year can exceed the range of `datetime`."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(unix_ms // 1000)) + zone


def format_span(duration_ms: float) -> str:
    seconds = duration_ms / 1000
    return f"{duration_ms:.0f} ms" if 0 < seconds < 1 else format_duration(seconds)


def format_age(unix_ms: int | None) -> str | None:
    """Return None for an unknown time, which Kafka reports as -1."""
    return None if unix_ms is None or unix_ms < 0 else format_duration(time.time() - unix_ms / 1000)
