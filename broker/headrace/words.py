"""Text helpers for messages and option values."""

from collections.abc import Mapping, Sequence
from typing import Any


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


def describe_quorum_risk(risk: Mapping[str, Any]) -> str:
    """Say what the failure of one rack or node would take offline."""
    affected = ["the controller"] if risk["controller"] else []
    if count := risk["partition_count"]:
        topics = f" (in {', '.join(risk['topics'])})" if risk["topics"] else ""
        affected.append(f"{count:,} {plural('partition', count)}{topics}")
    return f"{risk['domain']} would take {' and '.join(affected)} offline"


def quorum_remedy(risk: Mapping[str, Any]) -> str:
    steps = ["remove controller.voter overrides"] if risk["controller"] else []
    if risk["partition_count"]:
        steps.append("check that the balancer is enabled and run: headrace cluster rebalance")
    return ", ".join(steps)
