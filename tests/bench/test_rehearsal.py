"""The benchmark's warm-up. Clusters and loads are doubles, because a warm-up takes minutes."""

import itertools
from unittest.mock import MagicMock

import pytest

import loads
import machine
import run
import workloads


def cluster_of(system, compiling=()):
    """Return a cluster whose successive workloads have these JIT percentages, and then 0."""
    # The clocks are read before and after each workload.
    steps = itertools.chain(*((0, percent) for percent in compiling), itertools.repeat(0))
    return MagicMock(
        system=system,
        jit_seconds=itertools.accumulate(steps).__next__,
        cpu_seconds=itertools.count(0, 100).__next__,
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
    clusters = [cluster_of(system) for system in bench.systems]

    bench.prepare(clusters)
    rehearsed = started.copy()
    started.clear()
    for cluster in clusters:
        bench.measure(cluster)

    assert set(started) == {(f"b-{side.name}", 300) for side in bench.sides}
    assert rehearsed == started


@pytest.mark.usefixtures("started")
@pytest.mark.parametrize(
    ("compiling", "rehearsals"), [([], 1), ([30, 3, 3, 12, 3, 3], 3), ([30] * 100, 10)]
)
def test_the_rehearsal_repeats_while_either_side_compiles(compiling, rehearsals):
    cluster = cluster_of("kafka", compiling)

    run.Bench(run.parse_args()).rehearse(cluster)

    # Each rehearsal creates one topic per side.
    assert cluster.create.call_count == 2 * rehearsals


@pytest.mark.usefixtures("started")
def test_a_workload_fails_if_a_side_was_still_compiling():
    bench = run.Bench(run.parse_args())

    bench.measure(cluster_of("kafka", [3, 25]))
    bench.check_warm()

    assert bench.runs["kafka"] == [{"ladder jit_percent": 3}]
    [failure] = bench.failed
    assert failure.startswith("ladder: kafka_fsync was not warm: JIT compilation used 25%")


@pytest.mark.usefixtures("started")
def test_the_idle_cluster_is_not_charged_to_the_measured_one(monkeypatch):
    monkeypatch.setattr(machine, "sync_file_system", lambda _: None)
    monkeypatch.setattr("time.process_time", lambda: 0)
    bench = run.Bench(run.parse_args())
    measured, _ = bench.plan.clusters = [cluster_of("headrace"), cluster_of("kafka")]

    cpu = workloads.Run(measured, bench.sides[0], bench.plan).measure(dict).cpu

    assert (cpu.brokers, cpu.unrelated) == (100, 100)
