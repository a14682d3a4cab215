"""Logging in retry loops."""

import asyncio

import pytest

from headrace.retry import LogOnce


def test_error_is_logged_again_only_after_a_change_or_a_success():
    lines = []
    attempt = LogOnce(lambda text, *args: lines.append(text % args), "failed", OSError)
    for reason in ("a", "a", "b", None, "b"):
        with attempt:
            if reason:
                raise OSError(reason)
    assert lines == ["failed: a", "failed: b", "failed: b"]


def test_cancellation_propagates():
    with pytest.raises(asyncio.CancelledError), LogOnce(print, "failed", Exception):
        raise asyncio.CancelledError
