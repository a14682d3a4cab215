"""SASL/GSSAPI with MIT's KDC: real clients, invalid tokens, key rotation and principal mapping."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import shutil
import struct
import subprocess
import sys
from dataclasses import dataclass, replace
from pathlib import Path

import kafka
import pytest
from kafka.protocol.producer import ProduceRequest

from headrace.settings import load

from support.clients.anyrequest import produce, send_request
from support.clients.javatools import JavaTools
from support.clients.rawkafka import RawConnection, batch, string
from support.clients.records import eventually
from support.nodes.devcluster import ROOT, DevCluster, headrace
from support.nodes.freeport import free_port
from support.nodes.logins import (
    SASL_AUTHENTICATE,
    SASL_HANDSHAKE,
    allow,
    create_user,
    read_log,
    set_properties,
)
from support.nodes.nodeprocess import admin_get, start_and_expect_exit
from support.nodes.securedcluster import create, settings
from support.services.kdc import (
    BROKER_PRINCIPALS,
    FOREIGN_REALM,
    REALM,
    Kdc,
    jaas,
    kcat,
    kerberos_node,
    run,
    running_kdc,
)

pytestmark = pytest.mark.integration

HERE = Path(__file__).parent / "kerberos"
CLIENT = ("/usr/bin/python3", str(HERE / "client.py"))
RULE_TABLE = ROOT / "broker/engine/crates/access/src/auth/kerberos/rules.json"
RULES = [rf"RULE:[1:$1@$0](app-.*@\Q{FOREIGN_REALM}\E)s/@.*//L", "DEFAULT"]
NO_SECURITY_LAYER = b"\1\0\0\0"
TOPIC_AUTHORIZATION_FAILED, SASL_AUTHENTICATION_FAILED = 29, 58
SERIAL = itertools.count()


@dataclass
class Realm:
    """A KDC, and a node with a SASL_SSL and a SASL_PLAINTEXT listener."""

    kdc: Kdc
    cluster: DevCluster
    keytab: Path
    plaintext: str

    def address(self, protocol: str) -> str:
        return self.cluster.bootstrap if protocol == "SASL_SSL" else self.plaintext

    def topic_for(self, user: str) -> str:
        topic = f"topic-{next(SERIAL)}"
        create(settings(self.cluster), topic)
        allow(self.cluster, user, f"all topic:{topic}", f"read group:{topic}")
        return topic

    def wait_for_failure(self, reason: str) -> None:
        eventually(lambda: reason in json.dumps(read_log(self.cluster)), f"{reason!r} is audited")


@pytest.fixture(scope="module")
def realm(tmp_path_factory):
    with running_kdc(tmp_path_factory.mktemp("kdc")) as kdc:
        keytab, port = kdc.add(*BROKER_PRINCIPALS, "HTTP/localhost"), free_port()
        kerberos = {"keytab": str(keytab), "principal_to_local_rules": RULES}
        cluster = DevCluster.up(
            tmp_path_factory.mktemp("kerberos") / "cluster",
            1,
            f"headrace.kerberos={json.dumps(kerberos)}",
            "headrace.group_initial_rebalance_delay_ms=0",
            "headrace.offsets_topic_num_partitions=1",
            secured=True,
        )
        try:
            cluster.down()
            listener = {"name": "plain", "address": "127.0.0.1", "port": port}
            listener["security_protocol"] = "SASL_PLAINTEXT"
            config = str(Path(cluster.node(0)["dir"], "headrace.yaml"))
            headrace("config", "set", "headrace.kafka_api[1]", json.dumps(listener), "-c", config)
            cluster.restart_stopped()
            set_properties(cluster, {"audit.log.enable": True, "authorization": "on"})
            yield Realm(kdc, cluster, keytab, f"127.0.0.1:{port}")
            assert not cluster.unexpected_log_lines()
        finally:
            cluster.down()


@pytest.fixture
def user() -> str:
    return f"user{next(SERIAL)}"


@pytest.fixture
def context():
    """Return a function that starts a client's GSSAPI context, as a function of its operations."""
    with contextlib.ExitStack() as stack:

        def start(environment, service="kafka@localhost", *, is_mutual=True):
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            command = [*CLIENT, "context", service, str(is_mutual)]
            process = stack.enter_context(subprocess.Popen(command, env=environment, **pipes))

            def call(operation: str, data: bytes = b"") -> bytes:
                print(operation, data.hex(), file=process.stdin, flush=True)
                line = process.stdout.readline()
                assert line, f"{operation} failed"
                return bytes.fromhex(line)

            return call

        yield start


