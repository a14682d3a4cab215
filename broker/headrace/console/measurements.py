"""Derives rates and latency quantiles from a node's counters, and combines them across nodes."""

from __future__ import annotations

import math
import re
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

COUNTERS = {
    "written": "headrace_appended_bytes_total",
    "read": "headrace_kafka_written_bytes_total",
    "requests": "headrace_kafka_requests_total",
    "errors": "headrace_kafka_errors_total",
}
GAUGES = {"connections": "headrace_kafka_connections", "free": "headrace_disk_free_bytes"}
# The histogram's series and the label that selects its buckets.
HISTOGRAMS = {
    "produce": ("headrace_kafka_request_latency_seconds_bucket", 'api="Produce"'),
    "sync": ("headrace_journal_round_seconds_bucket", ""),
}
PERCENTILES = (50, 99)
NODE_SERIES = (*COUNTERS, *GAUGES, *(f"{name}_p{p}" for name in HISTOGRAMS for p in PERCENTILES))
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
BOUND = re.compile(r'le="([^"]+)"')
REPORTED_TOPICS_MAX = 5_000

# What nodes send each other: NODE_SERIES, the buckets of HISTOGRAMS, and "topics" with records per
# second.
Report = dict[str, Any]


def quantile(buckets: Mapping[str, int], fraction: float) -> float | None:
    """Interpolate in cumulative buckets like Prometheus; return None without observations."""
    rank = fraction * max(buckets.values(), default=0)
    lower, below = 0.0, 0
    for upper, count in sorted((float(bound), count) for bound, count in buckets.items()):
        if count >= rank > 0:
            share = (rank - below) / (count - below)
            return lower if math.isinf(upper) else lower + (upper - lower) * share
        lower, below = upper, count
    return None


def _percentiles(name: str, buckets: Mapping[str, int]) -> dict[str, float | None]:
    return {f"{name}_p{percent}": quantile(buckets, percent / 100) for percent in PERCENTILES}


@dataclass(frozen=True)
class Snapshot:
    """A node's cumulative counters at one time."""

    time_s: float
    totals: dict[str, float]
    buckets: dict[str, Counter[str]]
    records_by_topic: Counter[str]

    @classmethod
    def parse(cls, time_s: float, metrics: str, records_by_topic: dict[str, int]) -> Snapshot:
        totals = dict.fromkeys((*COUNTERS.values(), *GAUGES.values()), 0.0)
        buckets: dict[str, Counter[str]] = {name: Counter() for name in HISTOGRAMS}
        for metric, labels, value in SAMPLE.findall(metrics):
            if metric in totals:
                totals[metric] += float(value)
            for name, (histogram, label) in HISTOGRAMS.items():
                if metric == histogram and label in labels:
                    buckets[name][BOUND.findall(labels)[0]] += int(value)
        return cls(time_s, totals, buckets, Counter(records_by_topic))

    def report_since(self, previous: Snapshot) -> Report:
        elapsed_s = self.time_s - previous.time_s
        report: Report = {name: self.totals[metric] for name, metric in GAUGES.items()}
        for name, metric in COUNTERS.items():
            report[name] = max(0.0, self.totals[metric] - previous.totals[metric]) / elapsed_s
        for name, counts in self.buckets.items():
            report[name] = {le: count - previous.buckets[name][le] for le, count in counts.items()}
            report |= _percentiles(name, report[name])
        appended = self.records_by_topic - previous.records_by_topic
        report["appended"] = appended.total() / elapsed_s
        busiest = appended.most_common(REPORTED_TOPICS_MAX)
        report["topics"] = {topic: count / elapsed_s for topic, count in busiest}
        return report


def summed(reports: Collection[Report], field: str) -> Counter[str]:
    """Add up a field that maps names to numbers."""
    totals: Counter[str] = Counter()
    for report in reports:
        totals.update(report.get(field, {}))
    return totals


def cluster_series(reports: Collection[Report]) -> dict[str, float | None]:
    """Sum the rates. Quantiles cannot be averaged, so they come from the merged histograms."""
    series = _percentiles("produce", summed(reports, "produce"))
    for name in (*COUNTERS, "appended"):
        series[name] = sum(report.get(name) or 0.0 for report in reports)
    return series
