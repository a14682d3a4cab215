"""Emulate the `docker compose` commands that sarama's tests use, on a dev cluster.

compose.py DIR compose stop|start kafka-N
compose.py DIR compose logs --since TIME kafka-N    prints the whole log
"""

from __future__ import annotations

import json
import os
import shlex
import signal
import sys
import time
from pathlib import Path

HERE = Path(__file__).parent
sys.path.insert(0, str(HERE.parents[1]))

from support.nodes.devcluster import headrace  # noqa: E402

STOP_SECONDS = 60


def install_shim(bin_dir: Path, cluster: Path) -> str:
    """Write a `docker` shim for the cluster and return a PATH that finds it first."""
    bin_dir.mkdir()
    docker = bin_dir / "docker"
    command = shlex.join([sys.executable, str(HERE / "compose.py"), str(cluster)])
    docker.write_text(f'#!/bin/sh\nexec {command} "$@"\n', encoding="utf-8")
    docker.chmod(0o755)
    return f"{bin_dir}:{os.environ['PATH']}"


def main() -> None:
    directory, compose, action, *_, service = sys.argv[1:]
    assert compose == "compose", sys.argv
    assert action in ("start", "stop", "logs"), sys.argv
    if action == "start":
        headrace("dev", "up", "--dir", directory)
        return
    node_id = int(service.removeprefix("kafka-"))
    if action == "logs":
        sys.stdout.write(Path(directory, f"node-{node_id}", "log").read_text(encoding="utf-8"))
        return
    state = json.loads(Path(directory, "cluster.json").read_text(encoding="utf-8"))
    stop(state["nodes"][node_id - state["first_id"]]["pid"])


def stop(pid: int) -> None:
    """Send SIGTERM and wait for the process to exit."""
    os.kill(pid, signal.SIGTERM)
    deadline = time.monotonic() + STOP_SECONDS
    while Path(f"/proc/{pid}/exe").exists():
        assert time.monotonic() < deadline, f"process {pid} survived SIGTERM"
        time.sleep(0.05)


if __name__ == "__main__":
    main()
