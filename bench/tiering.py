"""Measure tiered storage against local topics, on three nodes and SeaweedFS.

make bench WHAT=tiering
bench/tiering.py --megabytes 200 --seconds 5
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING, Any

import boto3  # type: ignore[import-untyped]
from confluent_kafka import Consumer, TopicPartition

import loads
from headrace.cli.dev.ports import HOST, port_plan
from raw import admin_client, wait_for, wait_for_leaders
from recovery import Node
from systems import HEADRACE_BASE_PORT, exit_on_signals, node_environment

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).resolve().parents[1]
STORE_PORT, BUCKET = 28600, "bench"
ENDPOINT = f"http://{HOST}:{STORE_PORT}"
KEYS = {"AWS_ACCESS_KEY_ID": "bench", "AWS_SECRET_ACCESS_KEY": "bench-secret"}
PARTITIONS, RECORD_BYTES, SEGMENT_BYTES = 4, 10_000, 8 << 20
READERS, READER_MB_S, PRODUCE_RATE = 20, 2, 500
STORE_CONNECTIONS, REPETITIONS = 4, 3
WAIT_SECONDS = 900
RECONFIGURATIONS = "/v1/partitions/reconfigurations"
ASSIGNMENT = [[(partition + n) % 3 for n in range(3)] for partition in range(PARTITIONS)]


@contextlib.contextmanager
def seaweedfs(directory: Path) -> Iterator[None]:
    prefix = subprocess.check_output([ROOT / "tools/conda", "seaweedfs"], text=True).strip()
    services = ("s3", "master", "volume", "filer")
    ports = [f"{name}.port{kind}" for name in services for kind in ("", ".grpc")]
    flags = [f"-{name}={port}" for port, name in enumerate(ports, STORE_PORT)]
    flags += [f"-ip={HOST}", f"-ip.bind={HOST}", "-s3.port.iceberg=0", "-master.telemetry=false"]
    flags += ["-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=64"]
    flags += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]
    directory.mkdir()
    command = [f"{prefix}/bin/weed", "server", "-s3", f"-dir={directory}", *flags]
    env = os.environ | KEYS
    with subprocess.Popen(command, cwd=directory, env=env, stderr=subprocess.DEVNULL) as server:
        try:
            wait_for("SeaweedFS", create_bucket)
            yield
        finally:
            server.kill()


def store() -> Any:
    key, secret = KEYS.values()
    return boto3.client(
        "s3",
        endpoint_url=ENDPOINT,
        region_name="us-east-1",
        aws_access_key_id=key,
        aws_secret_access_key=secret,
    )


def create_bucket() -> bool:
    try:
        store().create_bucket(Bucket=BUCKET)
    except Exception as error:
        raise RuntimeError(error) from error
    return True


def store_mb_s() -> float:
    """Download every object with a plain HTTP client."""
    client = store()
    pages = client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
    keys = [item["Key"] for page in pages for item in page["Contents"]]
    urls = [client.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": k}) for k in keys]

    def download(url: str) -> int:
        with urllib.request.urlopen(url, timeout=WAIT_SECONDS) as response:  # noqa: S310
            return len(response.read())

    start = time.monotonic()
    with ThreadPoolExecutor(STORE_CONNECTIONS) as pool:
        return sum(pool.map(download, urls)) / 1e6 / (time.monotonic() - start)


class Bench:
    def __init__(self, nodes: list[Node], options: argparse.Namespace) -> None:
        self.nodes, self.options = nodes, options
        self.bootstrap = nodes[0].bootstrap
        self.records = options.megabytes * 1_000_000 // RECORD_BYTES

    def cli(self, *arguments: str) -> Any:
        admin = f"{HOST}:{port_plan(HEADRACE_BASE_PORT, 1)[0].admin}"
        command = [sys.executable, "-m", "headrace", *arguments, "--admin", admin, "--format=json"]
        return json.loads(subprocess.check_output(command, env=self.nodes[0].env))

    def fill(self, topic: str, config: dict[str, str]) -> None:
        self.nodes[0].create(topic, ASSIGNMENT, {"segment.bytes": str(SEGMENT_BYTES), **config})
        # Without keys, the partitions would get very different shares.
        options = {"records": self.records, "bytes": RECORD_BYTES, "in_flight": 2000, "keys": 9973}
        loads.run("write", self.bootstrap, topic, seconds=WAIT_SECONDS, **options)

    def fill_tiered(self, topic: str, segment_bytes: int) -> None:
        """Write a topic that keeps at most a tenth on disk. A small segment limits its objects."""
        tenth = self.options.megabytes * 100_000
        keep = max(0, tenth // PARTITIONS - segment_bytes)
        limits = {"local.retention.bytes": str(keep), "internal.segment.bytes": str(segment_bytes)}
        self.fill(topic, {"remote.storage.enable": "true", **limits})
        self.cli("storage", "flush")

        def is_evicted() -> bool:
            topics = self.cli("storage", "status")["topics"]
            size = next(entry["local_bytes"] for entry in topics if entry["name"] == topic)
            return bool(size <= max(tenth, PARTITIONS * segment_bytes) * 1.1)

        wait_for("the eviction", is_evicted)

    def under_readers(self, topic: str) -> tuple[float, float]:
        """Return a producer's p99 in ms and the largest node's MiB, while `topic` is being read."""
        self.nodes[0].create(f"live-{topic}", ASSIGNMENT, {})
        # Otherwise the first run would compete with the writeback of the topic.
        os.sync()
        p99s, peaks = zip(*(self.one_run(topic) for _ in range(REPETITIONS)), strict=True)
        return median(p99s), max(peaks)

    def one_run(self, topic: str) -> tuple[float, float]:
        stop = threading.Event()
        with ThreadPoolExecutor(READERS) as pool:
            readers = [pool.submit(self.read_slowly, topic, n, stop) for n in range(READERS)]
            for node in self.nodes:
                node.reset_peak_mib()
            try:
                load = {"rate": PRODUCE_RATE, "seconds": self.options.seconds, "groups": 0}
                stats = loads.run("open", self.bootstrap, f"live-{topic}", **load)
            finally:
                stop.set()
            for reader in readers:
                reader.result()
        return stats["latency"]["ms"]["p99"], max(node.peak_mib() for node in self.nodes)

    def read_slowly(self, topic: str, number: int, stop: threading.Event) -> None:
        """Read at a fixed rate from a position of its own, so that both topics get equal loads."""
        settings = {"group.id": "unused", "enable.auto.commit": False, "log_level": 0}
        settings |= {"queued.max.messages.kbytes": 1024, "fetch.queue.backoff.ms": 50}
        with contextlib.closing(Consumer({"bootstrap.servers": self.bootstrap, **settings})) as c:
            offset = self.records // PARTITIONS * number // (2 * READERS)
            c.assign([TopicPartition(topic, number % PARTITIONS, offset)])
            start, count = time.monotonic(), 0
            interval = RECORD_BYTES / 1e6 / READER_MB_S
            while not stop.wait(start + count * interval - time.monotonic()):
                count += len(c.consume(20, 1))
        if not count:
            raise RuntimeError(f"reader {number} got no records from {topic}")

    def read_mb_s(self, topic: str) -> float:
        """Stop before the local records begin."""
        records = self.records * 8 // 10
        return float(loads.run("read", self.bootstrap, topic, records=records, groups=1)["mb_s"])

    def replace_seconds(self, topic: str) -> float:
        """Return how long the last node needs to get its replicas of a topic back."""

        def assign(nodes: str) -> float:
            start = time.monotonic()
            for partition in range(PARTITIONS):
                self.request(f"/v1/partitions/kafka/{topic}/{partition}/replicas", nodes)
            wait_for("the reassignment", lambda: not self.request(RECONFIGURATIONS), WAIT_SECONDS)
            return time.monotonic() - start

        assign("01")
        seconds = assign("012")
        wait_for_leaders(self.bootstrap, topic)
        return seconds

    def request(self, path: str, nodes: str = "") -> Any:
        body = json.dumps([{"node_id": int(node), "core": 0} for node in nodes]).encode()
        url = f"http://{HOST}:{port_plan(HEADRACE_BASE_PORT, 1)[0].admin}{path}"
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(url, body if nodes else None, headers)
        with urllib.request.urlopen(request, timeout=WAIT_SECONDS) as response:  # noqa: S310
            return json.loads(response.read() or "null")

    def run(self) -> dict[str, tuple[float, float]]:
        """Return each figure with its baseline."""
        self.fill("local", {"remote.log.copy.disable": "true"})
        local_p99, local_mib = self.under_readers("local")
        self.cli("storage", "set", f"s3://{BUCKET}?endpoint={ENDPOINT}")
        self.cli("cluster", "config", "--set=remote.upload.interval.ms=2000")
        self.fill_tiered("tiered", SEGMENT_BYTES)
        p99, mib = self.under_readers("tiered")
        store_rate = median(store_mb_s() for _ in range(REPETITIONS))
        rate = median(self.read_mb_s("tiered") for _ in range(REPETITIONS))
        seconds = self.replace_seconds("tiered"), self.replace_seconds("local")
        self.fill_tiered("small-objects", SEGMENT_BYTES // 10)
        _, mib_with_more_objects = self.under_readers("small-objects")
        return {
            "produce p99 under 20 readers, ms; against local data": (p99, local_p99),
            "peak memory of a node, MiB; against no bucket": (mib, local_mib),
            "the same with ten times the objects": (mib_with_more_objects, local_mib),
            "one consumer, MB/s; against the store's own rate": (rate, store_rate),
            "seconds to copy a node's replicas; against local data": seconds,
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--megabytes", type=int, default=1000, help="size of each topic")
    parser.add_argument("--seconds", type=int, default=10, help="duration of each latency run")
    options = parser.parse_args()
    exit_on_signals()
    loads.build()
    env, blocks = node_environment("headrace") | KEYS, port_plan(HEADRACE_BASE_PORT, 3)
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="headrace-tier-")))
        stack.enter_context(seaweedfs(directory / "store"))
        nodes = []
        for node_id, ports in enumerate(blocks):
            seeds = [block.rpc for block in blocks]
            nodes.append(Node(directory / f"node{node_id}", node_id, ports, seeds, env))
            stack.callback(nodes[-1].close)
        admin = admin_client(nodes[0].bootstrap)
        wait_for(
            "the nodes to join", lambda: admin.list_topics(timeout=60).brokers.keys() == {0, 1, 2}
        )
        results = Bench(nodes, options).run()
    print(f"{'':58} {'tiered':>8} {'baseline':>8} {'ratio':>8}")
    for metric, (value, baseline) in results.items():
        print(f"{metric:58} {value:8.1f} {baseline:8.1f} {value / baseline:8.2f}")


if __name__ == "__main__":
    main()
