"""Compare the HTTP proxy with a native client, and measure it with many connections.

make bench WHAT=proxy                three alternating repetitions
bench/proxy.py --seconds 10

wrk generates the HTTP load and librdkafka (load/) the native one.
"""

from __future__ import annotations

import argparse
import json
import re
import statistics
import subprocess
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import httpx

import loads
from headrace.cli.dev.ports import port_plan
from machine import autogroup_disabled, prefaulted_memory
from systems import HEADRACE_BASE_PORT, SIDES, exit_on_signals, running

if TYPE_CHECKING:
    from collections.abc import Iterator

TOPIC, EVENT_TOPIC = "bench", "news"
CLIENTS = 64
KEEP_ALIVE_CLIENTS, STREAMS = 2_000, 500
# One record in flight per client, like a synchronous HTTP client.
SMALL = {"bytes": 100, "linger_ms": 0, "producers": CLIENTS, "in_flight": 1}
BATCH = 100
HEALTH_CHECKS = 200
MS = {"us": 0.001, "ms": 1.0, "s": 1_000.0}


def wrk(url: str, directory: Path, records: int, size: int, seconds: float) -> dict[str, float]:
    """Produce over HTTP with `records` records per request, one request per connection."""
    value = "x" * (size - 2)
    body = json.dumps({"records": [{"value": value}] * records}, separators=(",", ":"))
    script = directory / "write.lua"
    script.write_text(
        'wrk.method = "POST"\n'
        'wrk.headers["Content-Type"] = "application/vnd.kafka.json.v2+json"\n'
        f"wrk.body = '{body}'\n"
    )
    output = subprocess.run(
        [
            *("wrk", "--threads", "1", "--connections", str(CLIENTS), "--latency"),
            *("--duration", f"{seconds:.0f}s", "--script", str(script), f"{url}/topics/{TOPIC}"),
        ],
        check=True, capture_output=True, text=True,
    ).stdout  # fmt: skip
    if "Non-2xx" in output or "Socket errors" in output:
        raise RuntimeError(output)
    rate = re.search(r"Requests/sec:\s+([\d.]+)", output)
    p99 = re.search(r"99%\s+([\d.]+)(us|ms|s)\b", output)
    if rate is None or p99 is None:
        raise RuntimeError(output)
    return {"records_s": float(rate[1]) * records, "p99_ms": float(p99[1]) * MS[p99[2]]}


def native(bootstrap: str, seconds: float, **options: float) -> dict[str, float]:
    """Produce with librdkafka."""
    stats = loads.run("write", bootstrap, TOPIC, seconds=seconds, warm_seconds=1, **options)
    return {"records_s": stats["records_s"], "p99_ms": stats["latency"]["ms"]["p99"]}


def resident_mib(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    match = re.search(r"VmRSS:\s+(\d+) kB", status)
    return int(match[1]) / 1024 if match else 0.0


def health_ms(admin: str) -> float:
    """Return the maximum latency of a series of health checks."""
    slowest = 0.0
    with httpx.Client() as client:
        client.get(f"http://{admin}/v1/status/ready")
        for _ in range(HEALTH_CHECKS):
            started = time.monotonic()
            client.get(f"http://{admin}/v1/status/ready").raise_for_status()
            slowest = max(slowest, (time.monotonic() - started) * 1_000)
            time.sleep(0.02)
    return slowest


@contextmanager
def crowd(host: str, port: int) -> Iterator[None]:
    """Hold many mostly idle keep-alive connections and event streams open."""
    script = Path(__file__).with_name("crowd.py")
    command = [
        "python",
        str(script),
        host,
        str(port),
        TOPIC,
        str(KEEP_ALIVE_CLIENTS),
        EVENT_TOPIC,
        str(STREAMS),
    ]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    try:
        if process.stdout is None or process.stdout.readline() != "ready\n":
            raise RuntimeError("crowd.py failed to connect")
        yield
    finally:
        process.terminate()
        process.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--repeat", type=int, default=3)
    options = parser.parse_args()
    exit_on_signals()
    loads.build()
    metrics: dict[str, list[float]] = {}

    def record(name: str, value: float) -> None:
        metrics.setdefault(name, []).append(value)

    scratch = tempfile.TemporaryDirectory(prefix="headrace-proxy-")
    with scratch as name, autogroup_disabled(), prefaulted_memory(Path(name)):
        directory = Path(name)
        side = SIDES["headrace"]
        ports = port_plan(HEADRACE_BASE_PORT, 3)[0]
        url, admin = f"http://127.0.0.1:{ports.proxy}", f"127.0.0.1:{ports.admin}"
        with running(side.system, directory / "cluster") as cluster:
            cluster.create(TOPIC, 12, side.topic)
            cluster.create(EVENT_TOPIC, 1, side.topic)
            wrk(url, directory, 1, 100, 2)
            for _ in range(options.repeat):
                http = wrk(url, directory, 1, 100, options.seconds)
                kafka = native(cluster.bootstrap, options.seconds, **SMALL)
                record("one record per request: records_s", http["records_s"])
                record(
                    "one record per request: throughput / native",
                    http["records_s"] / kafka["records_s"],
                )
                record("one record per request: p99 / native", http["p99_ms"] / kafka["p99_ms"])
                http = wrk(url, directory, BATCH, 1024, options.seconds)
                kafka = native(cluster.bootstrap, options.seconds, bytes=1024)
                record(
                    f"{BATCH} records of 1 KB per request: throughput / native",
                    http["records_s"] / kafka["records_s"],
                )
            idle, before = health_ms(admin), resident_mib(cluster.pids[0])
            with crowd("127.0.0.1", ports.proxy):
                record("slowest health check with many clients: ms", health_ms(admin))
                record("slowest health check when idle: ms", idle)
                record(
                    "memory growth with many clients: MiB", resident_mib(cluster.pids[0]) - before
                )
    print(f"{KEEP_ALIVE_CLIENTS} keep-alive clients, {STREAMS} event streams\n")
    for name, values in metrics.items():
        spread = f"({min(values):.3g} to {max(values):.3g})" if len(values) > 1 else ""
        print(f"{name:70} {statistics.median(values):8.3g} {spread}")


if __name__ == "__main__":
    main()
