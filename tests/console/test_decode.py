"""What pages make of bytes."""

from __future__ import annotations

import pytest

from headrace.console.decode import PAGE_CHARS, _plain


@pytest.mark.parametrize(
    ("raw", "kind", "text"),
    [
        (b"plain", "text", "plain"),
        (b'{"a": 0.10, "b": 9223372036854775807}', "JSON", '{"a":0.10,"b":9223372036854775807}'),
        # Twice the same field: laid out anew, one would be lost.
        (b'{"a":1,"a":2}', "text", '{"a":1,"a":2}'),
        (b"\xff\xfe", "hex", "00000000  ff fe" + " " * 44 + "··"),
        ("ü".encode() * PAGE_CHARS, "text", None),
        (b"x" * 900 + b"\xff" * 900, "text", "x" * 800),
    ],
)
def test_bytes_are_shown_as_what_they_are(raw, kind, text):
    found = _plain(raw, "", whole=False)
    assert (found.kind, found.size) == (kind, len(raw))
    if text is not None:
        assert found.text == text


def test_a_large_value_says_how_much_of_it_is_shown():
    found = _plain(("a" + "ü" * PAGE_CHARS).encode(), "", whole=True)
    assert found.kind == "text"
    assert "the first 262,144 of 524,289 bytes" in found.note
