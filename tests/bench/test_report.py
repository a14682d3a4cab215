"""Benchmark report generation and warm-up detection."""

from __future__ import annotations

import json

import pytest

import report
import workloads

TIMES = "\N{MULTIPLICATION SIGN}"


def runs():
    """Return three repetitions of four sides, with some metrics missing."""
    by_side = {}
    for factor, side in enumerate(("headrace", "headrace_caching", "kafka", "kafka_fsync"), 1):
        by_side[side] = [
            {
                "throughput 64 partitions mb_s": 10.0 * factor + repetition,
                **{
                    f"ladder 30% of {ours}/{theirs} ack p99_ms": 1.0 * factor
                    for ours, theirs in report.PAIRS
                    if side in {ours, theirs}
                },
                "growth partitions=10 mb_s": 5.0 * factor,
                "growth partitions=100 mb_s": 4.0 * factor,
                "growth partitions=10 p99_ms": 5.0,
                "growth partitions=100 p99_ms": 9.0,
            }
            for repetition in range(3)
        ]
    del by_side["kafka_fsync"][0]["throughput 64 partitions mb_s"]
    return by_side


def make_report(by_side):
    return {
        "kafka_version": "4",
        "began": "2026-01-01T00:00:00+00:00",
        "machine": "a machine",
        "load_average": 0.5,
        "repetitions": 3,
        "commit": "c",
        "shared_by_thread": True,
        "raw_workloads": [],
        "skipped": ["cloud: needs root"],
        "load_properties": {"linger.ms": "2"},
        "sync_delay_ms": 4,
        "memory_kept": True,
        "stolen_percent": {"headrace": [0.0, 12.4], "kafka": [0.2, 0.4]},
        "failed": ["growth: kafka: queue full"],
        "loads": [10, 30],
        "sides": [{"name": "headrace", "promise": "on disk"}],
        "runs": by_side,
        "rows": report.rows(by_side),
        "floors": [{"mb_s": mb_s, "replicated mb_s": mb_s / 4} for mb_s in (100, 110, 120)],
    }


def test_ratios_pair_the_repetitions():
    by_metric = {row["figure"]: row for row in report.rows(runs())}
    row = by_metric["throughput 64 partitions mb_s"]
    assert row["more_is_better"]
    assert row["headrace/kafka"]["ratio"] == pytest.approx((10 / 30 * 11 / 31 * 12 / 32) ** (1 / 3))
    assert row["headrace/kafka_fsync"]["ratio"] == pytest.approx((11 / 41 * 12 / 42) ** (1 / 2))
    assert row["kafka_fsync"] == {"median": 41.5, "min": 41.0, "max": 42.0}
    assert not by_metric["ladder 30% of headrace/kafka ack p99_ms"]["more_is_better"]


def test_per_pair_ladder_metrics_share_a_row():
    text = report.markdown(make_report(runs()))
    rows = [line for line in text.splitlines() if line.startswith("| ladder 30% ack p99_ms")]
    # Once in the summary and once in the full table.
    assert len(rows) == 2
    assert [cell.split(TIMES)[0].strip() for cell in rows[0].split("|")[3:6]] == [
        "0.25",
        "0.33",
        "0.67",
    ]


def test_markdown_has_ratios_intervals_and_the_baseline():
    text = report.markdown(make_report(runs()))
    line = next(line for line in text.splitlines() if line.startswith("| throughput 64"))
    assert line.split(" | ")[1:4] == [
        "higher", f"0.28{TIMES} (0.19 to 0.41)", f"0.35{TIMES} (0.31 to 0.41)"
    ]  # fmt: skip
    assert f"0.10{TIMES} (0.10 to 0.10) its throughput" in text
    assert f"0.40{TIMES} (0.40 to 0.40) the throughput of each" in text
    assert "Syncs are delayed by 4 ms." in text
    assert "The load uses `linger.ms=2`." in text
    assert "mb_s (" not in text, "absolute values are not reported"
    assert "CPU steal reached 12% for headrace." in text
    assert "- growth: kafka: queue full" in text
    assert "Skipped measurements:\n\n- cloud: needs root" in text


def test_write_creates_json_markdown_and_plots(tmp_path):
    points = [(0.0, 1.0), (0.5, 2.0), (1.0, 9.0)]
    curve = {f"ladder 30% of {ours}/{theirs} ack": points for ours, theirs in report.PAIRS}
    by_side = runs()
    # A load that failed leaves a gap.
    for run in by_side["headrace_caching"]:
        del run["ladder 30% of headrace_caching/kafka ack p99_ms"]
    stem = tmp_path / "results/one"
    written = report.write(make_report(by_side), {side: [curve] for side in by_side}, stem)
    names = {path.name for path in written}
    assert {"one.json", "one.md", "one-growth-partitions.png"} <= names
    assert json.loads(stem.with_suffix(".json").read_text())["rows"]
    plots = [path for path in written if path.suffix == ".png"]
    assert all(path.read_bytes().startswith(b"\x89PNG") for path in plots)
    assert len(plots) == 2 * len(report.PAIRS) + 1


def test_warm_up_ends_when_throughput_is_stable_and_the_jit_is_idle():
    def warming(speeds, compiling=0.02):
        return workloads.still_warming([workloads.Round(speed, compiling) for speed in speeds])

    growing = ([], [3, 3, 3], [1, 2, 3, 4], [1, 1, 1, 2], [4, 9, 9, 9, 9.5, 10.5], [1, 1, 5, 3, 3])
    for speeds in growing:
        assert warming(speeds), speeds
    for speeds in ([3, 3, 3, 3], [1, 3, 3.1, 3.2, 3.2], [4, 2, 3, 3]):
        assert not warming(speeds), speeds
        assert warming(speeds, compiling=0.3), speeds


def test_a_raw_report_has_one_sided_values_and_a_cost_plot(tmp_path):
    cost = {"one_node produce 1 KB machine cpu_s_per_gb": 2.0, "one_node produce 1 KB mb_s": 90.0}
    by_side = {
        "headrace": [cost | {"follower link_share": share} for share in (0.8, 0.95, 0.9)],
        "kafka": [cost] * 3,
    }
    raw_report = make_report(by_side) | {
        "raw": {"link_mb_s": 50},
        "raw_workloads": ["one_node", "follower"],
    }
    _, markdown, plot = report.write(raw_report, {}, tmp_path / "raw")
    assert (
        f"| follower link_share | higher | 0.88{TIMES} (0.71 to 1.10) |  |" in markdown.read_text()
    )
    assert "1 KB mb_s | higher | 90 (90 to 90) | 90 (90 to 90) |" in markdown.read_text()
    assert "`--raw --link-mb-s 50`" in markdown.read_text()
    assert plot.read_bytes().startswith(b"\x89PNG")
