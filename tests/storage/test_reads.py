"""Unmodified consumers read a topic that is 90% in the bucket while its leaders are killed."""

from __future__ import annotations

import contextlib
import itertools
import subprocess
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from support.clients.javatools import JavaTools
from support.clients.rawkafka import RawConnection
from support.clients.records import WAIT_SECONDS, consume, eventually
from support.nodes.devcluster import DevCluster
from support.services.objectstores import SECRET, Operator, s3_url

if TYPE_CHECKING:
    from collections.abc import Iterator

TOPIC = "events"
TRANSACTIONS, RECORDS_EACH, VALUE_BYTES = 16, 100, 1000
# A transaction spans several segments and objects.
CONFIG = {
    "remote.storage.enable": "true",
    "local.retention.bytes": "1",
    "internal.segment.bytes": "49152",
}
FETCH_BYTES = 16384


@dataclass(frozen=True)
class Record:
    offset: int
    timestamp_ms: int
    value: str
    is_committed: bool


@dataclass
class Tiered:
    cli: Operator
    records: list[Record]

    def kill_leader(self) -> None:
        """Start the node that was killed before, and kill the partition's leader."""
        cluster = self.cli.cluster
        cluster.restart_stopped()
        with RawConnection(cluster.node(0)["kafka"]) as broker:
            leader = eventually(lambda: broker.leader_of(TOPIC), "the partition has a leader")
        cluster.kill(next(node["id"] for node in cluster.info["nodes"] if node["kafka"] == leader))

    def read_with_failures(self, reader: Iterator[tuple[int, str]]) -> None:
        """Assert that a read_committed reader gets exactly the committed records."""
        expected = [(record.offset, record.value) for record in self.records if record.is_committed]
        read = []
        try:
            for _ in range(2):
                read += itertools.islice(reader, len(expected) // 4)
                self.kill_leader()
            read += itertools.islice(reader, len(expected) - len(read))
        finally:
            self.cli.cluster.restart_stopped()
        assert read == expected


def write(bootstrap: str) -> list[Record]:
    config = {"transactional.id": "writer", "batch.size": FETCH_BYTES // 2, "linger.ms": 1}
    producer = Producer({"bootstrap.servers": bootstrap, **config})
    producer.init_transactions(WAIT_SECONDS)
    # Later than the markers, so that a search by time finds a record.
    timestamps = itertools.count(int(time.time() + 1800) * 1000, 10)
    records = []
    for number in range(TRANSACTIONS):
        delivered, is_committed = [], number % 4 != 1
        producer.begin_transaction()
        for timestamp in itertools.islice(timestamps, RECORDS_EACH):
            value = str(timestamp).ljust(VALUE_BYTES, ".")
            producer.produce(
                TOPIC, value, timestamp=timestamp, on_delivery=lambda _, m, d=delivered: d.append(m)
            )
        assert producer.flush(WAIT_SECONDS) == 0
        (producer.commit_transaction if is_committed else producer.abort_transaction)(WAIT_SECONDS)
        records += [
            Record(m.offset(), m.timestamp()[1], m.value().decode(), is_committed)
            for m in delivered
        ]
    return records


@pytest.fixture(
    scope="module", params=["moto", pytest.param("seaweedfs", marks=pytest.mark.integration)]
)
def tiered(request, tmp_path_factory) -> Iterator[Tiered]:
    endpoint = request.getfixturevalue(request.param)
    cli = Operator(DevCluster.up(tmp_path_factory.mktemp("tiered"), 3))
    try:
        cli.write_credentials()
        cli.use_bucket(s3_url(endpoint))
        cli("topic", "create", TOPIC, *(f"--topic-config={k}={v}" for k, v in CONFIG.items()))
        records = write(cli.cluster.bootstrap)
        cli("storage", "flush")
        remote = 0.9 * records[-1].offset
        eventually(lambda: cli.topic(TOPIC)["remote_only_records"] > remote, "90% is evicted")
        yield Tiered(cli, records)
    finally:
        cli.cluster.down()
    assert not cli.cluster.unexpected_log_lines()
    assert SECRET not in cli.logs()


@pytest.mark.node
def test_librdkafka_reads_by_offset_and_time(tiered):
    config = {
        "group.id": "unused",
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        # Otherwise the client would have fetched everything before the first failure.
        "fetch.message.max.bytes": FETCH_BYTES,
        "queued.min.messages": 50,
        "fetch.queue.backoff.ms": 5,
    }

    def consumer(isolation: str, offset: int) -> contextlib.closing[Consumer]:
        client = Consumer(tiered.cli.kafka.config | config | {"isolation.level": isolation})
        client.assign([TopicPartition(TOPIC, 0, offset)])
        return contextlib.closing(client)

    with consumer("read_committed", 0) as client:
        messages = (consume(client, 1)[0] for _ in itertools.count())
        tiered.read_with_failures((m.offset(), m.value().decode()) for m in messages)

    aborted = tiered.records[RECORDS_EACH + RECORDS_EACH // 2]
    expected = {"read_uncommitted": aborted, "read_committed": tiered.records[2 * RECORDS_EACH]}
    for isolation, record in expected.items():
        with consumer(isolation, aborted.offset) as client:
            assert consume(client, 1)[0].value().decode() == record.value
            query = [TopicPartition(TOPIC, 0, record.timestamp_ms - 1)]
            assert client.offsets_for_times(query, WAIT_SECONDS)[0].offset == record.offset


@pytest.mark.integration
def test_java_consumer_reads_and_lists_tiered_offsets(tiered):
    tools = JavaTools.assemble("4.4.0")
    target = ("--bootstrap-server", tiered.cli.cluster.bootstrap, "--topic", TOPIC)
    options = (
        *("--partition", "0", "--offset", "earliest", "--isolation-level", "read_committed"),
        *("--command-property", f"max.partition.fetch.bytes={FETCH_BYTES}"),
        *("--formatter-property", "print.offset=true", "--timeout-ms", "120000"),
        *("--max-messages", str(sum(record.is_committed for record in tiered.records))),
    )
    with (
        tools.java_command("org.apache.kafka.tools.consumer.ConsoleConsumer") as java,
        # The full pipe holds the consumer back.
        subprocess.Popen([*java, *target, *options], stdout=subprocess.PIPE, text=True) as process,
    ):
        lines = (line.split() for line in process.stdout if line.startswith("Offset:"))
        tiered.read_with_failures((int(at.removeprefix("Offset:")), value) for at, value in lines)

    def offset(query: object) -> int:
        output = tools.output("org.apache.kafka.tools.GetOffsetShell", *target, f"--time={query}")
        return int(output.partition(f"{TOPIC}:0:")[2].split()[0])

    end, middle = offset("latest"), tiered.records[len(tiered.records) // 2 + 3]
    assert offset("earliest") == 0
    assert 0.9 * tiered.records[-1].offset < offset("earliest-local") <= end
    assert offset("latest-tiered") == end - 1
    assert offset("earliest-pending-upload") == end
    assert offset("max-timestamp") == tiered.records[-1].offset
    assert offset(middle.timestamp_ms) == middle.offset
