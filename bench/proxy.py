"""The HTTP proxy beside a native client on the same cluster, as ratios; and with many clients.

make bench-proxy                     three repetitions, in turn
bench/proxy.py --seconds 10

HTTP's load comes from wrk, the native one from librdkafka (load/).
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
from machine import memory_kept, shared_by_thread
from systems import HEADRACE_BASE_PORT, SIDES, end_nodes_when_told, running

if TYPE_CHECKING:
    from collections.abc import Iterator

TOPIC, NEWS = "bench", "news"
CLIENTS = 64
KEPT_ALIVE, STREAMS = 2_000, 500
# Each client has one record under way, as one that sends a request and waits has.
SMALL = {"bytes": 100, "linger_ms": 0, "producers": CLIENTS, "in_flight": 1}
BATCH = 100
HEALTH_CHECKS = 200
MS = {"us": 0.001, "ms": 1.0, "s": 1_000.0}


def wrk(url: str, folder: Path, records: int, size: int, seconds: float) -> dict[str, float]:
    """Writes with so many records a request, each connection one after the other."""
    value = "x" * (size - 2)
    body = json.dumps({"records": [{"value": value}] * records}, separators=(",", ":"))
    script = folder / "write.lua"
    script.write_text(
        'wrk.method = "POST"\n'
        'wrk.headers["Content-Type"] = "application/vnd.kafka.json.v2+json"\n'
        f"wrk.body = '{body}'\n"
    )
    told = subprocess.run(
        [
            *("wrk", "--threads", "1", "--connections", str(CLIENTS), "--latency"),
            *("--duration", f"{seconds:.0f}s", "--script", str(script), f"{url}/topics/{TOPIC}"),
        ],
        check=True, capture_output=True, text=True,
    ).stdout  # fmt: skip
    if "Non-2xx" in told or "Socket errors" in told:
        raise RuntimeError(told)
    rate = re.search(r"Requests/sec:\s+([\d.]+)", told)
    slow = re.search(r"99%\s+([\d.]+)(us|ms|s)\b", told)
    if rate is None or slow is None:
        raise RuntimeError(told)
    return {"records_s": float(rate[1]) * records, "p99_ms": float(slow[1]) * MS[slow[2]]}


def native(bootstrap: str, seconds: float, **options: float) -> dict[str, float]:
    """The same by librdkafka."""
    told = loads.run("write", bootstrap, TOPIC, seconds=seconds, warm_seconds=1, **options)
    return {"records_s": told["records_s"], "p99_ms": told["latency"]["ms"]["p99"]}


def resident_mib(pid: int) -> float:
    """Of a node."""
    status = Path(f"/proc/{pid}/status").read_text()
    found = re.search(r"VmRSS:\s+(\d+) kB", status)
    return int(found[1]) / 1024 if found else 0.0


def health_ms(admin: str) -> float:
    """The slowest of some health checks."""
    slowest = 0.0
    with httpx.Client() as client:
        client.get(f"http://{admin}/v1/status/ready")
        for _ in range(HEALTH_CHECKS):
            begun = time.monotonic()
            client.get(f"http://{admin}/v1/status/ready").raise_for_status()
            slowest = max(slowest, (time.monotonic() - begun) * 1_000)
            time.sleep(0.02)
    return slowest


@contextmanager
def crowd(host: str, port: int) -> Iterator[None]:
    """Clients that keep their connections, each with a record now and then, and event streams."""
    code = Path(__file__).with_name("crowd.py")
    command = ["python", str(code), host, str(port), TOPIC, str(KEPT_ALIVE), NEWS, str(STREAMS)]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    try:
        if process.stdout is None or process.stdout.readline() != "ready\n":
            raise RuntimeError("the crowd did not come")
        yield
    finally:
        process.terminate()
        process.wait()


def main() -> None:
    """Measures in turn, and prints ratios."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--repeat", type=int, default=3)
    options = parser.parse_args()
    end_nodes_when_told()
    loads.program()
    found: dict[str, list[float]] = {}

    def note(name: str, value: float) -> None:
        found.setdefault(name, []).append(value)

    scratch = tempfile.TemporaryDirectory(prefix="headrace-proxy-")
    with scratch as name, shared_by_thread(), memory_kept(Path(name)):
        folder = Path(name)
        side = SIDES["headrace"]
        ports = port_plan(HEADRACE_BASE_PORT, 3)[0]
        url, admin = f"http://127.0.0.1:{ports.proxy}", f"127.0.0.1:{ports.admin}"
        with running(side.system, folder / "cluster") as cluster:
            cluster.create(TOPIC, 12, side.topic)
            cluster.create(NEWS, 1, side.topic)
            wrk(url, folder, 1, 100, 2)
            for _ in range(options.repeat):
                http = wrk(url, folder, 1, 100, options.seconds)
                other = native(cluster.bootstrap, options.seconds, **SMALL)
                note("one record a request: records_s", http["records_s"])
                note(
                    "one record a request: throughput over native",
                    http["records_s"] / other["records_s"],
                )
                note("one record a request: p99 over native", http["p99_ms"] / other["p99_ms"])
                http = wrk(url, folder, BATCH, 1024, options.seconds)
                other = native(cluster.bootstrap, options.seconds, bytes=1024)
                note(
                    f"{BATCH} records of 1 KB a request: throughput over native",
                    http["records_s"] / other["records_s"],
                )
            idle, before = health_ms(admin), resident_mib(cluster.pids[0])
            with crowd("127.0.0.1", ports.proxy):
                note("slowest health check among many clients: ms", health_ms(admin))
                note("the same without them: ms", idle)
                note("memory for them: MiB", resident_mib(cluster.pids[0]) - before)
    print(f"{KEPT_ALIVE} clients that keep their connections, {STREAMS} event streams\n")
    for name, values in found.items():
        spread = f"({min(values):.3g} to {max(values):.3g})" if len(values) > 1 else ""
        print(f"{name:70} {statistics.median(values):8.3g} {spread}")


if __name__ == "__main__":
    main()
