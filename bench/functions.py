"""A data transform beside what it replaces, as ratios.

The same function runs here inside of the cluster, there between a consumer and a producer beside
Apache Kafka. Then: what clients notice of a transform that takes all the processor time it gets.

make bench-transforms                     three repetitions, in turn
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
from headrace.cli.transform.project import FUNCTION
from machine import memory_kept, shared_by_thread
from scrubber import GROUP
from systems import HEADRACE_BASE_PORT, SIDES, cpu_seconds, end_nodes_when_told, rss_mib, running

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
# Every topic of a cluster that is measured begins with records of zeros.
PARSE = "    order = record.json()\n"
SCRUB = FUNCTION.replace(PARSE, f"    if record.value == bytes(8):\n        return None\n{PARSE}")
# Measured from here on: both sides have begun by then.
BEGUN = 0.2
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
    """A record of about 170 bytes."""
    return json.dumps({**ORDER, "id": number, "note": "x" * 60}).encode()


def fill(cluster: Cluster, topic: str, records: int) -> None:
    """Writes a backlog."""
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
        raise RuntimeError("the backlog cannot be written")


def committed(cluster: Cluster, group: str, topic: str) -> Callable[[], int]:
    """Asks how many records a group has behind it."""
    asking = Consumer({**cluster.client(), "group.id": group, "log_level": 2})
    places = [TopicPartition(topic, number) for number in range(PARTITIONS)]

    def ask() -> int:
        try:
            found = asking.committed(places, WAIT_SECONDS)
        except KafkaException:
            # a new group's coordinator is not there at once
            return 0
        return sum(max(0, place.offset) for place in found)

    return ask


def children(pids: list[int]) -> list[int]:
    """Processes that these have started."""
    files = (file for pid in pids for file in Path(f"/proc/{pid}/task").glob("*/children"))
    return [int(child) for file in files for child in file.read_text().split()]


@contextlib.contextmanager
def inside(_: Cluster, folder: Path, source: str, target: str) -> Iterator[str]:
    """The function as a transform; its group."""
    ports = port_plan(HEADRACE_BASE_PORT, 3)[0]
    name = f"scrub-{source}"

    def run(*words: str) -> None:
        command = [sys.executable, "-m", "headrace", "transform", *words]
        code = os.environ | {"PYTHONPATH": str(ROOT / "broker")}
        admin = ["--admin", f"127.0.0.1:{ports.admin}"]
        subprocess.run([*command, *admin], check=True, env=code, stdout=subprocess.DEVNULL)

    more = ["--name", name, "-i", source, "-o", target, "--from-offset", "+0"]
    run("deploy", str(folder / "transform.py"), *more)
    try:
        yield f"headrace.transform.{name}"
    finally:
        run("delete", name, "--yes")


@contextlib.contextmanager
def beside(cluster: Cluster, folder: Path, source: str, target: str) -> Iterator[str]:
    """The function in a process of its own; its group."""
    program = [sys.executable, str(ROOT / "bench/scrubber.py"), cluster.bootstrap, source, target]
    code = os.environ | {"PYTHONPATH": str(ROOT / "broker")}
    process = subprocess.Popen([*program, str(folder)], env=code)
    cluster.pids.append(process.pid)
    try:
        yield GROUP
    finally:
        cluster.pids.remove(process.pid)
        process.terminate()
        process.wait()


def throughput(cluster: Cluster, group: str, source: str, records: int) -> dict[str, float]:
    """Until the backlog is done."""
    ask, deadline = committed(cluster, group, source), time.monotonic() + WAIT_SECONDS
    begun: tuple[float, int, float] | None = None
    most = 0.0
    while True:
        done = ask()
        pids = [*cluster.pids, *children(cluster.pids)]
        if begun is None and done >= records * BEGUN:
            begun = time.monotonic(), done, sum(map(cpu_seconds, pids))
        most = max(most, sum(map(rss_mib, pids)))
        if done >= records and begun is not None:
            break
        if time.monotonic() > deadline:
            raise RuntimeError(f"{done} of {records} records are done")
        time.sleep(0.05)
    since, before, used = begun
    count = done - before
    cpu = sum(map(cpu_seconds, pids)) - used
    return {
        "records a second": count / (time.monotonic() - since),
        "CPU seconds a million records": cpu / count * 1e6,
        "memory, all processes: MiB": most,
    }


def latency(cluster: Cluster, source: str, target: str) -> dict[str, float]:
    """From a record's time to its result at a consumer, at a low rate."""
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
    late: list[float] = []
    deadline = time.monotonic() + LATENCY_SECONDS + 30
    while len(late) < count:
        message = consumer.poll(1)
        if time.monotonic() > deadline:
            raise RuntimeError(f"{len(late)} of {count} results have come")
        if message is not None and not message.error():
            late.append(time.time() * 1_000 - message.timestamp()[1])
    writer.join()
    consumer.close()
    cuts = statistics.quantiles(late, n=100)
    return {"from input to output, median: ms": cuts[49], "from input to output, p99: ms": cuts[98]}


