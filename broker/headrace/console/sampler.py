"""Measures this node, and hears from the others, for the history."""

from __future__ import annotations

import asyncio
import logging
import re
import time
from typing import TYPE_CHECKING, Any

from headrace.errors import EngineError

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.admin.state import AdminState
    from headrace.console.history import History, Point

log = logging.getLogger(__name__)

SAMPLE_EVERY_S = 10
# What others are asked for, and what is known of topics and groups.
SUMS_EVERY_S = 30
SAVE_EVERY_S = 300
PATIENCE_S = 1.0
PORT = "console_history"
DAY_S = 86_400
GROUP_SERIES = ("records", "seconds")
P99 = 0.99
TOPICS = 200
COUNTERS = {
    "written": "headrace_appended_bytes_total",
    "read": "headrace_kafka_written_bytes_total",
    "requests": "headrace_kafka_requests_total",
    "errors": "headrace_kafka_errors_total",
}
GAUGES = {
    "connections": "headrace_kafka_connections",
    "free": "headrace_disk_free_bytes",
}
# Quantiles of histograms: the metric, and the label that a bucket must have.
LATENCIES = {
    "produce_p99": ("headrace_kafka_request_latency_seconds", 'api="Produce"'),
    "sync_p99": ("headrace_journal_round_seconds", ""),
}
# Those that other nodes keep as well.
HEADLINES = ("written", "read", "requests", "produce_p99", "sync_p99", "free", "connections")
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
BOUND = re.compile(r'le="([^"]+)"')

Buckets = dict[float, float]


def quantile(buckets: Buckets, share: float) -> float | None:
    """The bound below which this share lies; None: nothing was counted."""
    total = max(buckets.values(), default=0.0)
    if total <= 0:
        return None
    finite = [le for le in buckets if le != float("inf")]
    return next((le for le in sorted(finite) if buckets[le] >= share * total), max(finite))


class Sampler:
    """Fills the history."""

    def __init__(self, state: AdminState, history: History, file: Path) -> None:
        """`file` outlives the node."""
        self._state = state
        self._history = history
        self._file = file
        self._last: tuple[float, dict[str, float], dict[str, Buckets]] | None = None
        # Offsets given out, by topic, and when that was.
        self._ends: tuple[float, dict[str, int]] = (0.0, {})
        # The latest of each series of this node.
        self._now: dict[str, float | None] = {}
        state.peers.serve(PORT, self._tell)

    async def _tell(self, question: dict[str, Any]) -> dict[str, Any]:
        """What another node shall know, also when this one is gone; or a group's day."""
        if group := question.get("group"):
            return self._of_group(group)
        if "lags" in question:
            return self._lags()
        if topic := question.get("topic"):
            return {"points": self._history.points(("topic", topic), time.time(), DAY_S)}
        return {name: self._now.get(name) for name in HEADLINES}

    def _of_group(self, group: str) -> dict[str, Any]:
        now = time.time()
        return {
            what: self._history.points(("group", group, what), now, DAY_S) for what in GROUP_SERIES
        }

    def _lags(self) -> dict[str, Any]:
        known = self._state.lags.by_group() if self._state.lags else {}
        return {group: (lag.seconds, lag.records) for group, lag in known.items()}

    async def lags(self) -> dict[str, tuple[float, int]]:
        """For how long groups have not read something, and how much: as of some seconds ago."""
        told = await self._state.peers.broadcast(PORT, {"lags": True}, PATIENCE_S)
        found = self._lags()
        for lags in told.values():
            found |= {group: (seconds, records) for group, (seconds, records) in lags.items()}
        return found

    async def topic(self, name: str) -> list[Point]:
        """Records a second that were written to a topic in the last day, at all nodes."""
        told = await self._state.peers.broadcast(PORT, {"topic": name}, PATIENCE_S)
        here = self._history.points(("topic", name), time.time(), DAY_S)
        found: dict[float, float | None] = {}
        for points in (here, *(one["points"] for one in told.values())):
            for at, value in points:
                known = found.get(at)
                found[at] = value if known is None else known + (value or 0.0)
        return sorted(found.items())

    async def group(self, name: str) -> dict[str, list[Point]]:
        """How far behind a group was in the last day: its coordinator knows."""
        found = [self._of_group(name)]
        if not any(found[0].values()):
            told = await self._state.peers.broadcast(PORT, {"group": name}, PATIENCE_S)
            found += told.values()
        return max(found, key=lambda one: sum(map(len, one.values())))

    async def follow(self) -> None:
        """Until it is cancelled."""
        await asyncio.to_thread(self._history.load, self._file)
        summed = saved = time.monotonic()
        try:
            while True:
                try:
                    self._sample(await self._state.engine.call("counters"))
                    if time.monotonic() - summed >= SUMS_EVERY_S:
                        summed = time.monotonic()
                        await self._sum()
                except EngineError as error:
                    log.debug("nothing to measure: %s", error)
                if time.monotonic() - saved >= SAVE_EVERY_S:
                    saved = time.monotonic()
                    await asyncio.to_thread(self._save)
                await asyncio.sleep(SAMPLE_EVERY_S)
        finally:
            self._save()

    def _save(self) -> None:
        try:
            self._history.save(self._file)
        except OSError as error:
            log.warning("the console's history cannot be kept: %s", error)

    async def _sum(self) -> None:
        """Topics, groups and other nodes."""
        now = time.time()
        ends = await self._state.engine.call("topic_ends")
        then, before = self._ends
        self._ends = (now, ends)
        # Since the last look; a topic whose partitions came here meanwhile is left out once.
        rates = {
            name: (end - before[name]) / (now - then)
            for name, end in ends.items()
            if name in before
        }
        busiest = sorted(rates, key=lambda name: -rates[name])[:TOPICS]
        for name in busiest:
            self._history.note(("topic", name), now, max(0.0, rates[name]))
        if self._state.lags is not None:
            for group, lag in self._state.lags.by_group().items():
                self._history.note(("group", group, "records"), now, lag.records)
                self._history.note(("group", group, "seconds"), now, lag.seconds)
        for node, told in (await self._state.peers.broadcast(PORT, {}, PATIENCE_S)).items():
            for name in HEADLINES:
                self._history.note(("other", str(node), name), now, told.get(name))

    def _sample(self, text: str) -> None:
        now = time.time()
        totals = dict.fromkeys((*COUNTERS.values(), *GAUGES.values()), 0.0)
        buckets: dict[str, Buckets] = {name: {} for name in LATENCIES}
        for metric, labels, value in SAMPLE.findall(text):
            if metric in totals:
                totals[metric] += float(value)
            for name, (histogram, label) in LATENCIES.items():
                if metric == f"{histogram}_bucket" and label in labels:
                    bound = float(BOUND.findall(labels)[0].replace("+Inf", "inf"))
                    buckets[name][bound] = buckets[name].get(bound, 0.0) + float(value)
        self._now = {name: totals[metric] for name, metric in GAUGES.items()}
        if self._last is not None:
            then, before, filled = self._last
            for name, metric in COUNTERS.items():
                self._now[name] = max(0.0, totals[metric] - before[metric]) / (now - then)
            for name, found in buckets.items():
                new = {le: count - filled[name].get(le, 0.0) for le, count in found.items()}
                self._now[name] = quantile(new, P99)
        for name, value in self._now.items():
            self._history.note(("node", name), now, value)
        self._last = (now, totals, buckets)