class Login(RawConnection):
    def __init__(self, realm: Realm, handshake_version: int = 1) -> None:
        super().__init__(realm.plaintext, timeout=60)
        assert self.request(SASL_HANDSHAKE, handshake_version, string("GSSAPI"))[:2] == b"\0\0"

    def exchange(self, message: bytes) -> tuple[int, bytes]:
        """Return the error code and the server's message."""
        body = self.request(SASL_AUTHENTICATE, 0, struct.pack(">i", len(message)) + message)
        error, text_length = struct.unpack_from(">hh", body)
        return error, body[8 + max(text_length, 0) :]

    def negotiate(self, gss) -> None:
        """Run the exchange up to the client's choice of a security layer."""
        error, reply = self.exchange(gss("step"))
        assert error == 0
        assert gss("unwrap", self.exchange(gss("step", reply))[1]) == NO_SECURITY_LAYER

    def authenticate(self, gss, choice: bytes = NO_SECURITY_LAYER) -> int:
        self.negotiate(gss)
        return self.exchange(gss("wrap", choice))[0]


@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SASL_SSL"])
def test_java_produces_and_consumes(realm, user, protocol, tmp_path):
    topic, tools, config = realm.topic_for(user), JavaTools.assemble("4.4.0"), tmp_path / "client"
    config.write_text(
        f"security.protocol={protocol}\nsasl.kerberos.service.name=kafka\n"
        f"sasl.jaas.config={jaas(user, realm.kdc.add(user))}\nssl.truststore.type=PEM\n"
        f"ssl.truststore.location={settings(realm.cluster)['ssl.ca.location']}\n"
    )
    options = ("--bootstrap-server", realm.address(protocol), "--topic", topic)
    options += ("--command-config", str(config))
    tools.run("org.apache.kafka.tools.ConsoleProducer", *options, "--sync", stdin="java\n")
    options += ("--group", topic, "--from-beginning", "--max-messages", "1")
    consumed = tools.run("org.apache.kafka.tools.consumer.ConsoleConsumer", *options)
    assert "java" in consumed.stdout.splitlines()


@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SASL_SSL"])
def test_kcat_produces_and_consumes(realm, user, protocol):
    topic, ca = realm.topic_for(user), settings(realm.cluster)["ssl.ca.location"]
    client = (realm.kdc.log_in(user), realm.address(protocol), "-t", topic)
    client += ("-X", f"security.protocol={protocol}", "-X", f"ssl.ca.location={ca}")
    kcat(*client, "-P", stdin="kcat\n")
    assert kcat(*client, "-C", "-e") == "kcat\n"


@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SASL_SSL"])
def test_kafka_python_produces_and_consumes(realm, user, protocol, tmp_path):
    # The other packages of this environment may not suit Debian's Python.
    (tmp_path / "kafka").symlink_to(Path(kafka.__file__).parent)
    environment = realm.kdc.log_in(user) | {"PYTHONPATH": str(tmp_path)}
    client = {
        "bootstrap_servers": realm.address(protocol),
        "security_protocol": protocol,
        "ssl_cafile": settings(realm.cluster)["ssl.ca.location"],
    }
    arguments = ("kafka-python", json.dumps(client), realm.topic_for(user), "python")
    assert run(*CLIENT, *arguments, env=environment) == "python\n"


def test_replayed_token_closes_the_connection_so_that_clients_retry(realm, user, context):
    environment = realm.kdc.log_in(user)
    token = context(environment)("step")
    with Login(realm) as first:
        assert first.exchange(token)[0] == 0
    with Login(realm) as second, pytest.raises(ConnectionError):
        second.exchange(token)
    realm.wait_for_failure("the token is a replay")
    with Login(realm) as retry:
        assert retry.authenticate(context(environment)) == 0


