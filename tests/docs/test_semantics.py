"""Check that the tests cited in the documentation exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SEMANTICS = ROOT / "docs/protocol/semantics.md"
RELIABILITY = ROOT / "docs/operate/reliability.md"
BUNDLE = ROOT / "docs/operate/bundle.md"
CITATION = re.compile(r"`([\w/-]+\.(?:py|rs))::(\w+)`(?: \((\w+\.txt)\))?")
CRATES = ROOT / "broker/engine/crates"


@pytest.mark.parametrize(("page", "min_count"), [(SEMANTICS, 50), (RELIABILITY, 15), (BUNDLE, 25)])
def test_cited_tests_exist(page: Path, min_count: int) -> None:
    cited = CITATION.findall(page.read_text(encoding="utf-8"))
    assert len(cited) > min_count
    missing = []
    for file, test, scenario in cited:
        path = (ROOT / "tests" if file.endswith(".py") else CRATES) / file
        defined = rf"^\s*(async )?(def|fn) {test}\("
        exists = path.is_file() and re.search(defined, path.read_text(), re.MULTILINE)
        if not exists or (scenario and not (path.parent / "scenarios" / scenario).is_file()):
            missing.append(f"{file}::{test} {scenario}")
    assert not missing


@pytest.mark.parametrize("page", [SEMANTICS, RELIABILITY])
def test_every_case_cites_a_test(page: Path) -> None:
    rows = [line for line in page.read_text(encoding="utf-8").splitlines() if line[:2] == "| "]
    rows = [row for row in rows if not row.startswith(("| Case |", "| Failure |"))]
    assert rows
    # A case may cite its tests in a second table, under the same first cell.
    covered = {row.split("|")[1] for row in rows if CITATION.search(row)}
    assert not [row for row in rows if row.split("|")[1] not in covered]
