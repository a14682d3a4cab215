"""Consumer lag in records and in seconds, for the groups that this broker coordinates.

The age of the oldest unconsumed record is estimated from when the end offset passed it.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import defaultdict, deque
from dataclasses import dataclass
from typing import TYPE_CHECKING

from headrace.cluster.configs import ClusterConfig
from headrace.cluster.errors import RequestError
from headrace.cluster.groups import Groups
from headrace.cluster.kafka import ANONYMOUS, LATEST, Kafka, TopicPartition, User
from headrace.errors import EngineError

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi

log = logging.getLogger(__name__)

POLL_INTERVAL_S = 15.0
# Per node. Groups and partitions beyond these limits are left out of the metrics.
MAX_GROUPS = 1_000
MAX_PARTITIONS = 50_000
# Per partition: at least half an hour.
MAX_SAMPLES = 120


@dataclass
class Lag:
    records: int = 0
    seconds: float = 0.0


class EndOffsetHistory:
    def __init__(self) -> None:
        self._samples: deque[tuple[float, int]] = deque(maxlen=MAX_SAMPLES)

    def record(self, now: float, end: int) -> None:
        if not self._samples or self._samples[-1][1] != end:
            self._samples.append((now, end))

    def age(self, now: float, offset: int) -> float:
        """Return the age of the record at `offset`, capped by the length of the history."""
        return next((now - sampled_at for sampled_at, end in self._samples if end > offset), 0.0)


class GroupLags:
    def __init__(self, engine: EngineApi) -> None:
        self._engine = engine
        self._history: dict[TopicPartition, EndOffsetHistory] = {}
        self.by_group_and_topic: dict[tuple[str, str], Lag] = {}

    async def run(self) -> None:
        """Sample the lag periodically until canceled."""
        while True:
            try:
                await self._sample()
            except (EngineError, RequestError, TimeoutError) as error:
                log.debug("cannot sample consumer lag: %s", error)
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _sample(self) -> None:
        kafka = Kafka(self._engine, await self._superuser())
        committed = await Groups(kafka).local_offsets(MAX_GROUPS)
        partitions = sorted({p for offsets in committed.values() for p in offsets})[:MAX_PARTITIONS]
        ends = await kafka.offsets(dict.fromkeys(partitions, LATEST)) if partitions else {}
        now = time.monotonic()
        self._history = {p: self._history.get(p) or EndOffsetHistory() for p in ends}
        for partition, end in ends.items():
            self._history[partition].record(now, end)
        lags: dict[tuple[str, str], Lag] = defaultdict(Lag)
        for group, offsets in committed.items():
            for partition, offset in offsets.items():
                if partition in ends:
                    lag = lags[group, partition.topic]
                    lag.records += max(0, ends[partition] - offset)
                    lag.seconds = max(lag.seconds, self._history[partition].age(now, offset))
        self.by_group_and_topic = dict(lags)

    async def _superuser(self) -> User:
        """Return the first superuser, or the anonymous user if there is none."""
        properties = await ClusterConfig(self._engine).describe()
        superusers = next((p["value"] for p in properties if p["name"] == "super.users"), "")
        return User((superusers.split(";")[0] or ANONYMOUS[0],), "127.0.0.1")

    def by_group(self) -> dict[str, Lag]:
        """Return each group's lag across all of its topics."""
        totals: dict[str, Lag] = defaultdict(Lag)
        for (group, _), lag in self.by_group_and_topic.items():
            totals[group].records += lag.records
            totals[group].seconds = max(totals[group].seconds, lag.seconds)
        return totals
