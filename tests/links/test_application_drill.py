"""Kafka Streams, Connect, schemas and plain clients move as docs/deploy/migrate.md describes.

Confluent's schema registry is not on Maven Central, so the test writes its records to `_schemas`.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections import Counter
from concurrent import futures
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest
from confluent_kafka import KafkaException, Producer, admin

import peer
from headrace._engine import make_certificate
from headrace.cli.dev.ports import choose_base_port

from support.clients.javatools import JVM, POM, JavaTools
from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.freeport import free_port
from support.nodes.linking import Side, wait
from support.nodes.logins import create_user, http
from support.nodes.securedcluster import PASSWORD
from support.nodes.securedlinks import (
    LINK_ACLS,
    SETTLE_SECONDS,
    Site,
    listed_offsets,
    read_as_group,
    running_site,
    scram_login,
    write_properties,
)

sys.path.insert(0, str(Path(__file__).parent / "drill"))

from drillbrokers import SmallKafka, wait_until_in_sync
from drillclients import HERE, JAVA_LOGGING

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

PARTITIONS, BATCH = 3, 30
PROTOCOLS = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"
APPLICATION_ACLS = (
    *(f"{name} topic:*" for name in ("read", "write", "create", "delete", "describe_configs")),
    "read group:*",
    "write transactional_id:*",
)
TRANSACTIONAL_TOPICS = {"counts", "counter-words-repartition", "counter-counts-changelog"}
CONNECT_TOPICS = {"lines", "connect-config", "connect-offset", "connect-status"}
TOPICS = {"orders", "_schemas", *TRANSACTIONAL_TOPICS, *CONNECT_TOPICS}
SCHEMAS = {7: ("orders-value", '"string"'), 12: ("counts-value", '"long"')}
# A worker that is admitted sends two JoinGroup requests.
REFUSED_JOINS = 5
JOINING, JOINED = "(Re-)joining group", "Successfully joined group"


class SecuredKafka(SmallKafka):
    """Clients use TLS and SCRAM. Brokers and the test's setup use a plaintext listener."""

    def format(self) -> None:
        super().format()
        certificate, key, ca = make_certificate(["127.0.0.1"])
        (self.directory / "identity.pem").write_text(key + certificate)
        (self.directory / "ca.pem").write_text(ca)

    def properties(self, position: int) -> str:
        port = self.ports[position]
        listeners = f"SASL_SSL://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{port + 2}"
        overrides = (
            f"listeners={listeners},CONTROLLER://127.0.0.1:{port + 1}",
            f"advertised.listeners={listeners}",
            f"listener.security.protocol.map={PROTOCOLS}",
            "sasl.enabled.mechanisms=SCRAM-SHA-512",
            f"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={SCRAM_MODULE} required;",
            "ssl.keystore.type=PEM",
            f"ssl.keystore.location={self.directory}/identity.pem",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            "transaction.state.log.num.partitions=2",
        )
        return super().properties(position) + "\n".join(overrides)

    @property
    def internal(self) -> str:
        return f"127.0.0.1:{self.ports[0] + 2}"

    def create_user(self, user: str, *acls: str) -> Side:
        """Create a user with ACLs written like `read topic:orders`."""
        client = Side(self.internal).admin
        wait(client.create_acls([acl_binding(user, acl) for acl in acls]))
        scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_512, 4096)
        credential = admin.UserScramCredentialUpsertion(user, scram, PASSWORD.encode())
        wait(client.alter_user_scram_credentials([credential]))
        security = scram_login(user, self.directory / "ca.pem")

        def is_known() -> bool:
            with suppress(KafkaException):
                brokers = [Side(address, security) for address in self.bootstrap.split(",")]
                return all(broker.admin.list_topics(timeout=5) for broker in brokers)
            return False

        eventually(is_known, f"every broker authenticates {user}")
        return Side(self.bootstrap, security)


def acl_binding(user: str, acl: str) -> admin.AclBinding:
    operation, kind, name = acl.replace(":", " ").split()
    kind = "broker" if kind == "cluster" else kind
    return admin.AclBinding(kind, name, "literal", f"User:{user}", "*", operation, "allow")


def java_login(side: Side) -> dict[str, str]:
    user = side.security["sasl.username"]
    return {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": f'{SCRAM_MODULE} required username="{user}" password="{PASSWORD}";',
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": side.security["ssl.ca.location"],
    }


