"""Oracle steps for Produce, Fetch, ListOffsets and OffsetForLeaderEpoch."""

from __future__ import annotations

import gzip
import struct
from typing import TYPE_CHECKING, Any

from conversation import Step
from script_admin import RETAIN_FOREVER, create, wait_for_topics

from support.clients.rawkafka import batch, crc32c, lz4_frame, repacked

if TYPE_CHECKING:
    from conversation import Body, State

TOPIC = "records"
TIMESTAMP_MS = 1_700_000_000_000
UNKNOWN_ID = "00000000-0000-0000-0000-00000000beef"
ONE = batch([b"value"], timestamp_ms=TIMESTAMP_MS)
THREE = batch([b"a", b"b", b"c"], timestamp_ms=TIMESTAMP_MS)


def patched(data: bytes, position: int, new: bytes, *, seal: bool = True) -> bytes:
    """Overwrite bytes in a batch, and recompute its CRC if `seal` is set."""
    buffer = bytearray(data)
    buffer[position : position + len(new)] = new
    if seal:
        buffer[17:21] = struct.pack(">I", crc32c(bytes(buffer[21:])))
    return bytes(buffer)


def gzipped(data: bytes) -> bytes:
    return repacked(data, 1, gzip.compress(data[61:], mtime=0))


LZ4 = lz4_frame(THREE[61:])


def with_deltas(*deltas: int) -> bytes:
    """Build a three-record batch with the given offset deltas."""
    return batch([b"a", b"b", b"c"], timestamp_ms=TIMESTAMP_MS, deltas=list(deltas))


# Unusual and malformed batches; each goes to its own partition.
UNUSUAL_BATCHES: list[tuple[str, bytes]] = [
    ("offsets that count backwards", with_deltas(2, 1, 0)),
    ("an offset twice", with_deltas(0, 0, 2)),
    ("offsets beyond the batch", with_deltas(0, 1, 9)),
    ("compressed offsets that count backwards", gzipped(with_deltas(2, 1, 0))),
    ("a compressed offset twice", gzipped(with_deltas(0, 0, 2))),
    ("compressed offsets beyond the batch", gzipped(with_deltas(0, 1, 9))),
    ("compressed, sequential offsets", gzipped(THREE)),
    ("an LZ4 frame", repacked(THREE, 3, LZ4)),
    ("an LZ4 frame of linked blocks", repacked(THREE, 3, lz4_frame(THREE[61:], linked=True))),
    ("an LZ4 frame without its end", repacked(THREE, 3, LZ4[:-4])),
    ("an LZ4 frame and more", repacked(THREE, 3, LZ4 + b"more")),
    ("gzip without its end", repacked(THREE, 1, gzip.compress(THREE[61:], mtime=0)[:-4])),
    ("LogAppendTime flag", patched(THREE, 21, b"\0\x08")),
    ("compressed, LogAppendTime flag", patched(gzipped(THREE), 21, b"\0\x09")),
]
# Step name, acks and records.
PRODUCE_CASES: list[tuple[str, int, bytes | None]] = [
    ("one record, acks all", -1, ONE),
    ("three records, acks 1", 1, THREE),
    ("acks 2", 2, ONE),
    ("no records", -1, b""),
    ("null records", -1, None),
    ("a wrong checksum", -1, patched(ONE, 61, b"\xff", seal=False)),
    ("a truncated batch", -1, ONE[:-3]),
    ("two batches", -1, ONE + ONE),
    ("magic 1", -1, patched(ONE, 16, b"\x01", seal=False)),
    ("magic 3", -1, patched(ONE, 16, b"\x03", seal=False)),
    ("a length beyond the data", -1, patched(ONE, 8, struct.pack(">i", 10_000), seal=False)),
    ("a negative length", -1, patched(ONE, 8, struct.pack(">i", -5), seal=False)),
    ("a wrong record count", -1, patched(ONE, 57, struct.pack(">i", 7))),
    ("a wrong last offset delta", -1, patched(ONE, 23, struct.pack(">i", 9))),
    ("a control batch", -1, patched(ONE, 21, b"\x00\x20")),
    ("a transactional batch without a producer", -1, patched(ONE, 21, b"\x00\x10")),
    ("an unknown compression", -1, patched(ONE, 21, b"\x00\x07")),
    ("invalid gzip", -1, patched(ONE, 21, b"\x00\x01")),
    ("unused attribute bits", -1, patched(ONE, 21, b"\x7f\x00")),
    ("base offset 5", -1, patched(ONE, 0, struct.pack(">q", 5), seal=False)),
    ("a producer without a sequence", -1, batch([b"v"], producer_id=9, timestamp_ms=TIMESTAMP_MS)),
    ("a sequence without a producer", -1, batch([b"v"], sequence=0, timestamp_ms=TIMESTAMP_MS)),
    ("a timestamp in a far future", -1, batch([b"v"], timestamp_ms=4_000_000_000_000)),
    ("a timestamp below 0", -1, batch([b"v"], timestamp_ms=-5)),
    ("too large", -1, batch([b"x" * 1_100_000], timestamp_ms=TIMESTAMP_MS)),
]


