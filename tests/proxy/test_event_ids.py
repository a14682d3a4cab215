"""Event ids round-trip, stay within a header's limit and reject malformed input."""

from __future__ import annotations

import random
import zlib
from base64 import urlsafe_b64encode

import pytest

from headrace.cluster.errors import RequestError
from headrace.cluster.transport import TopicPartition
from headrace.proxy.event_ids import from_id, ids_for, to_id

from support.inputs.seed import SEED


@pytest.mark.parametrize(("topics", "partitions"), [(1, 1), (2, 3), (1, 1000), (50, 20)])
def test_round_trip(topics, partitions):
    generator = random.Random(SEED)
    positions = {
        TopicPartition(f"shop.orders-{topic}", partition): generator.randrange(10**12)
        for topic in range(topics)
        for partition in range(partitions)
    }
    assert from_id(to_id(positions)) == positions
    moved = generator.choice(list(positions))
    event_id = ids_for(positions, moved)(7)
    assert from_id(event_id) == positions | {moved: 7}
    assert len(event_id) < 8000


def test_short_ids_keep_the_plain_form():
    positions = {
        TopicPartition("orders", 0): 15,
        TopicPartition("orders", 1): 20,
        TopicPartition("payments", 0): 3,
    }
    assert to_id(positions) == "orders:0=15,1=20;payments:0=3"


def test_malformed_ids_are_rejected():
    snapshots = [
        b"",
        b"t:2\n" + bytes(8),
        b"t:1\n" + bytes(9),
        b"t:1\n" + b"\xff" * 8,
        b"t:999999999999\n" + bytes(8),
        b"\xff:1\n" + bytes(8),
        b"t:1000000\n" + bytes(8_000_000),
    ]
    ids = ["~" + urlsafe_b64encode(zlib.compress(data)).decode() for data in snapshots]
    for event_id in [*ids, "~", "~A", "~AAAA", "t:0=-1", "t:0=" + "9" * 5000, "t:0=1;~AAAA"]:
        with pytest.raises(RequestError, match="Last-Event-ID"):
            from_id(event_id)
