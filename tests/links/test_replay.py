"""`link replay` produces saved records once and in order, whatever interrupts it."""

import json
import signal
from base64 import b64encode
from random import Random

import pytest

from support.clients.records import eventually
from support.nodes.forkedcli import run_cli
from support.nodes.linking import Side, run

RECORDS = 200
# Sends a signal when the 50th record has been acknowledged. PID 0 is the command itself.
SIGNALING = """
import os
from headrace.cli.link.replay import _Delivery

report = _Delivery._report

def report_and_signal(delivery, *arguments):
    report(delivery, *arguments)
    if delivery.count == 50 and not delivery.errors:
        os.kill({pid} or os.getpid(), {number})

_Delivery._report = report_and_signal
"""


@pytest.fixture
def side(source_cluster):
    return Side(source_cluster.bootstrap)


def saved_line(topic, key, value):
    key, value = (data and b64encode(data).decode() for data in (key, value))
    record = {"partition": 0, "timestamp": 1, "key": key, "value": value, "headers": []}
    return json.dumps({"topic": topic, **record}) + "\n"


def replay_with_signal(side, topic, file, number, pid=0):
    # The limit splits the file into many round trips.
    side.create(topic, max_message_bytes="1000")
    file.write_text(saved_line(topic, None, b"a") * RECORDS)
    prelude = SIGNALING.format(pid=pid, number=int(number))
    return run_cli("link", "replay", file, "--brokers", side.bootstrap, prelude=prelude)


@pytest.mark.parametrize("earlier", [1, 3000])
def test_a_replay_that_fails_continues_in_order(side, unique, tmp_path, earlier):
    topic, file = (
        side.create(unique("topic"), cleanup_policy="compact", max_message_bytes="2000"),
        tmp_path / "f",
    )
    lines = [saved_line(topic, b"other", b"a")] * earlier
    lines += [saved_line(topic, b"k", Random(0).randbytes(4000)), saved_line(topic, b"k", None)]
    lines += [saved_line(topic, b"other", b"b")] * 3000
    file.write_text("".join(lines))
    (tmp_path / "f.remaining").write_text("of another topic")
    brokers, remaining = ("--brokers", side.bootstrap), tmp_path / "f.remaining.2"
    status, output = run("replay", file, *brokers)
    assert (status, f"line {earlier + 1} failed after {earlier} record" in output) == (3, True)
    assert f"headrace link replay {remaining}" in output
    assert "were replayed before" in run("replay", file, *brokers)[1]
    # A run that produces nothing can be repeated.
    assert run("replay", remaining, *brokers)[0] == 3
    side.alter(topic, {"max.message.bytes": "10000"})
    eventually(lambda: run("replay", remaining, *brokers)[0] == 0, "the limit has been raised")
    assert side.bounds(topic) == (0, len(lines))
    assert {key: value for value, key, *_ in side.records(topic).values()} == {
        b"k": None,
        b"other": b"b",
    }


def test_a_replay_names_the_batch_that_was_rejected_and_the_topics_that_remain(
    side, unique, tmp_path
):
    plain, strict = (
        side.create(unique("plain")),
        side.create(unique("strict"), cleanup_policy="compact"),
    )
    lines = [(plain, None), (strict, b"k"), (strict, None), (strict, b"k")]
    (tmp_path / "f").write_text("".join(saved_line(topic, key, b"a") for topic, key in lines))
    replay = ("replay", tmp_path / "f", "--brokers", side.bootstrap, "--timeout", 3600)
    assert run(*replay, "--topic", plain) == (0, "produced 1 record\n")
    assert f"select the others with --topic {strict}," in run(*replay)[1]
    assert f"lines 2 to 4 for {strict}-0 failed" in run(*replay, "--topic", strict)[1]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_replay_that_is_terminated_produces_no_record_twice(side, unique, tmp_path, number):
    topic, file = unique("topic"), tmp_path / "f"
    assert replay_with_signal(side, topic, file, number).returncode != 0
    assert "accept duplicates with --again" in run("replay", file, "--brokers", side.bootstrap)[1]
    if number == signal.SIGTERM:
        remaining = (tmp_path / "f.remaining").read_text().splitlines()
        assert side.bounds(topic)[1] + len(remaining) == RECORDS


def test_a_replay_reports_the_records_that_a_dead_broker_may_have_written(start_cluster, tmp_path):
    cluster, file = start_cluster(1), tmp_path / "f"
    side, pid = Side(cluster.bootstrap), cluster.node(0)["pid"]
    errors = replay_with_signal(side, "orders", file, signal.SIGKILL, pid).stderr
    assert f"of {file}.remaining may have been written to orders-0" in errors
