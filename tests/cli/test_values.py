"""Values of topic configurations as people write them, and how lines are parted."""

from __future__ import annotations

import pytest

from headrace.cli.topic.produce import _Parting, _unescaped
from headrace.units import InvalidValueError, config_value


@pytest.mark.parametrize(
    ("key", "text", "value"),
    [
        ("retention.ms", "7d", "604800000"),
        ("retention.ms", "1.5 h", "5400000"),
        ("retention.ms", "60000", "60000"),
        ("retention.ms", "60,000", "60000"),
        ("retention.ms", "unlimited", "-1"),
        ("retention.ms", "-1", "-1"),
        ("segment.bytes", "256MiB", "268435456"),
        ("retention.bytes", "10GB", "10000000000"),
        ("retention.bytes", "1_000_000", "1000000"),
        ("cleanup.policy", "compact", "compact"),
        ("min.insync.replicas", "2", "2"),
        ("retention.ms", "soon", "soon"),
    ],
)
def test_times_and_sizes(key: str, text: str, value: str) -> None:
    assert config_value(key, text) == value


def test_a_unit_of_another_kind_is_named() -> None:
    with pytest.raises(InvalidValueError, match=r"retention\.ms=10GB: expected a number .* 7d"):
        config_value("retention.ms", "10GB")


@pytest.mark.parametrize(
    ("typed", "delimiter"),
    [
        ("\\t", b"\t"),
        ("\\", b"\\"),
        ("\\x1f", b"\x1f"),
        ("::", b"::"),
        ("→", "→".encode()),
        ("", b""),
    ],
)
def test_delimiters(typed: str, delimiter: bytes) -> None:
    assert _unescaped(typed) == delimiter


def test_an_empty_value_deletes_its_key_when_asked_to() -> None:
    assert _Parting(b"\t", None, tombstones=True).split(b"k\t") == (b"k", None)
    assert _Parting(b"\t", None, tombstones=False).split(b"k\t") == (b"k", b"")
    assert _Parting(b"\t", "k", tombstones=True).split(b"") == (b"k", None)
