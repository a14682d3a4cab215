"""Inputs, return values and errors of Python transforms."""

from __future__ import annotations

import pytest

EVAL = """
def transform(record):
    return eval(record.text(), {"record": record, "several": several})

def several(record):
    print("two of them")
    yield record.replace(value="1")
    yield record.replace(value="2", key=None, headers=[("a", "b"), ("a", None)], timestamp=5)
"""


def test_return_values(run):
    outcomes = run(
        EVAL,
        b"None",
        b"record",
        b"several(record)",
        b"record.replace(json={'a': [1.5, None, 'gr\\xfc\\xdfe']}).to('other')",
        b"[]",
    )
    assert [len(outcome.results) for outcome in outcomes] == [0, 1, 2, 1, 0]
    assert outcomes[1].results == [("out", b"key", b"record", [("h", b"1")], 1_001)]
    assert outcomes[2].results[1] == ("out", None, b"2", [("a", b"b"), ("a", None)], 5)
    assert outcomes[2].log == [(False, "two of them")]
    assert outcomes[3].results[0][:3:2] == ("other", '{"a":[1.5,null,"grüße"]}'.encode())
    assert not any(outcome.error for outcome in outcomes)


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (b"1", "returned int: return a Record, an iterable of Records, or None"),
        (b"'text'", "returned str: return"),
        (b"[record, {}]", "returned dict: return"),
        (
            b"record.to('elsewhere')",
            "'elsewhere' is not an output topic of this transform (out, other)",
        ),
        (b"record.json()", "JSONDecodeError: Expecting value"),
        (b"record.replace(json=float('nan'))", "not JSON compliant"),
        (b"record.replace(value=1)", "a value must be bytes, str or None, not int"),
        (b"record.replace(value='x' * 2_000_000)", "output of 2000"),
        (b"__import__('sys').exit(3)", "SystemExit: 3 (transform.py, line 3)"),
        (b"'x' * (1 << 28)", "MemoryError"),
        (b"[record.replace(value=bytes(10_000_000)) for _ in range(100)]", "MemoryError"),
    ],
)
def test_failure_is_reported_with_a_reason(run, value, message):
    failed, following = run(EVAL, value, b"record")
    assert message in failed.error
    assert not failed.results, "a failed record produces no output"
    assert following.values == [b"record"]


def test_infinite_loop_is_stopped(run):
    code = "def transform(record):\n    while record.offset == 1: pass\n    return record"
    # Unsandboxed, so that the worker does not have to wait for an idle CPU.
    before, endless, after = run(code, b"a", b"b", b"c", sandboxed=False)
    assert endless.error == "processing took more than 3 s of CPU time"
    assert before.values + after.values == [b"a", b"c"]


def test_setup_runs_once_with_the_environment(run):
    code = """
import logging, os
def setup(env):
    global greeting
    greeting = env["GREETING"]
    logging.info("prepared")
def transform(record):
    import decimal, zoneinfo  # late imports work in the sandbox
    zone = zoneinfo.ZoneInfo("Europe/Berlin")
    logging.warning("%s %s", os.environ, zone)
    return record.replace(value=greeting)
"""
    outcomes = run(code, b"", b"", environment={"GREETING": "grüß dich"})
    assert [outcome.values for outcome in outcomes] == [["grüß dich".encode()]] * 2
    assert outcomes[0].log[0] == (False, "prepared")
    assert outcomes[1].log == [(True, "environ({'GREETING': 'grüß dich'}) Europe/Berlin")]


@pytest.mark.parametrize(
    ("code", "message"),
    [
        (
            "def transform(record)\n    return record",
            "SyntaxError: expected ':' (transform.py, line 1)",
        ),
        (
            "import numpy_of_mine",
            "ModuleNotFoundError: No module named 'numpy_of_mine' (transform.py",
        ),
        ("def transfrom(record): ...", "transform.py has no function transform(record)"),
        ("raise SystemExit('no')", "SystemExit: no (transform.py, line 1)"),
        ("def setup(env): env['A']\ndef transform(r): ...", "KeyError: 'A' (transform.py, line 1)"),
    ],
)
def test_load_failure_is_reported_with_a_reason(run, code, message):
    with pytest.raises(ValueError, match=r".") as raised:
        run(code, b"")
    assert message in str(raised.value)


def test_a_function_gets_its_memory_limit(run):
    code = "HELD = [bytes(1 << 20) for _ in range(116)]\ndef transform(record):\n    return record"
    assert run(code, b"a", memory_bytes=128 << 20)[0].values == [b"a"]
