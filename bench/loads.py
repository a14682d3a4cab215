"""Run the load generator in load/."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import peer

HERE = Path(__file__).resolve().parent
BUILD_SECONDS = 900
RUN_SECONDS = 1800
LoadStats = dict[str, Any]
# Passes librdkafka properties to the load generator, one per line.
CLIENT_CONFIG_VARIABLE = "HEADRACE_LOAD_CLIENT"


def client_properties() -> dict[str, str]:
    """Return the load generator's extra librdkafka properties.

    Raises:
        ValueError: If a line is not `name=value`.
    """
    properties = {}
    for line in filter(str.strip, os.environ.get(CLIENT_CONFIG_VARIABLE, "").splitlines()):
        name, equals, value = line.partition("=")
        if not equals:
            raise ValueError(f"{CLIENT_CONFIG_VARIABLE}: expected name=value, got {line!r}")
        properties[name] = value
    return properties


def build() -> Path:
    """Build the load generator in the cache and return its path."""
    target = peer.cache_dir() / "rdkafka"
    subprocess.run(
        ["cargo", "build", "-q", "--release", "--locked"],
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


def raw(bootstrap: str, topic: str, **options: float | Path) -> LoadStats:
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
