"""Write benchmark results as Markdown, JSON and plots."""

from __future__ import annotations

import json
import statistics
from typing import TYPE_CHECKING, Any

from matplotlib import pyplot as plt

from intervals import compare, describe, estimate
from workloads import MORE_IS_BETTER, Curves, Metrics

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

# The (numerator, denominator) sides of each reported ratio.
PAIRS = (
    ("headrace", "kafka_fsync"),
    ("headrace", "kafka"),
    ("headrace_caching", "kafka"),
    ("headrace", "headrace_before"),
)
AUTOGROUP_WARNING = (
    "Scheduler autogrouping was not disabled (no root, or --no-tuning), so the load may have "
    "starved the nodes of CPU for seconds at a time."
)
MEMORY_WARNING = (
    "Memory was not reserved. If this VM returns free memory to its host, writes to fresh pages "
    "may have been slow."
)
# The metrics in the summary table.
HEADLINES = (
    "throughput 64 partitions mb_s",
    "throughput 64 partitions synced mb_s",
    "throughput 64 partitions machine cpu_s_per_gb",
    "throughput 64 partitions rss_mib",
    "ladder 30% ack p99_ms",
    "ladder 30% ack p99.9_ms",
    "ladder 30% end to end p99_ms",
    "small records_s",
    "transactions transactions_s",
    "failover gap_ms",
    "start one node seconds",
    "one_node produce 1 KB 1000 partitions mb_s",
    "one_node produce 1 KB 1000 partitions synced mb_s",
    "three_nodes produce 128 KB mb_s",
    "three_nodes produce 128 KB synced mb_s",
    "fetch from disk 128 KB mb_s",
    "tls produce 128 KB machine cpu_s_per_gb",
    "cloud produce 128 KB synced mb_s",
    "cloud_16_shards paced p50_ms",
    "cloud_4_ms transactional mb_s",
)
# Metrics that are ratios within one side.
RATIO_METRICS = ("_share", "_ratio")
DPI = 110
STATISTICS = ("median", "min", "max")
# The load level of the percentile plot, in percent of the slower side's maximum throughput.
CURVE_LOAD_PERCENT = 30
# Render without a display.
plt.switch_backend("Agg")


def more_is_better(metric: str) -> bool:
    return metric.endswith(MORE_IS_BETTER)


def _series(runs: dict[str, list[Metrics]], side: str, metric: str) -> list[float | None]:
    return [run.get(metric) for run in runs.get(side, [])]


def rows(runs: dict[str, list[Metrics]]) -> list[dict[str, Any]]:
    """Return one row per metric, with each side's median and range and each pair's ratio."""
    names = dict.fromkeys(name for side_runs in runs.values() for run in side_runs for name in run)
    table = []
    for metric in names:
        row: dict[str, Any] = {"figure": metric, "more_is_better": more_is_better(metric)}
        for side, repetitions in runs.items():
            values = [run[metric] for run in repetitions if metric in run]
            if values:
                median = statistics.median(values)
                row[side] = {"median": median, "min": min(values), "max": max(values)}
                if metric.endswith(RATIO_METRICS):
                    row[side]["estimate"] = estimate(values)
        for ours, theirs in PAIRS:
            # Not every metric is measured on every side.
            if ratio := compare(_series(runs, ours, metric), _series(runs, theirs, metric)):
                row[f"{ours}/{theirs}"] = ratio
        table.append(row)
    return table


