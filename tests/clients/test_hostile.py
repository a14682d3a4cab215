"""Malformed and abusive input must not crash a broker or exhaust its memory."""

from __future__ import annotations

import os
import random
import socket
import struct

import pytest
from confluent_kafka import KafkaError

from support.clients.rawkafka import (
    API_VERSIONS,
    METADATA,
    PRODUCE,
    RawConnection,
    batch,
    crc32c,
    string,
)
from support.clients.records import eventually, produce, read_partition
from support.inputs.seed import SEED, cases
from support.nodes.devcluster import peak_mib, reset_peak, resident_mib

MIB = 1 << 20
# Allowed lasting growth. A request may decode into 64 MiB, and the allocator retains about as much
# for reuse.
GROWTH_MIB = 128
# Allowed transient growth.
PEAK_MIB = 256


@pytest.fixture
def node(dev_cluster):
    """Yield a node, then assert that it still responds and is within the memory limits."""
    broker = dev_cluster.node(0)
    before = resident_mib(broker["pid"])
    reset_peak(broker["pid"])
    yield broker
    assert peak_mib(broker["pid"]) < before + PEAK_MIB
    with RawConnection(broker["kafka"]) as connection:
        assert connection.api_versions()
    eventually(
        lambda: resident_mib(broker["pid"]) < before + GROWTH_MIB,
        f"memory is back below {before:.0f} + {GROWTH_MIB} MiB",
    )


@pytest.mark.parametrize("length", [200 * MIB, 2**31 - 1, -1, -(2**31), 0, 7])
def test_invalid_frame_length_closes_the_connection(node, length):
    with RawConnection(node["kafka"]) as connection:
        connection.send(struct.pack(">i", length))
        if length > 0:
            connection.send(b"\0" * 7)
        assert connection.is_closed_by_broker()


def test_oversized_frame_is_not_buffered(node):
    before = resident_mib(node["pid"])
    chunk = os.urandom(MIB)
    with RawConnection(node["kafka"]) as connection:
        connection.send(struct.pack(">i", 200 * MIB))
        sent = 0
        try:
            while sent < 200:
                connection.send(chunk)
                sent += 1
        except ConnectionError:
            pass
        assert sent < 200
    assert peak_mib(node["pid"]) < before + GROWTH_MIB


@pytest.mark.random
def test_many_random_streams(node):
    rng = random.Random(SEED)
    for _ in range(cases(sample=40, search=2000)):
        with RawConnection(node["kafka"]) as connection:
            connection.socket.settimeout(0.05)
            try:
                connection.send(rng.randbytes(rng.randrange(1, 4000)))
                connection.socket.shutdown(socket.SHUT_WR)
                while connection.socket.recv(65536):
                    pass
            except (ConnectionError, TimeoutError):
                pass


@pytest.mark.random
def test_random_bodies_with_valid_headers(node):
    rng = random.Random(SEED)
    with RawConnection(node["kafka"]) as connection:
        versions = connection.api_versions()
    for key, (low, high) in versions.items():
        for version in range(low, high + 1):
            with RawConnection(node["kafka"]) as connection:
                connection.socket.settimeout(0.2)
                body = rng.randbytes(rng.randrange(200))
                try:
                    connection.send(connection.frame(key, version, body, flexible=True))
                    connection.receive(4)
                except (ConnectionError, TimeoutError):
                    pass


@pytest.mark.parametrize(
    ("key", "version", "body", "flexible"),
    [
        (METADATA, 1, struct.pack(">i", 2**31 - 1), False),
        (METADATA, 12, b"\xff\xff\xff\xff\x0f\0", True),
        (PRODUCE, 3, string(None) + struct.pack(">hii", -1, 1000, 2**31 - 1), False),
        (PRODUCE, 9, b"\0\xff\xff\0\0\x03\xe8\xff\xff\xff\xff\x0f", True),
        (API_VERSIONS, 3, b"\xff\xff\xff\xff\x0f", True),
    ],
)
def test_length_fields_that_exceed_the_frame(node, key, version, body, flexible):
    with RawConnection(node["kafka"]) as connection:
        connection.send(connection.frame(key, version, body, flexible=flexible))
        if key == API_VERSIONS:
            return
        assert connection.is_closed_by_broker()


