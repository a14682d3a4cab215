"""`topic produce` and `topic consume`, against Headrace and Apache Kafka."""

import base64
import json
import random
import signal
import subprocess
import sys

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from support.inputs.seed import SEED

USAGE, REJECTED = 2, 3
CLIENTS = {"murmur2": "murmur2_random", "crc32": "consistent_random", "fnv1a": "fnv1a_random"}
KEYS = [f"customer-{number}" for number in range(40)]
PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 18, "scale": 2}
FIELDS = [{"name": "id", "type": "long"}, {"name": "price", "type": PRICE}]
ORDER = {"type": "record", "name": "Order", "namespace": "shop", "fields": FIELDS}
PROTO = 'syntax = "proto3"; message Money { int64 cents = 1; } message Order { int64 id = 1; }'


def homes(cli, topic):
    return {(key, partition) for partition, _, key, _, _ in cli.read(topic)}


@pytest.mark.random
@pytest.mark.parametrize("options", [(), ("--decode",)])
def test_export_and_import_give_equal_bytes(cli, options):
    rng, source, copy = random.Random(SEED), cli.topic(3), cli.topic(3)
    prefix = cli.register(f"{source}-value", ORDER)
    pieces = [b"", b"\n", b"\t", b"\r\n", b"\0", b"\xff", "é\u2028".encode(), b'{"a": 1}', prefix]

    def data():
        mixed = b"".join(rng.choices(pieces, k=3)) + rng.randbytes(rng.randrange(3))
        return rng.choice([None, b"", prefix + b"\2\2\5", mixed, mixed])

    def message():
        headers = [(rng.choice(["a", "ü", ""]), data()) for _ in range(rng.randrange(3))]
        position = {"partition": rng.randrange(3), "timestamp": rng.randrange(1, 2**40)}
        return {"key": data(), "value": data(), "headers": headers, **position}

    cli.write(source, [message() for _ in range(500)], **{"compression.type": "zstd"})
    export = cli("consume", source, "-e", "--format", "json", *options).stdout
    cli("produce", copy, "--input", "json", stdin=export)
    assert cli.read(copy) == cli.read(source)
    assert len(cli.read(copy)) == 500


def test_edited_export_is_serialized_with_its_schema(cli):
    topic = cli.topic()
    prefix = cli.register(f"{topic}-value", ORDER)
    cli("produce", topic, "--schema", f"{topic}-value", stdin='{"id": 1, "price": "0.05"}')
    (record,) = cli.json("consume", topic, "-e", "--decode")
    assert record["value_schema"] == {"id": int.from_bytes(prefix)}
    record["value"]["id"] = 2
    cli("produce", topic, "--input", "json", stdin=json.dumps(record))
    assert cli.values(topic) == [prefix + b"\2\2\5", prefix + b"\4\2\5"]


def test_import_refuses_a_schema_id_of_another_registry(cli):
    topic = cli.topic()
    prefix = cli.register(f"{topic}-value", ORDER)
    for value, problem in [(prefix + b"\x80", "cannot decode"), (b"\0\7\7\7\7\2", "is not reg")]:
        line = json.dumps({"value": {"base64": base64.b64encode(value).decode()}})
        options = ("produce", topic, "--input", "json")
        assert problem in cli(*options, stdin=line, status=USAGE).stderr
        assert value not in cli.values(topic)
        cli(*options, "--schema", "none", stdin=line)
        assert value in cli.values(topic)


def test_import_keeps_what_librdkafka_would_change(cli):
    topic, header = cli.topic(), {"key": {"base64": "/wA="}, "value": None}
    lines = [{"timestamp_ms": t, "key": None, "value": "", "headers": [header]} for t in (0, None)]
    cli("produce", topic, "--input", "json", stdin="\n".join(map(json.dumps, lines)))
    position = {"topic": topic, "partition": 0}
    expected = [line | position | {"offset": offset} for offset, line in enumerate(lines)]
    assert cli.json("consume", topic, "-e") == expected


