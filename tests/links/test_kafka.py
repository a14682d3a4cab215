"""Links from Apache Kafka: the current release, and the oldest one that is supported."""

from __future__ import annotations

import base64
import contextlib
import json
import subprocess
import threading
import time
from dataclasses import dataclass, field
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import httpx
import pytest
from confluent_kafka import Producer, ShareConsumer, admin

import peer
from headrace._engine import make_certificate

from support.clients.javatools import JVM, locked_cache_entry
from support.clients.members import member
from support.clients.records import WAIT_SECONDS, consume, eventually
from support.nodes.freeport import free_port
from support.nodes.linking import Link, Side, check_rejected_batch_keeps_its_offset, wait

OLDEST = "2.8.2"
MODULES = "org.apache.kafka.common.security"
PROTOCOLS = {"CLIENTS": "PLAINTEXT", "LOGIN": "SASL_PLAINTEXT", "MUTUAL": "SSL"}
LOG4J_1 = """log4j.rootLogger=INFO,f
log4j.appender.f=org.apache.log4j.ConsoleAppender
log4j.appender.f.layout=org.apache.log4j.SimpleLayout
"""
pytestmark = pytest.mark.integration


def broker_properties(addresses: dict[str, str], directory) -> dict[str, str]:
    certificate, key, ca = make_certificate(["127.0.0.1"])
    (directory / "identity.pem").write_text(key + certificate)
    (directory / "ca.pem").write_text(ca)
    listeners = ",".join(f"{name}://{address}" for name, address in addresses.items())
    login = "listener.name.login"
    return {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": ",".join(map(":".join, PROTOCOLS.items())),
        "inter.broker.listener.name": "CLIENTS",
        f"{login}.sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
        f"{login}.plain.sasl.jaas.config": f"{MODULES}.plain.PlainLoginModule required "
        'user_mover="s3cret";',
        f"{login}.oauthbearer.sasl.jaas.config": f"{MODULES}.oauthbearer.OAuthBearerLoginModule "
        'required unsecuredLoginStringClaim_sub="broker";',
        "super.users": "User:ANONYMOUS;User:mover",
        "auto.create.topics.enable": "false",
        "log.cleaner.backoff.ms": "200",
        "log.retention.hours": "720",
        "log.cleaner.dedupe.buffer.size": "8388608",
        "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.num.partitions": "1",
        "offsets.topic.replication.factor": "1",
        "share.coordinator.state.topic.num.partitions": "1",
        "share.coordinator.state.topic.replication.factor": "1",
        "share.coordinator.state.topic.min.isr": "1",
        "transaction.state.log.num.partitions": "1",
        "transaction.state.log.replication.factor": "1",
        "transaction.state.log.min.isr": "1",
    }


def to_text(properties: dict[str, str]) -> str:
    return "".join(f"{key}={value}\n" for key, value in properties.items())


@dataclass
class Broker(peer.KafkaPeer):
    overrides: dict[str, str] = field(default_factory=dict)

    def properties(self, position: int) -> str:
        return super().properties(position) + to_text(self.overrides)

    def _java(self, *args: str) -> list[str]:
        return ["java", *JVM, "-cp", f"{self.libs}/*", *args]


