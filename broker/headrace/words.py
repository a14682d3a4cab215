"""Text helpers for messages and option values."""

from collections.abc import Mapping, Sequence
from typing import Any

CONTROLLER_NAME = "headrace/controller/0"
# The CLI recognizes this refusal by its text.
NOTHING_TO_RECOVER = "there is nothing to recover"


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


def describe_nodes(nodes: Sequence[int]) -> str:
    return f"{plural('node', len(nodes))} {', '.join(map(str, sorted(nodes)))}"


def describe_lost_offsets(partition: str, ranges: Sequence[Sequence[int]]) -> str:
    """Name the first few of some half-open ranges. An empty range has no known end."""
    closed = [(start, end) for start, end in ranges if start < end]
    names = [str(start) if end - start == 1 else f"{start} to {end - 1}" for start, end in closed]
    count = sum(end - start for start, end in closed)
    parts = [f"{counted(count, 'offset')} ({abridged(names)})"] if closed else []
    if tails := [start for start, end in ranges if start == end]:
        records = f"any records from offset {min(tails)} onward"
        parts.append("any newer metadata changes" if partition == CONTROLLER_NAME else records)
    return " and ".join(parts) or "nothing"


def describe_loss(partition: str, ranges: Sequence[Sequence[int]]) -> str:
    """Say what a partition has lost."""
    text = describe_lost_offsets(partition, ranges)
    if any(start == end for start, end in ranges):
        text += " that only the unreachable replicas had"
    return f"{partition} lost {text}"


def offline_remedy(nodes_down: Sequence[int], command: str) -> str:
    """Say what to do about offline partitions. Starting their nodes loses nothing."""
    if not nodes_down:
        return f"if no leader is elected, run: {command}"
    return f"start {describe_nodes(nodes_down)}; if that is impossible, run: {command}"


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
