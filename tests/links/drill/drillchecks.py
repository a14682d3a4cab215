"""Compare what the drill's clients observed with the logs of both clusters."""

from __future__ import annotations

import hashlib
from collections import Counter, defaultdict
from typing import TYPE_CHECKING

from support.clients.readback import read_back, values

if TYPE_CHECKING:
    from drillclients import Session

    from support.clients.readback import Topic


def checksums(topic: Topic) -> dict[int, tuple[int, str]]:
    """Return the record count and a digest of all record fields, by partition."""
    digests = {}
    for partition, records in topic.items():
        fields = [
            (offset, record.timestamp(), record.key(), record.value(), record.headers())
            for offset, record in records.items()
        ]
        digests[partition] = len(fields), hashlib.sha256(repr(fields).encode()).hexdigest()
    return digests


def check_mirror(source: str, target: str, name: str) -> Topic:
    """Assert that a topic is identical in both clusters, and return its records."""
    topic = read_back(source, name)
    assert checksums(read_back(target, name)) == checksums(topic), f"{name} differs"
    return topic


def check_producers(topic: Topic, sessions: list[Session]) -> int:
    """Assert that no record is lost, moved, duplicated or reordered.

    Returns the number of duplicates, which only producers without idempotence may cause.
    """
    stored = {position: value.decode() for position, value in values(topic).items()}
    copies = Counter(stored.values())
    assert len(copies) == sum(session.sent for session in sessions), "records are lost or unknown"
    for session in sessions:
        acknowledged = sorted(ack.sequence for ack in session.acks)
        assert acknowledged == list(range(session.sent)), f"{session.id}: missing acknowledgments"
        for ack in session.acks:
            value = f"{session.id}:{ack.sequence}"
            assert copies[value], f"{value} on {session.cluster} is lost"
            actual = value if ack.offset < 0 else stored.get((ack.partition, ack.offset))
            assert actual == value, f"{value} on {session.cluster}: {ack}, but that is {actual}"
            assert session.client.kind == "plain" or copies[value] == 1, f"{value} is duplicated"
    by_key = defaultdict(list)
    for records in topic.values():
        for record in records.values():
            number, sequence = record.value().partition(b"#")[2].split(b":")
            by_key[record.key()].append((int(number), int(sequence)))
    for key, sequences in by_key.items():
        first_copies = list(dict.fromkeys(sequences))
        assert first_copies == sorted(first_copies), f"the records of {key} are out of order"
    return len(stored) - len(copies)


def check_group(topic: Topic, sessions: list[Session]) -> int:
    """Assert that a group skipped no record and repeated none that it had committed.

    Returns the number of records that were read again because their commit had failed.
    """
    reads = defaultdict(list)
    for session in sessions:
        for read in session.reads:
            reads[read.partition, read.offset].append((session, read))
    stored = values(topic)
    assert reads.keys() == stored.keys(), f"{sessions[0].client.group} skipped records"
    for position, copies in reads.items():
        assert {read.value.encode() for _, read in copies} == {stored[position]}
        readers = [f"{s.id} on {s.cluster}" for s, read in copies if read.is_committed]
        assert len(readers) <= 1, f"{position} was read and committed by {readers}"
    return sum(map(len, reads.values())) - len(reads)
