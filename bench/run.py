"""Run the same workloads on Headrace and Apache Kafka alternately, and report the ratios.

make bench                          the workloads of the client libraries and the raw client
bench/run.py --only ladder,small    selected workloads
bench/run.py --long                 the long workloads: 5,000 partitions, scaling, endurance
bench/run.py --raw                  only those of the raw client, and follower and segments
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import platform
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from confluent_kafka import KafkaException

import broker_cost
import cloud_volume
import coordinator
import cost
import loads
import peer
import recovery
import report as reports
from machine import autogroup_disabled, cpu_ticks, delay_syncs, prefaulted_memory
from raw import RawPlan, Results
from rounds import require_warm
from systems import BEFORE_VARIABLE, FIRST_TOPIC, SIDES, Cluster, Side, exit_on_signals, running
from workloads import (
    LONG,
    ONCE_PER_SYSTEM,
    STANDARD,
    WARM_JIT_FRACTION,
    Curves,
    Metrics,
    Plan,
    Run,
    calibrate,
    failover_gap_ms,
    warm_up,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

ROOT = Path(__file__).resolve().parents[1]
SETTLE_SECONDS = 5
MAX_REHEARSALS = 10
JIT = "jit_percent"
# These measurements start and stop their own clusters.
FAILOVER, COORDINATOR, START, RESTART = "failover", "coordinator", "start", "restart"
RESTART_RECORD_BYTES = 10_000
FLOOR_BATCH_BYTES = 65_536
FLOOR_RATE = 500
REPLICAS = 3
# These measure only Headrace, so a run without --raw or --only leaves them out.
RECOVERY = {"follower": recovery.follower, "segments": recovery.segments}
RAW: dict[str, Callable[[RawPlan], Results]] = {**broker_cost.COMPARISONS, **RECOVERY}
RAW_OPTIONS = {
    "megabytes": "data per produce load of 128 KB batches; the other loads scale with it",
    "warm_up_seconds": "time limit for warming up each system",
    "link_mb_s": "bandwidth into the follower",
    "round_trip_ms": "round-trip time added between the follower workload's nodes",
    "backlog_mb": "data that the follower catches up on",
    "segments": "the smaller segment count; the larger is ten times as many",
}
# Failures of a load generator, client or node.
FAILURES = (RuntimeError, OSError, KafkaException, subprocess.SubprocessError)


def log(text: str) -> None:
    """Print a timestamped progress message."""
    print(f"{datetime.now().astimezone():%H:%M:%S} {text}", file=sys.stderr, flush=True)


class Bench:
    """One run of the benchmark."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.names = options.only or [
            name for name in choices(options) if options.raw or name not in RECOVERY
        ]
        self.skipped: list[str] = []
        if not options.only and (missing := cloud_volume.missing_requirement()):
            for name, comparison in broker_cost.COMPARISONS.items():
                if comparison.volume_latency_ms and name in self.names:
                    self.names.remove(name)
                    self.skipped.append(f"{name}: the simulated cloud volume needs {missing}")
        self.raw_names = [name for name in self.names if name in RAW]
        available = LONG if options.long else STANDARD
        self.workloads = {name: available[name] for name in self.names if name in available}
        self.sides = [SIDES[name] for name in options.sides]
        self.systems = list(dict.fromkeys(side.system for side in self.sides))
        self.plan = Plan(
            seconds=options.seconds,
            partitions=options.partitions,
            loads=options.loads,
        )
        self.runs: dict[str, list[Metrics]] = {side.name: [] for side in self.sides}
        self.curves: dict[str, list[Curves]] = {side.name: [] for side in self.sides}
        self.floors: list[Metrics] = []
        # CPU steal in percent, per system and repetition, or per raw-protocol workload.
        self.stolen: dict[str, list[float]] = defaultdict(list)
        # Maximum records per second, by side.
        self.calibrated: Metrics = {}
        self.failed: list[str] = []

    def run(self, base: Path, save: Callable[[], object]) -> None:
        """Run the selected measurements, calling `save` whenever there are new results."""
        if self.names != self.raw_names:
            self.run_libraries(base, save)
        self.run_raw(base, save)

    def run_libraries(self, base: Path, save: Callable[[], object]) -> None:
        """Run all repetitions of the client libraries' workloads, saving after each.

        The clusters are reused because a JVM takes long to warm up. The idle ones keep running:
        a suspended Kafka cluster would lose its sessions and have to recover.
        """
        with contextlib.ExitStack() as stack:
            stack.callback(self.plan.java.close)
            clusters = [stack.enter_context(running(name, base / name)) for name in self.systems]
            self.plan.clusters = clusters
            # The start, restart and failover measurements need no warm-up.
            if self.workloads:
                self.prepare(clusters)
            for repetition in range(self.options.repeat):
                if not self.options.long:
                    self.floors.append(self.floor(base))
                for cluster in clusters:
                    system = cluster.system
                    log(f"repetition {repetition + 1} of {self.options.repeat}: {system}")
                    self.measure(cluster)
                    measure_startup = self.restart if self.options.long else self.start
                    with self.recording_failure(f"{system}, startup"):
                        measure_startup(system, base / f"{system}-startup")
                save()
        # The long workloads are not rehearsed.
        if not self.options.long:
            self.check_warm()

    def run_raw(self, base: Path, save: Callable[[], object]) -> None:
        """Run the raw-protocol workloads, which start their own nodes, saving after each."""
        repeat = self.options.repeat
        for runs in self.runs.values():
            runs.extend({} for _ in range(repeat - len(runs)))
        for name in self.raw_names:
            log(name)
            (base / name).mkdir(exist_ok=True)
            plan = RawPlan(
                base / name, self.sides, repeat, self.plan.seconds, log, **raw_options(self.options)
            )
            stolen, ticks = cpu_ticks()
            # Closing stops the nodes at once if the loop is interrupted.
            with self.recording_failure(name), contextlib.closing(RAW[name](plan)) as results:
                for side, repetition, metrics in results:
                    log(f"  repetition {repetition + 1} of {repeat}: {side.name}")
                    self.runs[side.name][repetition] |= {
                        f"{name} {figure}": value for figure, value in metrics.items()
                    }
            stolen_now, ticks_now = cpu_ticks()
            self.stolen[name] = [100 * (stolen_now - stolen) / max(1, ticks_now - ticks)]
            save()

    def prepare(self, clusters: list[Cluster]) -> None:
        """Warm up the clusters, find the throughput that each pair sustains, and rehearse."""
        rates = self.calibrated
        for cluster in clusters:
            log(f"warming up: {cluster.system}")
            log(f"  warm at {warm_up(cluster, self.plan, log):.0f} records/s")
            if "ladder" in self.workloads:
                for side in self.sides_of(cluster.system):
                    rates[side.name] = calibrate(cluster, side, self.plan)
        for ours, theirs in reports.PAIRS:
            if ours in rates and theirs in rates:
                self.plan.sustained[f"{ours}/{theirs}"] = min(rates[ours], rates[theirs])
        if self.options.long:
            return
        # The ladder's rates depend on every system, so rehearsals come last.
        for cluster in clusters:
            self.rehearse(cluster)

    def rehearse(self, cluster: Cluster) -> None:
        """Repeat each workload without recording it, until the JIT has compiled its code."""
        sides, names = self.sides_of(cluster.system), list(self.workloads)
        for _ in range(MAX_REHEARSALS):
            compiling = set()
            for name, side in itertools.product(names, sides):
                with self.recording_failure(f"rehearsal of {name}: {side.name}"):
                    percent = self.run_workload(name, Run(cluster, side, self.plan))[JIT]
                    log(f"  rehearsing {name}: {side.name}, compiling {percent:.0f}%")
                    if percent >= 100 * WARM_JIT_FRACTION:
                        compiling.add(name)
            if not (names := [name for name in names if name in compiling]):
                return

    def run_workload(self, name: str, run: Run) -> Metrics:
        """Return a workload's metrics and its share of JIT compilation, and delete its topics."""
        before = cost.cpu_times(run.cluster, self.plan.java, self.plan.clusters)
        metrics = self.workloads[name](run)
        cpu = cost.cpu_times(run.cluster, self.plan.java, self.plan.clusters) - before
        run.clean()
        return metrics | {JIT: cpu.jit_percent()}

    def check_warm(self) -> None:
        """Report each workload as failed in which a side was still compiling."""
        for name in self.workloads:
            key = f"{name} {JIT}"
            shares = {
                side: [run[key] for run in runs if key in run] for side, runs in self.runs.items()
            }
            with self.recording_failure(name):
                require_warm({side: values for side, values in shares.items() if values})

    @contextlib.contextmanager
    def recording_failure(self, label: str) -> Iterator[None]:
        """Record a failure and continue, so that the other results are not lost."""
        try:
            yield
        except FAILURES as error:
            self.failed.append(f"{label}: {error}")
            log(f"  failed: {self.failed[-1]}")

    def floor(self, base: Path) -> Metrics:
        """Measure the broker-less baseline with full batches and with single records."""
        log("  floor: loopback and disk baseline")
        full = loads.floor(base, bytes=FLOOR_BATCH_BYTES, seconds=self.plan.seconds / 2)
        single = loads.floor(
            base, bytes=self.plan.record_bytes, rate=FLOOR_RATE, seconds=self.plan.seconds / 2
        )
        metrics = {f"{name}_ms": value for name, value in single["latency"]["ms"].items()}
        return {"mb_s": full["mb_s"], "replicated mb_s": replicated_floor(base)} | metrics

    def start(self, system: str, directory: Path) -> None:
        """Measure startup and failover of a new cluster, then single-node startup."""
        if FAILOVER in self.names:
            log(f"  {FAILOVER}: {system}")
            with running(system, directory, secondary=True) as cluster:
                time.sleep(SETTLE_SECONDS)
                startup = {
                    "start_seconds": cluster.start_seconds,
                    "idle rss_mib": cluster.rss_mib(),
                }
                gap_ms = failover_gap_ms(Run(cluster, self.sides_of(system)[0], self.plan))
                self.add(system, startup | {f"{FAILOVER} gap_ms": gap_ms})
        if COORDINATOR in self.names:
            log(f"  {COORDINATOR}: {system}")
            with running(system, directory, secondary=True) as cluster:
                run = Run(cluster, self.sides_of(system)[0], self.plan)
                self.add(system, {f"{COORDINATOR} gap_ms": coordinator.failover_gap_ms(run)})
        if START in self.names:
            log(f"  {START}: {system}")
            with running(system, directory, 1, secondary=True) as node:
                self.add(system, {f"{START} one node seconds": node.start_seconds})

    def restart(self, system: str, directory: Path) -> None:
        """Measure how long a single node with a large log takes to restart."""
        if RESTART not in self.names:
            return
        log(f"  {RESTART}: {system}, {self.options.restart_gb:g} GB")
        try:
            with running(system, directory, 1, keep=True, secondary=True) as node:
                # Startup is complete when every partition of this topic accepts a record.
                records = int(self.options.restart_gb * 1e9 / RESTART_RECORD_BYTES)
                loads.run(
                    *("write", node.bootstrap, FIRST_TOPIC),
                    bytes=RESTART_RECORD_BYTES, records=records, warm_seconds=0, seconds=1500,
                )  # fmt: skip
            with running(system, directory, 1, keep=True, secondary=True) as node:
                self.add(system, {f"{RESTART} seconds": node.start_seconds})
        finally:
            shutil.rmtree(directory, ignore_errors=True)

    def add(self, system: str, measured: Metrics) -> None:
        """Add system-wide metrics to the current repetition of each of the system's sides."""
        for side in self.sides_of(system):
            self.runs[side.name][-1] |= measured

    def sides_of(self, system: str) -> list[Side]:
        return [side for side in self.sides if side.system == system]

    def measure(self, cluster: Cluster) -> None:
        """Run every workload on every side of a cluster."""
        sides = self.sides_of(cluster.system)
        metrics: dict[str, Metrics] = {side.name: {} for side in sides}
        curves: dict[str, Curves] = defaultdict(dict)
        stolen, ticks = cpu_ticks()
        for name in self.workloads:
            for side in sides[:1] if name in ONCE_PER_SYSTEM else sides:
                log(f"  {name}: {side.name}")
                run = Run(cluster, side, self.plan)
                measured: Metrics = {}
                with self.recording_failure(f"{name}: {side.name}"):
                    figures = self.run_workload(name, run)
                    measured = {f"{name} {figure}": value for figure, value in figures.items()}
                targets = (
                    [other.name for other in sides] if name in ONCE_PER_SYSTEM else [side.name]
                )
                for other in targets:
                    metrics[other] |= measured
                    curves[other] |= {f"{name} {f}": curve for f, curve in run.curves.items()}
        stolen_now, ticks_now = cpu_ticks()
        self.stolen[cluster.system].append(100 * (stolen_now - stolen) / max(1, ticks_now - ticks))
        for side in sides:
            self.runs[side.name].append(metrics[side.name])
            self.curves[side.name].append(curves[side.name])


