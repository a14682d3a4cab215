"""Measure how long committed offsets are unavailable when their coordinator shuts down.

The requests are encoded here because the retry backoff of a client would hide the interval.
"""

import contextlib
import functools
import itertools
import os
import signal
import socket
import struct
import time
from collections.abc import Callable

from confluent_kafka import ConsumerGroupTopicPartitions

from workloads import Run

GROUPS, PARTITIONS, OFFSET = 1_000, 100, 1
OFFSETS_TOPIC = "__consumer_offsets"
# API key and version.
OFFSET_COMMIT, OFFSET_FETCH = (8, 2), (9, 1)
POLL_SECONDS = 0.001
TIMEOUT_SECONDS = 60


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def call(connection: socket.socket, api: tuple[int, int], body: bytes) -> bytes:
    """Send a request and return the response, which is empty if the broker has stopped."""
    request = struct.pack(">hhi", *api, 0) + string("bench") + body
    with contextlib.suppress(OSError), connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return stream.read(int.from_bytes(stream.read(4)))
    return b""


def commit(connection: socket.socket, group: str, topic: str) -> bool:
    """Commit an offset for every partition, and return whether that succeeded."""
    body = string(group) + struct.pack(">ihqi", -1, 0, -1, 1) + string(topic)
    body += struct.pack(">i", PARTITIONS)
    body += b"".join(struct.pack(">iqh", index, OFFSET, 0) for index in range(PARTITIONS))
    # The response ends with the error code of the last partition.
    return call(connection, OFFSET_COMMIT, body).endswith(bytes(2))


def serves_offset(connection: socket.socket, group: str, topic: str) -> bool:
    body = string(group) + struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, 0)
    return call(connection, OFFSET_FETCH, body).endswith(struct.pack(">qhh", OFFSET, 0, 0))


def java_hash(text: str) -> int:
    """Return the absolute value of Java's `hashCode`, which selects a group's coordinator."""
    value = functools.reduce(lambda total, byte: (31 * total + byte) % 2**32, text.encode(), 0)
    return min(value, 2**32 - value)


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError("no broker became the group coordinator")
        time.sleep(POLL_SECONDS)


def failover_gap_ms(run: Run) -> float:
    """Commit 100,000 offsets to one coordinator, stop it, and time the gap in OffsetFetch.

    The shutdown is graceful, so the result contains no election timeout. The node is not restarted.
    """
    topic, admin = run.topic("o", PARTITIONS), run.cluster.admin()
    # The first request for a coordinator creates the offsets topic.
    admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("first")])["first"].result()
    metadata = admin.list_topics(OFFSETS_TOPIC, timeout=TIMEOUT_SECONDS)
    partitions = metadata.topics[OFFSETS_TOPIC].partitions
    names = (f"group-{number}" for number in itertools.count())
    groups = list(
        itertools.islice((n for n in names if not java_hash(n) % len(partitions)), GROUPS)
    )
    with contextlib.ExitStack() as stack:
        connections = {
            broker.id: stack.enter_context(
                socket.create_connection((broker.host, broker.port), TIMEOUT_SECONDS)
            )
            for broker in metadata.brokers.values()
        }
        leader = run.cluster.leader_of(OFFSETS_TOPIC)
        coordinator = connections.pop(run.cluster.node_ids[leader])
        for group in groups:
            wait_until(functools.partial(commit, coordinator, group, topic))
        time.sleep(2)
        os.kill(run.cluster.pids[leader], signal.SIGTERM)
        served_at = time.monotonic()

        def has_moved() -> bool:
            nonlocal served_at
            if any(serves_offset(other, groups[-1], topic) for other in connections.values()):
                return True
            if serves_offset(coordinator, groups[-1], topic):
                served_at = time.monotonic()
            return False

        wait_until(has_moved)
        return (time.monotonic() - served_at) * 1000
