"""Run `headrace start` directly and query a node's admin API."""

from __future__ import annotations

import json
import urllib.request
from typing import TYPE_CHECKING, Any

from support.nodes.forkedcli import run_cli

if TYPE_CHECKING:
    import subprocess
    from pathlib import Path


def start_and_expect_exit(config: Path, seconds: float = 60) -> subprocess.CompletedProcess[str]:
    """Run a node that is expected to exit at startup; time out if it keeps running."""
    return run_cli("start", "--config", str(config), timeout=seconds)


def admin_get(address: str, path: str) -> Any:
    """Return an admin API response as JSON, or None if the request fails."""
    try:
        with urllib.request.urlopen(f"http://{address}{path}", timeout=30) as response:
            return json.load(response)
    except OSError:
        return None


def is_healthy(address: str) -> bool:
    """Return whether a node reports a healthy cluster with no under-replicated partitions."""
    health = admin_get(address, "/v1/cluster/health_overview")
    return bool(health) and bool(health["is_healthy"]) and health["under_replicated_count"] == 0
