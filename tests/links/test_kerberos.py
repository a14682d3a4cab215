"""`migrate check` and links with an Apache Kafka whose only client listener requires Kerberos."""

from __future__ import annotations

import base64
import json
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest

import peer

from support.clients.javatools import JVM
from support.clients.records import eventually
from support.nodes import migratecheck
from support.nodes.devcluster import DevCluster
from support.nodes.freeport import free_port
from support.nodes.linking import Link, Side
from support.services.kdc import LOGIN_MODULE, REALM, jaas, kcat, running_kdc

pytestmark = pytest.mark.integration

RULES = ["RULE:[1:$1](nobody)s/.*/guest/", "DEFAULT"]


class Broker(peer.KafkaPeer):
    def _java(self, *args: str) -> list[str]:
        return ["java", *JVM, "-cp", f"{self.libs}/*", *args]


@pytest.fixture(scope="module")
def kdc(tmp_path_factory):
    with running_kdc(tmp_path_factory.mktemp("kdc")) as running:
        yield running


@pytest.fixture(scope="module")
def kafka(kdc, tmp_path_factory):
    port, controller = free_port(), f"127.0.0.1:{free_port()}"
    login = jaas("streams/localhost", kdc.add("streams/localhost"))
    properties = (
        f"listeners=SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://{controller}",
        f"advertised.listeners=SASL_PLAINTEXT://localhost:{port}",
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        f"controller.quorum.voters=1@{controller}",
        "inter.broker.listener.name=SASL_PLAINTEXT",
        "sasl.kerberos.service.name=streams",
        f"sasl.kerberos.principal.to.local.rules={','.join(RULES)}",
        f"listener.name.sasl_plaintext.gssapi.sasl.jaas.config={login}",
        # Otherwise a session outlives its ticket, and a link would never need another.
        "connections.max.reauth.ms=10000",
        "offsets.topic.num.partitions=1",
        "log.cleaner.dedupe.buffer.size=8388608",
    )
    directory, libs = tmp_path_factory.mktemp("kafka") / "broker", peer.assemble(peer.cache_dir())
    broker = Broker(directory, libs, 1, port, "256m", extra_properties=properties)
    client = (kdc.log_in("app"), f"localhost:{port}", "-X", "sasl.kerberos.service.name=streams")
    try:
        broker.start()
        yield SimpleNamespace(
            address=f"localhost:{port}",
            tickets=client[0]["KRB5CCNAME"],
            send=lambda topic, value: kcat(*client, "-P", "-t", topic, stdin=value),
            read=lambda topic: kcat(*client, "-C", "-e", "-t", topic).split(),
        )
    finally:
        broker.stop()