def replicated_floor(base: Path) -> float:
    """Return the MB/s per replica when one baseline loop per replica runs on the same disk."""

    def loop(_: int) -> float:
        with tempfile.TemporaryDirectory(dir=base) as name:
            return float(loads.floor(Path(name), bytes=FLOOR_BATCH_BYTES, seconds=5)["mb_s"])

    with ThreadPoolExecutor(REPLICAS) as pool:
        return statistics.mean(pool.map(loop, range(REPLICAS)))


def choices(options: argparse.Namespace) -> list[str]:
    """Return the names of the available measurements."""
    if options.raw:
        return list(RAW)
    return [*LONG, RESTART] if options.long else [*STANDARD, FAILOVER, COORDINATOR, START, *RAW]


def int_list(text: str) -> tuple[int, ...]:
    """Parse comma-separated integers."""
    try:
        return tuple(int(part) for part in text.split(","))
    except ValueError:
        message = f"expected comma-separated integers such as 10,30, but got {text!r}"
        raise argparse.ArgumentTypeError(message) from None


def add_raw_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("options for the raw-protocol workloads")
    for name, text in RAW_OPTIONS.items():
        group.add_argument(
            f"--{name.replace('_', '-')}", type=int, default=getattr(RawPlan, name),
            metavar="N", help=f"{text} (default: %(default)s)",
        )  # fmt: skip