def produce(version: int, name: str, records: bytes | None, acks: int = -1, **target: Any) -> Step:
    """Produce to one partition, by topic name or ID depending on the version."""
    partition = target.pop("partition", 0)
    topic = target.pop("topic", TOPIC)
    rest = target

    def body(state: State) -> Body:
        return {
            "Acks": acks,
            "TimeoutMs": 5000,
            "TopicData": [
                {
                    "Name": topic,
                    "TopicId": state["ids"].get(topic, UNKNOWN_ID),
                    "PartitionData": [{"Index": partition, "Records": records}],
                }
            ],
            **rest,
        }

    return Step(f"Produce v{version}: {name}", "Produce", version, body)


def fetch(version: int, name: str, offset: int, **extra: Any) -> Step:
    """Fetch one partition, by topic name or ID depending on the version."""
    topic, partition = extra.pop("topic", TOPIC), extra.pop("partition", 0)
    inner = extra.pop("inner", {})

    def body(state: State) -> Body:
        return {
            "MaxWaitMs": 100,
            "MinBytes": 1,
            "MaxBytes": 1_000_000,
            "SessionEpoch": -1,
            "Topics": [
                {
                    "Topic": topic,
                    "TopicId": state["ids"].get(topic, UNKNOWN_ID),
                    "Partitions": [
                        {
                            "Partition": partition,
                            "FetchOffset": offset,
                            "PartitionMaxBytes": 1_000_000,
                            **inner,
                        }
                    ],
                }
            ],
            **extra,
        }

    return Step(f"Fetch v{version}: {name}", "Fetch", version, body)


def offsets(version: int, name: str, timestamp: int, **extra: Any) -> Step:
    """Build a ListOffsets step for one partition."""
    topic, partition = extra.pop("topic", TOPIC), extra.pop("partition", 0)
    inner = extra.pop("inner", {})
    partitions = [{"PartitionIndex": partition, "Timestamp": timestamp, **inner}]
    body = {"ReplicaId": -1, "Topics": [{"Name": topic, "Partitions": partitions}], **extra}
    return Step(f"ListOffsets v{version}: {name}", "ListOffsets", version, body)


def epochs(version: int, name: str, epoch: int, **extra: Any) -> Step:
    """Build an OffsetForLeaderEpoch step for one partition."""
    topic, partition = extra.pop("topic", TOPIC), extra.pop("partition", 0)
    partitions = [{"Partition": partition, "LeaderEpoch": epoch, **extra}]
    body = {"ReplicaId": -1, "Topics": [{"Topic": topic, "Partitions": partitions}]}
    return Step(f"OffsetForLeaderEpoch v{version}: {name}", "OffsetForLeaderEpoch", version, body)


def steps() -> list[Step]:
    return [*produce_steps(), *fetch_steps()]


def last() -> list[Step]:
    """Send batches that only one broker may accept. Run last, because the offsets diverge."""
    script = [produce(12, "bytes behind the batch", ONE + b"xyz")]
    script += [
        create(
            7,
            "odd",
            "odd",
            validate=False,
            NumPartitions=len(UNUSUAL_BATCHES),
            Configs=RETAIN_FOREVER,
        ),
        wait_for_topics("odd", ["odd"]),
    ]
    for partition, (name, records) in enumerate(UNUSUAL_BATCHES):
        target = {"topic": "odd", "partition": partition}
        script.append(produce(12, f"odd: {name}", records, **target))
        script.append(fetch(17, f"odd: {name}", 0, **target))
    return script


