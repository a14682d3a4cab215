"""TLS, SASL and ACLs with librdkafka, kafka-python and the Java tools."""

from __future__ import annotations

import contextlib
import resource
import socket
import ssl
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)
from kafka import KafkaAdminClient

from support.clients.javatools import JavaTools
from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import DevCluster, headrace, resident_mib
from support.nodes.securedcluster import (
    PASSWORD,
    TOPIC,
    as_ann,
    create,
    deliver,
    java_client_config,
    settings,
)

pytestmark = pytest.mark.node

FLOOD_CONNECTIONS = 10_000
# The broker keeps half of the connections at a time; TLS costs a few kilobytes each.
FLOOD_GROWTH_MIB = 150


def authentication_error(cluster, **changes: str) -> str:
    """Return the errors reported by a client that fails to authenticate."""
    errors: list[str] = []
    conf = as_ann(cluster, **changes)
    producer = Producer({**conf, "error_cb": lambda error: errors.append(str(error))})

    def poll_errors() -> str:
        producer.poll(0.1)
        return " ".join(errors)

    return eventually(poll_errors, "an error")


def allow(cluster, operation: AclOperation, kind: ResourceType, name: str, user: str = "ann"):
    acl = AclBinding(
        kind,
        name,
        ResourcePatternType.LITERAL,
        f"User:{user}",
        "*",
        operation,
        AclPermissionType.ALLOW,
    )
    admin = AdminClient(settings(cluster))
    admin.create_acls([acl])[acl].result(WAIT_SECONDS)


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"])
def test_each_mechanism(secured, mechanism):
    admin = AdminClient(as_ann(secured, sasl_mechanism=mechanism))
    description = admin.describe_cluster().result(WAIT_SECONDS)
    assert [node.id for node in description.nodes] == [0]
    assert "Authentication failed" in authentication_error(
        secured, sasl_mechanism=mechanism, sasl_password="wrong"
    )
    assert "Authentication failed" in authentication_error(
        secured, sasl_mechanism=mechanism, sasl_username="nobody"
    )


def test_acls_are_enforced(secured):
    conf = as_ann(secured)
    assert deliver(conf).code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    allow(secured, AclOperation.WRITE, ResourceType.TOPIC, TOPIC)
    assert deliver(conf) is None
    assert deliver(conf, "other").code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    reader = Consumer({**conf, "group.id": "g", "auto.offset.reset": "earliest"})
    reader.subscribe([TOPIC])
    denied = eventually(lambda: reader.poll(1), "a consumer error")
    assert denied.error().code() == KafkaError.GROUP_AUTHORIZATION_FAILED
    reader.close()
    allow(secured, AclOperation.READ, ResourceType.GROUP, "g")
    allow(secured, AclOperation.READ, ResourceType.TOPIC, TOPIC)
    reader = Consumer({**conf, "group.id": "g", "auto.offset.reset": "earliest"})
    reader.subscribe([TOPIC])
    read = eventually(lambda: reader.poll(1), "a record")
    assert (read.error(), read.value()) == (None, b"v")
    reader.close()
    with pytest.raises(KafkaException) as caught:
        create(conf, "new")
    assert caught.value.args[0].code() == KafkaError.TOPIC_AUTHORIZATION_FAILED


def test_deleted_user_is_disconnected_immediately(secured):
    address = secured.node(0)["admin"]
    output = headrace("user", "create", "bob", "--admin", address)
    password = output.rsplit(" ", 1)[1].strip()
    conf = settings(secured, sasl_username="bob", sasl_password=password)
    allow(secured, AclOperation.WRITE, ResourceType.TOPIC, TOPIC, "bob")
    errors: list[str] = []
    producer = Producer({**conf, "error_cb": lambda error: errors.append(str(error))})
    outcome: list[KafkaError | None] = []

    def write() -> None:
        producer.produce(TOPIC, b"v", on_delivery=lambda error, _: outcome.append(error))

    write()
    assert producer.flush(WAIT_SECONDS) == 0
    assert outcome == [None]
    headrace("user", "delete", "bob", "--admin", address)
    write()
    eventually(
        lambda: producer.poll(0.1) or any("Authentication failed" in message for message in errors),
        "the connection closes and reauthentication fails",
    )
    producer.purge()
    producer.flush(WAIT_SECONDS)
    assert outcome[1] is not None


@pytest.mark.integration
def test_other_clients(secured, tmp_path):
    ca = str(Path(secured.info["client"]).with_name("ca.crt"))
    for mechanism in ("SCRAM-SHA-512", "PLAIN"):
        client = KafkaAdminClient(
            bootstrap_servers=secured.bootstrap,
            security_protocol="SASL_SSL",
            sasl_mechanism=mechanism,
            sasl_plain_username="ann",
            sasl_plain_password=PASSWORD,
            ssl_cafile=ca,
        )
        assert len(client.describe_cluster()["brokers"]) == 1
        client.close()
    superuser = settings(secured)
    name, password = superuser["sasl.username"], superuser["sasl.password"]
    with JavaTools.assemble("4.4.0").toolbox() as toolbox:

        def list_topics(mechanism: str, password: str) -> tuple[int, str]:
            options = f'username="{name}" password="{password}"'
            config = java_client_config(secured, tmp_path / "java", mechanism, options)
            args = ("--command-config", config, "--bootstrap-server", secured.bootstrap)
            return toolbox.run("org.apache.kafka.tools.TopicCommand", *args, "--list")

        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"):
            status, output = list_topics(mechanism, password)
            assert (status, TOPIC in output.split()) == (0, True), output
            status, output = list_topics(mechanism, "wrong")
            assert status != 0
            assert "Authentication failed" in output


