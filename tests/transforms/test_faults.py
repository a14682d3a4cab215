"""Committed output is exactly-once while nodes and workers are killed."""

from __future__ import annotations

import os
import signal
import threading
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from support.clients.records import eventually
from support.clients.steadyload import SteadyLoad, make_topic
from support.inputs.guests import GUESTS
from support.nodes.transforms import Commands, read_committed

if TYPE_CHECKING:
    from support.nodes.devcluster import DevCluster

PARTITIONS = 4
KILL_INTERVAL_S = 0.7
# Drops a third of the records and duplicates another third.
FUNCTION_TEMPLATE = """
def transform(record):
    kind = sum(record.value) % 3
    for copy in range(kind):
        yield record.replace(value=b"%d %s" % (copy, record.value))
"""


def expected_output(values):
    return [b"%d %s" % (copy, value) for value in values for copy in range(sum(value) % 3)]


def kill_workers(cluster: DevCluster) -> None:
    """Kill the nodes' child processes, all of which are workers."""
    for node in cluster.info["nodes"]:
        try:
            children = Path(f"/proc/{node['pid']}/task").glob("*/children")
            pids = [int(pid) for file in children for pid in file.read_text().split()]
            for pid in pids:
                os.kill(pid, signal.SIGKILL)
        except OSError:
            # The node was killed too.
            continue


def run_with_crashes(cluster: DevCluster, directory: Path, records: int) -> None:
    for topic in ("input", "by-function", "by-module"):
        make_topic(cluster.bootstrap, topic, PARTITIONS)
    transform = Commands(cluster, directory)
    transform.deploy("function", FUNCTION_TEMPLATE, "-i", "input", "-o", "by-function")
    transform.deploy("module", GUESTS / "identity.wasm", "-i", "input", "-o", "by-module")
    finished = threading.Event()

    def kill() -> None:
        while not finished.wait(KILL_INTERVAL_S):
            kill_workers(cluster)

    killer = threading.Thread(target=kill)
    killer.start()
    try:
        with SteadyLoad(cluster.bootstrap, "input") as load, cluster.crashing_nodes():
            load.wait_for(records)
    finally:
        finished.set()
        killer.join()
    load.check()

    inputs = read_committed(cluster.bootstrap, "input")
    assert sum(map(len, inputs.values())) >= records
    for topic, function in (("by-function", expected_output), ("by-module", list)):
        expected = {number: function(values) for number, values in inputs.items()}

        def is_complete(topic=topic, expected=expected):
            outputs = read_committed(cluster.bootstrap, topic)
            if all(len(outputs[number]) >= len(values) for number, values in expected.items()):
                return outputs
            return None

        outputs = eventually(is_complete, f"{topic} has all results", 90)
        for number, values in expected.items():
            assert outputs[number] == values, f"{topic}/{number}"
    assert not cluster.unexpected_log_lines()


@pytest.mark.integration
def test_exactly_once_under_crashes(start_cluster, tmp_path):
    run_with_crashes(start_cluster(3), tmp_path, 6_000)


@pytest.mark.long
@pytest.mark.timeout(1_200)
def test_exactly_once_under_crashes_soak(start_cluster, tmp_path):
    run_with_crashes(start_cluster(3), tmp_path, 150_000)