def produce_steps() -> list[Step]:
    """Produce valid and invalid batches."""
    script = [produce(12, *(name, records, acks)) for name, acks, records in PRODUCE_CASES]
    script += [produce(v, "one record", ONE) for v in range(3, 14)]
    script += [produce(v, "no such topic", ONE, topic="absent") for v in (3, 9, 12, 13)]
    script += [produce(v, "no such partition", ONE, partition=99) for v in (3, 12, 13)]
    script += [
        produce(12, "partition -1", ONE, partition=-1),
        produce(12, "an empty topic name", ONE, topic=""),
        produce(12, "a bad topic name", ONE, topic="no good!"),
        produce(12, "no topics", None, TopicData=[]),
        produce(12, "an unknown producer", idempotent_batch(77, 0, 0)),
        produce(12, "an unknown producer, sequence 5", idempotent_batch(78, 0, 5)),
        produce(12, "a sequence gap", idempotent_batch(77, 0, 9)),
        produce(12, "a duplicate", idempotent_batch(77, 0, 0)),
        produce(12, "an old epoch", idempotent_batch(77, -1, 0)),
        produce(12, "next epoch, sequence 4", idempotent_batch(77, 1, 4)),
        produce(12, "next epoch, sequence 0", idempotent_batch(77, 1, 0)),
        produce(12, "the previous epoch", idempotent_batch(77, 0, 1)),
        produce(12, "compacted, no key", ONE, topic="compacted"),
        produce(12, "LogAppendTime", ONE, topic="append-time"),
        produce(12, "LogAppendTime, acks 1", THREE, 1, topic="append-time"),
        produce(12, "small", ONE, topic="small"),
        produce(
            12, "small, too large", batch([b"x" * 2000], timestamp_ms=TIMESTAMP_MS), topic="small"
        ),
        produce(12, "an internal topic", ONE, topic="__consumer_offsets"),
    ]
    return script


def fetch_steps() -> list[Step]:
    """Fetch the produced records and query their offsets and epochs."""
    script = [fetch(v, "from the start", 0) for v in range(4, 19)]
    script += [fetch(v, "no such topic", 0, topic="absent") for v in (4, 12, 13, 18)]
    script += [fetch(v, "no such partition", 0, partition=99) for v in (4, 12, 13, 18)]
    script += [fetch(v, "beyond the end", 100_000) for v in (4, 12, 18)]
    script += [fetch(v, "offset -1", -1) for v in (4, 18)]
    script += [
        fetch(17, "read committed", 0, IsolationLevel=1),
        fetch(17, "isolation level 7", 0, IsolationLevel=7),
        fetch(17, "no bytes", 0, MaxBytes=0),
        fetch(17, "one byte of the partition", 0, inner={"PartitionMaxBytes": 1}),
        fetch(17, "a future epoch", 0, inner={"CurrentLeaderEpoch": 1000}),
        fetch(17, "a new session", 0, SessionEpoch=0),
        fetch(17, "no such session", 0, SessionId=12345, SessionEpoch=3),
        fetch(17, "closes a session", 0, SessionId=12345, SessionEpoch=-1),
        fetch(17, "LogAppendTime", 0, topic="small"),
        fetch(12, "no topics", 0, Topics=[]),
        fetch(12, "min bytes not reached", 0, MinBytes=900_000),
    ]
    script += [offsets(v, "the end", -1) for v in range(1, 12)]
    script += [offsets(v, "the start", -2) for v in (1, 6, 11)]
    script += [offsets(v, f"special {t}", t) for v in (7, 8, 9, 10, 11) for t in (-3, -4, -5, -6)]
    script += [
        offsets(v, f"at {name}", time)
        for v in (1, 6, 11)
        for name, time in (
            ("the record's time", TIMESTAMP_MS),
            ("later", TIMESTAMP_MS * 2),
            ("0", 0),
        )
    ]
    script += [
        offsets(11, "special -7", -7),
        offsets(11, "no such topic", -1, topic="absent"),
        offsets(1, "no such topic", -1, topic="absent"),
        offsets(11, "no such partition", -1, partition=99),
        offsets(11, "a future epoch", -1, inner={"CurrentLeaderEpoch": 1000}),
        offsets(11, "read committed, the end", -1, IsolationLevel=1),
        offsets(11, "twice the same partition", -1, Topics=duplicate_partition()),
        offsets(11, "an empty partition, its end", -1, partition=1),
        offsets(11, "an empty partition, by time", 5, partition=1),
        offsets(11, "an empty partition, largest time", -3, partition=1),
        offsets(11, "no topics", -1, Topics=[]),
    ]
    script += [epochs(v, "a future epoch", 1000) for v in (2, 3, 4)]
    script += [
        epochs(4, "epoch -1", -1),
        epochs(4, "no such topic", 0, topic="absent"),
        epochs(4, "no such partition", 0, partition=99),
        epochs(4, "a future current epoch", 0, CurrentLeaderEpoch=1000),
    ]
    return script


def idempotent_batch(producer_id: int, epoch: int, sequence: int) -> bytes:
    return batch(
        [b"v"],
        producer_id=producer_id,
        producer_epoch=epoch,
        sequence=sequence,
        timestamp_ms=TIMESTAMP_MS,
    )


def duplicate_partition() -> list[Body]:
    partition = {"PartitionIndex": 0, "Timestamp": -1}
    return [{"Name": TOPIC, "Partitions": [partition, partition]}]
