"""`topic copy` and `topic redrive`, against Headrace and Apache Kafka."""

import json
import subprocess
import sys
import time

import pytest
from confluent_kafka import Producer

FAILED, USAGE, REJECTED, INCOMPLETE = 1, 2, 3, 4
# Dies without any cleanup, before or after the broker has the Nth request.
CRASHING = """
import os
from headrace.cli.clients.remote import RemoteKafka

remaining, is_sent = {request}, {moment!r} == "sent"
start = RemoteKafka.start_produce

def start_produce(*arguments):
    global remaining
    remaining -= 1
    if remaining:
        return start(*arguments)
    if is_sent:
        start(*arguments).result()
    os._exit(9)

RemoteKafka.start_produce = start_produce
"""
# Waits before its first write, until its input has a line or ends.
WAITING = """
import sys
from headrace.cli import main
from headrace.cli.clients.writer import Writer

write = Writer.write

def wait_and_write(*arguments):
    print("waiting", flush=True)
    sys.stdin.readline()
    write(*arguments)

Writer.write = wait_and_write
main()
"""


def crash(cli, request, moment, *arguments):
    cli(*arguments, prelude=CRASHING.format(request=request, moment=moment), status=9)


def numbered(count, size=0, first=0):
    return [
        {
            "key": f"k{n % 100}",
            "value": f"{n:<{size}}",
            "timestamp": 1 + n,
            "headers": [("h", None)],
        }
        for n in range(first, first + count)
    ]


def test_copy_is_exact_and_a_repetition_adds_only_new_records(cli):
    source, copy = cli.topic(3), cli.topic(3)
    cli.write(source, [*numbered(200), {"key": "k1", "value": None}], **{"compression.type": "lz4"})
    assert cli.json("copy", source, copy, "--dry-run")[0]["records"] == 201
    assert cli.read(copy) == []
    assert cli.json("copy", source, copy)[0]["records"] == 201
    cli.write(source, numbered(5, first=200))
    assert [cli.json("copy", source, copy)[0]["records"] for _ in range(2)] == [5, 0]
    assert cli.read(copy) == cli.read(source)
    assert cli.json("copy", source, copy, "--restart")[0]["records"] == 206
    assert "itself" in cli("copy", source, source, status=USAGE).stderr
    errors = cli("copy", source, f"{copy}-typo", status=REJECTED).stderr
    assert "UNKNOWN_TOPIC" in errors
    assert "destination in " in errors


def test_copy_selects_committed_records_and_follows_the_keys(cli):
    source, copy, model = cli.topic(2), cli.topic(5), cli.topic(5)
    messages = [m | {"timestamp": 16 * 10**11 + m["timestamp"]} for m in numbered(100)]
    cli.write(source, messages)
    producer = Producer({"bootstrap.servers": cli.brokers, "transactional.id": source})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(source, **messages[50])
    producer.flush(60)
    producer.abort_transaction(60)
    selection = ("--since", 16 * 10**11 + 11, "--until", 16 * 10**11 + 91, "--filter", "key != k20")
    assert "crc32" in cli("copy", source, copy, *selection).stderr
    cli.write(model, messages[10:20] + messages[21:90])
    assert sorted(cli.read(copy)) == sorted(cli.read(model))


@pytest.mark.parametrize("partitions", [2, 3])
def test_crashes_cause_neither_gaps_nor_duplicates(cli, partitions):
    source, copy = cli.topic(2), cli.topic(partitions, "max.message.bytes=400000")
    cli.write(source, numbered(6000, size=2000))
    for request, moment in ((1, "sent"), (4, "sent"), (2, "unsent"), (1, "sent"), (7, "sent")):
        crash(cli, request, moment, "copy", source, copy)
    resumed = cli("copy", source, copy, "--format", "json")
    assert "resuming" in resumed.stderr
    report = json.loads(resumed.stdout)
    assert 2002 * report["records"] <= report["bytes"] <= 2003 * report["records"]

    def by_key(topic):
        return sorted((record[1:] for record in cli.read(topic)), key=lambda record: record[1])

    assert by_key(copy) == by_key(source)