def markdown(report: dict[str, Any]) -> str:
    """Render the report as tables of ratios."""
    pairs = [f"{ours}/{theirs}" for ours, theirs in PAIRS]
    pairs = [pair for pair in pairs if any(pair in row for row in report["rows"])]
    lines = [
        f"# Headrace vs. Apache Kafka {report['kafka_version']}, {report['began']}",
        "",
        (
            f"{report['machine']}; load average at the start {report['load_average']:.2f}; "
            f"{report['repetitions']} alternating repetitions; commit {report['commit']}."
            + "".join(f" The load uses `{k}={v}`." for k, v in report["load_properties"].items())
            + (f" Syncs are delayed by {delay} ms." if (delay := report["sync_delay_ms"]) else "")
            + ("" if report["shared_by_thread"] else f" {AUTOGROUP_WARNING}")
            + ("" if report["memory_kept"] else f" {MEMORY_WARNING}")
            + _steal_note(report["stolen_percent"])
        ),
        "",
        *(f"- `{side['name']}`: {side['promise']}" for side in report["sides"]),
        "",
        (
            "Each ratio is the geometric mean of the repetitions' ratios, with its 95% confidence "
            "interval. If the interval includes 1, the run does not show a difference. Ladder "
            "loads are percentages of the slower side's maximum throughput. Absolute values are "
            "in the JSON file and apply only to this machine."
        ),
        "",
        (
            "A producer's `mb_s` is the acknowledged rate. `synced mb_s` includes a final sync, "
            "and Kafka's sustained rate lies between the two. `machine` CPU time includes the "
            "kernel's writeback and excludes the clients and JIT compilation. `broker` CPU time "
            "is that of the broker processes, also without JIT compilation."
        ),
        "",
    ]
    for kind in ("failed", "skipped"):
        if report[kind]:
            lines += [f"{kind.title()} measurements:", "", *(f"- {m}" for m in report[kind]), ""]
    table = _table(report["rows"], pairs)
    if headlines := {name: table[name] for name in HEADLINES if name in table}:
        lines += [*_lines(headlines, pairs), "", "All metrics:", ""]
    if table:
        lines += _lines(table, pairs)
    return "\n".join([*lines, *_baseline_note(report), *_raw_values(report)]) + "\n"


# Metric -> pair -> formatted cell.
Table = dict[str, dict[str, str]]


def _table(metric_rows: list[dict[str, Any]], pairs: list[str]) -> Table:
    """Format the ratios, merging the per-pair ladder metrics into shared rows."""
    table: Table = {}
    for row in metric_rows:
        for pair in pairs:
            if pair in row:
                cells = table.setdefault(row["figure"].replace(f" of {pair}", ""), {})
                cells[pair] = describe(row[pair])
    return table


def _lines(table: Table, pairs: list[str]) -> list[str]:
    lines = [f"| Metric | Better | {' | '.join(pairs)} |", "|---|---|" + "---|" * len(pairs)]
    for metric, cells in table.items():
        better = "higher" if more_is_better(metric) else "lower"
        ratios = " | ".join(cells.get(pair, "") for pair in pairs)
        lines.append(f"| {metric} | {better} | {ratios} |")
    return lines


def _raw_values(report: dict[str, Any]) -> list[str]:
    """List the values of the raw-protocol workloads, many of which have only one side."""
    if not report["raw_workloads"]:
        return []

    def cell(values: dict[str, Any] | None) -> str:
        if not values:
            return ""
        if values.get("estimate"):
            return describe(values["estimate"])
        return "{:g} ({:g} to {:g})".format(*(float(f"{values[key]:.3g}") for key in STATISTICS))

    sides = list(report["runs"])
    flags = " ".join(f"--{name.replace('_', '-')} {n}" for name, n in report["raw"].items())
    table = {
        row["figure"]: {side: cell(row.get(side)) for side in sides}
        for row in report["rows"]
        if row["figure"].split()[0] in report["raw_workloads"]
    }
    title = f"Medians and ranges with `--raw {flags}`. Ratios within a side have their interval:"
    return ["", title, "", *_lines(table, sides)]


def _steal_note(percent: dict[str, list[float]]) -> str:
    """Describe CPU steal time, which can explain a wide spread."""
    peaks = [
        f"{max(samples):.0f}% for {name}" for name, samples in percent.items() if max(samples) >= 1
    ]
    return f" CPU steal reached {' and '.join(peaks)}." if peaks else ""


