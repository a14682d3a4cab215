"""Compare the CPU time and lag of a link with MirrorMaker 2, mirroring the same Kafka topic.

make bench WHAT=mirror
bench/mirror.py --megabytes 100 --seconds 3
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import os
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

import peer
from headrace.cli.dev.ports import port_plan
from machine import autogroup_disabled, prefaulted_memory
from systems import HEADRACE_BASE_PORT, exit_on_signals, running

if TYPE_CHECKING:
    from collections.abc import Iterator

    from systems import Cluster

    # The target cluster, and any other process whose CPU time counts.
    Mirror = list[Cluster]

ROOT = Path(__file__).resolve().parents[1]
TOPIC, PARTITIONS, RECORD_BYTES, BATCH_BYTES = "mirrored", 6, 1000, 131072
WARM_UP_FRACTION, WARM_UP_SECONDS = 1 / 3, 3
WAIT_SECONDS = 300
# The artifacts of MirrorMaker 4.4.0 cannot be resolved.
MIRROR_MAKER_VERSION = "4.3.1"
MIRROR_MAKER_SETTINGS = f"""
clusters = source, target
source->target.enabled = true
source->target.topics = {TOPIC}
target->source.enabled = false
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
target.producer.batch.size = {BATCH_BYTES}
emit.heartbeats.enabled = false
replication.factor = 1
offset-syncs.topic.replication.factor = 1
checkpoints.topic.replication.factor = 1
heartbeats.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1
offset.storage.partitions = 1
"""


@contextlib.contextmanager
def link(source: Cluster, directory: Path) -> Iterator[Mirror]:
    with running("headrace", directory / "headrace", 1) as target:
        admin = f"127.0.0.1:{port_plan(HEADRACE_BASE_PORT, 1)[0].admin}"
        command = [sys.executable, "-m", "headrace", "link", "create", "bench", "--admin", admin]
        command += ["--from", source.bootstrap, "--topic", TOPIC]
        env = os.environ | {"PYTHONPATH": str(ROOT / "broker")}
        # Much of the backlog can be mirrored before the command returns.
        with subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL):
            yield [target]


@contextlib.contextmanager
def mirror_maker(source: Cluster, directory: Path) -> Iterator[Mirror]:
    artifacts = [("org.apache.kafka", "connect-mirror", MIRROR_MAKER_VERSION)]
    libs = peer.download(peer.cache_dir() / f"connect-mirror-{MIRROR_MAKER_VERSION}", artifacts)
    with running("kafka", directory / "target", 1, secondary=True) as target:
        settings = directory / "mirror.properties"
        settings.write_text(
            f"{MIRROR_MAKER_SETTINGS}source.bootstrap.servers = {source.bootstrap}\n"
            f"target.bootstrap.servers = {target.bootstrap}\n"
        )
        java = ["java", "-Xms1g", "-Xmx1g", *peer.JVM_FLAGS, "-cp", f"{libs}/*"]
        command = [*java, "org.apache.kafka.connect.mirror.MirrorMaker", str(settings)]
        with subprocess.Popen(command, cwd=directory) as process:
            try:
                yield [target, dataclasses.replace(target, pids=[process.pid])]
            finally:
                process.kill()


def produce(cluster: Cluster, records: int, rate: float = float("inf")) -> None:
    config = {"linger.ms": 5, "batch.size": BATCH_BYTES, "enable.idempotence": True}
    producer = Producer({**cluster.client(), **config, "log_level": 2})
    value, start = os.urandom(RECORD_BYTES), time.monotonic()
    for number in range(records):
        if (early := start + number / rate - time.monotonic()) > 0:
            time.sleep(early)
        while True:
            try:
                producer.produce(TOPIC, value, partition=number % PARTITIONS)
                break
            except BufferError:
                producer.poll(0.1)
        producer.poll(0)
    if producer.flush(WAIT_SECONDS):
        raise RuntimeError("timed out producing to the source")


def consumer_of(cluster: Cluster) -> contextlib.closing[Consumer]:
    config = {"group.id": "unused", "enable.auto.commit": False, "log_level": 2}
    refresh = {"topic.metadata.refresh.interval.ms": 1000}
    return contextlib.closing(Consumer({**cluster.client(), **config, **refresh}))


def end_offsets(consumer: Consumer) -> list[int]:
    """Return the end offset of each partition, or nothing if the topic does not exist yet."""
    try:
        partitions = (TopicPartition(TOPIC, number) for number in range(PARTITIONS))
        return [consumer.get_watermark_offsets(tp, timeout=5)[1] for tp in partitions]
    except KafkaException:
        return []


def cpu_seconds(mirror: Mirror) -> list[float]:
    return [part.cpu_seconds() - part.jit_seconds() for part in mirror]


def cpu_per_gb(phase: str, mirror: Mirror, before: list[float], records: int) -> dict[str, float]:
    gigabytes = records * RECORD_BYTES / 1e9
    used = [(now - then) / gigabytes for now, then in zip(cpu_seconds(mirror), before, strict=True)]
    return {
        f"{phase}: CPU seconds per GB": sum(used),
        f"{phase}: CPU seconds per GB, without the target Kafka broker": used[-1],
    }


def backlog(source: Cluster, mirror: Mirror, warm_up_fraction: float) -> dict[str, float]:
    """Measure from the end of the warm-up until the target has caught up."""
    deadline = time.monotonic() + WAIT_SECONDS
    with consumer_of(source) as consumer:
        total = sum(end_offsets(consumer))
    with consumer_of(mirror[0]) as consumer:

        def wait_for(records: float) -> int:
            while (mirrored := sum(end_offsets(consumer))) < records:
                if time.monotonic() > deadline:
                    raise RuntimeError(f"timed out after {mirrored} of {total} records")
                time.sleep(0.1)
            return mirrored

        warm = wait_for(total * warm_up_fraction)
        start, before = time.monotonic(), cpu_seconds(mirror)
        records = wait_for(total) - warm
        if not records:
            raise RuntimeError("the backlog was mirrored during the warm-up; raise --megabytes")
        throughput = records * RECORD_BYTES / 1e6 / (time.monotonic() - start)
        return cpu_per_gb("backlog", mirror, before, records) | {"backlog: MB/s": throughput}


def steady_cpu(source: Cluster, mirror: Mirror, rate: int, seconds: int) -> dict[str, float]:
    """Measure without a consumer, whose fetches would add to the target's CPU time."""
    produce(source, rate * WARM_UP_SECONDS, rate)
    before = cpu_seconds(mirror)
    produce(source, rate * seconds, rate)
    return cpu_per_gb("steady load", mirror, before, rate * seconds)


