"""Make headrace_infra and the test helpers importable from any working directory."""

from __future__ import annotations

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
for directory in (ROOT / "pulumi", ROOT / "tests/infra"):
    sys.path.insert(0, str(directory))

# The tests in host/ need a running cluster, passed with --hosts.
collect_ignore = ["host"] if not any(arg.startswith("--hosts") for arg in sys.argv) else []
# So do those in company/, whose file Molecule names.
collect_ignore.append("company")
