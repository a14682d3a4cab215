"""Text helpers for messages and option values."""

from collections.abc import Sequence


def plural(noun: str, number: int) -> str:
    """Inflect a regular noun for a count: 1 record, 2 records."""
    return noun if number == 1 else f"{noun}s"


def counted(number: int, noun: str) -> str:
    return f"{number} {plural(noun, number)}"


def split_list(text: str) -> list[str]:
    """Split at commas, dropping white space and empty items."""
    return [item.strip() for item in text.split(",") if item.strip()]


def abridged(names: list[str], limit: int = 5) -> str:
    """Join names with commas: `a, b and 3 more`."""
    more = f" and {len(names) - limit} more" if len(names) > limit else ""
    return ", ".join(names[:limit]) + more


def describe_loss(partition: str, ranges: Sequence[Sequence[int]]) -> str:
    """Name the first few of a partition's lost offsets, given as half-open ranges."""
    names = [str(start) if end - start == 1 else f"{start} to {end - 1}" for start, end in ranges]
    count = sum(end - start for start, end in ranges)
    return f"{partition} lost {counted(count, 'offset')} ({abridged(names)})"
