"""`headrace migrate check` against Apache Kafka with SASL, client certificates and ACLs."""

from __future__ import annotations

import base64
import json
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest
from confluent_kafka import admin

from headrace.cli.clients.consumer import GroupConsumer

from support.clients.records import WAIT_SECONDS, consume, produce
from support.nodes.freeport import free_port
from support.nodes.migratecheck import by_code, check, error, report

sys.path.insert(0, str(Path(__file__).parents[1] / "clients/compat"))

from clusters import ClusterSpec, Oracle

import peer
from headrace._engine import make_certificate
from headrace.source import reader

USER, PASSWORD = "auditor-7", "s3cret-zoë"
MODULES = "org.apache.kafka.common.security"
PLAIN = f"{MODULES}.plain.PlainLoginModule required"
PROTOCOLS = {
    "CLIENTS": "PLAINTEXT",
    "CONTROLLER": "PLAINTEXT",
    "BROKERS": "PLAINTEXT",
    "LOGIN": "SASL_PLAINTEXT",
    "MUTUAL": "SSL",
}
TOPICS = {
    "orders": {"retention.ms": "60000000"},
    "events": {"flush.ms": "1000", "message.timestamp.type": "LogAppendTime"},
    "unclean": {"unclean.leader.election.enable": "true"},
}
RECORDS, RECORD_BYTES = 100, 1000
pytestmark = pytest.mark.integration


def broker_properties(addresses: dict[str, str], directory: Path) -> dict[str, str]:
    listeners = {name: f"{name}://{address}" for name, address in addresses.items()}
    login = "listener.name.login"
    return {
        "listeners": ",".join(listeners.values()),
        "advertised.listeners": ",".join(v for k, v in listeners.items() if k != "CONTROLLER"),
        "listener.security.protocol.map": ",".join(map(":".join, PROTOCOLS.items())),
        "controller.quorum.voters": f"0@{addresses['CONTROLLER']}",
        f"{login}.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
        f"{login}.plain.sasl.jaas.config": f'{PLAIN} user_ann="{PASSWORD[:6]}";',
        f"{login}.scram-sha-256.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
        f"{login}.oauthbearer.sasl.jaas.config": f"{MODULES}.oauthbearer.OAuthBearerLoginModule "
        'required unsecuredLoginStringClaim_sub="broker";',
        "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(directory / "identity.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(directory / "ca.pem"),
        "ssl.principal.mapping.rules": "RULE:^.*$/mover/",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:mover",
        "auto.create.topics.enable": "true",
        "log.retention.hours": "720",
        "offsets.topic.num.partitions": "1",
    }


def allow(client, user: str, resource: str, name: str, operation: str) -> None:
    binding = admin.AclBinding(resource, name, "LITERAL", f"User:{user}", "*", operation, "ALLOW")
    client.create_acls([binding])[binding].result(WAIT_SECONDS)


def populate(client, bootstrap: str) -> None:
    topics = [admin.NewTopic(name, 2, 1, config=config) for name, config in TOPICS.items()]
    credential = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096)
    user = admin.UserScramCredentialUpsertion(USER, credential, PASSWORD.encode())
    for future in (
        client.create_topics(topics) | client.alter_user_scram_credentials([user])
    ).values():
        future.result(WAIT_SECONDS)
    allow(client, "ann", "TOPIC", "orders", "DESCRIBE")
    allow(client, USER, "TOPIC", "orders", "DESCRIBE")
    allow(client, USER, "BROKER", "kafka-cluster", "DESCRIBE")
    produce(bootstrap, "orders", [b"x" * RECORD_BYTES] * RECORDS)


@pytest.fixture(scope="module")
def kafka(tmp_path_factory):
    """Run a broker with three topics, a member in a group of each protocol, users and ACLs."""
    directory = tmp_path_factory.mktemp("kafka")
    certificate, key, ca = make_certificate(["127.0.0.1"])
    (directory / "identity.pem").write_text(key + certificate)
    (directory / "ca.pem").write_text(ca)
    ports = {name: free_port() for name in PROTOCOLS}
    addresses = {name: f"127.0.0.1:{port}" for name, port in ports.items()}
    spec = ClusterSpec(1, properties=broker_properties(addresses, directory))
    libs = peer.assemble(peer.cache_dir())
    oracle = Oracle(directory / "broker", libs, 1, ports["CLIENTS"], "512m", spec=spec)
    with ExitStack() as stack:
        stack.callback(oracle.stop)
        with pytest.MonkeyPatch.context() as patch:
            # The C1 compiler alone starts the broker faster.
            patch.setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1")
            oracle.start()
        connection = {"bootstrap.servers": oracle.bootstrap, "log_level": 0}
        client = admin.AdminClient(connection)
        populate(client, oracle.bootstrap)
        for number, protocol in enumerate(("classic", "consumer")):
            group = {"group.id": f"{protocol}\x1b[2J", "group.protocol": protocol}
            member = {"client.id": f"app\x1b[2J-{number}", "auto.offset.reset": "earliest"}
            consumer = stack.enter_context(closing(GroupConsumer(connection | group | member)))
            consumer.subscribe(["orders"])
            consume(consumer, 1)
        yield SimpleNamespace(directory=directory, admin=client, **addresses)


