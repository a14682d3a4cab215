"""Resident memory of idle nodes and of nodes that receive large frame length prefixes."""

from __future__ import annotations

import struct
import time

from support.clients.rawkafka import RawConnection
from support.nodes.devcluster import resident_mib

IDLE_MIB = 120
SETTLE_SECONDS = 10
CONNECTIONS = 200
DECLARED_BYTES = 100 * 1024 * 1024


def test_idle_nodes_stay_small(start_cluster):
    cluster = start_cluster(3, forked=False)
    time.sleep(SETTLE_SECONDS)
    sizes = {node["id"]: resident_mib(node["pid"]) for node in cluster.info["nodes"]}
    assert max(sizes.values()) < IDLE_MIB, sizes


def test_declared_frame_length_is_not_preallocated(start_cluster):
    cluster = start_cluster(1, forked=False)
    node = cluster.node(0)
    before = resident_mib(node["pid"])
    open_connections = []
    for _ in range(CONNECTIONS):
        # Declare the maximum frame size, but never send the rest.
        connection = RawConnection(node["kafka"])
        connection.send(struct.pack(">ihhi", DECLARED_BYTES, 0, 9, 1) + b"\xff" * 100)
        open_connections.append(connection)
    for _ in range(20):
        with RawConnection(node["kafka"]) as too_long:
            too_long.send(struct.pack(">i", 200_000_000))
            assert too_long.is_closed_by_broker()
    with RawConnection(node["kafka"]) as healthy:
        assert healthy.api_versions()
    growth_mib = resident_mib(node["pid"]) - before
    for connection in open_connections:
        connection.socket.close()
    assert growth_mib < 30, f"{growth_mib:.0f} MiB for {CONNECTIONS} connections"
    assert not cluster.unexpected_log_lines()
