"""Compare console response times on an empty cluster and on one with many partitions.

make bench WHAT=console              100,000 partitions in 5,000 topics
bench/console.py --topics 500

Reports the median time to first byte of each page.
"""

from __future__ import annotations

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[attr-defined]

from engine_build import require_optimized

if TYPE_CHECKING:
    from collections.abc import Iterator

PAGES = ("/", "/topics", "/topics?sort=size&order=down", "/topics?q=t-12", "/partitions", "/nodes")
VISITS = 21
# Small enough for one controller command.
TOPICS_PER_REQUEST = 400
CREATE_S = 600
# Time for all partitions to elect a leader and quiesce.
SETTLE_S = 30


@contextmanager
def cluster(directory: str, nodes: int) -> Iterator[dict[str, str]]:
    """Run a dev cluster; yield its bootstrap servers and first console and admin addresses."""
    require_optimized()
    command = [sys.executable, "-m", "headrace", "dev"]
    options = ("--nodes", str(nodes), "--dir", directory, "--base-port", "0", "--format", "json")
    up = subprocess.run([*command, "up", *options], check=True, capture_output=True, text=True)
    info = json.loads(up.stdout)
    try:
        first = info["nodes"][0]
        yield {key: first[key] for key in ("console", "admin")} | {"bootstrap": info["bootstrap"]}
    finally:
        subprocess.run([*command, "down", "--dir", directory, "--wipe"], check=True, timeout=600)


def visit(client: httpx.Client, page: str) -> tuple[float, int]:
    """Return a page's median time to first byte in ms, and its size."""
    times, size = [], 0
    for _ in range(VISITS):
        started = time.monotonic()
        with client.stream("GET", page) as response:
            times.append((time.monotonic() - started) * 1000)
            response.raise_for_status()
            size = len(response.read())
    return statistics.median(times), size


def measure(addresses: dict[str, str]) -> dict[str, tuple[float, int]]:
    """Measure each page and the slowest concurrent health check."""
    health_ms, stop = [0.0], threading.Event()

    def check() -> None:
        with httpx.Client(base_url=f"http://{addresses['admin']}") as client:
            while not stop.wait(0.02):
                started = time.monotonic()
                client.get("/v1/status/ready").raise_for_status()
                health_ms.append((time.monotonic() - started) * 1000)

    checker = threading.Thread(target=check)
    checker.start()
    try:
        with httpx.Client(base_url=addresses["console"], timeout=60) as client:
            timings = {page: visit(client, page) for page in PAGES}
    finally:
        stop.set()
        checker.join()
    return timings | {"slowest concurrent health check": (max(health_ms), 0)}


def create_topics(bootstrap: str, topics: int, partitions: int) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    for begin in range(0, topics, TOPICS_PER_REQUEST):
        names = range(begin, min(topics, begin + TOPICS_PER_REQUEST))
        new = [NewTopic(f"t-{number}", partitions, 1) for number in names]
        for future in admin.create_topics(new, operation_timeout=CREATE_S).values():
            future.result(CREATE_S)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--nodes", type=int, default=6)
    parser.add_argument("--topics", type=int, default=5_000)
    parser.add_argument("--partitions", type=int, default=20, help="partitions per topic")
    options = parser.parse_args()
    scratch = tempfile.TemporaryDirectory(prefix="headrace-console-")
    with scratch as directory, cluster(str(Path(directory) / "nodes"), options.nodes) as addresses:
        measure(addresses)
        empty = measure(addresses)
        started = time.monotonic()
        create_topics(addresses["bootstrap"], options.topics, options.partitions)
        print(f"{options.topics * options.partitions:,} partitions in {options.topics:,} topics, "
              f"created in {time.monotonic() - started:.0f} s\n")  # fmt: skip
        time.sleep(SETTLE_S)
        for page, (ms, size) in measure(addresses).items():
            print(f"{page:32} {ms:7.1f} ms  {ms / empty[page][0]:5.1f} x  {size / 1000:6.1f} kB")


if __name__ == "__main__":
    main()
