"""Event IDs: the next offset of every partition, short enough for a request header.

plain     orders:0=15,1=20;payments:0=3
compact   ~SNAPSHOT;orders:1=20

A snapshot is the URL-safe base64 of a zlib stream: `orders:2,payments:1` (partition counts), a
newline, and the offsets as 64-bit integers, transposed so that their similar high bytes are
adjacent. Plain entries after it override it, so a partition's consecutive events share a snapshot.
"""

from __future__ import annotations

import re
import struct
import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections import Counter
from typing import TYPE_CHECKING

from headrace.cluster.errors import INVALID, RequestError
from headrace.cluster.transport import TopicPartition

if TYPE_CHECKING:
    from collections.abc import Callable

    from headrace.cluster.transport import Positions

PLAIN_MAX_CHARS = 512
# Fits 1,000 topics with names of the maximum length.
SNAPSHOT_MAX_BYTES = 1 << 19
OFFSET_BYTES = 8
ENTRY = r"\d{1,9}=\d{1,18}"
TOPIC = rf"[\w.-]+:{ENTRY}(?:,{ENTRY})*"
ID = re.compile(rf"(?:~[\w=-]+|{TOPIC})(?:;{TOPIC})*", re.ASCII)


def to_id(positions: Positions) -> str:
    """Encode positions, which cover all partitions of their topics."""
    plain = _plain(positions)
    return f"~{_pack(positions)}" if len(plain) > PLAIN_MAX_CHARS else plain


def _plain(positions: Positions) -> str:
    by_topic: dict[str, list[str]] = {}
    for (topic, partition), offset in positions.items():
        by_topic.setdefault(topic, []).append(f"{partition}={offset}")
    return ";".join(f"{topic}:{','.join(entries)}" for topic, entries in by_topic.items())


def ids_for(positions: Positions, partition: TopicPartition) -> Callable[[int], str]:
    """Return a function from the next offset of `partition` to the event ID."""
    base = to_id(positions)
    if base.startswith("~"):
        return lambda offset: f"{base};{partition.topic}:{partition.partition}={offset}"
    return lambda offset: _plain(positions | {partition: offset})


def from_id(text: str) -> Positions:
    """Decode an ID of either form. Raises RequestError."""
    invalid = RequestError(INVALID, "Last-Event-ID is not a valid event id.")
    if not ID.fullmatch(text):
        raise invalid
    parts = text.split(";")
    try:
        positions = _unpack(parts.pop(0)[1:]) if text.startswith("~") else {}
    except (ValueError, zlib.error) as error:
        raise invalid from error
    for part in parts:
        topic, _, entries = part.partition(":")
        for entry in entries.split(","):
            partition, _, offset = entry.partition("=")
            positions[TopicPartition(topic, int(partition))] = int(offset)
    return positions


def _pack(positions: Positions) -> str:
    partitions = sorted(positions)
    counts = Counter(topic for topic, _ in partitions)
    header = ",".join(f"{topic}:{count}" for topic, count in counts.items())
    offsets = struct.pack(f">{len(partitions)}q", *(positions[key] for key in partitions))
    transposed = b"".join(offsets[index::OFFSET_BYTES] for index in range(OFFSET_BYTES))
    return urlsafe_b64encode(zlib.compress(f"{header}\n".encode() + transposed)).decode()


def _unpack(snapshot: str) -> Positions:
    stream = zlib.decompressobj()
    data = stream.decompress(urlsafe_b64decode(snapshot), SNAPSHOT_MAX_BYTES)
    header, _, transposed = data.partition(b"\n")
    count = len(transposed) // OFFSET_BYTES
    if not stream.eof or len(transposed) % OFFSET_BYTES or not transposed[:count].isascii():
        raise ValueError("the snapshot is truncated or has a negative offset")
    topics = (entry.split(":") for entry in header.decode().split(","))
    partitions = (
        TopicPartition(topic, index) for topic, size in topics for index in range(int(size))
    )
    offsets = (int.from_bytes(transposed[index::count], "big") for index in range(count))
    return dict(zip(partitions, offsets, strict=True))
