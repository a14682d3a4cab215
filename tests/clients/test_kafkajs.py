"""KafkaJS 2, tested through the scenarios in kafkajs/check.js."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from support.clients.nodetools import node_modules

PROJECT_DIR = Path(__file__).parent / "kafkajs"
RUN_SECONDS = 200
pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def modules() -> Path:
    return node_modules(PROJECT_DIR)


@pytest.fixture
def check(modules, bootstrap):
    """Return a function that runs a scenario and asserts that it passes."""

    def run(scenario: str, *names: str) -> None:
        completed = subprocess.run(
            ["node", str(PROJECT_DIR / "check.js"), bootstrap, scenario, *names],
            check=False,
            env={**os.environ, "NODE_PATH": str(modules), "KAFKAJS_NO_PARTITIONER_WARNING": "1"},
            capture_output=True,
            text=True,
            timeout=RUN_SECONDS,
        )
        assert completed.returncode == 0, completed.stdout[-4000:] + completed.stderr[-4000:]

    return run


def test_admin(check, unique):
    check("admin", unique("topic"))


def test_records(check, make_topic, unique):
    check("records", make_topic(partitions=2), unique("group"))


def test_groups(check, make_topic, unique):
    check("groups", make_topic(), unique("group"))


def test_transactions(check, make_topic, unique):
    check("transactions", make_topic(), make_topic(), unique("group"))
