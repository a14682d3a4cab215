"""Fixtures for the host under test."""

from __future__ import annotations

import json
from typing import Any

import pytest


@pytest.fixture
def host_vars(host) -> dict[str, Any]:
    return host.ansible.get_variables()


@pytest.fixture
def address(host_vars) -> str:
    return host_vars["headrace_advertised_address"]


@pytest.fixture
def cli(host):
    """Return a function that runs the CLI on the host and parses its JSON output."""

    def run(arguments: str, stdin: str | None = None) -> Any:
        feed = f"printf '%s\\n' '{stdin}' | " if stdin is not None else ""
        # This timeout only guards against a hung command.
        process = host.run(f"{feed}timeout 120 headrace {arguments} --format json")
        assert process.rc == 0, f"headrace {arguments}: {process.stderr}{process.stdout}"
        return json.loads(process.stdout)

    return run