def _baseline_note(report: dict[str, Any]) -> list[str]:
    """Compare Headrace's throughput with the broker-less baseline."""
    reached = _series(report["runs"], "headrace", "throughput 64 partitions mb_s")
    alone, replicated = (
        compare(reached, [floor[metric] for floor in report["floors"]])
        for metric in ("mb_s", "replicated mb_s")
    )
    if not alone or not replicated:
        return []
    return [
        "",
        (
            "The hardware baseline is a loop that reads 64 KB frames from loopback, writes them "
            "to a zero-filled file and syncs before acknowledging. Headrace, with three replicas, "
            f"reaches {describe(alone)} its throughput. When three such loops share the machine, "
            f"Headrace reaches {describe(replicated)} the throughput of each."
        ),
    ]


def plots(report: dict[str, Any], curves: dict[str, list[Curves]], stem: Path) -> list[Path]:
    """Plot latency by load, percentile curves, scaling and broker cost, where measured."""
    paths = []
    by_metric = {row["figure"]: row for row in report["rows"]}
    pairs = sorted({f.split(" of ", 1)[1].split(" ")[0] for f in by_metric if "% of " in f})
    for pair in pairs:
        slug = pair.replace("/", "-over-")
        measured = [w for w in ("ack", "end to end") if any(f"{pair} {w}" in f for f in by_metric)]
        for latency in measured:
            path = stem.with_name(f"{stem.name}-load-{slug}-{latency.replace(' ', '-')}.png")
            _over_load(by_metric, report["loads"], (pair, latency), path)
            paths.append(path)
            path = stem.with_name(f"{stem.name}-curve-{slug}-{latency.replace(' ', '-')}.png")
            moderate = min(report["loads"], key=lambda percent: abs(percent - CURVE_LOAD_PERCENT))
            _curve(curves, f"ladder {moderate}% of {pair} {latency}", path)
            paths.append(path)
    for axis in sorted({f.split("=")[0] for f in by_metric if "=" in f}):
        path = stem.with_name(f"{stem.name}-growth-{axis.rsplit(maxsplit=1)[-1]}.png")
        _growth(by_metric, axis, path)
        paths.append(path)
    if costs := [f for f in by_metric if f.endswith(" machine cpu_s_per_gb")]:
        paths.append(stem.with_name(f"{stem.name}-broker-cost.png"))
        workloads = [name.removesuffix(" machine cpu_s_per_gb") for name in costs]
        _broker_cost(by_metric, workloads, list(report["runs"]), paths[-1])
    return paths


def _broker_cost(by_metric: dict[str, Any], names: list[str], sides: list[str], path: Path) -> None:
    """Draw a labeled bar for each median, with a whisker for the range.

    Each workload has its own scale, because they differ by two orders of magnitude.
    """
    figure, panels = plt.subplots(1, 2, figsize=(11, 1.5 + 0.6 * len(names)), sharey=True)
    units = (
        ("machine cpu_s_per_gb", "Machine CPU seconds per GB (lower is better)", ".2f"),
        ("mb_s", "MB/s (higher is better)", ".0f"),
    )
    height, legend = 0.85 / len(sides), {}
    for axes, (unit, title, number_format) in zip(panels, units, strict=True):
        for position, name in enumerate(names):
            row = by_metric[f"{name} {unit}"]
            measured = [side for side in sides if side in row]
            scale = max(row[side]["max"] for side in measured)
            for index, side in enumerate(measured):
                median, low, high = (row[side][key] / scale for key in STATISTICS)
                legend[side] = axes.barh(
                    position + (index - (len(measured) - 1) / 2) * height, median, height,
                    xerr=[[median - low], [high - median]], color=f"C{sides.index(side)}",
                )  # fmt: skip
                label = format(row[side]["median"], number_format)
                axes.bar_label(legend[side], [label], padding=3, fontsize=8)
        axes.set(xlabel=f"{title}\nEach workload has its own scale", xlim=(0, 1.15), xticks=[])
    labels = [name.replace(" ", ": ", 1).replace("_", " ") for name in names]
    panels[0].set_yticks(range(len(names)), labels)
    panels[0].invert_yaxis()
    figure.legend(legend.values(), legend.keys(), loc="upper center", ncols=len(legend))
    figure.tight_layout(rect=(0, 0, 1, 1 - 0.35 / figure.get_figheight()))
    figure.savefig(path, dpi=DPI)
    plt.close(figure)


