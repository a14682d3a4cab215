"""What a function gets, and what it may return."""

from __future__ import annotations

import pytest

EACH = """
def transform(record):
    return eval(record.text(), {"record": record, "several": several})

def several(record):
    print("two of them")
    yield record.replace(value="1")
    yield record.replace(value="2", key=None, headers=[("a", "b"), ("a", None)], timestamp=5)
"""


def test_results(run):
    tried = run(
        EACH,
        b"None",
        b"record",
        b"several(record)",
        b"record.replace(json={'a': [1.5, None, 'gr\\xfc\\xdfe']}).to('other')",
        b"[]",
    )
    assert [len(one.results) for one in tried] == [0, 1, 2, 1, 0]
    assert tried[1].results == [("out", b"key", b"record", [("h", b"1")], 1_001)]
    assert tried[2].results[1] == ("out", None, b"2", [("a", b"b"), ("a", None)], 5)
    assert tried[2].log == [(False, "two of them")]
    assert tried[3].results[0][:3:2] == ("other", '{"a":[1.5,null,"grüße"]}'.encode())
    assert not any(one.error for one in tried)


@pytest.mark.parametrize(
    ("value", "why"),
    [
        (b"1", "returned int: return a Record, several, or None"),
        (b"'text'", "returned str: return"),
        (b"[record, {}]", "returned dict: return"),
        (b"record.to('elsewhere')", "'elsewhere' is none of its output topics (out, other)"),
        (b"record.json()", "JSONDecodeError: Expecting value"),
        (b"record.replace(json=float('nan'))", "not JSON compliant"),
        (b"record.replace(value=1)", "a value is bytes, text or None, not int"),
        (b"record.replace(value='x' * 2_000_000)", "takes 2000"),
        (b"__import__('sys').exit(3)", "SystemExit: 3 (transform.py, line 3)"),
        (b"'x' * (1 << 28)", "MemoryError"),
        (b"[record.replace(value=bytes(10_000_000)) for _ in range(100)]", "MemoryError"),
    ],
)
def test_failures_say_what_is_wrong(run, value, why):
    failed, next_one = run(EACH, value, b"record")
    assert why in failed.error
    assert not failed.results, "nothing of a record that fails is written"
    assert next_one.values == [b"record"]


def test_a_loop_without_an_end_is_ended(run):
    code = "def transform(record):\n    while record.offset == 1: pass\n    return record"
    # without the lock it need not wait until others leave it a processor
    before, endless, after = run(code, b"a", b"b", b"c", locked=False)
    assert endless.error == "it took more than 3 s of a processor"
    assert before.values + after.values == [b"a", b"c"]


def test_code_prepares_itself_once_with_its_variables(run):
    code = """
import logging, os
def setup(env):
    global greeting
    greeting = env["GREETING"]
    logging.info("prepared")
def transform(record):
    import decimal, zoneinfo  # late imports work behind the lock
    zone = zoneinfo.ZoneInfo("Europe/Berlin")
    logging.warning("%s %s", os.environ, zone)
    return record.replace(value=greeting)
"""
    tried = run(code, b"", b"", environment={"GREETING": "grüß dich"})
    assert [one.values for one in tried] == [["grüß dich".encode()]] * 2
    assert tried[0].log[0] == (False, "prepared")
    assert tried[1].log == [(True, "environ({'GREETING': 'grüß dich'}) Europe/Berlin")]


@pytest.mark.parametrize(
    ("code", "why"),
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
def test_code_that_cannot_be_run_says_why(run, code, why):
    with pytest.raises(ValueError, match=r".") as refused:
        run(code, b"")
    assert why in str(refused.value)


def test_a_function_gets_its_memory_limit(run):
    code = "HELD = [bytes(1 << 20) for _ in range(116)]\ndef transform(record):\n    return record"
    assert run(code, b"a", memory_bytes=128 << 20)[0].values == [b"a"]
