"""The benchmark's report: ratios of medians, for the pairs that have a figure."""

from __future__ import annotations

import json

import report
import workloads


def runs():
    """Three repetitions of two sides of each system, with figures that only some have."""
    made = {}
    for factor, side in enumerate(("headrace", "headrace_caching", "kafka", "kafka_fsync"), 1):
        made[side] = [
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
    del made["kafka_fsync"][0]["throughput 64 partitions mb_s"]
    return made


def described(found):
    return {
        "kafka_version": "4",
        "began": "2026-01-01T00:00:00+00:00",
        "machine": "a machine",
        "load_average": 0.5,
        "repetitions": 3,
        "commit": "c",
        "shared_by_thread": True,
        "tls": False,
        "memory_kept": True,
        "stolen_percent": {"headrace": [0.0, 12.4], "kafka": [0.2, 0.4]},
        "failed": ["growth: kafka: no room in the producer's queue"],
        "loads": [10, 30],
        "sides": [{"name": "headrace", "promise": "on disk"}],
        "runs": found,
        "rows": report.rows(found),
        "floors": [{"mb_s": 100.0}, {"mb_s": 110.0}, {"mb_s": 120.0}],
    }


def test_a_ratio_is_the_median_of_ours_over_the_median_of_theirs():
    by_figure = {row["figure"]: row for row in report.rows(runs())}
    row = by_figure["throughput 64 partitions mb_s"]
    assert row["more_is_better"]
    assert row["headrace/kafka"] == 11 / 31
    assert row["kafka_fsync"] == {"median": 41.5, "min": 41.0, "max": 42.0}
    assert not by_figure["ladder 30% of headrace/kafka ack p99_ms"]["more_is_better"]


def test_a_figure_of_each_pairs_own_has_one_row():
    text = report.markdown(described(runs()))
    rows = [line for line in text.splitlines() if line.startswith("| ladder 30% ack p99_ms")]
    # Once among the headlines, once among all.
    assert len(rows) == 2
    assert [cell.split()[0] for cell in rows[0].split("|")[3:6]] == ["0.25", "0.33", "0.67"]


def test_the_table_has_ratios_spreads_and_the_distance_to_the_bare_loop():
    text = report.markdown(described(runs()))
    line = next(line for line in text.splitlines() if line.startswith("| throughput 64"))
    assert line.split("|")[2:5] == [" more ", " 0.27 (1.2, 1.0) ", " 0.35 (1.2, 1.1) "]
    assert "0.10 of its throughput (spread 1.2)" in text
    assert "mb_s (" not in text, "no absolute figure is told as a claim"
    assert "Its host took up to 12% of headrace's CPU time." in text
    assert "- growth: kafka: no room" in text


def test_what_is_written_can_be_read_and_looked_at(tmp_path):
    points = [(0.0, 1.0), (0.5, 2.0), (1.0, 9.0)]
    curve = {f"ladder 30% of {ours}/{theirs} ack": points for ours, theirs in report.PAIRS}
    found = runs()
    # A load that failed leaves a gap.
    for run in found["headrace_caching"]:
        del run["ladder 30% of headrace_caching/kafka ack p99_ms"]
    stem = tmp_path / "results/one"
    written = report.write(described(found), {side: [curve] for side in found}, stem)
    names = {path.name for path in written}
    assert {"one.json", "one.md", "one-growth-partitions.png"} <= names
    assert json.loads(stem.with_suffix(".json").read_text())["rows"]
    pictures = [path for path in written if path.suffix == ".png"]
    assert all(path.read_bytes().startswith(b"\x89PNG") for path in pictures)
    assert len(pictures) == 2 * len(report.PAIRS) + 1


def test_warming_up_ends_when_throughput_no_longer_grows_and_nothing_is_compiled():
    def warming(speeds, compiling=0.02):
        return workloads.still_warming([workloads.Round(speed, compiling) for speed in speeds])

    growing = ([], [3, 3, 3], [1, 2, 3, 4], [1, 1, 1, 2], [4, 9, 9, 9, 9.5, 10.5], [1, 1, 5, 3, 3])
    for speeds in growing:
        assert warming(speeds), speeds
    for speeds in ([3, 3, 3, 3], [1, 3, 3.1, 3.2, 3.2], [4, 2, 3, 3]):
        assert not warming(speeds), speeds
        assert warming(speeds, compiling=0.3), speeds
