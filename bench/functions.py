"""Compare a data transform with an external consume-transform-produce loop on Apache Kafka.

Also measures how a CPU-bound transform affects produce latency.

make bench WHAT=transforms                three alternating repetitions
bench/functions.py --records 100000
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

import loads
from headrace.cli.dev.ports import port_plan
from headrace.cli.transform.project import FUNCTION_TEMPLATE
from machine import autogroup_disabled, prefaulted_memory
from scrubber import GROUP
from systems import HEADRACE_BASE_PORT, SIDES, cpu_seconds, exit_on_signals, rss_mib, running

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from systems import Cluster

ROOT = Path(__file__).resolve().parents[1]
PARTITIONS = 6
ORDER = {
    "id": 0,
    "state": "paid",
    "card": "4111 1111 1111 1234",
    "name": "Ann Other",
    "total": 19.9,
}
# Skip the all-zero record that `Cluster.create` writes to each partition.
PARSE = "    order = record.json()\n"
SCRUB = FUNCTION_TEMPLATE.replace(
    PARSE, f"    if record.value == bytes(8):\n        return None\n{PARSE}"
)
# Start measuring after this fraction of the backlog, to exclude startup.
WARM_UP_FRACTION = 0.2
WAIT_SECONDS = 600
LATENCY_SECONDS, LATENCY_RATE = 10, 200
BURN = """
import time


def transform(record):
    end = time.process_time() + 0.05
    while time.process_time() < end:
        pass
"""


def order(number: int) -> bytes:
    """Return a record of about 170 bytes."""
    return json.dumps({**ORDER, "id": number, "note": "x" * 60}).encode()


def fill(cluster: Cluster, topic: str, records: int) -> None:
    """Produce a backlog."""
    producer = Producer({**cluster.client(), "linger.ms": 20, "log_level": 2})
    for number in range(records):
        while True:
            try:
                producer.produce(topic, order(number), partition=number % PARTITIONS)
                break
            except BufferError:
                producer.poll(0.1)
        producer.poll(0)
    if producer.flush(WAIT_SECONDS):
        raise RuntimeError("timed out producing the backlog")


def committed(cluster: Cluster, group: str, topic: str) -> Callable[[], int]:
    """Return a function that sums a group's committed offsets."""
    consumer = Consumer({**cluster.client(), "group.id": group, "log_level": 2})
    partitions = [TopicPartition(topic, number) for number in range(PARTITIONS)]

    def progress() -> int:
        try:
            offsets = consumer.committed(partitions, WAIT_SECONDS)
        except KafkaException:
            # A new group's coordinator may not be available yet.
            return 0
        return sum(max(0, tp.offset) for tp in offsets)

    return progress


def children(pids: list[int]) -> list[int]:
    """Return the PIDs of the child processes."""
    files = (file for pid in pids for file in Path(f"/proc/{pid}/task").glob("*/children"))
    return [int(child) for file in files for child in file.read_text().split()]


@contextlib.contextmanager
def as_transform(_: Cluster, directory: Path, source: str, target: str) -> Iterator[str]:
    """Deploy the function as a transform and yield its group ID."""
    ports = port_plan(HEADRACE_BASE_PORT, 3)[0]
    name = f"scrub-{source}"

    def run(*args: str) -> None:
        command = [sys.executable, "-m", "headrace", "transform", *args]
        env = os.environ | {"PYTHONPATH": str(ROOT / "broker")}
        admin = ["--admin", f"127.0.0.1:{ports.admin}"]
        subprocess.run([*command, *admin], check=True, env=env, stdout=subprocess.DEVNULL)

    options = ["--name", name, "-i", source, "-o", target, "--from-offset", "+0"]
    run("deploy", str(directory / "transform.py"), *options)
    try:
        yield f"headrace.transform.{name}"
    finally:
        run("delete", name, "--yes")


@contextlib.contextmanager
def as_process(cluster: Cluster, directory: Path, source: str, target: str) -> Iterator[str]:
    """Run the function in an external process and yield its group ID."""
    program = [sys.executable, str(ROOT / "bench/scrubber.py"), cluster.bootstrap, source, target]
    env = os.environ | {"PYTHONPATH": str(ROOT / "broker")}
    process = subprocess.Popen([*program, str(directory)], env=env)
    cluster.pids.append(process.pid)
    try:
        yield GROUP
    finally:
        cluster.pids.remove(process.pid)
        process.terminate()
        process.wait()


def throughput(cluster: Cluster, group: str, source: str, records: int) -> dict[str, float]:
    """Measure throughput, CPU and memory until the backlog is processed."""
    progress, deadline = committed(cluster, group, source), time.monotonic() + WAIT_SECONDS
    baseline: tuple[float, int, float] | None = None
    peak_mib = 0.0
    while True:
        processed = progress()
        pids = [*cluster.pids, *children(cluster.pids)]
        if baseline is None and processed >= records * WARM_UP_FRACTION:
            baseline = time.monotonic(), processed, sum(map(cpu_seconds, pids))
        peak_mib = max(peak_mib, sum(map(rss_mib, pids)))
        if processed >= records and baseline is not None:
            break
        if time.monotonic() > deadline:
            raise RuntimeError(f"timed out after {processed} of {records} records")
        time.sleep(0.05)
    started, before, cpu_before = baseline
    count = processed - before
    cpu = sum(map(cpu_seconds, pids)) - cpu_before
    return {
        "records per second": count / (time.monotonic() - started),
        "CPU seconds per million records": cpu / count * 1e6,
        "memory, all processes: MiB": peak_mib,
    }


