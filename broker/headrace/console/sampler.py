"""Samples the metrics of this node and its peers into the history."""

from __future__ import annotations

import asyncio
import logging
import re
import time
from typing import TYPE_CHECKING, Any

from headrace.console.history import TOPICS_MAX, History, Point
from headrace.console.plots import DAY_S
from headrace.errors import EngineError

if TYPE_CHECKING:
    from pathlib import Path

    from headrace.services import NodeServices

log = logging.getLogger(__name__)

SAMPLE_INTERVAL_S = 10
# For the series of topics, groups and peers.
CLUSTER_SAMPLE_INTERVAL_S = 30
SAVE_INTERVAL_S = 300
PEER_TIMEOUT_S = 1.0
PEER_SERVICE = "console_history"
GROUP_SERIES = ("records", "seconds")
P99 = 0.99
COUNTERS = {
    "written": "headrace_appended_bytes_total",
    "read": "headrace_kafka_written_bytes_total",
    "requests": "headrace_kafka_requests_total",
    "errors": "headrace_kafka_errors_total",
}
GAUGES = {"connections": "headrace_kafka_connections", "free": "headrace_disk_free_bytes"}
# The histogram's name and the label that selects its buckets.
LATENCIES = {
    "produce_p99": ("headrace_kafka_request_latency_seconds", 'api="Produce"'),
    "sync_p99": ("headrace_journal_round_seconds", ""),
}
# Peers record these too, so that they remain visible when this node is down.
SHARED_SERIES = ("written", "read", "requests", "produce_p99", "sync_p99", "free", "connections")
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
BOUND = re.compile(r'le="([^"]+)"')

Buckets = dict[float, float]


def quantile(buckets: Buckets, fraction: float) -> float | None:
    """Return the upper bound of the bucket that holds the quantile; None without samples."""
    total = max(buckets.values(), default=0.0)
    if total <= 0:
        return None
    finite = [le for le in buckets if le != float("inf")]
    return next((le for le in sorted(finite) if buckets[le] >= fraction * total), max(finite))


class Sampler:
    def __init__(self, state: NodeServices, history: History, file: Path) -> None:
        """`file` persists the history across restarts."""
        self._state = state
        self._history = history
        self._file = file
        self._last: tuple[float, dict[str, float], dict[str, Buckets]] | None = None
        # The time of the last sample and each topic's summed log end offsets.
        self._ends: tuple[float, dict[str, int]] = (0.0, {})
        # The latest value of each of this node's series.
        self._latest: dict[str, float | None] = {}
        state.peers.serve(PEER_SERVICE, self._on_peer_request)

    async def _broadcast(self, request: dict[str, Any]) -> dict[int, Any]:
        return await self._state.peers.broadcast(PEER_SERVICE, request, PEER_TIMEOUT_S)

    async def _on_peer_request(self, request: dict[str, Any]) -> dict[str, Any]:
        if group := request.get("group"):
            return self._group_history(group)
        if "lags" in request:
            return self._lags()
        if topic := request.get("topic"):
            return {"points": self._history.points(("topic", topic), time.time(), DAY_S)}
        return {name: self._latest.get(name) for name in SHARED_SERIES}

    def _group_history(self, group: str) -> dict[str, Any]:
        now = time.time()
        return {
            series: self._history.points(("group", group, series), now, DAY_S)
            for series in GROUP_SERIES
        }

    def _lags(self) -> dict[str, Any]:
        lags = self._state.lags.by_group() if self._state.lags else {}
        return {group: (lag.seconds, lag.records) for group, lag in lags.items()}

    async def lags(self) -> dict[str, tuple[float, int]]:
        """Return each group's recently measured lag, in seconds and in records."""
        responses = await self._broadcast({"lags": True})
        merged = self._lags()
        for lags in responses.values():
            merged |= {group: (seconds, records) for group, (seconds, records) in lags.items()}
        return merged

    async def topic(self, name: str) -> list[Point]:
        """Return a topic's records per second over the last day, summed over all nodes."""
        responses = await self._broadcast({"topic": name})
        local = self._history.points(("topic", name), time.time(), DAY_S)
        totals: dict[float, float | None] = {}
        for points in (local, *(response["points"] for response in responses.values())):
            for timestamp, value in points:
                total = totals.get(timestamp)
                totals[timestamp] = value if total is None else total + (value or 0.0)
        return sorted(totals.items())

    async def group(self, name: str) -> dict[str, list[Point]]:
        """Return a group's lag over the last day, as recorded by its coordinator."""
        histories = [self._group_history(name)]
        if not any(histories[0].values()):
            responses = await self._broadcast({"group": name})
            histories += responses.values()
        return max(histories, key=lambda history: sum(map(len, history.values())))

    async def run(self) -> None:
        """Sample until canceled."""
        await asyncio.to_thread(self._history.load, self._file)
        cluster_sampled_at = saved_at = time.monotonic()
        try:
            while True:
                try:
                    self._sample_node(await self._state.cluster.nodes.counters())
                    if time.monotonic() - cluster_sampled_at >= CLUSTER_SAMPLE_INTERVAL_S:
                        cluster_sampled_at = time.monotonic()
                        await self._sample_cluster()
                except EngineError as error:
                    log.debug("metrics sampling failed: error=%s", error)
                if time.monotonic() - saved_at >= SAVE_INTERVAL_S:
                    saved_at = time.monotonic()
                    await asyncio.to_thread(self._save)
                await asyncio.sleep(SAMPLE_INTERVAL_S)
        finally:
            self._save()

    def _save(self) -> None:
        try:
            self._history.save(self._file)
        except OSError as error:
            log.warning("cannot save console history: error=%s", error)

    async def _sample_cluster(self) -> None:
        """Sample topics, groups and peers."""
        now = time.time()
        ends = await self._state.cluster.partitions.local_end_offsets()
        previous_at, previous = self._ends
        self._ends = (now, ends)
        # A topic that is new to this node has no rate until the next sample.
        rates = {
            name: (end - previous[name]) / (now - previous_at)
            for name, end in ends.items()
            if name in previous
        }
        busiest = sorted(rates, key=lambda name: -rates[name])[:TOPICS_MAX]
        for name in busiest:
            self._history.record(("topic", name), now, max(0.0, rates[name]))
        if self._state.lags is not None:
            for group, lag in self._state.lags.by_group().items():
                self._history.record(("group", group, "records"), now, lag.records)
                self._history.record(("group", group, "seconds"), now, lag.seconds)
        for node, response in (await self._broadcast({})).items():
            for name in SHARED_SERIES:
                self._history.record(("other", str(node), name), now, response.get(name))

    def _sample_node(self, text: str) -> None:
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
        self._latest = {name: totals[metric] for name, metric in GAUGES.items()}
        if self._last is not None:
            previous_at, previous, previous_buckets = self._last
            for name, metric in COUNTERS.items():
                self._latest[name] = max(0.0, totals[metric] - previous[metric]) / (
                    now - previous_at
                )
            for name, counts in buckets.items():
                increase = {
                    le: count - previous_buckets[name].get(le, 0.0) for le, count in counts.items()
                }
                self._latest[name] = quantile(increase, P99)
        for name, value in self._latest.items():
            self._history.record(("node", name), now, value)
        self._last = (now, totals, buckets)
