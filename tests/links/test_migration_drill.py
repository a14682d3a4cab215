"""A migration from Apache Kafka and back, under load and failures; see drill/README.md."""

from __future__ import annotations

import itertools
import os
import random
import statistics
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

from headrace.cli.app import run

from support.clients.rawkafka import RawConnection, batch
from support.clients.readback import read_back
from support.clients.records import eventually, produce
from support.clients.steadyload import elected_leaders, make_topic
from support.inputs.seed import SEED
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.nodeprocess import admin_get

sys.path.insert(0, str(Path(__file__).parent / "drill"))

from drillbrokers import SmallKafka, random_kills, running_kafka, wait_until_in_sync
from drillchecks import check_group, check_mirror, check_producers, checksums
from drillclients import CLIENTS, TOPICS, Client, Fleet

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]

SCALE = float(os.environ.get("HEADRACE_DRILL_SCALE", "1"))
KILLED = os.environ.get("HEADRACE_DRILL_KILL", "kafka,headrace").split(",")
PARTITIONS, SWITCH_SECONDS = 3, 180
OUT_OF_ORDER_SEQUENCE_NUMBER = 45
GROUPS = {client.group: client for client in CLIENTS if client.group}
# Covers every library and every kind of client.
MOVED_BACK = (
    "rdkafka-idempotent-orders",
    "java-idempotent-payments",
    "go-plain-clicks",
    "rdkafka-consumer",
    "java-classic",
)


def link(cluster: DevCluster, *arguments: str) -> str:
    return headrace("link", *arguments, "--admin", cluster.node(0)["admin"])


def link_topics(cluster: DevCluster) -> dict[str, dict]:
    status = admin_get(cluster.node(0)["admin"], "/v1/links/old")
    return {topic["name"]: topic for topic in status["topics"]}


