"""Records of a topic, newest or oldest first over all its partitions, and those that fit a search.

A search is a chain of short steps: what the address holds says where each partition goes on. The
engine looks at the records; only those come here that are shown.
"""

from __future__ import annotations

import json
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import TopicPartition
from headrace.proxy.errors import INVALID, KafkaError, ProxyError

if TYPE_CHECKING:
    from headrace.console.kafka import Masked
    from headrace.console.reader import Reader

ROWS = 50
# Of each partition, as long as it takes a schema to say whether they fit.
UNSURE_ROWS = 1000
STEP_S = 2.0
# How many offsets of each partition are looked at first; then more, as long as that is quick.
FIRST_LOOK, LARGEST_LOOK = 200, 1_000_000
QUICK_S, SLOW_S = 0.3, 1.0

# Offset, time, key, value, headers.
Record = list[Any]
Positions = dict[TopicPartition, int]


@dataclass(frozen=True)
class Row:
    """A record, and where it lies."""

    place: TopicPartition
    record: Record

    @property
    def offset(self) -> int:
        """In its partition."""
        return int(self.record[0])

    @property
    def at_ms(self) -> int:
        """Its time."""
        return int(self.record[1])


@dataclass
class Scan:
    """What was found, and where to go on."""

    rows: list[Row] = field(default_factory=list)
    looked_at: int = 0
    # Where each partition goes on; a partition that is through is not in it.
    onward: Positions = field(default_factory=dict)
    # Why some records cannot be read, by partition.
    damage: dict[TopicPartition, str] = field(default_factory=dict)

    def cursor(self) -> str:
        """The same for an address: `0-41800.1-400`."""
        return ".".join(f"{place.partition}-{at}" for place, at in sorted(self.onward.items()))


class Search:
    """Looks through partitions, for whoever reads by `reader`."""

    def __init__(self, kafka: Masked, reader: Reader, like: str) -> None:
        """`like`: a text, or a condition."""
        self._kafka = kafka
        self._reader = reader
        self._like = like
        self._keep = ROWS
        self._look = FIRST_LOOK if like else ROWS

    async def _sure(self, rows: list[Row], unsure: set[tuple[TopicPartition, int]]) -> list[Row]:
        """Without those that do not fit once their schemas have been looked up."""
        pending = [row for row in rows if (row.place, row.offset) in unsure]
        excluded = set(unsure)
        while pending:
            texts = await self._reader.searchable(pending, self._like)
            records = {
                (row.place, row.offset): json.loads(text)
                for row, text in zip(pending, texts, strict=False)
                if isinstance(text, str)
            }
            del pending[: len(texts)]
            verdicts = await self._kafka.engine.call(
                "fitting", {"like": self._like, "records": list(records.values())}
            )
            excluded -= {key for key, matches in zip(records, verdicts, strict=True) if matches}
        return [row for row in rows if (row.place, row.offset) not in excluded]

    async def look(
        self, scan: Scan, ranges: dict[TopicPartition, tuple[int, int]], *, newest: bool
    ) -> list[Row]:
        """What fits in these ranges. Where there is too much, `scan.onward` leads back there."""
        began = time.monotonic()
        parts = await self._kafka.scan(ranges, self._like, newest=newest, keep=self._keep)
        rows: list[Row] = []
        unsure: set[tuple[TopicPartition, int]] = set()
        for part in parts:
            place = TopicPartition(part["topic"], part["partition"])
            if part["error"]:
                raise KafkaError(part["error"], about=f"{place.topic}-{place.partition}")
            if part["damage"]:
                scan.damage[place] = part["damage"]
            if part["cut"] is not None:
                scan.onward[place] = part["cut"]
            scan.looked_at += part["looked_at"]
            rows += [Row(place, record) for record in part["records"]]
            unsure |= {(place, offset) for offset in part["unsure"]}
        if unsure:
            self._keep = UNSURE_ROWS
        taken = time.monotonic() - began
        if self._like and taken < QUICK_S:
            self._look = min(4 * self._look, LARGEST_LOOK)
        elif taken > SLOW_S:
            self._look = max(self._look // 2, ROWS)
        return await self._sure(rows, unsure)

    async def backward(self, upto: Positions, first: Positions) -> Scan:
        """The newest records before these offsets. Raises ProxyError."""
        scan = Scan(onward={place: end for place, end in upto.items() if end > first[place]})
        found: list[Row] = []
        until = time.monotonic() + STEP_S
        while scan.onward and len(found) < ROWS and time.monotonic() < until:
            ranges = {
                place: (max(first[place], end - self._look), end)
                for place, end in scan.onward.items()
            }
            scan.onward = {place: at for place, (at, _) in ranges.items()}
            found += await self.look(scan, ranges, newest=True)
            scan.onward = {place: at for place, at in scan.onward.items() if at > first[place]}
        found.sort(key=lambda row: (row.at_ms, row.offset), reverse=True)
        scan.rows = found[:ROWS]
        for row in found[ROWS:]:
            scan.onward[row.place] = max(scan.onward.get(row.place, 0), row.offset + 1)
        return scan

    async def forward(self, start: Positions, end: Positions) -> Scan:
        """The oldest records from these offsets on. Raises ProxyError."""
        scan = Scan(onward={place: at for place, at in start.items() if at < end[place]})
        found: list[Row] = []
        until = time.monotonic() + STEP_S
        while scan.onward and len(found) < ROWS and time.monotonic() < until:
            found += await self.step(scan, end)
        found.sort(key=lambda row: (row.at_ms, row.offset))
        scan.rows = found[:ROWS]
        for row in found[ROWS:]:
            scan.onward[row.place] = min(scan.onward.get(row.place, row.offset), row.offset)
        return scan

    async def step(self, scan: Scan, end: Positions) -> list[Row]:
        """The next records from `scan.onward` on, which moves behind them."""
        ranges = {
            place: (at, min(end[place], at + self._look)) for place, at in scan.onward.items()
        }
        scan.onward = {place: to for place, (_, to) in ranges.items()}
        found = await self.look(scan, ranges, newest=False)
        scan.onward = {place: at for place, at in scan.onward.items() if at < end[place]}
        return found


async def check(kafka: Masked, like: str) -> str:
    """What is wrong with a condition; empty: nothing."""
    try:
        await kafka.scan({}, like, newest=True, keep=1)
    except ProxyError as error:
        if error.code != INVALID:
            raise
        return error.message
    return ""
