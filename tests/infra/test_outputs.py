"""The stack output schema and seed selection."""

from __future__ import annotations

import pytest
from exported import EXPORTED
from pydantic import ValidationError

from headrace_infra import outputs


def test_valid_outputs_are_parsed():
    parsed = outputs.parse(EXPORTED)
    assert [node.name for node in parsed.nodes] == ["hr-a1", "hr-b1", "hr-c1"]


@pytest.mark.parametrize("missing", sorted(EXPORTED))
def test_no_output_may_be_missing(missing):
    with pytest.raises(ValidationError, match=missing):
        outputs.parse({k: v for k, v in EXPORTED.items() if k != missing})


def test_unknown_output_is_rejected():
    with pytest.raises(ValidationError, match="extra"):
        outputs.parse({**EXPORTED, "extra": 1})


@pytest.mark.parametrize(
    ("nodes", "seeds"), [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (6, 5), (9, 5)]
)
def test_seeds_are_odd_and_at_most_five_and_come_first(nodes, seeds):
    names = [f"n{number}" for number in range(nodes)]
    assert outputs.seeds(names) == names[:seeds]