def test_what_an_import_or_copy_loses_is_reported(cli):
    source, stamping = cli.topic(), cli.topic(1, "message.timestamp.type=LogAppendTime")
    cli.write(source, [{"value": "v", "timestamp": 1}])
    export = cli("consume", source, "-e", "--format", "json").stdout
    assert "--input json" in cli("produce", stamping, stdin=export).stderr
    for command in (("produce", stamping, "--input", "json"), ("copy", source, stamping)):
        assert "lose their timestamps" in cli(*command, stdin=export).stderr


def test_invalid_file_writes_nothing(cli, tmp_path):
    topic, file = cli.topic(), tmp_path / "orders.csv"
    prefix, key = cli.register(f"{topic}-value", ORDER), cli.register(f"{topic}-key", '"long"')
    rows = "Orders\r\nID;Price\r\n" + "7;19,99\r\n" * 30_000
    file.write_text(f"{rows}8;n/a\r\n", "utf-16")
    options = ("produce", topic, "--input", "csv", "--key-column", "id", "-f", file)
    assert 'row 30003, column "Price"' in cli(*options, status=USAGE).stderr
    lines = '{"value": "a"}\n{"value": "b", "partition": "x"}\n'
    assert "line 2" in cli("produce", topic, "--input", "json", stdin=lines, status=USAGE).stderr
    assert cli.read(topic) == []
    file.write_text("ID;Price\n7;19,99\n")
    cli(*options)
    cli(*options, "--schema", "none", "--key-schema", "none")
    assert [record[2:4] for record in cli.read(topic)] == [
        (key + b"\x0e", prefix + b"\x0e\4\x07\xcf"),
        (b"7", b'{"ID":"7","Price":"19,99"}'),
    ]


def test_import_fits_batches_to_the_topic_and_names_a_rejected_line(cli):
    topic = cli.topic(1, "max.message.bytes=5000")
    values = ["x" * 900] * 20 + ["y" * 20_000, random.Random(0).randbytes(9000).hex(), "z"]
    lines = [json.dumps({"value": value}) + "\n" for value in values]
    errors = cli("produce", topic, "--input", "json", stdin="".join(lines), status=USAGE).stderr
    assert "line 22: the record has 18000 bytes" in errors
    cli("produce", topic, "--input", "json", stdin="".join(lines[:21]))
    assert cli.values(topic) == [value.encode() for value in values[:21]]


@pytest.mark.parametrize(
    ("config", "record", "reason"),
    [
        ("cleanup.policy=compact", {"value": "v"}, "no key"),
        ("max.message.bytes=2000", {"value": random.Random(0).randbytes(4000).hex()}, "is 2000"),
    ],
    ids=["key", "size"],
)
def test_file_is_checked_against_the_topic_first(cli, tmp_path, config, record, reason):
    topic, file = cli.topic(3, config), tmp_path / "records.jsonl"
    file.write_text('{"key": "k", "value": "v"}\n' + json.dumps(record))
    errors = cli("produce", topic, "--input", "json", "-f", file, status=USAGE).stderr
    assert "line 2" in errors
    assert reason in errors
    assert cli.read(topic) == []


def test_rejected_import_says_which_lines_it_has_produced(cli):
    topic = cli.topic(2, "message.timestamp.after.max.ms=3600000")
    records = [{"value": str(n), "partition": n % 2} for n in range(1, 7)]
    records[2]["timestamp_ms"] = 10**14
    lines = "".join(json.dumps(record) + "\n" for record in records)
    errors = cli("produce", topic, "--input", "json", stdin=lines, status=REJECTED).stderr
    assert "line or row 3: " in errors
    assert "(all before line or row 3, and 4, 6)" in errors
    assert sorted(cli.values(topic)) == [b"1", b"2", b"4", b"6"]


