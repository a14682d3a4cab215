"""Keep the development engine out of measurements."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PROBE = "from headrace import _engine; print(_engine.OPTIMIZED)"


def require_optimized(checkout: Path = ROOT) -> None:
    """Exit unless the checkout has the engine of `make build`."""
    env = os.environ | {"PYTHONPATH": str(checkout / "broker")}
    probe = subprocess.run(
        [sys.executable, "-c", PROBE], env=env, check=False, capture_output=True, text=True
    )
    if probe.stdout.strip() != "True":
        problem = "cannot be loaded" if probe.returncode else "is a development build"
        sys.exit(f"the engine in {checkout} {problem}; run `make build` there")