def test_relative_until_takes_later_what_was_too_new(cli):
    source, copy, now_ms = cli.topic(), cli.topic(), int(1000 * time.time())
    hour_ms, arguments = 3_600_000, ["copy", source, copy, "--until", "30min ago"]
    ages = {"old": 3 * hour_ms, "recent": hour_ms, "late": 4 * hour_ms, "new": 0}
    cli.write(source, [{"value": v, "timestamp": now_ms - age} for v, age in ages.items()])
    earlier = "import time; now = time.time; time.time = lambda: now() - 3600\n"
    cli(*arguments, prelude=earlier)
    assert cli.values(copy) == [b"old", b"late"]
    cli.write(source, [{"value": "later", "timestamp": now_ms - 5 * hour_ms}])
    crash(cli, 1, "sent", *arguments)
    for _ in range(2):
        cli(*arguments)
        assert cli.values(copy) == [b"old", b"late", b"recent", b"later"]


def test_a_changed_repetition_is_refused_or_warns(cli):
    source, copy = cli.topic(3), cli.topic(3)
    cli.write(source, numbered(20))
    assert "warning" not in cli("copy", source, copy).stderr
    assert "used keep" in cli("copy", source, copy, "--partitioner", "fnv1a", status=USAGE).stderr
    assert "twice" not in cli("copy", source, copy, "--partitioner", "keep").stderr
    assert "twice" in cli("copy", source, copy, "--filter", "k1", "--dry-run").stderr
    within = ("copy", source, source, "--filter", "key = k1")
    cli(*within)
    assert "its own copies" in cli(*within, status=USAGE).stderr
    assert (len(cli.read(source)), len(cli.read(copy))) == (21, 20)


@pytest.mark.parametrize(
    ("since", "first_age_days", "expected"),
    [(None, 0, (6, 4)), ("2020-01-01", 0, (6, 4)), ("7d ago", 0, (6, 4)), ("7d ago", 8, (5, 0))],
)
def test_records_that_expired_between_runs_are_reported(cli, since, first_age_days, expected):
    source, copy = cli.topic(), cli.topic()
    command = ("copy", source, copy, *(("--since", since) if since else ()))
    cli(*command)
    first_ms = int(1000 * (time.time() - 86_400 * first_age_days))
    cli.write(source, [{"value": "v", "timestamp": first_ms}] * 5 + [{"value": "v"}] * 5)
    cli("trim", source, "--before", 4)
    (report,) = cli.json(*command, status=INCOMPLETE if expected[1] else 0)
    assert (report["records"], report["missed_offsets"]) == expected


def test_copy_to_another_cluster_outlasts_a_leader_and_checks_schemas(
    cli, connect, start_cluster, tmp_path
):
    cluster = start_cluster(3)
    other, source = connect(cluster), cli.topic(3)
    copy = other.topic(3)
    cli.write(source, numbered(3000, size=1000))
    cluster.kill(2)
    cli("copy", source, copy, "--to-brokers", cluster.bootstrap)
    assert other.read(copy) == cli.read(source)
    cli.write(source, [{"value": cli.register(f"{source}-value", '"long"') + b"\2"}])
    cli.env["HEADRACE_PROFILES_FILE"] = str(tmp_path / "profiles.json")
    profile = (
        "profile",
        "create",
        "other",
        "--brokers",
        other.brokers,
        "--registry",
        other.registry,
    )
    subprocess.run([sys.executable, "-m", "headrace", *profile], env=cli.env, check=True)
    to_other = ("copy", source, copy, "--to-profile", "other")
    assert "destination's registry" in cli(*to_other, status=REJECTED).stderr
    assert cli.json(*to_other, "--ignore-schemas")[0]["records"] == 1


def letter(prefix, topic, offset, **fields):
    origin = {"topic": topic, "partition": "1", "offset": str(offset)}
    headers = [(prefix + name, value) for name, value in origin.items()]
    return fields | {"headers": fields.get("headers", []) + headers}