def _over_load(
    by_metric: dict[str, Any], loads: list[int], name: tuple[str, str], path: Path
) -> None:
    pair, latency = name
    figure, axes = plt.subplots(figsize=(7, 4.5))
    for side in pair.split("/"):
        for percentile, style in (("p50", ":"), ("p99", "-"), ("p99.9", "--")):
            suffix = f"% of {pair} {latency} {percentile}_ms"
            cells = {p: by_metric.get(f"ladder {p}{suffix}", {}).get(side) for p in loads}
            # Failed loads have no data point.
            series = {percent: cell["median"] for percent, cell in cells.items() if cell}
            axes.plot(
                list(series), list(series.values()), style, marker="o", label=f"{side} {percentile}"
            )
    axes.set(
        xlabel=f"load, % of the slower side's maximum ({pair})",
        ylabel=f"{latency}, ms",
        yscale="log",
    )
    _save(figure, axes, path)


def _curve(curves: dict[str, list[Curves]], name: str, path: Path) -> None:
    figure, axes = plt.subplots(figsize=(7, 4.5))
    for side, runs in curves.items():
        for index, curve in enumerate(run[name] for run in runs if name in run):
            # On a log scale, this spaces p90, p99 and p99.9 evenly.
            points = [(1 / max(1 - quantile, 1e-6), ms) for quantile, ms in curve]
            color = f"C{list(curves).index(side)}"
            axes.plot(*zip(*points, strict=True), color=color, label=side if index == 0 else None)
    axes.set(xlabel="1 / (1 - fraction of records)", ylabel="ms", xscale="log", yscale="log")
    axes.set_title(name)
    _save(figure, axes, path)


def _growth(by_metric: dict[str, Any], axis: str, path: Path) -> None:
    figure, panels = plt.subplots(1, 2, figsize=(11, 4.5))
    for axes, unit in zip(panels, ("mb_s", "p99_ms"), strict=True):
        points: dict[str, list[tuple[float, float]]] = {}
        for name, row in by_metric.items():
            if name.startswith(f"{axis}=") and name.endswith(unit):
                value = float(name.split("=")[1].split(" ")[0])
                for side, cell in row.items():
                    if isinstance(cell, dict) and "median" in cell:
                        points.setdefault(side, []).append((value, cell["median"]))
        for side, series in points.items():
            axes.plot(*zip(*series, strict=True), marker="o", label=side)
        axes.set(xlabel=axis.rsplit(maxsplit=1)[-1], ylabel=unit, xscale="log", yscale="log")
        axes.grid(visible=True, which="both", alpha=0.3)
    _save(figure, panels[0], path)


def _save(figure: Any, axes: Any, path: Path) -> None:
    axes.legend(fontsize=8)
    axes.grid(visible=True, which="both", alpha=0.3)
    figure.tight_layout()
    figure.savefig(path, dpi=DPI)
    plt.close(figure)


def write(report: dict[str, Any], curves: dict[str, list[Curves]], stem: Path) -> Iterable[Path]:
    """Write all report files and return their paths."""
    stem.parent.mkdir(exist_ok=True)
    stem.with_suffix(".json").write_text(json.dumps(report, indent=1) + "\n", encoding="utf-8")
    stem.with_suffix(".md").write_text(markdown(report), encoding="utf-8")
    return [stem.with_suffix(".json"), stem.with_suffix(".md"), *plots(report, curves, stem)]