def test_invalid_first_tokens_are_refused(realm, user, context):
    environment = realm.kdc.log_in(user)
    token = context(environment)("step")
    invalid = {
        "empty": b"",
        **{f"cut at {size}": token[:size] for size in (1, 17, len(token) // 2, len(token) - 1)},
        "altered": token[:-1] + bytes([token[-1] ^ 1]),
        "unknown type": token.replace(b"\x02\x02\x01\x00", b"\x02\x02\x7f\x00", 1),
        # The node's keytab has this service's key too.
        "other service": context(environment, "HTTP@localhost")("step"),
    }
    for name, message in invalid.items():
        with Login(realm) as login:
            assert login.exchange(message)[0] == SASL_AUTHENTICATION_FAILED, name
            assert login.is_closed_by_broker(), name
    realm.wait_for_failure("the token is empty")
    realm.wait_for_failure("HTTP/localhost")
    with Login(realm) as login:
        assert login.exchange(token)[0] == 0


def test_ticket_alone_does_not_authenticate(realm, user, context):
    environment, topic = realm.kdc.log_in(user), realm.topic_for(user)
    with Login(realm) as login:
        login.negotiate(context(environment))
        with pytest.raises(ConnectionError):
            produce(login, topic, batch([b"v"]))
    for unsigned in (b"", NO_SECURITY_LAYER):
        with Login(realm) as login:
            login.negotiate(context(environment))
            assert login.exchange(unsigned)[0] == SASL_AUTHENTICATION_FAILED
    for choice in (b"\4\0\xff\xff", b"\1"):
        with Login(realm) as login:
            assert login.authenticate(context(environment), choice) == SASL_AUTHENTICATION_FAILED


def test_raw_messages_without_mutual_authentication(realm, user, context):
    gss, topic = context(realm.kdc.log_in(user), is_mutual=False), realm.topic_for(user)
    with Login(realm, handshake_version=0) as login:
        token = gss("step")
        login.send(struct.pack(">i", len(token)) + token)
        assert gss("unwrap", login.receive(int.from_bytes(login.receive(4)))) == NO_SECURITY_LAYER
        choice = gss("wrap", NO_SECURITY_LAYER)
        # As in Kafka, this message has no response.
        login.send(struct.pack(">i", len(choice)) + choice)
        assert produce(login, topic, batch([b"v"])).error_code == 0


def test_acls_and_audit_apply_to_the_mapped_principal(realm, user, context):
    allowed, denied = realm.topic_for(user), realm.topic_for("other")
    with Login(realm) as login:
        # The authorization ID names the superuser, and has no effect.
        gss = context(realm.kdc.log_in(f"{user}/host.example.test"))
        assert login.authenticate(gss, NO_SECURITY_LAYER + b"admin") == 0
        assert produce(login, allowed, batch([b"v"])).error_code == 0
        assert produce(login, denied, batch([b"v"])).error_code == TOPIC_AUTHORIZATION_FAILED
        # A change of the users disconnects only those who needed a local one.
        create_user(realm.cluster, f"not-{user}")
        allow(realm.cluster, user, f"write topic:{denied}")
        assert produce(login, denied, batch([b"v"])).error_code == 0

    def events(**fields: object) -> list[dict]:
        return [event for event in read_log(realm.cluster) if fields.items() <= event.items()]

    (denial,) = eventually(
        lambda: events(actor={"user": {"name": user}}, status="Failure"), "audit"
    )
    assert [resource["name"] for resource in denial["resources"]] == [denied]
    assert events(user={"name": user}, status="Success")


def test_quota_applies_to_the_mapped_principal(realm, user, context, monkeypatch):
    monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", realm.cluster.info["client"])
    admin = ("--admin", realm.cluster.node(0)["admin"])
    headrace("quota", "set", f"user:{user}", "producer_byte_rate=1024", *admin)

    def throttle_ms(name: str) -> int:
        partitions = [{"index": 0, "records": batch([bytes(50_000)])}]
        topics = [{"name": realm.topic_for(name), "partition_data": partitions}]
        fields = {"transactional_id": None, "acks": -1, "timeout_ms": 10_000, "topic_data": topics}
        with Login(realm) as login:
            assert login.authenticate(context(realm.kdc.log_in(name))) == 0
            return send_request(login, ProduceRequest, 12, **fields).throttle_time_ms

    assert throttle_ms(user) > 0
    assert throttle_ms(f"not-{user}") == 0


def test_foreign_realm_needs_a_rule(realm, context):
    topic = realm.topic_for("app-sales")
    with Login(realm) as login:
        assert login.authenticate(context(realm.kdc.log_in(f"app-Sales@{FOREIGN_REALM}"))) == 0
        assert produce(login, topic, batch([b"v"])).error_code == 0
    with Login(realm) as login:
        gss = context(realm.kdc.log_in(f"eve@{FOREIGN_REALM}"))
        assert login.authenticate(gss) == SASL_AUTHENTICATION_FAILED
    realm.wait_for_failure("no rule in principal_to_local_rules applies")


@pytest.mark.parametrize("name", ["admin", "ANONYMOUS"])
def test_reserved_names_are_refused(realm, context, name):
    with Login(realm) as login:
        gss = context(realm.kdc.log_in(f"{name}@{REALM}"))
        assert login.authenticate(gss) == SASL_AUTHENTICATION_FAILED
    realm.wait_for_failure(f"User:{name} is reserved")


def test_keytab_rotates_without_a_restart(realm, user, context):
    kdc, service, staged = realm.kdc, "kafka/rotated", realm.keytab.with_suffix(".new")

    def change_keytab(command: str, *arguments: str) -> None:
        shutil.copy(realm.keytab, staged)
        kdc.admin(command, "-k", staged, *arguments)
        staged.replace(realm.keytab)

    def is_accepted(environment) -> bool:
        with Login(realm) as login:
            return login.exchange(context(environment, "kafka@rotated")("step"))[0] == 0

    kdc.admin("addprinc", "-randkey", service)
    change_keytab("ktadd", service)
    old, new = kdc.log_in(user), kdc.log_in(f"new-{user}")
    with Login(realm) as established:
        assert established.authenticate(context(old, "kafka@rotated")) == 0
        change_keytab("ktadd", "-e", "aes256-cts-hmac-sha384-192:normal", service)
        assert (is_accepted(old), is_accepted(new)) == (True, True)
        change_keytab("ktremove", service, "old")
        assert (is_accepted(old), is_accepted(new)) == (False, True)
        assert produce(established, realm.topic_for(user), batch([b"v"])).error_code == 0


@pytest.mark.parametrize("fault", ["missing keytab", "unwritable replay cache"])
def test_clients_can_retry_while_a_file_of_the_node_is_unusable(realm, user, context, fault):
    environment, file = realm.kdc.log_in(user), realm.keytab
    with contextlib.ExitStack() as repairs:
        if fault == "missing keytab":
            repairs.callback(file.rename(file.with_suffix(".x")).rename, file)
        else:
            node = load(Path(realm.cluster.node(0)["dir"], "headrace.yaml")).headrace
            (file := node.data_directory / "kerberos.rcache").unlink(missing_ok=True)
            file.mkdir()
            repairs.callback(file.rmdir)
        with Login(realm) as login, pytest.raises(ConnectionError):
            login.exchange(context(environment)("step"))
    with Login(realm) as login:
        assert login.authenticate(context(environment)) == 0


def test_logins_do_not_query_dns(realm, user, context, tmp_path):
    """By default, the library resolves the node's own name each time that it imports a service."""
    resolver, lookups, profile = (tmp_path / name for name in ("resolver.so", "log", "krb5.conf"))
    run("gcc", "-shared", "-fPIC", "-o", resolver, HERE / "resolver.c")
    profile.write_text('[libdefaults]\ndns_canonicalize_hostname = true\nqualify_shortname = ""\n')
    variables = {"LD_PRELOAD": resolver, "RESOLVER_LOG": lookups, "KRB5_CONFIG": profile}
    config = kerberos_node(tmp_path, {"keytab": str(realm.keytab), "realm": REALM})
    node, tickets = load(config).headrace, realm.kdc.log_in(user)
    command = [sys.executable, "-m", "headrace", "start", "--config", config]
    with subprocess.Popen(command, cwd=ROOT / "broker", env=os.environ | variables) as process:
        try:
            admin = f"127.0.0.1:{node.admin.port}"
            eventually(lambda: admin_get(admin, "/v1/status/ready"), "the node is ready")
            at_startup = lookups.read_text()
            with Login(replace(realm, plaintext=f"127.0.0.1:{node.kafka_api[0].port}")) as login:
                assert login.authenticate(context(tickets)) == 0
            assert lookups.read_text() == at_startup
        finally:
            process.kill()


def test_rule_table_has_the_results_of_kafka():
    """A unit test of the engine checks its own results against this table."""
    cases = json.loads(RULE_TABLE.read_text())
    assert len({rule for case in cases for rule in case["rules"]}) >= 20
    expected = {
        "\t".join([principal, *case["rules"]]): user or "/"
        for case in cases
        for principal, user in case["users"].items()
    }
    java = ("java", "-cp", f"{JavaTools.assemble('4.4.0').libs}/*", HERE / "ShortNames.java")
    users = run(*java, "EXAMPLE.COM", input="\n".join(expected), encoding="utf-8").splitlines()
    assert dict(zip(expected, users, strict=True)) == expected


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ({"keytab": "/nonexistent/keytab"}, "cannot use the keytab /nonexistent/keytab"),
        ({"service_name": "streams"}, "`klist -k` lists streams/HOST"),
        ({"principal_to_local_rules": ["RULE:[1:$2]"]}, "RULE:[1:$2]: the format can use only"),
    ],
)
def test_node_does_not_start_with_unusable_settings(realm, tmp_path, setting, message):
    config = kerberos_node(tmp_path, {"keytab": str(realm.keytab)} | setting)
    result = start_and_expect_exit(config)
    assert (result.returncode, message in result.stderr) == (2, True), result.stderr