def raw_options(options: argparse.Namespace) -> dict[str, int]:
    return {name: getattr(options, name) for name in RAW_OPTIONS}


def check_raw_options(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    if options.raw and options.long:
        parser.error("--raw cannot be combined with --long")
    for name, value in raw_options(options).items():
        if value < (minimum := 0 if name == "round_trip_ms" else 1):
            parser.error(f"--{name.replace('_', '-')} must be at least {minimum}")


def parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument(
        "--only", type=lambda text: text.split(","), help="comma-separated workloads"
    )
    parser.add_argument("--long", action="store_true", help="run the long workloads instead")
    parser.add_argument("--raw", action="store_true", help="run only the raw-protocol workloads")
    parser.add_argument(
        "--sides",
        type=lambda text: text.split(","),
        help=f"comma-separated subset of {', '.join(SIDES)}; the last runs the built checkout "
        f"in ${BEFORE_VARIABLE}",
    )
    parser.add_argument(
        "--no-tuning", action="store_true", help="change no scheduler or memory settings"
    )
    parser.add_argument(
        "--sync-delay-ms", type=int, default=0, help="model a slow disk by delaying every sync"
    )
    parser.add_argument(
        "--seconds", type=float, default=10, help="duration or time limit of each load"
    )
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument(
        "--partitions",
        type=int_list,
        default=Plan.partitions,
        help="partition counts for the throughput workload",
    )
    parser.add_argument(
        "--loads",
        type=int_list,
        default=Plan.loads,
        help="ladder load levels, in %% of the slower side's maximum throughput",
    )
    parser.add_argument(
        "--restart-gb", type=float, default=10, help="log size for the restart test"
    )
    parser.add_argument("--directory", type=Path, help="parent directory for cluster data")
    add_raw_options(parser)
    options = parser.parse_args()
    check_raw_options(parser, options)
    if not options.sides:
        skipped = ["headrace_before", *(["headrace_caching"] if options.raw else [])]
        options.sides = [name for name in SIDES if name not in skipped]
    for kind, selected, valid in (
        ("workload", options.only or [], choices(options)),
        ("side", options.sides, SIDES),
    ):
        if unknown := [name for name in selected if name not in valid]:
            parser.error(f"unknown {kind}: {', '.join(unknown)}; choose from {', '.join(valid)}")
    has_pair = any(set(pair) <= set(options.sides) for pair in reports.PAIRS)
    if "ladder" in (options.only or []) and not has_pair:
        pairs = "; ".join(",".join(pair) for pair in reports.PAIRS)
        parser.error(f"the ladder needs two sides to calibrate; include one of: {pairs}")
    try:
        options.load_properties = loads.client_properties()
    except ValueError as error:
        parser.error(str(error))
    if any(SIDES[name].system == "before" for name in options.sides):
        checkout = os.environ.get(BEFORE_VARIABLE)
        if not checkout or not list(Path(checkout).glob("broker/headrace/_engine*.so")):
            parser.error(f"set {BEFORE_VARIABLE} to another checkout in which `make build` has run")
    return options


def report_metadata(bench: Bench) -> dict[str, Any]:
    """Return the report's metadata."""
    commit = subprocess.run(
        ["git", "describe", "--always", "--dirty"],
        check=False, capture_output=True, text=True, cwd=ROOT,
    ).stdout.strip()  # fmt: skip
    return {
        "began": datetime.now(UTC).isoformat(timespec="seconds"),
        "machine": f"{os.cpu_count()} cores, {platform.machine()}, Linux {platform.release()}",
        "load_average": os.getloadavg()[0],
        "commit": commit or "unknown",
        "kafka_version": peer.VERSION,
        "kafka_heap": peer.KafkaPeer.heap,
        "repetitions": bench.options.repeat,
        "sync_delay_ms": bench.options.sync_delay_ms,
        "load_properties": bench.options.load_properties,
        "raw": raw_options(bench.options),
        "raw_workloads": bench.raw_names,
        "skipped": bench.skipped,
        "seconds": bench.plan.seconds,
        "loads": bench.plan.loads,
        "sides": [{"name": side.name, "promise": side.durability} for side in bench.sides],
    }


def main() -> None:
    options = parse_args()
    exit_on_signals()
    bench = Bench(options)
    log("building the load generator")
    loads.build()
    peer.assemble(peer.cache_dir())
    report = report_metadata(bench)
    stem = ROOT / "bench/results" / report["began"].replace(":", "").split("+")[0]

    def save() -> list[Path]:
        report["calibrated_records_s"] = bench.calibrated
        report["runs"], report["rows"] = bench.runs, reports.rows(bench.runs)
        report["failed"] = bench.failed
        report["floors"], report["stolen_percent"] = bench.floors, bench.stolen
        report["repetitions"] = min(len(runs) for runs in bench.runs.values())
        return list(reports.write(report, bench.curves, stem))

    scratch = tempfile.TemporaryDirectory(prefix="headrace-bench-", dir=options.directory)
    with scratch as name, contextlib.ExitStack() as stack:
        base = Path(name)
        if options.sync_delay_ms > 0:
            delay_syncs(options.sync_delay_ms, base)
        report["shared_by_thread"] = report["memory_kept"] = False
        if not options.no_tuning:
            log("prefaulting memory")
            report["shared_by_thread"] = stack.enter_context(autogroup_disabled())
            report["memory_kept"] = stack.enter_context(prefaulted_memory(base))
        bench.run(base, save)
    print(reports.markdown(report))
    for path in save():
        print(f"written: {path.relative_to(ROOT)}")
    if bench.failed:
        sys.exit("bench: some measurements failed:\n" + "\n".join(bench.failed))


if __name__ == "__main__":
    main()
