"""The benchmark's warm-up. Clusters and loads are doubles, because a warm-up takes minutes."""

import itertools
from unittest.mock import MagicMock

import pytest

import loads
import run
import workloads


def compiling_cluster(system):
    """Return a cluster that spends a quarter of its CPU time on JIT compilation."""
    return MagicMock(
        system=system,
        jit_seconds=itertools.count(100).__next__,
        cpu_seconds=itertools.count(100, 4).__next__,
    )


@pytest.fixture
def started(monkeypatch):
    """Replace the loads, and return the topic and rate of those with a fixed rate."""
    started = []

    def load(mode, _bootstrap, topic, **options):
        if mode == "open":
            started.append((topic, options["rate"]))
        latency = {"curve": [], "ms": {}}
        return {"records_s": 1000, "latency": latency, "end_to_end": latency}

    monkeypatch.setattr("sys.argv", ["run.py", "--only", "ladder", "--loads", "30"])
    monkeypatch.setattr(loads, "run", load)
    monkeypatch.setattr(run, "warm_up", lambda *_: 0)
    monkeypatch.setattr(workloads, "evict_page_cache", lambda _: None)
    return started


def test_the_rehearsal_runs_the_measured_ladder_loads(started):
    bench = run.Bench(run.parse_args())
    clusters = [compiling_cluster(system) for system in bench.systems]

    bench.prepare(clusters)
    rehearsed = started.copy()
    started.clear()
    for cluster in clusters:
        bench.measure(cluster)

    assert set(started) == {(f"b-{side.name}", 300) for side in bench.sides}
    assert rehearsed == started


@pytest.mark.usefixtures("started")
def test_each_workload_reports_its_share_of_jit_compilation():
    bench = run.Bench(run.parse_args())

    bench.measure(compiling_cluster("kafka"))

    assert bench.runs["kafka"] == [{"ladder jit_percent": 25}]