class Drill:
    """The phases of the migration."""

    def __init__(self, kafka: SmallKafka, cluster: DevCluster) -> None:
        self.kafka, self.cluster = kafka, cluster
        self.fleet = Fleet({"kafka": kafka.bootstrap, "headrace": cluster.bootstrap})
        self.rng = random.Random(SEED)
        self.started = time.monotonic()

    def log(self, message: str) -> None:
        print(f"{time.monotonic() - self.started:5.0f} s  {message}", flush=True)  # noqa: T201

    def kills(self):
        clusters = {"kafka": self.kafka, "headrace": self.cluster}
        return random_kills({k: v for k, v in clusters.items() if k in KILLED}, self.rng, self.log)

    def prepare_source(self) -> None:
        """Create the topics, and commit offset 0 for every group."""
        for topic in TOPICS:
            make_topic(self.kafka.bootstrap, topic, PARTITIONS)
            elected_leaders(self.kafka.bootstrap, topic)
        wait_until_in_sync(self.kafka.bootstrap)

        def committed(group: str) -> bool:
            offsets = [TopicPartition(GROUPS[group].topic, n, 0) for n in range(PARTITIONS)]
            config = {"bootstrap.servers": self.kafka.bootstrap, "group.id": group}
            with closing(Consumer(config)) as consumer, suppress(KafkaException):
                results = consumer.commit(offsets=offsets, asynchronous=False)
                return not any(partition.error for partition in results)
            return False

        for group in GROUPS:
            eventually(lambda group=group: committed(group), f"{group} has offsets")

    def check_protocols(self, cluster: str) -> None:
        """Assert that no client has fallen back to the other group protocol."""
        admin = AdminClient({"bootstrap.servers": self.fleet.addresses[cluster]})
        groups = admin.list_consumer_groups().result().valid
        protocols = {group.group_id: group.type.name.lower() for group in groups}
        assert protocols == {group: client.kind for group, client in GROUPS.items()}

    def move_each(self, moves: list[list[Client]], cluster: str, pause_seconds: float) -> None:
        for clients in self.rng.sample(moves, len(moves)):
            self.fleet.move(clients, cluster)
            self.log(f"moved {', '.join(client.name for client in clients)} to {cluster}")
            time.sleep(pause_seconds * SCALE)
        self.fleet.wait_for_progress()

    def assert_state(self, state: str) -> list[dict]:
        """Assert the state of all topics, and return the status of their partitions."""
        topics = link_topics(self.cluster)
        states = {name: (topic["state"], topic["error"]) for name, topic in topics.items()}
        assert states == dict.fromkeys(TOPICS, (state, None))
        return [partition for topic in topics.values() for partition in topic["partitions"]]

    def observe(self, state: str) -> None:
        """Report the lag and the produce latency while no broker is down."""
        start, samples = time.monotonic(), self.assert_state(state)
        while time.monotonic() < start + 6 * SCALE:
            time.sleep(0.2)
            samples += self.assert_state(state)
        end = time.monotonic()
        self.fleet.wait_for_progress()
        latencies = self.fleet.latencies_ms(start, end)
        self.log(
            f"{state}: highest lag of a partition {max(p['lag'] for p in samples)} records, "
            f"{max(p['lag_ms'] for p in samples)} ms; produce latency "
            f"median {statistics.median(latencies):.0f} ms, maximum {latencies[-1]} ms"
        )

    def switch(self, state: str, *options: str) -> None:
        """Switch as soon as there is no lag and no recent writer at the source."""
        command = ["link", "switch", "old", *options, "--admin", self.cluster.node(0)["admin"]]
        start = time.monotonic()
        eventually(lambda: run(command) == 0, "the switch is accepted", SWITCH_SECONDS, 1)
        end = time.monotonic()
        self.fleet.wait_for_progress()
        pause_ms = max(partition["pause_ms"] or 0 for partition in self.assert_state(state))
        self.log(
            f"switched to {state}: writes held for {pause_ms} ms, "
            f"longest produce latency {self.fleet.latencies_ms(start, end)[-1]} ms"
        )

    def migrate(self) -> None:
        # The JVM starts slowly once the other clients keep the cores busy.
        for library in ("java", "go", "rdkafka"):
            self.fleet.open([client for client in CLIENTS if client.library == library], "kafka")
            self.fleet.wait_for_progress()
        self.log("all clients are running on kafka")
        self.check_protocols("kafka")
        link(self.cluster, "create", "old", "--from", self.kafka.bootstrap)
        eventually(lambda: link_topics(self.cluster).keys() == set(TOPICS), "topics are mirrored")
        self.log("created the link")
        undecided = [[client] for client in CLIENTS if client.name in MOVED_BACK]
        with self.kills():
            self.move_each([[client] for client in CLIENTS], "headrace", 1)
            self.move_each(undecided, "kafka", 1)
            self.move_each(undecided, "headrace", 0)
        self.fleet.wait_for_progress()
        self.check_protocols("headrace")
        self.observe("mirroring")
        self.switch("reversed")

    def roll_back(self) -> None:
        with self.kills():
            time.sleep(5 * SCALE)
        self.fleet.wait_for_progress()
        self.observe("reversed")
        self.switch("mirroring", "--back")
        # Kafka does not know about members at Headrace, so a group returns as a whole.
        applications = itertools.groupby(CLIENTS, lambda client: client.group or client.name)
        self.move_each([list(clients) for _, clients in applications], "kafka", 0)

    def verify(self) -> None:
        """Stop the producers, let the consumers finish, and check every record."""
        self.fleet.close([client for client in CLIENTS if not client.group])
        partitions = self.assert_state("mirroring")
        records = duplicates = repeats = 0
        for name in TOPICS:
            topic = check_mirror(self.kafka.bootstrap, self.cluster.bootstrap, name)
            assert len(topic) * len(TOPICS) == len(partitions)
            sessions = [s for s in self.fleet.sessions.values() if s.client.topic == name]
            duplicates += check_producers(topic, [s for s in sessions if not s.client.group])
            records += sum(map(len, topic.values()))
            ends = {(number, max(partition)) for number, partition in topic.items()}
            for group in {session.client.group for session in sessions} - {None}:
                members = [session for session in sessions if session.client.group == group]

                def finished(ends=ends, members=members) -> bool:
                    return ends <= {(r.partition, r.offset) for s in members for r in s.reads}

                self.fleet.wait_until(finished, f"{group} reaches the end of {name}")
                self.fleet.close([client for client in CLIENTS if client.group == group])
                repeats += check_group(topic, members)
        self.log(
            f"{records} records are equal in both clusters; {duplicates} duplicates from plain "
            f"producers; {repeats} records read again after a failed commit"
        )
        for retry in dict.fromkeys(self.fleet.retries):
            self.log(f"recovered from: {retry}")


def test_clients_move_one_by_one_and_return_while_brokers_are_killed(tmp_path, start_cluster):
    with running_kafka(tmp_path / "kafka", 3) as kafka:
        drill = Drill(kafka, start_cluster(3))
        with drill.fleet.hosted(tmp_path / "clients", kafka.libs):
            drill.prepare_source()
            drill.migrate()
            drill.roll_back()
            drill.verify()
        assert not drill.cluster.unexpected_log_lines()


