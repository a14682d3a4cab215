"""Released versions, built from their commits once and kept in the cache."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).parents[3]
# The previous release.
COMMIT = "fb7f02cf"
BUILD_SECONDS = 3600
CACHE = Path(os.environ.get("HEADRACE_CACHE") or Path.home() / ".cache/headrace") / "released"


def _make(commit: str, work: Path, target: str) -> Path:
    """Check out a commit in `work`, run a make target there, and return the checkout."""
    source = work / "source"
    subprocess.run(["git", "clone", "--quiet", ROOT, source], check=True)
    subprocess.run(["git", "checkout", "--quiet", commit], check=True, cwd=source)
    # Do not share tools or build artifacts with this checkout.
    environment = {
        name: value
        for name, value in os.environ.items()
        if name not in {"PYTHONPATH", "CARGO_TARGET_DIR", "UV_CACHE_DIR", "MAKEFLAGS"}
    }
    environment["HEADRACE_CACHE"] = str(work / "cache")
    command = ["make", target]
    subprocess.run(command, check=True, cwd=source, env=environment, timeout=BUILD_SECONDS)
    return source


def released_command(commit: str) -> list[str]:
    """Return the `headrace` command of a release, building it on first use."""
    work = CACHE / commit
    broker = work / "source/broker"
    if not (broker / "headrace/_engine.abi3.so").exists():
        shutil.rmtree(work, ignore_errors=True)
        _make(commit, work, "build")
        shutil.rmtree(work / "cache/target")
    return ["env", f"PYTHONPATH={broker}", str(work / "cache/venv/bin/python"), "-m", "headrace"]


def released_package() -> Path:
    """Return the previous release's .deb, building it unless HEADRACE_RELEASED_PACKAGE names it."""
    if named := os.environ.get("HEADRACE_RELEASED_PACKAGE"):
        return Path(named).resolve()
    directory = CACHE / f"{COMMIT}-package"
    if cached := sorted(directory.glob("headrace_*.deb")):
        return cached[0]
    directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=directory) as work:
        (package,) = (_make(COMMIT, Path(work), "deb") / "dist").glob("headrace_*.deb")
        return Path(shutil.move(package, directory / package.name))


if __name__ == "__main__":
    print(released_package())  # noqa: T201
