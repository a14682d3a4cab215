"""rust-rdkafka, tested through the scenarios in rdkafka/."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
from javatools import cache_dir

PROJECT_DIR = Path(__file__).parent / "rdkafka"
BUILD_SECONDS = 600
RUN_SECONDS = 200
pytestmark = pytest.mark.timeout(BUILD_SECONDS + RUN_SECONDS)


@pytest.fixture(scope="module")
def program() -> Path:
    """Build the test program with the crate's bundled librdkafka."""
    target = cache_dir() / "rdkafka"
    build = ["cargo", "build", "-q", "--release", "--locked"]
    subprocess.run(
        build,
        check=True,
        cwd=PROJECT_DIR,
        env={**os.environ, "CARGO_TARGET_DIR": str(target)},
        timeout=BUILD_SECONDS,
    )
    return target / "release/rdkafka-check"


@pytest.fixture
def check(program, bootstrap):
    """Return a function that runs a scenario and asserts that it passes."""

    def run(scenario: str, *names: str) -> None:
        completed = subprocess.run(
            [str(program), bootstrap, scenario, *names],
            check=False,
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
