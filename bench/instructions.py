"""Count the instructions of fixed workloads with Callgrind and compare them with a baseline.

instructions.py            fail if a count differs from instructions.toml by more than 3%
instructions.py --record   update instructions.toml

Instruction counts do not depend on machine load. They do depend on the compiler, so the tolerance
is wider if its version differs from the recorded one.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

import peer

ROOT = Path(__file__).resolve().parents[1]
ENGINE = ROOT / "broker/engine"
BASELINE = Path(__file__).with_suffix(".toml")
TOLERANCE = 0.03
OTHER_COMPILER_TOLERANCE = 0.25
COUNT_SECONDS = 1800
HEADER = """\
# Written by `bench/instructions.py --record`. Explain any change in the commit message.
"""


def rustc_version() -> str:
    completed = subprocess.run(["rustc", "--version"], check=True, capture_output=True, text=True)
    return completed.stdout.split()[1]


def can_disable_aslr() -> bool:
    """Docker's and Podman's default seccomp profiles forbid it, and the counts barely change."""
    completed = subprocess.run(["setarch", "-R", "true"], check=False, capture_output=True)
    return completed.returncode == 0


def count() -> dict[str, int]:
    """Run each workload once and return its instruction count by name."""
    command = ["cargo", "bench", "--locked", "--workspace", "--bench", "instructions"]
    with tempfile.TemporaryDirectory(prefix="headrace-instructions-") as home:
        environment = {
            **os.environ,
            "GUNGRAUN_ALLOW_ASLR": "no" if can_disable_aslr() else "yes",
            # In an empty directory there is no previous run, so each summary holds one result.
            "GUNGRAUN_HOME": home,
            "GUNGRAUN_RUNNER": str(peer.cache_dir() / "gungraun/bin/gungraun-runner"),
            "GUNGRAUN_SAVE_SUMMARY": "json",
        }
        completed = subprocess.run(
            command, check=False, cwd=ENGINE, env=environment, capture_output=True, text=True,
            timeout=COUNT_SECONDS,
        )  # fmt: skip
        if completed.returncode != 0:
            raise SystemExit(
                f"{' '.join(command)}:\n{completed.stdout[-4000:]}{completed.stderr[-4000:]}"
            )
        summaries = [json.loads(path.read_text()) for path in Path(home).rglob("summary.json")]
    counts = {}
    for summary in summaries:
        name = summary["module_path"].removeprefix("instructions::")
        total = summary["profiles"][0]["summaries"]["total"]["summary"]["Callgrind"]
        counts[" ".join(filter(None, [name, summary["id"]]))] = total["Ir"]["metrics"]["Left"][
            "Int"
        ]
    return dict(sorted(counts.items()))


def compare(counts: dict[str, int], recorded: dict[str, int], tolerance: float) -> list[str]:
    """Describe each deviation from the baseline."""
    deviations = []
    for name in sorted(counts.keys() | recorded.keys()):
        if name not in counts or name not in recorded:
            problem = "has no baseline" if name in counts else "has a baseline but did not run"
            deviations.append(f"{name} {problem}")
            continue
        change = counts[name] / recorded[name] - 1
        if abs(change) > tolerance:
            deviations.append(f"{name}: {recorded[name]} -> {counts[name]} ({change:+.1%})")
    return deviations


def record(counts: dict[str, int], version: str) -> None:
    """Write the baseline file."""
    lines = [f'"{name}" = {instructions}\n' for name, instructions in counts.items()]
    text = f'{HEADER}rustc = "{version}"\n\n[instructions]\n{"".join(lines)}'
    BASELINE.write_text(text, encoding="utf-8")


def main() -> int:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--record", action="store_true", help="update the baseline")
    options = parser.parse_args()
    version, counts = rustc_version(), count()
    if options.record:
        record(counts, version)
        return 0
    baseline = tomllib.loads(BASELINE.read_text(encoding="utf-8"))
    same_compiler = version == baseline["rustc"]
    tolerance = TOLERANCE if same_compiler else OTHER_COMPILER_TOLERANCE
    if not same_compiler:
        print(
            f"baseline is from rustc {baseline['rustc']}, not {version}; tolerance {tolerance:.0%}"
        )
    deviations = compare(counts, baseline["instructions"], tolerance)
    for line in deviations:
        print(line, file=sys.stderr)
    if deviations:
        print(
            "fix the regression, or accept the new counts with: bench/instructions.py --record",
            file=sys.stderr,
        )
        return 1
    print(f"{len(counts)} workloads are within {tolerance:.0%} of the baseline")
    return 0


if __name__ == "__main__":
    sys.exit(main())