def test_terminated_import_says_how_far_it_got(cli):
    topic = cli.topic()
    command = [sys.executable, "-m", "headrace", "topic", "produce", topic, "--input", "json"]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*command, "--format", "json"], env=cli.env, **pipes) as process:
        process.stdin.write(b'{"value": "v"}\n')
        process.stdin.flush()
        assert process.stdout.readline()
        process.terminate()
        assert b"1 record (all before line or row 2)" in process.stderr.read()


@pytest.mark.parametrize("name", CLIENTS)
def test_keys_go_where_the_topic_has_them(cli, name):
    topic, forced = cli.topic(6), cli.topic(6)
    cli.write(topic, [{"key": key, "value": "v"} for key in KEYS], partitioner=CLIENTS[name])
    expected, text = homes(cli, topic), "".join(f"{key}\tv\n" for key in KEYS)
    elsewhere = [{"topic": "other", "partition": 0, "key": key, "value": None} for key in KEYS]
    assert "assumed" not in cli("produce", topic, stdin=text).stderr
    cli("produce", topic, "--input", "csv", "--key-column", "k", stdin=f"k\tv\n{text}")
    cli("produce", topic, "--input", "json", stdin="\n".join(map(json.dumps, elsewhere)))
    cli("produce", forced, *(() if name == "murmur2" else ("--partitioner", name)), stdin=text)
    assert len(cli.read(topic)) == 4 * len(KEYS)
    assert homes(cli, topic) == homes(cli, forced) == expected


def test_unknown_placement_is_reported_and_a_resend_keeps_it(cli):
    topic = cli.topic(4)
    cli.write(topic, [{"key": key, "value": "v", "partition": n % 4} for n, key in enumerate(KEYS)])
    expected = homes(cli, topic)
    cli(
        "produce",
        topic,
        "--input",
        "json",
        stdin=cli("consume", topic, "-e", "--format", "json").stdout,
    )
    assert homes(cli, topic) == expected
    assert "assumed" in cli("produce", topic, stdin="k\tv\n").stderr


def test_any_subject_key_schema_and_message_type(cli):
    topic, other = cli.topic(), cli.topic()
    prefix, key = cli.register(f"{topic}-Order", PROTO, "PROTOBUF"), cli.register(other, '"string"')
    cli(
        "produce",
        topic,
        "--schema",
        f"{topic}-Order",
        "--key-schema",
        other,
        stdin='"k"\t{"id": 7}',
    )
    assert cli.read(topic)[0][2:4] == (key + b"\2k", prefix + b"\2\2\x08\7")
    by_id = ("produce", other, "--schema", int.from_bytes(prefix))
    assert "Money, Order" in cli(*by_id, "--message-type", "x", status=USAGE).stderr
    cli(*by_id, "--message-type", "Order", stdin='{"id": 1}')
    # The topic's records now select the message.
    cli(*by_id, stdin='{"id": 2}')
    assert cli.values(other) == [prefix + b"\2\2\x08\1", prefix + b"\2\2\x08\2"]
    for name in (topic, other):
        assert "warning" not in cli("produce", name, "--schema", "none", stdin="x").stderr
        assert "may expect a schema" in cli("produce", name, stdin="x").stderr


def test_records_are_selected_by_time_and_filter(cli):
    topic = cli.topic()
    prefix = cli.register(f"{topic}-value", ORDER)
    # One of them arrives late.
    seconds = {1: 10, 2: 20, 3: 30, 4: 5, 5: 25, 6: 40}
    cli.write(
        topic,
        [
            {"value": prefix + bytes([2 * n]) + b"\2\5", "timestamp": (16 * 10**8 + s) * 1000}
            | {"headers": [("trace", b"7f")]}
            for n, s in seconds.items()
        ],
    )

    def ids(*options):
        return cli("consume", topic, "-t", "{value.id}", *options).stdout.decode().split()

    assert ids("--since", 1600000020, "--until", "2020-09-13 12:27:10") == ["2", "5"]
    assert ids("--since", "1h ago", "-e") == []
    assert ids("--filter", "value.id > 2 and value.price = 0.05", "-n", 2) == ["3", "4"]
    assert ids("--filter", '"id": 6', "-e") == ["6"]
    template = r"{{{offset}}}\t{time} {header.trace} {key}|{value}"
    line = b'{0}\t2020-09-13T12:26:50.000Z 7f |{"id": 1, "price": 0.05}\n'
    assert cli("consume", topic, "-n", 1, "--decode", "-t", template).stdout == line
    for options in (
        ("-t", "{vlaue}"),
        ("--filter", "value.a >"),
        ("--filter", ""),
        ("--since", "x"),
    ):
        assert (
            options[0].replace("-t", "--template")
            in cli("consume", topic, *options, status=USAGE).stderr
        )


