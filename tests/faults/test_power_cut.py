"""Acknowledged records survive a power cut of the whole cluster, on a real file system."""

import fcntl
import os
import struct
import subprocess

import pytest

import cloud_volume
import loads

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, make_topic
from support.nodes.devcluster import DevCluster
from support.nodes.nodeprocess import is_healthy

pytestmark = pytest.mark.long
# Stops all I/O at once, and writes neither dirty pages nor XFS's log.
XFS_IOC_GOINGDOWN, NO_LOG_FLUSH = 0x8004587D, 2
CUTS = 3
# After each cut, the backlog of large records fills the bandwidth.
MIB_PER_REPLICA, LARGE_BYTES, LARGE_RATE = 10, 100_000, 15


@pytest.fixture
def volume(tmp_path, nodes):
    if missing := cloud_volume.missing_requirement():
        pytest.skip(f"the simulated cloud volume needs {missing}")
    loads.build()
    with cloud_volume.mounted(tmp_path, 2048, 2, mib_s=nodes * MIB_PER_REPLICA) as path:
        yield path


@pytest.fixture
def cluster(volume, nodes):
    cluster = DevCluster.up(volume / "cluster", nodes, "headrace.journal_bytes=4194304")
    yield cluster
    cluster.down()


def sync(volume):
    subprocess.run(["sync", "--file-system", volume], check=True)


def cut_power(volume, cluster):
    device = subprocess.check_output(["findmnt", "-no", "SOURCE", volume], text=True).strip()
    unsynced = volume / "unsynced"
    unsynced.write_text("lost")
    descriptor = os.open(volume, os.O_RDONLY)
    try:
        fcntl.ioctl(descriptor, XFS_IOC_GOINGDOWN, struct.pack("I", NO_LOG_FLUSH))
    finally:
        os.close(descriptor)
    for node in cluster.info["nodes"]:
        cluster.kill(node["id"])
    eventually(lambda: subprocess.run(["umount", volume], check=False).returncode == 0, "umount")
    subprocess.run(["mount", device, volume], check=True)
    assert not unsynced.exists() or unsynced.read_text() != "lost"
    unsynced.unlink(missing_ok=True)


@pytest.mark.parametrize("nodes", [1, 3])
def test_no_acknowledged_record_is_lost_or_duplicated(volume, cluster, nodes):
    for topic in ("small", "large"):
        make_topic(cluster.bootstrap, topic, 4, replicas=nodes)
    # The cluster's configuration files must survive.
    sync(volume)
    with (
        SteadyLoad(cluster.bootstrap, "small") as small,
        SteadyLoad(cluster.bootstrap, "large", LARGE_RATE, record_bytes=LARGE_BYTES) as large,
    ):
        for _ in range(CUTS):
            small.wait_for(3_000)
            large.wait_for(60)
            cut_power(volume, cluster)
            cluster.restart_stopped()
            sync(volume)
        small.wait_for(1_000)
    small.check()
    large.check()
    # Health would report a log that needed a salvage, even if the producers had sent it again.
    eventually(lambda: is_healthy(cluster.node(0)["admin"]), "a healthy cluster")