def steady_lag(source: Cluster, target: Cluster, rate: int, seconds: int) -> dict[str, float]:
    """Measure the time from each record's send to its arrival at a consumer of the target."""
    lags_ms: list[float] = []
    records, deadline = rate * (WARM_UP_SECONDS + seconds), time.monotonic() + WAIT_SECONDS
    with consumer_of(target) as consumer, ThreadPoolExecutor(1) as pool:
        ends = enumerate(end_offsets(consumer))
        consumer.assign([TopicPartition(TOPIC, partition, end) for partition, end in ends])
        load = pool.submit(produce, source, records, rate)
        while len(lags_ms) < records:
            if time.monotonic() > deadline:
                raise RuntimeError(f"timed out after {len(lags_ms)} of {records} records")
            if (message := consumer.poll(1)) is not None and not message.error():
                lags_ms.append(time.time() * 1000 - message.timestamp()[1])
        load.result()
    percentiles = statistics.quantiles(lags_ms[rate * WARM_UP_SECONDS :], n=100)
    return {
        "steady load: median lag, ms": percentiles[49],
        "steady load: p99 lag, ms": percentiles[98],
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--megabytes", type=int, default=1000, help="size of the backlog")
    parser.add_argument("--rate", type=int, default=5000, help="steady load in records per second")
    parser.add_argument("--seconds", type=int, default=10, help="duration of each steady load")
    options = parser.parse_args()
    exit_on_signals()
    results = []
    scratch = tempfile.TemporaryDirectory(prefix="headrace-mirror-")
    with (
        scratch as name,
        autogroup_disabled(),
        prefaulted_memory(Path(name)),
        running("kafka", Path(name) / "source", 1) as source,
    ):
        source.create(TOPIC, PARTITIONS, {})
        produce(source, options.megabytes * 1_000_000 // RECORD_BYTES)
        for start, warm_up_fraction in ((link, 0), (mirror_maker, WARM_UP_FRACTION)):
            with start(source, Path(name)) as mirror:
                results.append(
                    backlog(source, mirror, warm_up_fraction)
                    | steady_cpu(source, mirror, options.rate, options.seconds)
                    | steady_lag(source, mirror[0], options.rate, options.seconds)
                )
    ours, theirs = results
    print(f"{'':66} {'link':>8} {'MM2':>8} {'ratio':>8}")
    for metric, value in ours.items():
        print(f"{metric:66} {value:8.2f} {theirs[metric]:8.2f} {value / theirs[metric]:8.2f}")


if __name__ == "__main__":
    main()
