"""Record a CPU flame graph of a cluster under load, using perf and inferno.

make bench WHAT=flames                         Headrace at maximum throughput
bench/flames.py --side kafka --load open       Apache Kafka, open loop (no Java symbols)
bench/flames.py --load idle --partitions 5000
"""

from __future__ import annotations

import argparse
import contextlib
import subprocess
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

import loads
import peer
from machine import autogroup_disabled, prefaulted_memory
from systems import SIDES, exit_on_signals, running
from workloads import SMALL

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).resolve().parents[1]
INFERNO = "0.12.8"
SAMPLE_HZ = 299
# The stack snapshot size for DWARF unwinding, since the code has no frame pointers.
STACK_BYTES = 16_384
WARM_UP_SECONDS = 4
LOADS: dict[str, tuple[str, dict[str, float]]] = {
    "write": ("write", {"bytes": 1024}),
    "small": ("write", dict(SMALL)),
    "open": ("open", {"bytes": 1024, "rate": 2000, "groups": 1, "linger_ms": 0}),
    "idle": ("", {}),
}


def inferno() -> Path:
    """Install inferno into the cache if needed and return its bin directory."""
    install_dir = peer.cache_dir() / "inferno"
    marker = install_dir / f".{INFERNO}"
    if not marker.exists():
        subprocess.run(
            [
                "cargo",
                "install",
                "-q",
                "--locked",
                "--root",
                install_dir,
                "--version",
                INFERNO,
                "inferno",
            ],
            check=True,
        )
        marker.touch()
    return install_dir / "bin"


@contextlib.contextmanager
def under_load(load: str, bootstrap: str, topic: str, seconds: float) -> Iterator[None]:
    """Run a load for the duration of the context."""
    mode, options = LOADS[load]
    if not mode:
        yield
        return
    duration = WARM_UP_SECONDS + seconds + 2
    process = loads.start(mode, bootstrap, topic, seconds=duration, **options)
    try:
        time.sleep(WARM_UP_SECONDS)
        yield
    finally:
        loads.result(process)


def record(pids: list[int], seconds: float, data: Path) -> None:
    """Sample the user and kernel stacks of the processes."""
    subprocess.run(
        [
            *("perf", "record", "-q", "-F", str(SAMPLE_HZ)),
            *("--call-graph", f"dwarf,{STACK_BYTES}", "-o", str(data)),
            *("-p", ",".join(map(str, pids)), "--", "sleep", str(seconds)),
        ],
        check=True,
    )


def draw(data: Path, title: str, svg: Path) -> None:
    """Render the samples as a flame graph, grouped by thread."""
    tools = inferno()
    script = subprocess.run(["perf", "script", "-i", data], check=True, capture_output=True).stdout
    folded = subprocess.run(
        [tools / "inferno-collapse-perf"], check=True, input=script, capture_output=True
    ).stdout
    graph = subprocess.run(
        [tools / "inferno-flamegraph", "--title", title, "--minwidth", "0.2"],
        check=True, input=folded, capture_output=True,
    ).stdout  # fmt: skip
    svg.parent.mkdir(exist_ok=True)
    svg.write_bytes(graph)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--side", choices=SIDES, default="headrace")
    parser.add_argument("--load", choices=LOADS, default="write")
    parser.add_argument("--partitions", type=int, default=64)
    parser.add_argument("--seconds", type=float, default=6, help="sampling duration")
    parser.add_argument("--out", type=Path, help="default: bench/results/profile-SIDE-LOAD.svg")
    options = parser.parse_args()
    exit_on_signals()
    side = SIDES[options.side]
    out = options.out or ROOT / f"bench/results/profile-{side.name}-{options.load}.svg"
    loads.build()
    inferno()
    profile = tempfile.TemporaryDirectory(prefix="headrace-profile-")
    with profile as scratch, autogroup_disabled(), prefaulted_memory(Path(scratch)):
        data = Path(scratch) / "perf.data"
        with running(side.system, Path(scratch) / "cluster") as cluster:
            cluster.create("profile", options.partitions, side.topic)
            with under_load(options.load, cluster.bootstrap, "profile", options.seconds):
                record(cluster.pids, options.seconds, data)
        draw(data, f"{side.name}, {options.load}, {options.partitions} partitions", out)
    print(f"written: {out}")


if __name__ == "__main__":
    main()