def latency(cluster: Cluster, source: str, target: str) -> dict[str, float]:
    """Measure end-to-end latency at a low rate."""
    conf = {**cluster.client(), "group.id": "unused", "isolation.level": "read_committed"}
    consumer = Consumer({**conf, "fetch.wait.max.ms": 5, "log_level": 2})
    ends = [
        TopicPartition(target, n, consumer.get_watermark_offsets(TopicPartition(target, n))[1])
        for n in range(PARTITIONS)
    ]
    consumer.assign(ends)
    producer = Producer({**cluster.client(), "linger.ms": 0, "log_level": 2})
    count = LATENCY_SECONDS * LATENCY_RATE

    def write() -> None:
        for number in range(count):
            producer.produce(source, order(number), partition=number % PARTITIONS)
            producer.poll(0)
            time.sleep(1 / LATENCY_RATE)
        producer.flush(WAIT_SECONDS)

    writer = threading.Thread(target=write)
    writer.start()
    latencies: list[float] = []
    deadline = time.monotonic() + LATENCY_SECONDS + 30
    while len(latencies) < count:
        message = consumer.poll(1)
        if time.monotonic() > deadline:
            raise RuntimeError(f"timed out after {len(latencies)} of {count} results")
        if message is not None and not message.error():
            latencies.append(time.time() * 1_000 - message.timestamp()[1])
    writer.join()
    consumer.close()
    percentiles = statistics.quantiles(latencies, n=100)
    return {
        "end-to-end latency, median: ms": percentiles[49],
        "end-to-end latency, p99: ms": percentiles[98],
    }


def measure(system: str, directory: Path, records: int) -> dict[str, float]:
    """Measure one system, after warming it up with a first backlog."""
    run = as_transform if system == "headrace" else as_process
    metrics: dict[str, float] = {}
    with running(SIDES[system].system, directory / system) as cluster:
        for phase in ("warm", "cold"):
            source, target = f"{phase}-orders", f"{phase}-clean"
            for topic in (source, target):
                cluster.create(topic, PARTITIONS, SIDES[system].topic)
            fill(cluster, source, records)
            with run(cluster, directory, source, target) as group:
                metrics = throughput(cluster, group, source, records)
                metrics |= latency(cluster, source, target)
    return metrics


def interference(directory: Path, repeat: int) -> float:
    """Return the ratio of produce p99 with and without a CPU-bound transform."""
    burn_dir = directory / "burn"
    burn_dir.mkdir()
    (burn_dir / "transform.py").write_text(BURN)
    baseline, contended = [], []
    with running("headrace", directory / "neighbours") as cluster:
        for topic in ("load", "burnt", "ashes"):
            cluster.create(topic, PARTITIONS, {})
        fill(cluster, "burnt", 50_000)

        def p99() -> float:
            options = {"seconds": 6, "warm_seconds": 1, "rate": 1_000, "bytes": 1024}
            stats = loads.run("open", cluster.bootstrap, "load", **options)
            return float(stats["latency"]["ms"]["p99"])

        p99()
        for _ in range(2 * repeat):
            baseline.append(p99())
            with as_transform(cluster, burn_dir, "burnt", "ashes"):
                contended.append(p99())
    return statistics.median(contended) / statistics.median(baseline)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--records", type=int, default=300_000)
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--only", choices=["function", "neighbours"])
    options = parser.parse_args()
    exit_on_signals()
    loads.build()
    metrics: dict[str, list[float]] = {}
    scratch = tempfile.TemporaryDirectory(prefix="headrace-transforms-")
    with scratch as name, autogroup_disabled(), prefaulted_memory(Path(name)):
        directory = Path(name)
        (directory / "transform.py").write_text(SCRUB)
        if options.only != "neighbours":
            for _ in range(options.repeat):
                ours = measure("headrace", directory, options.records)
                theirs = measure("kafka", directory, options.records)
                for metric, value in ours.items():
                    metrics.setdefault(f"{metric}", []).append(value)
                    metrics.setdefault(f"{metric}, relative to Apache Kafka", []).append(
                        value / theirs[metric]
                    )
        if options.only != "function":
            metrics["produce p99, with / without a CPU-bound transform"] = [
                interference(directory, options.repeat)
            ]
    for metric, values in metrics.items():
        spread = f"({min(values):.3g} to {max(values):.3g})" if len(values) > 1 else ""
        print(f"{metric:70} {statistics.median(values):8.3g} {spread}")


if __name__ == "__main__":
    main()