def test_many_tiny_elements(node):
    """Two-byte elements decode to about 50 bytes each, so decoding must stop early."""
    count = 20 * MIB
    with RawConnection(node["kafka"]) as connection:
        body = struct.pack(">i", count) + b"\0" * (2 * count)
        try:
            connection.send(connection.frame(METADATA, 0, body))
            assert connection.is_closed_by_broker()
        except ConnectionError:
            pass


def test_stalled_partial_frames(node):
    """Stalled connections hold only the bytes they sent and do not affect other clients."""
    stalled = [RawConnection(node["kafka"]) for _ in range(100)]
    try:
        for connection in stalled:
            connection.send(struct.pack(">i", 50 * MIB) + b"\0\3\0\1")
        before = resident_mib(node["pid"])
        with RawConnection(node["kafka"]) as connection:
            assert connection.api_versions()
        assert resident_mib(node["pid"]) < before + GROWTH_MIB
    finally:
        for connection in stalled:
            connection.socket.close()


def test_client_that_never_reads_responses(node):
    """The broker bounds the response queue, stops reading, and keeps serving other clients."""
    with RawConnection(node["kafka"]) as greedy:
        greedy.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        greedy.socket.settimeout(2)
        frame = greedy.frame(METADATA, 1, struct.pack(">i", -1))
        try:
            for _ in range(200_000):
                greedy.send(frame)
        except (TimeoutError, ConnectionError):
            pass
        with RawConnection(node["kafka"]) as connection:
            assert connection.api_versions()


@pytest.fixture
def leader(bootstrap, make_topic):
    topic = make_topic()
    with RawConnection(bootstrap.split(",")[0]) as connection:
        address = connection.leader_of(topic)
    assert address is not None
    with RawConnection(address) as connection:
        yield topic, connection


def damage(records: bytes, position: int, value: bytes) -> bytes:
    return records[:position] + value + records[position + len(value) :]


GOOD = batch([b"good"] * 3)
# Kafka returns either code, depending on how far it could parse the batch.
CORRUPTION_ERRORS = {KafkaError.INVALID_MSG, KafkaError.INVALID_RECORD}


@pytest.mark.parametrize(
    ("records", "codes"),
    [
        (damage(GOOD, len(GOOD) - 3, b"\x55"), {KafkaError.INVALID_MSG}),
        (damage(GOOD, 17, b"\0\0\0\0"), {KafkaError.INVALID_MSG}),
        (damage(GOOD, 16, b"\1"), CORRUPTION_ERRORS),
        (damage(GOOD, 8, struct.pack(">i", 2**31 - 1)), CORRUPTION_ERRORS | {KafkaError.UNKNOWN}),
        (damage(GOOD, 8, struct.pack(">i", 3)), CORRUPTION_ERRORS),
        (GOOD[:40], CORRUPTION_ERRORS),
        (batch([b"x"], attributes=0x20), {KafkaError.INVALID_RECORD}),
        (GOOD + GOOD, {KafkaError.INVALID_RECORD}),
    ],
    ids=["payload", "checksum", "magic", "long", "short", "cut", "control", "two"],
)
def test_corrupt_batch_is_rejected(leader, bootstrap, records, codes):
    topic, broker = leader
    response = broker.produce(topic, records)
    assert response.error in codes
    assert broker.end_offset(topic) == 0
    produce(bootstrap, topic, [b"after"])
    assert [m.value() for m in read_partition(bootstrap, topic, 1)] == [b"after"]


def test_raft_only_batches_cannot_be_sent(leader):
    """Control batches with a last offset delta of -1 take no offset and are reserved for Raft."""
    topic, broker = leader
    control = batch([b"x"], attributes=0x20)
    forged = control[:23] + struct.pack(">i", -1) + control[27:]
    forged = forged[:17] + struct.pack(">I", crc32c(forged[21:])) + forged[21:]
    assert broker.produce(topic, forged).error != 0
    assert broker.end_offset(topic) == 0


def test_connection_churn(node):
    for _ in range(300):
        socket.create_connection(("127.0.0.1", int(node["kafka"].rsplit(":", 1)[1])), 60).close()
