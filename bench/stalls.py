"""Attribute Headrace's tail latency to shard stalls and slow journal rounds, from its metrics."""

from __future__ import annotations

import contextlib
import urllib.request
from collections import Counter
from typing import TYPE_CHECKING

from prometheus_client.parser import text_string_to_metric_families

if TYPE_CHECKING:
    from collections.abc import Iterator

STALLS = "headrace_shard_stall_seconds"
ROUNDS = "headrace_journal_round_seconds"
# The first histogram bound above 10 ms.
SLOW_ROUND_SECONDS = 0.0128


def totals(exposition: str) -> Counter[str]:
    """Return a node's stall and journal totals."""
    counts: Counter[str] = Counter()
    for family in text_string_to_metric_families(exposition):
        for sample in family.samples:
            if sample.name == f"{STALLS}_count":
                counts[f"{sample.labels['activity']} stalls"] += int(sample.value)
            elif sample.name == f"{STALLS}_sum":
                counts[f"{sample.labels['activity']} stalled_ms"] += int(sample.value * 1000)
            elif sample.name == f"{ROUNDS}_sum":
                counts["journal busy_ms"] += int(sample.value * 1000)
            elif sample.name == f"{ROUNDS}_count":
                counts["journal rounds"] += int(sample.value)
                counts["journal slow_rounds"] += int(sample.value)
            elif sample.name == f"{ROUNDS}_bucket" and _is_slow_bound(sample.labels["le"]):
                counts["journal slow_rounds"] -= int(sample.value)
    return counts


def _is_slow_bound(bound: str) -> bool:
    return round(float(bound), 6) == SLOW_ROUND_SECONDS


def _scrape(urls: list[str]) -> Counter[str]:
    counts: Counter[str] = Counter()
    for url in urls:
        with urllib.request.urlopen(url, timeout=30) as response:  # noqa: S310
            counts += totals(response.read().decode())
    return counts


@contextlib.contextmanager
def counted(urls: list[str]) -> Iterator[dict[str, float]]:
    """Yield a dict that receives the increase of all nodes' totals when the context ends."""
    increase: dict[str, float] = {}
    before = _scrape(urls)
    yield increase
    increase.update(_scrape(urls) - before)
