"""The benchmark's rehearsal. Clusters and loads are doubles, because a warm-up takes minutes."""

from unittest.mock import MagicMock

import loads
import run
import workloads


def test_the_rehearsal_runs_the_measured_ladder_loads(monkeypatch):
    monkeypatch.setattr("sys.argv", ["run.py", "--only", "ladder", "--loads", "30"])
    bench = run.Bench(run.parse_args())
    clusters = [MagicMock(system=system) for system in bench.systems]
    started = []

    def load(mode, _bootstrap, topic, **options):
        if mode == "open":
            started.append((topic, options["rate"]))
        latency = {"curve": [], "ms": {}}
        return {"records_s": 1000, "latency": latency, "end_to_end": latency}

    monkeypatch.setattr(loads, "run", load)
    monkeypatch.setattr(run, "warm_up", lambda *_: 0)
    monkeypatch.setattr(workloads, "evict_page_cache", lambda _: None)

    bench.prepare(clusters)
    rehearsed = started.copy()
    started.clear()
    for cluster in clusters:
        bench.measure(cluster)

    assert set(started) == {(f"b-{side.name}", 300) for side in bench.sides}
    assert rehearsed == started