def client_file(directory: Path, text: str) -> tuple[str, Path]:
    (directory / "client.properties").write_text(text)
    return "--client-config", directory / "client.properties"


def sasl_file(directory: Path, mechanism: str, options: str, more: str = "") -> tuple[str, Path]:
    text = f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n{more}"
    return client_file(directory, f"{text}sasl.jaas.config={PLAIN} \\\n  {options};\n")


def gaps(result) -> dict[str, list[str]]:
    return {gap["section"]: gap["resources"] for gap in result["not_checked"]}


def test_report_matches_the_cluster_and_leaves_it_unchanged(kafka):
    def resources():
        groups = kafka.admin.list_consumer_groups().result(WAIT_SECONDS).valid
        return set(kafka.admin.list_topics(timeout=WAIT_SECONDS).topics), {
            g.group_id for g in groups
        }

    before = resources()
    result = report("--from", kafka.CLIENTS, "--rate", "10kB/s")
    assert (result["result"], result["not_checked"]) == ("blocked", [])
    assert by_code(result["blockers"]) == {"topic_config_rejected": ["unclean"]}
    assert by_code(result["warnings"]) == {
        "inherited_retention": [],
        "log_append_time": ["events"],
        "topic_config_ignored": ["events"],
        "authorization": [],
        "scram_users": [],
    }
    defaults = {entry.pop("key"): entry for entry in result["defaults"]}
    month, week = (str(days * 86_400_000) for days in (30, 7))
    assert defaults["log.retention.ms"] == {"source": [month], "headrace": week, "topics": 2}
    assert defaults["auto.create.topics.enable"]["headrace"] == "false"
    assert not {"log.segment.bytes", "listeners", "default.replication.factor"} & defaults.keys()
    groups = {"classic": 1, "consumer": 1}
    assert result["compatible"] == {"topics": 2, "groups_by_type": groups, "acls": 3, "quotas": 0}
    assert result["clients"] == {"members": 2, "hosts": 1, "client_ids": {"app\x1b[2J-*": 2}}
    size = sum(log.stat().st_size for log in kafka.directory.glob("broker/*/data/[oe]*-?/*.log"))
    assert result["data"]["bytes"] == size >= RECORDS * RECORD_BYTES
    assert result["data"]["estimates"] == [{"bytes_per_s": 10_000, "seconds": -(-size // 10_000)}]
    _, text = check("--from", kafka.CLIENTS)
    assert "app\\u001b[2J-* (2)" in text
    assert "\x1b" not in text
    assert resources() == before


def test_write_rate_is_the_growth_during_the_sample(kafka, monkeypatch):
    """The clock is replaced, so that the sample takes exactly two seconds."""
    now = [0.0]

    async def write_while_sampling(deadline):
        produce(kafka.CLIENTS, "events", [b"x" * RECORD_BYTES])
        now[0] = deadline

    monkeypatch.setattr(reader, "time", SimpleNamespace(monotonic=lambda: now[0]))
    monkeypatch.setattr(reader, "_sleep_until", write_while_sampling)
    data = report("--from", kafka.CLIENTS, "--sample", "2", "--rate", "400")["data"]
    written = sum(
        log.stat().st_size for log in kafka.directory.glob("broker/*/data/events-0/*.log")
    )
    assert data["write_bytes_per_s"] == -(-written // 2)
    assert data["estimates"] == [{"bytes_per_s": 400, "seconds": None}]


def test_missing_permissions_are_reported_by_section(kafka, tmp_path):
    ann = sasl_file(tmp_path, "PLAIN", f'username="ann" password="{PASSWORD[:6]}"')
    result = report("--from", kafka.LOGIN, *ann)
    assert result["result"] == "incomplete"
    assert all("Describe" in gap["reason"] for gap in result["not_checked"])
    assert gaps(result).keys() == {*reader.Section} - {"offsets", "group_configs", "producers"}
    assert (result["data"]["bytes"], result["data"]["records"]) == (None, RECORDS)
    assert (result["compatible"]["topics"], result["compatible"]["acls"]) == (None, None)

    auditor = sasl_file(tmp_path, "SCRAM-SHA-256", f'username="{USER}" password="{PASSWORD}"')
    result = report("--from", kafka.LOGIN, *auditor)
    assert gaps(result)["topics"] == ["events", "unclean"]
    assert result["data"]["is_lower_bound"]
    assert USER not in json.dumps(result)


def test_refused_logins_name_the_cause(kafka, tmp_path):
    options = f'username="{USER}" password="not-{PASSWORD}"'
    for address, mechanism, cause in (
        (kafka.LOGIN, "PLAIN", "rejected the credentials"),
        (kafka.LOGIN, "SCRAM-SHA-256", "rejected the credentials"),
        (kafka.LOGIN, "SCRAM-SHA-512", "offers only"),
        (kafka.CLIENTS, "PLAIN", "does not use SASL"),
        (kafka.MUTUAL, "PLAIN", "TLS"),
    ):
        file = sasl_file(tmp_path, mechanism, options)
        assert cause in error("--from", address, *file, secrets=(USER, PASSWORD))
    assert "may require SASL" in error("--from", kafka.LOGIN)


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


def test_oauth_client_credentials(kafka, tmp_path):
    with HTTPServer(("127.0.0.1", 0), TokenEndpoint) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"sasl.oauthbearer.token.endpoint.url=http://127.0.0.1:{server.server_port}/\n"
        try:
            file = sasl_file(tmp_path, "OAUTHBEARER", 'clientId="a" clientSecret="b"', url)
            assert report("--from", kafka.LOGIN, *file)["not_checked"] == []
            file = sasl_file(tmp_path, "OAUTHBEARER", f'clientId=a clientSecret="{PASSWORD}"', url)
            assert "HTTP 401" in error("--from", kafka.LOGIN, *file, secrets=(PASSWORD,))
        finally:
            server.shutdown()


def test_trust_stores_and_key_stores(kafka, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ca, identity = kafka.directory / "ca.pem", kafka.directory / "identity.pem"
    keytool = f"keytool -importcert -noprompt -file {ca} -storepass changeit -storetype"
    for command in (
        f"{keytool} JKS -keystore trust.jks",
        # Since Java 9, keytool writes PKCS #12 by default, whatever the name.
        f"{keytool} PKCS12 -keystore pkcs12.jks",
        f"openssl pkcs12 -export -in {identity} -out key.p12 -passout pass:changeit",
        f"openssl pkcs8 -topk8 -in {identity} -out key.pem -passout pass:changeit",
    ):
        subprocess.run(command.split(), check=True, capture_output=True)
    key, _, certificate = identity.read_text().partition("-----BEGIN CERTIFICATE")
    certificate = f"-----BEGIN CERTIFICATE{certificate}"
    Path("certificate.pem").write_text(certificate)
    key, certificate, inline_ca = (
        pem.strip().replace("\n", " \\\n  ") for pem in (key, certificate, ca.read_text())
    )
    inline_identity = f"ssl.keystore.key={key}\nssl.keystore.certificate.chain={certificate}"
    key_store = "ssl.keystore.location=key.p12\nssl.keystore.password=changeit"
    trust_store = "ssl.truststore.location=pkcs12.jks\nssl.truststore.password="
    pem_files = (
        f"ssl.ca.location={ca}\nssl.certificate.location=certificate.pem\nssl.key.location=key.pem"
    )

    def arguments(text):
        common = f"bootstrap.servers={kafka.MUTUAL}\nsecurity.protocol=SSL\n"
        return client_file(tmp_path, common + text)

    for text in (
        f"ssl.truststore.location=trust.jks\n{key_store}",
        f"{trust_store}changeit\nssl.keystore.type=PEM\nssl.keystore.location={identity}",
        f"ssl.truststore.certificates={inline_ca}\n{inline_identity}",
        f"{pem_files}\nssl.key.password=changeit",
    ):
        assert report(*arguments(text))["not_checked"] == []
    Path("short.jks").write_bytes(Path("trust.jks").read_bytes()[:40])
    for text, status, cause in (
        (f"{trust_store}{PASSWORD}", 2, "password of this PKCS #12 store is wrong"),
        (f"{pem_files}\nssl.key.password={PASSWORD}", 2, "ssl.key.password"),
        ("ssl.truststore.location=short.jks", 2, "truncated"),
        ("ssl.keystore.location=trust.jks", 2, "keytool -importkeystore"),
        (key_store, 1, "cannot verify the broker's certificate"),
        (f"ssl.ca.location={ca}", 1, "client certificate"),
    ):
        assert cause in error(*arguments(text), status=status, secrets=(PASSWORD, "changeit"))
