"""Tables and times in the output of commands."""

import pytest

from headrace.cli.output import pairs, table
from headrace.cli.times import format_time


@pytest.mark.parametrize(
    ("unix_ms", "text"),
    [(1_999, "1970-01-01 00:00:01 UTC"), (2**63 - 1, "292278994-08-17 07:12:55 UTC")],
)
def test_any_record_timestamp_can_be_shown(unix_ms: int, text: str) -> None:
    assert format_time(unix_ms) == text


def test_table_columns_are_aligned() -> None:
    assert table(("NAME", "N"), [("a", 5), ("long", 10)]) == "NAME   N\na      5\nlong  10"
    assert table(("A", "B"), [(None, "x")]).splitlines()[1] == "-  x"
    assert pairs([("a", True), ("bcd", []), ("e", [1, 2])]) == "a:   yes\nbcd: -\ne:   1, 2"