def test_condition_that_becomes_a_text_search_is_reported(cli):
    topic = cli.topic()
    for query in ("total > 100", "valu.id=7", "not tags contains red"):
        assert "as text" in cli("consume", topic, "-e", "--filter", query).stderr
    for query in ("value.total > 100", "red shoes", '"total > 100"'):
        assert not cli("consume", topic, "-e", "--filter", query).stderr


def test_open_transaction_is_named(cli):
    topic = cli.topic()
    cli("produce", topic, stdin="before\n")
    producer = Producer({"bootstrap.servers": cli.brokers, "transactional.id": f"hung-{topic}"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, "open")
    assert producer.flush(60) == 0
    cli("produce", topic, stdin="after\n")
    result = cli("consume", topic, "-e")
    assert result.stdout == b"before\n"
    assert f"transaction hung-{topic}" in result.stderr
    assert (
        cli("consume", topic, "-e", "--isolation", "uncommitted").stdout == b"before\nopen\nafter\n"
    )
    producer.abort_transaction(60)
    assert cli("consume", topic, "-n", 2).stdout == b"before\nafter\n"


def committed(cli, group):
    consumer = Consumer({"bootstrap.servers": cli.brokers, "group.id": group})
    try:
        return max(0, consumer.committed([TopicPartition(group, 0)], 60)[0].offset)
    finally:
        consumer.close()


def test_group_commits_only_what_it_printed(cli):
    group = topic = cli.topic()
    prefix = cli.register(f"{topic}-value", '"long"')
    cli.write(topic, [{"value": "plain"}, {"value": prefix + b"\2"}, {"value": "last"}])
    down = ("--decode", "--registry", "127.0.0.1:9")
    assert cli("consume", topic, "-g", group, *down, status=1).stdout == b"plain\n"
    assert committed(cli, group) == 1
    command = [sys.executable, "-m", "headrace", "topic", "consume", topic, "-g", group, "--decode"]
    with subprocess.Popen(command, env=cli.env, stdout=subprocess.PIPE) as process:
        assert [process.stdout.readline() for _ in range(2)] == [b"1\n", b"last\n"]
        process.terminate()
    assert process.returncode == -signal.SIGTERM
    assert committed(cli, group) == 3


def test_import_from_a_pipe_does_not_wait_for_its_end(cli):
    topic = cli.topic()
    command = [sys.executable, "-m", "headrace", "topic", "produce", topic, "--input", "json"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([*command, "--format", "json"], env=cli.env, **pipes) as process:
        for offset in range(2):
            process.stdin.write(b'{"value": "v"}\n')
            process.stdin.flush()
            assert json.loads(process.stdout.readline())["offset"] == offset
    assert process.returncode == 0


TERMINATED_AFTER_PRINTING = """
import os, signal
from headrace.cli.topic.printing import Printer

original = Printer.print
Printer.print = lambda *arguments: (original(*arguments), os.kill(os.getpid(), signal.SIGTERM))
"""


def test_group_commits_a_record_that_was_printed_just_before_sigterm(cli):
    group = topic = cli.topic()
    cli.write(topic, [{"value": "first"}, {"value": "second"}])
    options = {"prelude": TERMINATED_AFTER_PRINTING, "status": -signal.SIGTERM}
    assert cli("consume", topic, "-g", group, **options).stdout == b"first\n"
    assert committed(cli, group) == 1