@pytest.fixture(scope="module")
def target(kafka, tmp_path_factory):
    """The nodes have a valid ticket cache, which no link may use."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KRB5CCNAME", kafka.tickets)
        cluster = DevCluster.up(tmp_path_factory.mktemp("target"), 1)
    try:
        yield cluster
    finally:
        cluster.down()
    assert not cluster.unexpected_log_lines()


@pytest.fixture
def client_file(tmp_path):
    def write(*lines: str, service: str = "streams") -> tuple[str, Path]:
        common = ("security.protocol=SASL_PLAINTEXT", f"sasl.kerberos.service.name={service}")
        (tmp_path / "client.properties").write_text("\n".join((*common, *lines)))
        return "--client-config", tmp_path / "client.properties"

    return write


def values(link: Link, topic: str) -> list[str]:
    return [record[0].decode() for record in link.target.records(topic).values()]


def test_migration_across_a_ticket_expiry_and_a_kdc_restart(kdc, kafka, target, client_file):
    link, topic = Link("old", Side(kafka.address), target), "old.orders"
    keytab = kdc.add("mover", options=("-maxlife", "15 seconds"))
    options = client_file(f"sasl.jaas.config={jaas(f'mover@{REALM}', keytab)}")
    kafka.send(topic, "first")
    assert link.plan(*options)["result"] == "ready"
    assert link.create(*options)["mechanism"] == "GSSAPI"
    # The cluster has its own copy of the keys.
    secret = base64.b64encode(keytab.read_bytes()).decode()
    keytab.unlink()
    link.wait_for_end(topic, 1)

    logins = kdc.logins("mover")
    eventually(lambda: kdc.logins("mover") > logins + 1, "the link renews its ticket", 120)
    kafka.send(topic, "renewed")
    link.wait_for_end(topic, 2)

    kdc.stop()
    try:
        expired = "cannot obtain a ticket for streams/localhost: Cannot contact any KDC"
        eventually(lambda: expired in link.run("status"), "the ticket expires", 120)
        kafka.send(topic, "outage")
    finally:
        kdc.start()
    link.wait_for_end(topic, 3)

    target.kill(0)
    target.restart_stopped()
    assert link.target.send(topic, 1) == [3]
    eventually(lambda: link.json("status")["health"] == "healthy", "the link recovers")
    link.run("switch", "--force")
    assert link.target.send(topic, 1) == [4]
    expected = ["first", "renewed", "outage", "value-0", "value-0"]
    assert values(link, topic) == expected
    eventually(lambda: kafka.read(topic) == expected, "the reverse copy reaches Kafka")
    visible = json.dumps(link.json("status")) + Path(target.node(0)["dir"], "log").read_text()
    assert secret not in visible


def test_check_with_a_keytab_or_a_ticket_cache(kdc, kafka, client_file, monkeypatch):
    source = ("--from", kafka.address)
    options = client_file(f"sasl.kerberos.keytab={kdc.add('checker')}")
    report = migratecheck.report(*source, *options)
    assert report["result"] == "ready"
    assert migratecheck.by_code(report["warnings"])["kerberos"] == RULES

    options = client_file(f"sasl.jaas.config={LOGIN_MODULE} required useTicketCache=true;")
    assert "No Kerberos credentials available" in migratecheck.error(*source, *options)
    monkeypatch.setenv("KRB5CCNAME", kafka.tickets)
    assert migratecheck.report(*source, *options)["result"] == "ready"


def test_link_names_the_cause_of_a_failed_login(kdc, kafka, target, client_file):
    def refusal(*lines: str, **options: str) -> str:
        arguments = ("--from", kafka.address, *client_file(*lines, **options))
        return Link("refused", Side(kafka.address), target).refusal("create", *arguments)

    keytab = f"sasl.kerberos.keytab={kdc.add('stale')}"
    assert "a link cannot use a ticket cache" in refusal()
    assert f"Server kafka/localhost@{REALM} not found" in refusal(keytab, service="kafka")
    kdc.admin("cpw", "-randkey", "stale")
    assert "Preauthentication failed" in refusal(keytab)


def test_kdc_that_does_not_respond_is_named(kdc, kafka, target, client_file):
    options = ("--from", kafka.address, *client_file(f"sasl.kerberos.keytab={kdc.add('waiter')}"))
    kdc.stop()
    try:
        with socket.create_server(("127.0.0.1", kdc.port)):
            refusal = Link("silent", Side(kafka.address), target).refusal("create", *options)
    finally:
        kdc.start()
    assert "no response from the KDC" in refusal


def test_link_names_the_missing_library(kdc, kafka, client_file, tmp_path, monkeypatch):
    options = ("--from", kafka.address, *client_file(f"sasl.kerberos.keytab={kdc.add('bare')}"))
    # The dynamic loader stops at an empty file that precedes the system's library.
    (library := tmp_path / "libgssapi_krb5.so.2").touch()
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path))
    cluster = DevCluster.up(tmp_path / "cluster", 1, forked=False)
    try:
        link = Link("bare", Side(kafka.address), cluster)
        assert "install the package libgssapi-krb5-2" in link.refusal("create", *options)
        library.unlink()
        link.create(*options[2:])
    finally:
        cluster.down()
