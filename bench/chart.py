"""Draw the README's chart from the published report: `python bench/chart.py`."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from matplotlib import pyplot as plt

ROOT = Path(__file__).resolve().parents[1]
REPORT = ROOT / "bench/results/release.json"
CHART = ROOT / "docs/plan/performance.png"
# Each panel's title, and the label of each of its metrics.
PANELS = {
    "Throughput (higher is better)": {
        "throughput 64 partitions mb_s": "librdkafka producer, 64 partitions, three nodes",
        "throughput 1 partitions mb_s": "librdkafka producer, 1 partition, three nodes",
        "throughput java produce mb_s": "Java producer, 64 partitions, three nodes",
        "one_node produce 16 KB mb_s": "Produce of 16 KB batches, one node",
        "fetch cached 128 KB mb_s": "Fetch of recent records, one node",
        "fetch unverified 128 KB mb_s": "Fetch of older cached records, one node",
        "fetch from disk 128 KB mb_s": "Fetch from disk, one node",
    },
    "Cost (lower is better)": {
        "ladder 30% of {pair} ack p99_ms": "p99 produce latency, three nodes short of CPU",
        "cloud paced p50_ms": "Median produce latency, 1 ms volume, one node",
        "throughput 64 partitions machine cpu_s_per_gb": "CPU per GB produced, three nodes",
        "fetch from disk 128 KB machine cpu_s_per_gb": "CPU per GB fetched from disk, one node",
        "throughput 64 partitions rss_mib": "Resident memory, three nodes",
    },
}
# The legend and color of each ratio.
PAIRS = {
    "headrace/kafka": ("Against Kafka's defaults (no fsync)", "#1565c0"),
    "headrace/kafka_fsync": ("Against Kafka with fsync", "#c75b00"),
}
TICKS = (0.01, 0.03, 0.1, 0.3, 1, 3, 10)
PAIR_SPACING = 0.32
plt.switch_backend("Agg")


def draw_panel(axes: Any, metrics: dict[str, str], rows: dict[str, Any]) -> None:
    """Draw each ratio as a point, with a whisker for its confidence interval."""
    for position, metric in enumerate(metrics):
        pairs = [pair for pair in PAIRS if pair in rows[metric.format(pair=pair)]]
        for index, pair in enumerate(pairs):
            estimate = rows[metric.format(pair=pair)][pair]
            ratio, (low, high) = estimate["ratio"], estimate["interval"]
            label, color = PAIRS[pair]
            axes.errorbar(
                ratio, position + (index - (len(pairs) - 1) / 2) * PAIR_SPACING,
                xerr=[[ratio - low], [high - ratio]], fmt="o", color=color, label=label,
            )  # fmt: skip
    axes.axvline(1, color="black", linewidth=0.8)
    axes.set(xscale="log", ylim=(len(metrics) - 0.5, -0.5))
    axes.set_yticks(range(len(metrics)), metrics.values())
    axes.set_xticks(TICKS, [f"{tick:g}\N{MULTIPLICATION SIGN}" for tick in TICKS])
    axes.minorticks_off()
    axes.grid(axis="x", alpha=0.3)
    axes.spines[["top", "right"]].set_visible(False)


def draw(report: dict[str, Any], path: Path) -> None:
    """Write the chart. Raises `KeyError` if the report lacks one of its metrics."""
    rows = {row["figure"]: row for row in report["rows"]}
    heights = [len(metrics) for metrics in PANELS.values()]
    figure, panels = plt.subplots(
        len(PANELS), figsize=(9.6, 6.4), sharex=True, height_ratios=heights, layout="constrained"
    )
    for axes, (title, metrics) in zip(panels, PANELS.items(), strict=True):
        draw_panel(axes, metrics, rows)
        axes.set_title(title, loc="left", fontsize=11, fontweight="bold")
    handles, labels = panels[0].get_legend_handles_labels()
    legend = dict(zip(labels, handles, strict=True))
    panels[0].legend(legend.values(), legend.keys(), loc="upper left", framealpha=1)
    panels[-1].set_xlabel(
        f"Headrace relative to Apache Kafka {report['kafka_version']}, "
        "with 95% confidence intervals"
    )
    figure.savefig(path, dpi=120)
    plt.close(figure)


if __name__ == "__main__":
    draw(json.loads(REPORT.read_text(encoding="utf-8")), CHART)
