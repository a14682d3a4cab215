"""Parse third-party test results and compare them with `expected.toml`."""

from __future__ import annotations

import fnmatch
import json
import tomllib
import xml.etree.ElementTree as ET
from collections import Counter
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

PASS, FAIL, SKIP = "pass", "fail", "skip"
UNSTEADY = "unsteady"
OUTPUT_CHARS = 6000


@dataclass
class Outcome:
    """The result of one test; `output` is kept only if it did not pass."""

    test: str
    result: str
    seconds: float = 0.0
    output: str = ""


@dataclass(frozen=True)
class Expected:
    """An entry of `expected.toml`; `test` may hold shell wildcards."""

    suite: str
    test: str
    result: str
    reason: str
    targets: tuple[str, ...]

    def allows(self, result: str) -> bool:
        return result in (PASS, FAIL) if self.result == UNSTEADY else result == self.result


@dataclass
class Verdict:
    """A suite's outcomes and their deviations from `expected.toml`."""

    suite: str
    target: str
    outcomes: list[Outcome]
    surprises: list[str] = field(default_factory=list)

    def counts(self) -> Counter[str]:
        """Count the tests by result."""
        return Counter(outcome.result for outcome in self.outcomes)

    def as_json(self) -> str:
        return json.dumps(asdict(self), indent=1)


def read_expected(path: Path) -> list[Expected]:
    entries = tomllib.loads(path.read_text(encoding="utf-8"))["test"]
    expected = []
    for entry in entries:
        targets = tuple(entry.pop("targets", ("headrace", "kafka")))
        expected.append(Expected(targets=targets, **entry))
    return expected


def leaf_tests(outcomes: Iterable[Outcome]) -> list[Outcome]:
    """Drop parent tests that only aggregate their subtests (Go's `TestX` for `TestX/case`)."""
    all_outcomes = list(outcomes)
    failed = [outcome.test for outcome in all_outcomes if outcome.result == FAIL]
    kept = []
    for outcome in all_outcomes:
        prefix = f"{outcome.test}/"
        has_subtests = any(other.test.startswith(prefix) for other in all_outcomes)
        failed_itself = outcome.result == FAIL and not any(t.startswith(prefix) for t in failed)
        if not has_subtests or failed_itself:
            kept.append(outcome)
    return kept


def evaluate(
    suite: str,
    target: str,
    outcomes: list[Outcome],
    expected: Iterable[Expected],
    *,
    full_run: bool,
) -> Verdict:
    """Compare outcomes with expectations. After a full run, also report stale entries."""
    verdict = Verdict(suite, target, outcomes)
    entries = [e for e in expected if e.suite == suite and target in e.targets]
    for outcome in outcomes:
        entry = next((e for e in entries if fnmatch.fnmatchcase(outcome.test, e.test)), None)
        expected_result = entry.result if entry else PASS
        if not (entry.allows(outcome.result) if entry else outcome.result == PASS):
            verdict.surprises.append(
                f"{outcome.test}: {outcome.result}, expected {expected_result}"
            )
    if full_run:
        verdict.surprises += [
            f"{entry.test}: listed in expected.toml, but there is no such test"
            for entry in entries
            if not any(fnmatch.fnmatchcase(outcome.test, entry.test) for outcome in outcomes)
        ]
    if not any(outcome.result == PASS for outcome in outcomes):
        verdict.surprises.append("no test passed")
    return verdict


def from_go(lines: Iterable[str]) -> list[Outcome]:
    """Parse the output of `go tool test2json`."""
    outcomes: dict[str, Outcome] = {}
    output: dict[str, list[str]] = {}
    for line in lines:
        event = json.loads(line)
        test, action = event.get("Test"), event["Action"]
        if action == "output":
            output.setdefault(test or "", []).append(event["Output"])
        if test is None:
            continue
        if action in {PASS, FAIL, SKIP}:
            outcomes[test] = Outcome(test, action, event.get("Elapsed", 0.0))
        elif action == "run":
            # A test that never reports a result was cut off by the suite's timeout.
            outcomes[test] = Outcome(test, FAIL)
    for test, outcome in outcomes.items():
        if outcome.result != PASS:
            outcome.output = "".join(output.get(test, []))[-OUTPUT_CHARS:]
    if not outcomes:
        text = "".join(output.get("", []))
        return [Outcome("(start of the suite)", FAIL, output=text[-OUTPUT_CHARS:])]
    return leaf_tests(outcomes.values())


def from_junit(path: Path) -> list[Outcome]:
    """Parse a JUnit XML report."""
    outcomes = []
    for case in ET.parse(path).iter("testcase"):  # noqa: S314 - written by our own child
        class_name = case.get("classname", "").rpartition(".")[2]
        outcome = Outcome(f"{class_name}::{case.get('name')}", PASS, float(case.get("time") or 0))
        for kind, result in (("failure", FAIL), ("error", FAIL), ("skipped", SKIP)):
            node = case.find(kind)
            if node is not None:
                outcome.result = result
                text = f"{node.get('message') or ''}\n{node.text or ''}"
                outcome.output = text[-OUTPUT_CHARS:]
                break
        outcomes.append(outcome)
    return outcomes


def table(verdicts: Iterable[Verdict]) -> str:
    """Format one row per suite, followed by the unexpected results."""
    rows = [f"{'suite':<18}{'target':<10}{'pass':>6}{'fail':>6}{'skip':>6}  verdict"]
    notes = []
    for verdict in verdicts:
        counts = verdict.counts()
        numbers = "".join(f"{counts[result]:>6}" for result in (PASS, FAIL, SKIP))
        summary = (
            f"{len(verdict.surprises)} not as expected" if verdict.surprises else "as expected"
        )
        rows.append(f"{verdict.suite:<18}{verdict.target:<10}{numbers}  {summary}")
        notes += [f"{verdict.suite} on {verdict.target}: {line}" for line in verdict.surprises]
    return "\n".join([*rows, *notes])