def test_dead_letters_return_to_their_partition_once(cli):
    source, queue, share = cli.topic(2), cli.topic(), "__dlq.errors."
    originals = [{"key": f"k{n}", "value": f"v{n}", "headers": [("h", b"1")]} for n in range(5)]
    cli.write(source, [original | {"partition": 1} for original in originals])
    cli("trim", source, "--before", 2, "-p", 1)
    letters = [
        # Without a copy, its null value must not become a tombstone.
        letter(share, source, 0),
        letter(share, source, 1, key="k1", value="v1"),
        letter(share, source, 4),
        letter("headrace.", source, 0, key="t", value=None, headers=[("headrace.mine", b"x")]),
        letter("__connect.errors.", source, 0, key="c", value="v"),
        letter("headrace.", "_schemas", 0, key="s", value="v"),
        {"value": "not a dead letter"},
    ]
    cli.write(queue, letters)
    assert "--yes" in cli("redrive", queue, status=USAGE).stderr
    expected = {"topic": queue, "records": {source: 4}, "skipped": 3, "duplicates": 0}
    assert cli.json("redrive", queue, "--dry-run", status=INCOMPLETE) == [
        expected | {"dry_run": True}
    ]
    assert cli.json("redrive", queue, "--yes", status=INCOMPLETE) == [expected]
    assert json.loads(cli("redrive", queue, "--yes", "--format", "json").stdout)["records"] == {}
    assert [(partition, *rest) for partition, _, *rest in cli.read(source)[3:]] == [
        (1, b"k1", b"v1", None),
        (1, b"k4", b"v4", [("h", b"1")]),
        (1, b"t", None, [("headrace.mine", b"x")]),
        (1, b"c", b"v", None),
    ]


def test_a_record_is_redriven_once_whatever_selects_it(cli):
    source, queue, share = cli.topic(2), cli.topic(2), "__dlq.errors."
    cli.write(source, [{"value": f"v{n}", "partition": 1} for n in range(3)])
    # Two groups have rejected each record, and only one of them copies it.
    cli.write(queue, [letter(share, source, n, partition=0) for n in range(3)])
    cli.write(queue, [letter(share, source, n, value=f"v{n}", partition=1) for n in range(3)])

    def redrive(*options):
        (report,) = cli.json("redrive", queue, *options)
        return report["records"].get(source, 0), report["duplicates"]

    assert redrive("--dry-run") == (3, 3)
    assert redrive("--yes", "--filter", "value = v1") == (1, 0)
    assert redrive("--dry-run") == redrive("--yes") == (2, 4)
    assert redrive("--yes", "--since", "1d ago") == (0, 6)
    assert cli.values(source)[3:] == [b"v1", b"v0", b"v2"]
    assert redrive("--yes", "--restart") == (3, 3)


def test_a_crashed_redrive_sends_each_record_once(cli):
    source, queue = cli.topic(2), cli.topic()
    values = [b"%-2000d" % n for n in range(200)]
    letters = [letter("headrace.", source, n, value=value) for n, value in enumerate(values)]
    cli.write(queue, letters * 2, **{"batch.num.messages": 20})
    for request, moment in ((1, "sent"), (3, "sent"), (2, "unsent")):
        crash(cli, request, moment, "redrive", queue, "--yes")
    assert "sent twice" in cli("redrive", queue, "--since", "1d ago", "--dry-run").stderr
    assert "warning" not in cli("redrive", queue, "--yes").stderr
    assert cli.values(source) == values


def test_redrives_of_a_topic_do_not_overlap(cli):
    source, queue = cli.topic(2), cli.topic()
    cli.write(queue, [letter("headrace.", source, 0, value="v")])
    command = [sys.executable, "-c", WAITING, "topic", "redrive", queue, "--yes"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=cli.env, stdin=pipe, stdout=pipe) as first:
        assert first.stdout.readline() == b"waiting\n"
        second = cli("redrive", queue, "--yes", "--since", "1d ago", status=FAILED)
        assert "already running" in second.stderr
        first.communicate(b"\n")
    assert cli.values(source) == [b"v"]


def test_a_dead_letter_of_a_dead_letter_keeps_the_first_headers(cli):
    first, second = cli.topic(2), cli.topic()
    inner = letter("headrace.", "orders", 7, value="v")
    cli.write(second, [letter("headrace.", first, 0, **inner)])
    cli("redrive", second, "--yes")
    assert cli.read(first)[0][4] == [(name, text.encode()) for name, text in inner["headers"]]
