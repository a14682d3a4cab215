"""Every client library reads a compacted topic behind ten million overwritten batches."""

import contextlib
import os
import subprocess
from itertools import islice
from pathlib import Path

import kafka
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from support.clients.javatools import JavaTools
from support.clients.nodetools import node_modules
from support.clients.records import consume, eventually
from support.nodes.devcluster import ROOT, DevCluster, headrace
from support.nodes.linking import Side

HERE = Path(__file__).parent
TOPIC = "prices"
UPDATES = 10_000_000
KEYS = 10
EXPECTED = [
    "rare=once",
    *(f"key-{number % KEYS}={number}" for number in range(UPDATES - KEYS, UPDATES)),
    "last=committed",
]
READ_SECONDS = 120
pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(3_600),
    pytest.mark.parametrize("isolation", ["read_committed", "read_uncommitted"]),
]


def write_history(side: Side) -> None:
    transactional = Producer(side.config | {"transactional.id": "prices"})
    transactional.init_transactions(READ_SECONDS)

    def write_transaction(key, value, end):
        transactional.begin_transaction()
        transactional.produce(TOPIC, value, key)
        transactional.flush(READ_SECONDS)
        end(READ_SECONDS)

    write_transaction("rare", "once", transactional.commit_transaction)
    write_transaction("rare", "aborted", transactional.abort_transaction)
    producer = Producer(side.config | {"batch.num.messages": 1, "linger.ms": 0})
    for number in range(UPDATES):
        producer.produce(TOPIC, str(number), f"key-{number % KEYS}")
        if number % 50_000 == 49_999:
            assert producer.flush(READ_SECONDS) == 0
    write_transaction("last", "committed", transactional.commit_transaction)


def read_librdkafka(bootstrap: str, isolation: str) -> list[str]:
    config = {"bootstrap.servers": bootstrap, "group.id": "unused", "isolation.level": isolation}
    with contextlib.closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        messages = consume(consumer, len(EXPECTED))
    return [f"{message.key().decode()}={message.value().decode()}" for message in messages]


@pytest.fixture(scope="module")
def bootstrap(tmp_path_factory):
    cluster = DevCluster.up(tmp_path_factory.mktemp("history") / "cluster", 1)
    try:
        side = Side(cluster.bootstrap)
        side.create(TOPIC, cleanup_policy="compact", min_cleanable_dirty_ratio="0")
        write_history(side)
        headrace("topic", "alter", TOPIC, "--set", "segment.ms=1000", "--brokers", side.bootstrap)
        eventually(
            lambda: read_librdkafka(side.bootstrap, "read_uncommitted") == EXPECTED,
            "compaction",
            seconds=900,
            interval=5,
        )
        yield cluster.bootstrap
        assert cluster.unexpected_log_lines() == []
    finally:
        cluster.down()


@pytest.fixture(scope="module")
def go_reader(tmp_path_factory) -> Path:
    go = subprocess.check_output([ROOT / "tools/find-go", HERE / "go/go.mod"], text=True).strip()
    program = tmp_path_factory.mktemp("go") / "reader"
    subprocess.run([go, "build", "-C", HERE / "go", "-buildvcs=false", "-o", program], check=True)
    return program


def lines_of(program: list, bootstrap: str, isolation: str, **environment: str) -> list[str]:
    command = [*program, bootstrap, TOPIC, str(len(EXPECTED)), isolation]
    env = os.environ | environment
    return subprocess.check_output(command, text=True, timeout=READ_SECONDS, env=env).split()


def test_librdkafka(bootstrap, isolation):
    assert read_librdkafka(bootstrap, isolation) == EXPECTED


def test_kafka_python(bootstrap, isolation):
    consumer = kafka.KafkaConsumer(
        TOPIC,
        bootstrap_servers=bootstrap,
        auto_offset_reset="earliest",
        isolation_level=isolation,
        consumer_timeout_ms=READ_SECONDS * 1000,
    )
    with contextlib.closing(consumer):
        messages = islice(consumer, len(EXPECTED))
        assert [f"{m.key.decode()}={m.value.decode()}" for m in messages] == EXPECTED


def test_java(bootstrap, isolation):
    completed = JavaTools.assemble("4.4.0").run(
        "org.apache.kafka.tools.consumer.ConsoleConsumer",
        *("--bootstrap-server", bootstrap, "--topic", TOPIC, "--from-beginning"),
        *("--isolation-level", isolation, "--max-messages", str(len(EXPECTED))),
        *("--formatter-property", "print.key=true"),
    )
    assert completed.stdout.replace("\t", "=").split() == EXPECTED


def test_kafkajs(bootstrap, isolation):
    modules = str(node_modules(HERE / "kafkajs"))
    program = ["node", HERE / "kafkajs/read.js"]
    assert lines_of(program, bootstrap, isolation, NODE_PATH=modules) == EXPECTED


@pytest.mark.parametrize("library", ["franz-go", "sarama", "kafka-go"])
def test_go(go_reader, library, bootstrap, isolation):
    assert lines_of([go_reader, library], bootstrap, isolation) == EXPECTED
