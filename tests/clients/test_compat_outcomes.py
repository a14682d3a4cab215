"""How the compatibility runner evaluates test outcomes."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

COMPAT = Path(__file__).parents[1] / "clients/compat"
sys.path.insert(0, str(COMPAT))

from outcomes import Expected, Outcome, evaluate, read_expected  # noqa: E402


@pytest.mark.parametrize(
    ("listed", "result", "surprises"),
    [
        (None, "pass", False),
        (None, "fail", True),
        (None, "skip", True),
        ("fail", "fail", False),
        ("fail", "pass", True),
        ("skip", "fail", True),
        ("unsteady", "pass", False),
        ("unsteady", "fail", False),
        ("unsteady", "skip", True),
    ],
)
def test_outcome_must_match_its_expected_result(listed, result, surprises):
    entries = [Expected("suite", "TestX", listed, "why", ("headrace",))] if listed else []
    outcomes = [Outcome("TestOther", "pass"), Outcome("TestX", result)]
    verdict = evaluate("suite", "headrace", outcomes, entries, full_run=True)
    assert bool(verdict.surprises) == surprises, verdict.surprises


def test_stale_entry_fails_a_full_run():
    entry = Expected("suite", "TestGone", "unsteady", "why", ("headrace",))
    outcomes = [Outcome("TestX", "pass")]
    assert evaluate("suite", "headrace", outcomes, [entry], full_run=True).surprises
    assert not evaluate("suite", "headrace", outcomes, [entry], full_run=False).surprises


def test_every_entry_has_a_valid_result_and_a_reason():
    for entry in read_expected(COMPAT / "expected.toml"):
        assert entry.result in ("fail", "skip", "unsteady")
        assert entry.reason
