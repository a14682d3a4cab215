"""Exchanges measurements with the other nodes and records the whole cluster's history.

Pages read the results from memory, so their charts never wait for another node.
"""

from __future__ import annotations

import asyncio
import heapq
import logging
import time
from typing import TYPE_CHECKING, Any

from headrace.cluster.lag import Lag
from headrace.console.history import GROUPS_MAX, TOPICS_MAX, History
from headrace.console.measurements import NODE_SERIES, Report, Snapshot, cluster_series, summed
from headrace.errors import EngineError

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping
    from pathlib import Path

    from headrace.services import NodeServices

log = logging.getLogger(__name__)

SAMPLE_INTERVAL_S = 10
# All nodes measure on the same clock tick, and collect each other's reports this much later.
COLLECT_DELAY_S = 1.0
# A live node's last report bridges a missed one, which would look like a drop in traffic.
REPORT_MAX_AGE_S = 25
SAVE_INTERVAL_S = 300
PEER_TIMEOUT_S = 2.0
PEER_SERVICE = "console_history"


def combined(lags: Collection[Lag]) -> Lag:
    return Lag(
        records=sum(lag.records for lag in lags),
        seconds=max((lag.seconds for lag in lags), default=0.0),
        unknown=sum(lag.unknown for lag in lags),
        partitions=sum(lag.partitions for lag in lags),
    )


class Sampler:
    """Its figures cover all topics and groups; pages filter them by the user's permissions."""

    def __init__(self, state: NodeServices, history: History, file: Path) -> None:
        """`file` persists the history across restarts."""
        self._state = state
        self._history = history
        self._file = file
        self._snapshot: Snapshot | None = None
        self._report: Report = {}
        # The time at which each node's latest report arrived, and the report.
        self._reports: dict[int, tuple[float, Report]] = {}
        # Records per second of the topics that have traffic.
        self.topic_rates: Mapping[str, float] = {}
        # By group, then by topic.
        self.lags: dict[str, dict[str, Lag]] = {}
        # Live nodes without a recent report.
        self.unsampled: list[int] = []
        state.peers.serve(PEER_SERVICE, self._on_peer_request)

    async def _on_peer_request(self, _request: dict[str, Any]) -> Report:
        return self._report

    async def run(self) -> None:
        """Sample until canceled."""
        await asyncio.to_thread(self._history.load, self._file)
        saved_at = time.monotonic()
        try:
            while True:
                try:
                    await self._measure()
                    await asyncio.sleep(COLLECT_DELAY_S)
                    if self._report:
                        self._record(await self._collect())
                except EngineError as error:
                    log.debug("metrics sampling failed: error=%s", error)
                if time.monotonic() - saved_at >= SAVE_INTERVAL_S:
                    saved_at = time.monotonic()
                    await asyncio.to_thread(self._save)
                await asyncio.sleep(SAMPLE_INTERVAL_S - time.time() % SAMPLE_INTERVAL_S)
        finally:
            self._save()

    def _save(self) -> None:
        try:
            self._history.save(self._file)
        except OSError as error:
            log.warning("cannot save console history: error=%s", error)

    async def _measure(self) -> None:
        metrics = await self._state.cluster.nodes.counters()
        records = await self._state.cluster.partitions.local_appended_records()
        snapshot = Snapshot.parse(time.monotonic(), metrics, records)
        if self._snapshot is not None:
            monitor = self._state.lags
            lags = monitor.by_group_and_topic | monitor.share_lags if monitor else {}
            self._report = snapshot.report_since(self._snapshot)
            self._report["lags"] = [
                (group, topic, lag.records, lag.seconds, lag.unknown, lag.partitions)
                for (group, topic), lag in lags.items()
            ]
        self._snapshot = snapshot

    async def _collect(self) -> list[Report]:
        """Record each node's own series; return the reports of the live nodes."""
        responses = await self._state.peers.broadcast(PEER_SERVICE, {}, PEER_TIMEOUT_S)
        node_id, now = self._state.engine.status()["node_id"], time.time()
        for node, report in (responses | {node_id: self._report}).items():
            self._reports[node] = (now, report)
            for name in NODE_SERIES:
                self._history.record((*self.node_source(node), name), now, report.get(name))
        brokers = await self._state.cluster.nodes.brokers()
        alive = {broker["id"] for broker in brokers if broker["is_alive"]}
        self._reports = {
            node: (received_at, report)
            for node, (received_at, report) in self._reports.items()
            if node in alive and now - received_at < REPORT_MAX_AGE_S
        }
        self.unsampled = sorted(alive - self._reports.keys())
        return [report for _, report in self._reports.values()]

    def node_source(self, node: int) -> tuple[str, ...]:
        """Return the key prefix of a node's series in the history."""
        is_local = node == self._state.engine.status()["node_id"]
        return ("node",) if is_local else ("other", str(node))

    def _record(self, reports: list[Report]) -> None:
        history, now = self._history, time.time()
        for name, value in cluster_series(reports).items():
            history.record(("cluster", name), now, value)

        self.topic_rates = rates = summed(reports, "topics")
        # A topic that has gone idle has a rate of zero, not a gap.
        for topic in heapq.nlargest(TOPICS_MAX, {*rates, *history.topics()}, rates.__getitem__):
            history.record(("topic", topic, "appended"), now, rates[topic])

        # Keyed by name, because two nodes can report a group while its coordinator moves.
        self.lags = {}
        for report in reports:
            for group, topic, *values in report.get("lags", ()):
                self.lags.setdefault(group, {})[topic] = Lag(*values)
        groups = {group: combined(topics.values()) for group, topics in self.lags.items()}
        for group in heapq.nlargest(GROUPS_MAX, groups, lambda name: groups[name].records):
            self._record_lag(("group", group), now, groups[group])
        self._record_lag(("cluster",), now, combined(groups.values()))

    def _record_lag(self, source: tuple[str, ...], now: float, lag: Lag) -> None:
        if lag.is_known:
            self._history.record((*source, "records"), now, lag.records)
            self._history.record((*source, "seconds"), now, lag.seconds)
