"""Parsing of the Accept header."""

import pytest

from headrace.web.accept import accepted_types


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        ("B/b, a/a", ["b/b", "a/a"]),
        ("a/a; v=1; q=0.5, b/b", ["b/b", "a/a"]),
        ("a/a;q=0, b/b;q=., c/c;q=nan", []),
    ],
)
def test_types_are_ordered_by_quality(header, expected):
    assert accepted_types(header) == expected
