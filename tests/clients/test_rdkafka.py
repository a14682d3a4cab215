"""rust-rdkafka, tested through the scenarios in rdkafka/."""

from __future__ import annotations

import subprocess

import pytest

from support.clients.rustclient import PROGRAM

RUN_SECONDS = 200
pytestmark = pytest.mark.integration


@pytest.fixture
def check(bootstrap):
    """Return a function that runs a scenario and asserts that it passes."""

    def run(scenario: str, *names: str) -> None:
        completed = subprocess.run(
            [PROGRAM, bootstrap, scenario, *names],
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