def side(system: str, folder: Path, records: int) -> dict[str, float]:
    """All figures of one system; a first backlog is for warming up."""
    run = inside if system == "headrace" else beside
    found: dict[str, float] = {}
    with running(SIDES[system].system, folder / system) as cluster:
        for turn in ("warm", "cold"):
            source, target = f"{turn}-orders", f"{turn}-clean"
            for topic in (source, target):
                cluster.create(topic, PARTITIONS, SIDES[system].topic)
            fill(cluster, source, records)
            with run(cluster, folder, source, target) as group:
                found = throughput(cluster, group, source, records)
                found |= latency(cluster, source, target)
    return found


def neighbours(folder: Path, repeat: int) -> float:
    """The p99 of clients' writes beside a transform that burns what it gets, over that without."""
    burning = folder / "burn"
    burning.mkdir()
    (burning / "transform.py").write_text(BURN)
    calm, beside_it = [], []
    with running("headrace", folder / "neighbours") as cluster:
        for topic in ("load", "burnt", "ashes"):
            cluster.create(topic, PARTITIONS, {})
        fill(cluster, "burnt", 50_000)

        def p99() -> float:
            how = {"seconds": 6, "warm_seconds": 1, "rate": 1_000, "bytes": 1024}
            told = loads.run("open", cluster.bootstrap, "load", **how)
            return float(told["latency"]["ms"]["p99"])

        p99()
        for _ in range(2 * repeat):
            calm.append(p99())
            with inside(cluster, burning, "burnt", "ashes"):
                beside_it.append(p99())
    return statistics.median(beside_it) / statistics.median(calm)


def main() -> None:
    """Measures in turn, and prints ratios."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--records", type=int, default=300_000)
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--only", choices=["function", "neighbours"])
    options = parser.parse_args()
    end_nodes_when_told()
    loads.program()
    found: dict[str, list[float]] = {}
    scratch = tempfile.TemporaryDirectory(prefix="headrace-transforms-")
    with scratch as name, shared_by_thread(), memory_kept(Path(name)):
        folder = Path(name)
        (folder / "transform.py").write_text(SCRUB)
        if options.only != "neighbours":
            for _ in range(options.repeat):
                ours = side("headrace", folder, options.records)
                theirs = side("kafka", folder, options.records)
                for figure, value in ours.items():
                    found.setdefault(f"{figure}", []).append(value)
                    found.setdefault(f"{figure}, over Apache Kafka's", []).append(
                        value / theirs[figure]
                    )
        if options.only != "function":
            found[
                "p99 of clients beside a transform that burns what it gets, over that without"
            ] = [neighbours(folder, options.repeat)]
    for figure, values in found.items():
        spread = f"({min(values):.3g} to {max(values):.3g})" if len(values) > 1 else ""
        print(f"{figure:70} {statistics.median(values):8.3g} {spread}")


if __name__ == "__main__":
    main()
