"""Run the load generator in load/ and Apache Kafka's performance tools."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path
from typing import Any

import encryption
import peer

HERE = Path(__file__).resolve().parent
BUILD_SECONDS = 900
RUN_SECONDS = 1800
LoadStats = dict[str, Any]


def build(*, tls: bool = False) -> Path:
    """Build the load generator in the cache and return its path."""
    target = peer.cache_dir() / "rdkafka"
    # TLS is optional because compiling OpenSSL takes minutes.
    features = ["--features", "tls"] if tls else []
    subprocess.run(
        ["cargo", "build", "-q", "--release", "--locked", *features],
        check=True,
        cwd=HERE / "load",
        env={**os.environ, "CARGO_TARGET_DIR": str(target)},
        timeout=BUILD_SECONDS,
    )
    return target / "release/headrace-load"


def command_line(mode: str, **options: object) -> list[str]:
    """Return a load generator command; `options` become its flags, with `_` replaced by `-`."""
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
    return [str(peer.cache_dir() / "rdkafka/release/headrace-load"), mode, *flags]


def start(mode: str, bootstrap: str, topic: str, **options: float) -> subprocess.Popen[str]:
    """Start the load generator."""
    command = command_line(mode, bootstrap=bootstrap, topic=topic, **options)
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


def result(process: subprocess.Popen[str]) -> LoadStats:
    """Wait for the load generator and return its results."""
    try:
        output, _ = process.communicate(timeout=RUN_SECONDS)
    except BaseException:
        # Also on Ctrl-C, so that the generator does not outlive the cluster.
        process.kill()
        process.wait()
        raise
    if process.returncode != 0:
        raise RuntimeError(f"{process.args!r} exited with {process.returncode}")
    stats: LoadStats = json.loads(output)
    return stats


def run(mode: str, bootstrap: str, topic: str, **options: float) -> LoadStats:
    """Run a load to completion."""
    return result(start(mode, bootstrap, topic, **options))


def raw(bootstrap: str, topic: str, **options: float) -> LoadStats:
    """Run the raw-protocol client. Raise RuntimeError with its message if it fails."""
    completed = subprocess.run(
        command_line("raw", bootstrap=bootstrap, topic=topic, **options),
        check=False, capture_output=True, text=True, timeout=RUN_SECONDS,
    )  # fmt: skip
    if completed.returncode != 0:
        raise RuntimeError(f"{topic}: {completed.stderr.strip()}")
    stats: LoadStats = json.loads(completed.stdout)
    return stats


def floor(directory: Path, **options: float) -> LoadStats:
    """Measure the broker-less baseline on the disk that holds `directory`."""
    command = command_line("floor", folder=directory, **options)
    return result(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))


def java_produce(bootstrap: str, topic: str, records: int, record_bytes: int) -> float:
    """Run Kafka's ProducerPerformance and return MB/s."""
    output = _tool(
        "org.apache.kafka.tools.ProducerPerformance",
        *("--topic", topic, "--num-records", str(records), "--record-size", str(record_bytes)),
        *("--throughput", "-1", "--producer-props", f"bootstrap.servers={bootstrap}"),
        *("acks=all", "linger.ms=5", "batch.size=131072"),
        *(f"{name}={value}" for name, value in encryption.java_client().items()),
    )
    rates = re.findall(rf"^{records} records sent, ([\d.]+) records/sec", output, re.MULTILINE)
    if len(rates) != 1:
        raise RuntimeError(f"ProducerPerformance printed no result:\n{output[-2000:]}")
    return float(rates[0]) * record_bytes / 1e6


def java_consume(bootstrap: str, topic: str, records: int) -> float:
    """Run Kafka's ConsumerPerformance and return MB/s, excluding the rebalance time."""
    output = _tool(
        "org.apache.kafka.tools.ConsumerPerformance",
        *("--topic", topic, "--num-records", str(records), "--bootstrap-server", bootstrap),
        *(f"--command-property={name}={value}" for name, value in encryption.java_client().items()),
    )
    # The output ends with a CSV header and one row.
    lines = [line.split(",") for line in output.splitlines() if "," in line][-2:]
    names = [name.strip() for name in lines[0]]
    values = dict(zip(names, (value.strip() for value in lines[-1]), strict=True))
    return float(values["fetch.MB.sec"]) * (1 << 20) / 1e6


def _tool(name: str, *arguments: str) -> str:
    libs = peer.assemble(peer.cache_dir())
    command = ["java", "-Xmx512m", *peer.JVM_FLAGS, "-Dlog4j2.level=ERROR", "-cp", f"{libs}/*"]
    completed = subprocess.run(
        [*command, name, *arguments],
        check=False,
        capture_output=True,
        text=True,
        timeout=RUN_SECONDS,
    )
    if completed.returncode != 0:
        raise RuntimeError(f"{name} failed:\n{completed.stdout[-2000:]}{completed.stderr[-2000:]}")
    return completed.stdout