def test_truncation_at_the_source_stops_the_link_and_keeps_the_mirror(tmp_path, start_cluster):
    """One log stays shorter than its mirror; the other grows past it with different records."""
    names, count = ("shorter", "regrown"), 100
    with running_kafka(tmp_path / "kafka", 1) as kafka:
        cluster = start_cluster(1)
        for name in names:
            make_topic(kafka.bootstrap, name, 1, replicas=1)
            elected_leaders(kafka.bootstrap, name)
            originals = (b"original %d" % n for n in range(count))
            produce(kafka.bootstrap, name, originals, batch_num_messages=1)
        link(cluster, "create", "old", "--from", kafka.bootstrap)

        def mirrors() -> dict:
            return {name: checksums(read_back(cluster.bootstrap, name)) for name in names}

        expected = {name: checksums(read_back(kafka.bootstrap, name)) for name in names}
        eventually(lambda: mirrors() == expected, "the records are mirrored")
        # The pause keeps the link from seeing `regrown` while it is short.
        link(cluster, "pause", "old")
        kafka.kill(0)
        for name in names:
            (segment,) = kafka.directory.glob(f"node0/data/{name}-0/*.log")
            os.truncate(segment, segment.stat().st_size // 2)
        kafka.restart_stopped()
        replacements = (b"replaced %d" % n for n in range(count))
        delivered = produce(kafka.bootstrap, "regrown", replacements, batch_num_messages=1)
        assert delivered[0].offset() < count < delivered[-1].offset()
        link(cluster, "resume", "old")

        def errors() -> list[str]:
            return [topic["error"] for topic in link_topics(cluster).values() if topic["error"]]

        eventually(lambda: len(errors()) == len(names), "both topics report an error")
        assert all("truncated" in error for error in errors()), errors()
        assert mirrors() == expected


def test_retries_are_recognized_after_the_source_has_forgotten_them(tmp_path, start_cluster):
    """A restarted Kafka broker remembers only the last batch of each producer."""
    with running_kafka(tmp_path / "kafka", 1) as kafka:
        cluster = start_cluster(1)
        make_topic(kafka.bootstrap, "old", 1, replicas=1)
        elected_leaders(kafka.bootstrap, "old")
        link(cluster, "create", "old", "--from", kafka.bootstrap)
        produce(cluster.bootstrap, "old", [b"first"])
        with RawConnection(cluster.bootstrap, timeout=60) as raw:
            producer_id, _ = raw.init_producer_id()

            def send(connection: RawConnection, sequence: int) -> tuple[int, int]:
                records = batch(
                    [b"v"], producer_id=producer_id, producer_epoch=0, sequence=sequence
                )
                produced = connection.produce("old", records)
                return produced.error, produced.base_offset

            acknowledged = [(0, offset) for offset in range(1, 6)]
            assert [send(raw, sequence) for sequence in range(5)] == acknowledged
            kafka.kill(0)
            kafka.restart_stopped()
            produce(cluster.bootstrap, "old", [b"last"])
            with RawConnection(kafka.bootstrap) as direct:
                assert send(direct, 0) == (OUT_OF_ORDER_SEQUENCE_NUMBER, -1)
            assert [send(raw, sequence) for sequence in range(5)] == acknowledged
            assert send(raw, 6) == (OUT_OF_ORDER_SEQUENCE_NUMBER, -1)
            assert send(raw, 5) == (0, 7)
        assert len(check_mirror(kafka.bootstrap, cluster.bootstrap, "old")[0]) == 8


def test_offsets_beyond_32_bits_are_kept(tmp_path, start_cluster):
    start, count = 5 * 2**32 + 7, 10
    with running_kafka(tmp_path / "kafka", 1) as kafka:
        make_topic(kafka.bootstrap, "old", 1, replicas=1)
        elected_leaders(kafka.bootstrap, "old")
        produce(kafka.bootstrap, "old", [b"discarded"])
        kafka.kill(0)
        # A segment's name is its base offset.
        (directory,) = kafka.directory.glob("node0/data/old-0")
        for file in directory.glob("0*"):
            file.unlink()
        (directory / f"{start:020}.log").touch()
        kafka.restart_stopped()
        produce(kafka.bootstrap, "old", [b"mirrored"] * count)
        cluster = start_cluster(3)
        link(cluster, "create", "old", "--from", kafka.bootstrap)
        (forwarded,) = produce(cluster.bootstrap, "old", [b"forwarded"])
        assert forwarded.offset() == start + count
        link(cluster, "switch", "old", "--force")
        for node in range(3):
            cluster.kill(node)
        cluster.restart_stopped()
        produce(cluster.bootstrap, "old", [b"switched"])
        records = read_back(cluster.bootstrap, "old")
        assert list(records[0]) == list(range(start, start + count + 2))
        eventually(
            lambda: checksums(read_back(kafka.bootstrap, "old")) == checksums(records),
            "Kafka has the same records",
        )
