"""Format detection for keys and values without a schema."""

from __future__ import annotations

import pytest

from headrace.console.decode import PAGE_CHARS, _plain


@pytest.mark.parametrize(
    ("raw", "kind", "text"),
    [
        (b"plain", "text", "plain"),
        (b'{"a": 0.10, "b": 9223372036854775807}', "JSON", '{"a":0.10,"b":9223372036854775807}'),
        # Reformatting would drop one of the duplicate fields.
        (b'{"a":1,"a":2}', "text", '{"a":1,"a":2}'),
        (b"\xff\xfe", "hex", "00000000  ff fe" + " " * 44 + "··"),
        ("ü".encode() * PAGE_CHARS, "text", None),
        (b"x" * 900 + b"\xff" * 900, "text", "x" * 800),
    ],
)
def test_format_is_detected(raw, kind, text):
    displayed = _plain(raw, "", full=False)
    assert (displayed.kind, displayed.size) == (kind, len(raw))
    if text is not None:
        assert displayed.text == text


def test_truncation_of_a_large_value_is_reported():
    displayed = _plain(("a" + "ü" * PAGE_CHARS).encode(), "", full=True)
    assert displayed.kind == "text"
    assert "the first 262,144 of 524,289 bytes" in displayed.note