@pytest.fixture(scope="module")
def current(tmp_path_factory):
    directory = tmp_path_factory.mktemp("kafka")
    ports = {name: free_port() for name in PROTOCOLS}
    addresses = {name: f"127.0.0.1:{port}" for name, port in ports.items()}
    properties, controller = broker_properties(addresses, directory), f"127.0.0.1:{free_port()}"
    properties["listeners"] += f",CONTROLLER://{controller}"
    properties["listener.security.protocol.map"] += ",CONTROLLER:PLAINTEXT"
    properties |= {
        "controller.quorum.voters": f"1@{controller}",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(directory / "identity.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(directory / "ca.pem"),
        "ssl.principal.mapping.rules": "RULE:^.*$/mover/",
    }
    libs = peer.assemble(peer.cache_dir())
    broker = Broker(directory / "broker", libs, 1, ports["CLIENTS"], "256m", overrides=properties)
    try:
        broker.start()
        yield SimpleNamespace(directory=directory, **addresses)
    finally:
        broker.stop()


@pytest.fixture(scope="module")
def oldest(tmp_path_factory):
    """Run a broker with ZooKeeper, because that release has no ACLs in KRaft mode."""
    directory, libs = tmp_path_factory.mktemp("zookeeper"), peer.cache_dir() / f"kafka-{OLDEST}"
    with locked_cache_entry(libs):
        logging = [("org.slf4j", "slf4j-log4j12", "1.7.30"), ("log4j", "log4j", "1.2.17")]
        peer.download(libs, [("org.apache.kafka", "kafka_2.13", OLDEST), *logging])
    address, zookeeper = f"127.0.0.1:{free_port()}", free_port()
    files = {
        "log4j": LOG4J_1,
        "zookeeper": f"dataDir={directory}/zk\nclientPortAddress=127.0.0.1\n"
        f"clientPort={zookeeper}\nadmin.enableServer=false\n",
        "server": to_text(broker_properties({"CLIENTS": address}, directory))
        + f"zookeeper.connect=127.0.0.1:{zookeeper}\nzookeeper.connection.timeout.ms=60000\n"
        f"log.dirs={directory}/data\n"
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\n",
    }
    for name, text in files.items():
        (directory / f"{name}.properties").write_text(text)
    java = ["java", *JVM, "-Dlog4j.configuration=file:log4j.properties", "-cp", f"{libs}/*"]
    with contextlib.ExitStack() as stack:
        log = stack.enter_context((directory / "log").open("ab"))
        for command in (
            ["org.apache.zookeeper.server.ZooKeeperServerMain", "zookeeper.properties"],
            ["kafka.Kafka", "server.properties"],
        ):
            process = subprocess.Popen([*java, *command], cwd=directory, stdout=log, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)
        eventually(lambda: "] started" in (directory / "log").read_text(), "Kafka starts", 120)
        yield SimpleNamespace(CLIENTS=address)


@pytest.fixture
def connect(link_name, target_cluster):
    with contextlib.ExitStack() as stack:
        yield lambda kafka: stack.enter_context(
            Link(link_name, Side(kafka.CLIENTS), target_cluster).removed_afterward()
        )


@pytest.mark.parametrize("release", ["current", pytest.param("oldest", marks=pytest.mark.long)])
def test_migration_and_way_back(release, request, connect):
    link = connect(request.getfixturevalue(release))
    topic = link.topic(partitions=2, unclean_leader_election_enable="true")
    payments = link.topic("payments")
    link.source.send(topic, 5, compression_type="lz4")
    link.source.transaction(payments, "aborted").abort_transaction(WAIT_SECONDS)
    link.source.transaction(payments, "committed").commit_transaction(WAIT_SECONDS)
    link.source.commit(link.name, topic, 2)
    acl = admin.AclBinding("TOPIC", topic, "LITERAL", "User:ann", "*", "READ", "ALLOW")
    wait(link.source.admin.create_acls([acl]))
    created = admin.AclBindingFilter("TOPIC", topic, "LITERAL", None, None, "ANY", "ANY")
    eventually(lambda: link.source.admin.describe_acls(created).result(WAIT_SECONDS), "the ACL")

    plan = link.plan()
    assert (plan["result"], plan["acls"]) == ("ready", 1)
    assert [planned["way_back"] for planned in plan["topics"]] == ["yes", "no"]
    link.create()
    assert link.problems() == {"config_not_copied": [topic], "acls_not_enforced": []}
    assert link.target.settings(topic)["retention.ms"] == str(720 * 3_600_000)
    assert plan["topics"][0]["configs"].items() <= link.target.settings(topic).items()
    assert topic in httpx.get(f"http://{link.admin}/v1/security/acls", timeout=60).text
    link.wait_for_end(payments, 4)
    assert len(link.target.records(payments, "read_committed")) == 1
    assert link.target.send(topic, 2, enable_idempotence=True) == [5, 6]
    with contextlib.closing(member(link.target.bootstrap, link.name, topic)) as consumer:
        (message,) = consume(consumer, 1)
        consumer.commit(message, asynchronous=False)
    assert (message.offset(), link.source.committed(link.name, topic)) == (2, 3)

    link.run("switch", "--force")
    assert link.target.send(topic, 2, enable_idempotence=True) == [7, 8]
    link.run("switch", "--back")
    assert link.source.send(topic, 1) == [9]
    assert len(link.wait_until_equal(topic)) == 10


@pytest.mark.parametrize("release", ["current", pytest.param("oldest", marks=pytest.mark.long)])
def test_batch_that_kafka_rejects_keeps_its_offset(release, request, connect):
    check_rejected_batch_keeps_its_offset(connect(request.getfixturevalue(release)))


def test_marker_that_expires_during_a_pause_stops_the_topic(current, connect):
    link = connect(current)
    compaction = {"segment_ms": "100", "min_cleanable_dirty_ratio": "0"}
    topic = link.topic(cleanup_policy="compact", delete_retention_ms="100", **compaction)
    link.create()
    producer = Producer(link.source.config | {"transactional.id": topic})
    producer.init_transactions(WAIT_SECONDS)

    def write(value):
        producer.begin_transaction()
        producer.produce(topic, value, value)
        assert producer.flush(WAIT_SECONDS) == 0

    def has_lost(offset):
        write("committed")
        producer.commit_transaction(WAIT_SECONDS)
        return min(link.source.records(topic)) > (0, offset)

    write("aborted")
    link.wait_for_end(topic, 1)
    link.run("pause")
    producer.abort_transaction(WAIT_SECONDS)
    # The cleaner needs one pass for the record, one to mark the marker and one to remove it.
    for _ in range(4):
        eventually(partial(has_lost, link.source.bounds(topic)[1]), "the cleaner has run")
    link.run("resume")
    assert "marker" in eventually(lambda: link.json("status")["topics"][0]["error"], "it stops")
    assert link.target.bounds(topic)[1] <= 1
    link.resync(topic)
    link.run("switch", "--force")
    assert {value for value, *_ in link.target.records(topic).values()} == {b"committed"}


def test_share_group_moves_at_its_start_offset(current, connect):
    link = connect(current)
    topic = link.topic()
    operation = admin.AlterConfigOpType.SET
    entry = admin.ConfigEntry(
        "share.auto.offset.reset", "earliest", incremental_operation=operation
    )
    group = admin.ConfigResource("GROUP", link.name, incremental_configs=[entry])
    wait(link.source.admin.incremental_alter_configs([group]))
    link.create()

    def join(side):
        consumer = ShareConsumer(side.config | {"group.id": link.name})
        consumer.subscribe([topic])
        return contextlib.closing(consumer)

    def receive(consumer):
        offsets = eventually(lambda: [m.offset() for m in consumer.poll(0.2)], "a record arrives")
        consumer.commit_sync()
        return offsets

    link.target.send(topic, 1)
    with contextlib.ExitStack() as stack:
        with join(link.source) as old:
            assert receive(old) == [0]
            new = stack.enter_context(join(link.target))
            assert not list(new.poll(2))
            link.target.send(topic, 1)
            assert receive(old) == [1]
        link.target.send(topic, 1)
        # The start offset that Kafka reports can trail its last acknowledgment.
        received = receive(new)
        assert received + (receive(new) if received == [1] else []) in ([1, 2], [2])
    link.target.send(topic, 1)
    link.sync()
    with join(link.source) as returned:
        assert receive(returned) == [3]


class TokenEndpoint(BaseHTTPRequestHandler):
    """Stands in for an identity provider. Kafka's default validator accepts unsigned tokens."""

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        is_known = self.headers["authorization"] == f"Basic {base64.b64encode(b'a:b').decode()}"
        parts = ({"alg": "none"}, {"sub": "mover", "exp": int(time.time()) + 3600})
        encoded = (base64.urlsafe_b64encode(json.dumps(part).encode()) for part in parts)
        token = "".join(f"{part.decode().rstrip('=')}." for part in encoded)
        self.send_response(200 if is_known else 401)
        self.end_headers()
        self.wfile.write(json.dumps({"access_token": token}).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def token_url():
    with HTTPServer(("127.0.0.1", 0), TokenEndpoint) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.mark.long
@pytest.mark.parametrize("method", ["plain", "oauth", "mtls"])
def test_login(method, current, connect, token_url, tmp_path):
    link = connect(current)
    topic = link.topic()
    sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism="
    plain = f"{sasl}PLAIN\nsasl.username=mover\nsasl.password="
    oauth = f"{sasl}OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={token_url}\n"
    oauth += "sasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret="
    tls = f"security.protocol=SSL\nssl.ca.location={current.directory}/ca.pem\n"
    identity = f"ssl.keystore.type=PEM\nssl.keystore.location={current.directory}/identity.pem"
    address, wrong, right, cause = {
        "plain": (current.LOGIN, f"{plain}wr0ng", f"{plain}s3cret", "authentication"),
        "oauth": (current.LOGIN, f"{oauth}wr0ng", f"{oauth}b", "HTTP 401"),
        "mtls": (current.MUTUAL, tls, tls + identity, current.MUTUAL),
    }[method]
    file = tmp_path / "client.properties"
    options = ("--from", address, "--client-config", file, "--topic", topic, "--no-acls")
    file.write_text(wrong)
    output = link.run("create", *options, status=3)
    assert (cause in output, "wr0ng" in output) == (True, False), output
    file.write_text(right)
    link.run("create", *options)
    assert link.target.send(topic, 2) == [0, 1]
    assert link.source.bounds(topic) == (0, 2)