def test_untrusted_ca_wrong_hostname_and_plaintext_fail(secured):
    host, port = secured.node(0)["kafka"].split(":")
    with pytest.raises(ssl.SSLCertVerificationError):
        ssl.create_default_context().wrap_socket(
            socket.create_connection((host, int(port))), server_hostname=host
        )
    trusting = ssl.create_default_context(cafile=Path(secured.info["client"]).with_name("ca.crt"))
    with pytest.raises(ssl.SSLCertVerificationError, match="example"):
        trusting.wrap_socket(
            socket.create_connection((host, int(port))), server_hostname="example.org"
        )
    with socket.create_connection((host, int(port)), timeout=WAIT_SECONDS) as plain:
        plain.sendall(b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff")
        assert plain.recv(100) == b"", "closed without a response"
    log = Path(secured.node(0)["dir"]) / "log"
    eventually(lambda: "security.protocol must be SSL" in log.read_text(), "the log line")


def test_unauthenticated_connections_are_closed(secured):
    """Both a Metadata request before authentication and a timeout close the connection."""
    host, port = secured.node(0)["kafka"].split(":")
    context = ssl.create_default_context(cafile=Path(secured.info["client"]).with_name("ca.crt"))
    raw = socket.create_connection((host, int(port)), timeout=60)
    with context.wrap_socket(raw, server_hostname=host) as connection:
        connection.sendall(b"\0\0\0\x0e\0\x03\0\x01\0\0\0\x01\xff\xff\xff\xff\xff\xff")
        assert connection.recv(100) == b""
    started = time.monotonic()
    raw = socket.create_connection((host, int(port)), timeout=60)
    with context.wrap_socket(raw, server_hostname=host) as connection:
        assert connection.recv(100) == b""
        assert time.monotonic() - started > 1


def test_unauthenticated_connection_flood_does_not_block_clients(secured):
    """A third send a partial ClientHello, some complete TLS, and the rest send nothing."""
    host, port = secured.node(0)["kafka"].split(":")
    pid = secured.node(0)["pid"]
    context = ssl.create_default_context(cafile=Path(secured.info["client"]).with_name("ca.crt"))
    before = resident_mib(pid)
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    with contextlib.ExitStack() as stack:
        for index in range(FLOOD_CONNECTIONS):
            # Use several source addresses to avoid running out of ephemeral ports.
            source = (f"127.0.1.{index % 4 + 1}", 0)
            connection = stack.enter_context(
                socket.create_connection((host, int(port)), 30, source_address=source)
            )
            if index % 3 == 1:
                connection.sendall(b"\x16\x03\x01\x02\x00\x01")
            elif index % 30 == 2:
                stack.enter_context(context.wrap_socket(connection, server_hostname=host))
        conf = as_ann(secured)
        assert AdminClient(conf).describe_cluster().result(WAIT_SECONDS).nodes
        assert resident_mib(pid) - before < FLOOD_GROWTH_MIB


def test_interrupted_first_start_is_completed(tmp_path):
    """Simulate a crash before the superuser's password was saved."""
    cluster = DevCluster.up(tmp_path / "cluster", 1, secured=True)
    try:
        before = settings(cluster)["sasl.password"]
        for name in ("client", "client_java"):
            Path(cluster.info[name]).unlink()
        cluster = DevCluster.resume(cluster.folder)
        assert settings(cluster)["sasl.password"] != before
        create(settings(cluster), TOPIC)
    finally:
        cluster.down()


def test_local_commands_use_the_node_configuration(secured, monkeypatch):
    """Admin commands use the Unix socket; Kafka commands use `client.properties`."""
    config = Path(secured.node(0)["dir"]) / "headrace.yaml"
    monkeypatch.delenv("HEADRACE_CLIENT_CONFIG")
    monkeypatch.setenv("HEADRACE_CONFIG", str(config))
    admin_socket = Path(secured.node(0)["dir"]) / "data" / "admin.sock"
    assert admin_socket.stat().st_mode & 0o777 == 0o600
    assert "healthy: yes" in " ".join(headrace("cluster", "health", "--watch").split())
    with pytest.raises(AssertionError, match="HEADRACE_CLIENT_CONFIG"):
        headrace("topic", "list")
    client_config = config.with_name("client.properties")
    client_config.write_text(Path(secured.info["client"]).read_text())
    try:
        assert TOPIC in headrace("topic", "list")
        assert TOPIC in headrace("topic", "list", "--brokers", secured.bootstrap)
    finally:
        client_config.unlink()