@dataclass
class Jvm:
    process: subprocess.Popen
    log: Path

    def wait_until(self, condition, description: str) -> None:
        def check() -> bool:
            assert self.process.poll() is None, self.log.read_text()[-4000:]
            return condition()

        eventually(check, f"{description} (see {self.log})", SETTLE_SECONDS, 1)

    def logged(self, text: str) -> int:
        return self.log.read_text().count(text)


class Applications:
    """Starts Streams instances and Connect workers, which `stack` kills on exit."""

    def __init__(self, directory: Path, libs: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        streams = JavaTools.assemble(peer.VERSION, POM.with_name("streams.xml"), "kafka-streams")
        services = directory / "META-INF/services"
        services.mkdir(parents=True)
        (services / "org.apache.kafka.connect.source.SourceConnector").write_text("LineSource\n")
        (directory / "log4j2.properties").write_text(JAVA_LOGGING)
        self.classpath = ("-cp", f"{directory}:{libs}/*:{streams.libs}/*")
        javac = ["javac", *(f"-J{flag}" for flag in JVM), "-proc:none", "-d", directory]
        sources = (HERE / "LineSource.java", POM.with_name("WordCount.java"))
        subprocess.run([*javac, *self.classpath, *sources], check=True)

    def _start(self, name: str, *arguments) -> Jvm:
        log = self.directory / f"{name}.log"
        command = ["java", *JVM, *self.classpath, *arguments]
        with log.open("w") as output:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return Jvm(process, log)

    def streams(self, name: str, side: Side) -> Jvm:
        """Start an instance without local state, so that it restores the changelog."""
        state = self.directory / f"streams-{name}"
        config = java_login(side) | {"transaction.timeout.ms": 60_000}
        file = write_properties(state.with_suffix(".properties"), config)
        arguments = (side.bootstrap, "counter", "orders", "counts", state)
        return self._start(state.name, f"-Dclient.config={file}", "WordCount", *arguments)

    def worker(self, name: str, side: Side, port: int) -> Jvm:
        config = {
            "bootstrap.servers": side.bootstrap,
            "group.id": "connect",
            "listeners": f"http://127.0.0.1:{port}",
            "plugin.discovery": "service_load",
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            **{f"{n}.storage.topic": f"connect-{n}" for n in ("config", "offset", "status")},
            "offset.storage.partitions": 2,
            "status.storage.partitions": 2,
            "offset.flush.interval.ms": 1000,
            # On a busy machine, Connect's defaults could cause duplicates in any cluster.
            "offset.flush.timeout.ms": 60_000,
            "task.shutdown.graceful.timeout.ms": 60_000,
            "session.timeout.ms": 30_000,
            "producer.enable.idempotence": "true",
            **java_login(side),
            **{f"producer.{key}": value for key, value in java_login(side).items()},
        }
        file = write_properties(self.directory / f"connect-{name}.properties", config)
        main = "org.apache.kafka.connect.cli.ConnectDistributed"
        return self._start(file.stem, f"-Dworker={name}", main, file)


class Drill:
    """The steps of the migration, and the records that each application must have produced."""

    def __init__(self, kafka: SecuredKafka, site: Site, applications: Applications) -> None:
        self.kafka, self.site, self.applications = kafka, site, applications
        self.old, self.new = kafka.create_user("app", *APPLICATION_ACLS), site.login("app")
        self.file = applications.directory / "lines.txt"
        self.producer = Producer(self.old.config | {"enable.idempotence": True})
        self.orders: list[bytes] = []
        self.consumed: list[bytes] = []
        self.lines: list[tuple[bytes, bytes]] = []

    def send_orders(self) -> None:
        errors = []
        for number in range(len(self.orders), len(self.orders) + BATCH):
            self.orders.append(b"order-%d item-%d total" % (number, number % 7))
            self.producer.produce(
                "orders",
                self.orders[-1],
                partition=number % PARTITIONS,
                on_delivery=lambda error, _: errors.append(error),
            )
        self.producer.flush(SETTLE_SECONDS)
        assert errors == [None] * BATCH

    def consume_orders(self, side: Side) -> None:
        count = len(self.orders) - len(self.consumed)
        self.consumed += read_as_group(side, "billing", "orders", count)
        assert sorted(self.consumed) == sorted(self.orders)

    def append_lines(self, worker: bytes) -> None:
        """Extend the connector's input with lines that `worker` must copy."""
        self.lines += [(b"line-%d" % (len(self.lines) + n), worker) for n in range(BATCH)]
        draft = self.file.with_suffix(".new")
        draft.write_bytes(b"\n".join(line for line, _ in self.lines))
        draft.replace(self.file)

    def copied_lines(self, side: Side) -> list[tuple[bytes, bytes]]:
        return [record[:2] for record in side.records("lines").values()]

    def wait_for_lines(self, side: Side) -> None:
        self.worker.wait_until(
            lambda: len(self.copied_lines(side)) >= len(self.lines), "Connect copies every line"
        )
        assert self.copied_lines(side) == self.lines

    def stop_worker(self) -> None:
        self.worker.process.terminate()
        self.worker.process.wait(SETTLE_SECONDS)

    def missing_counts(self, side: Side) -> Counter[bytes]:
        """Return the words that Streams has not counted yet. Assert that no count is too high."""
        records = side.records("counts", "read_committed").values()
        counts = Counter({word: int(count) for count, word, *_ in records})
        expected = Counter(b" ".join(self.orders).split())
        assert not counts - expected
        return expected - counts

    def wait_for_counts(self, side: Side) -> None:
        self.streams.wait_until(lambda: not self.missing_counts(side), "Streams counts every word")

    def stop_streams(self) -> None:
        self.streams.process.stdin.close()
        assert self.streams.process.wait(SETTLE_SECONDS) == 0

    def write_schemas(self) -> None:
        self.producer.produce("_schemas", None, json.dumps({"keytype": "NOOP", "magic": 0}))
        for schema_id, (subject, schema) in SCHEMAS.items():
            version = {"subject": subject, "version": 1}
            key = {"keytype": "SCHEMA", **version, "magic": 1}
            value = {**version, "id": schema_id, "schema": schema, "deleted": False}
            self.producer.produce("_schemas", json.dumps(value), json.dumps(key))
        assert self.producer.flush(WAIT_SECONDS) == 0

    def check_schemas(self) -> None:
        with http(self.site, "registry") as registry:
            last = f"/schemas/ids/{max(SCHEMAS)}"
            eventually(lambda: registry.get(last).is_success, "the registry serves the schemas")
            for schema_id, (subject, schema) in SCHEMAS.items():
                latest = registry.get(f"/subjects/{subject}/versions/latest").json()
                assert (latest["id"], latest["schema"]) == (schema_id, schema)

    def register_schema(self) -> httpx.Response:
        with http(self.site, "registry") as registry:
            return registry.post("/subjects/lines-value/versions", json={"schema": '"bytes"'})

    def start_on_kafka(self) -> None:
        for topic, partitions in {"orders": PARTITIONS, "counts": PARTITIONS, "lines": 1}.items():
            self.old.create(topic, partitions)
        self.old.create("_schemas", cleanup_policy="compact")
        wait_until_in_sync(self.kafka.internal)
        self.write_schemas()
        self.send_orders()
        self.consume_orders(self.old)
        self.append_lines(b"kafka")
        port = free_port()
        self.streams = self.applications.streams("kafka", self.old)
        self.worker = self.applications.worker("kafka", self.old, port)

        def create_connector() -> bool:
            config = {"connector.class": "LineSource", "file": str(self.file), "topic": "lines"}
            url = f"http://127.0.0.1:{port}/connectors/lines/config"
            with suppress(httpx.TransportError):
                return httpx.put(url, json=config, timeout=WAIT_SECONDS).is_success
            return False

        self.worker.wait_until(create_connector, "the connector is created")
        self.wait_for_lines(self.old)
        self.wait_for_counts(self.old)

    def create_link(self) -> None:
        login = self.kafka.create_user("link", *LINK_ACLS).security
        file = write_properties(self.kafka.directory / "source.properties", login)
        source = ("--from", self.kafka.bootstrap, "--client-config", file)
        self.site.run("migrate", "check", *source, "--timeout", WAIT_SECONDS)
        assert self.site.link("plan", *source, "--timeout", WAIT_SECONDS)["result"] == "ready"
        # The user's ACLs must arrive through the link.
        create_user(self.site, "app")
        self.site.link("create", "old", *source)

        def has_caught_up() -> bool:
            status = self.site.link("status", "old")
            lags = {topic["name"]: topic["lag"] for topic in status["topics"]}
            return status["health"] == "healthy" and lags == dict.fromkeys(TOPICS, 0)

        eventually(has_caught_up, "the link has caught up", SETTLE_SECONDS, 1)
        eventually(lambda: "orders" in self.new.partitions(), "the ACLs are copied")
        self.check_schemas()
        assert self.register_schema().is_error

    def move_plain_clients(self) -> None:
        self.producer = Producer(self.new.config | {"enable.idempotence": True})
        for side in (self.old, self.new):
            self.send_orders()
            self.consume_orders(side)
        self.wait_for_counts(self.new)

    def move_connect(self) -> None:
        """Start the new worker before the old one stops, as a rolling deployment does."""
        successor = self.applications.worker("headrace", self.new, free_port())
        successor.wait_until(
            lambda: successor.logged(JOINED) or successor.logged(JOINING) >= REFUSED_JOINS,
            "the new worker tries to join its group",
        )
        self.append_lines(b"kafka")
        assert not successor.logged(JOINED), "the group has workers in both clusters"
        self.wait_for_lines(self.new)
        self.stop_worker()
        self.worker = successor
        self.append_lines(b"headrace")
        self.wait_for_lines(self.new)

    def switch(self) -> None:
        """Switch while the producer and Connect write, and Streams has unprocessed input."""
        self.send_orders()
        self.stop_streams()
        with futures.ThreadPoolExecutor(1) as pool:
            switch = pool.submit(self.site.switch, "old")
            while futures.wait([switch], 0.3).not_done:
                self.send_orders()
                self.append_lines(b"headrace")
        assert set(switch.result()["topics"]) == TOPICS
        assert self.site.states("old") == dict.fromkeys(TOPICS, "reversed")
        self.streams = self.applications.streams("headrace", self.new)
        assert self.register_schema().raise_for_status().json()["id"] > max(SCHEMAS)
        self.exercise_applications()
        for topic in ("orders", "lines", "_schemas"):
            eventually(
                lambda topic=topic: self.old.records(topic) == self.new.records(topic),
                f"{topic} is copied back to Kafka",
            )
        topics = self.site.link("status", "old")["topics"]
        assert {topic["name"] for topic in topics if topic["error"]} <= TRANSACTIONAL_TOPICS

    def exercise_applications(self) -> None:
        self.send_orders()
        self.append_lines(b"headrace")
        self.consume_orders(self.new)
        self.wait_for_lines(self.new)
        self.wait_for_counts(self.new)

    def finish(self) -> None:
        self.site.link("end-reverse", "old", "--yes")
        assert self.site.states("old") == dict.fromkeys(TOPICS, "switched")
        self.site.link("delete", "old", "--yes")
        kill_brokers(self.kafka)
        self.exercise_applications()
        self.stop_streams()
        self.stop_worker()

    def verify(self) -> None:
        orders = [record[0] for record in self.new.records("orders").values()]
        assert sorted(orders) == sorted(self.orders)
        assert self.copied_lines(self.new) == self.lines
        assert not self.missing_counts(self.new)
        ends = dict.fromkeys(range(PARTITIONS), len(orders) // PARTITIONS)
        assert listed_offsets(self.new, "billing") == ends
        self.check_schemas()
        # The first transaction on a topic stops its reverse copy.
        assert not [line for line in self.site.unexpected_log_lines() if "link stopped" not in line]


def kill_brokers(kafka: SmallKafka) -> None:
    for position in range(len(kafka.processes)):
        kafka.kill(position)


def test_applications_move_with_exact_results(tmp_path):
    libs = peer.assemble(peer.cache_dir())
    kafka = SecuredKafka(tmp_path / "kafka", libs, 3, choose_base_port(tmp_path, 3), "256m")
    with running_site(tmp_path / "headrace") as site, ExitStack() as stack:
        applications = Applications(tmp_path / "applications", libs, stack)
        stack.callback(kill_brokers, kafka)
        kafka.start()
        drill = Drill(kafka, site, applications)
        drill.start_on_kafka()
        drill.create_link()
        drill.move_plain_clients()
        drill.move_connect()
        drill.switch()
        drill.finish()
        drill.verify()
