"""OAUTHBEARER authentication, token expiry and reauthentication."""

from __future__ import annotations

import base64
import http.server
import json
import ssl
import threading
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import httpx
import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from kafka import KafkaAdminClient
from kafka.net.sasl.oauth import AbstractTokenProvider

from support.clients.javatools import JavaTools
from support.clients.records import WAIT_SECONDS, eventually
from support.nodes.devcluster import DevCluster, headrace
from support.nodes.freeport import free_port
from support.nodes.securedcluster import create, java_client_config, settings

if TYPE_CHECKING:
    from collections.abc import Iterator

ISSUER = "https://idp.example/realm"
TOPIC = "hers"
REAUTH_MS = 4000


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Provider:
    """An identity provider with one RSA key, which it publishes on a loopback port."""

    def __init__(self) -> None:
        self.key = rsa.generate_private_key(65537, 2048)
        numbers = self.key.public_key().public_numbers()
        public = {
            "kty": "RSA",
            "kid": "one",
            "use": "sig",
            "alg": "RS256",
            "n": base64url(numbers.n.to_bytes(256)),
            "e": base64url(numbers.e.to_bytes(3)),
        }
        self.keys = {"keys": [{"kty": "unheard of"}, public]}

    def token(self, lifetime: float = 600, **changes: object) -> str:
        now = int(time.time())
        claims = {"iss": ISSUER, "aud": "kafka", "preferred_username": "ann", "iat": now}
        claims |= {"exp": now + lifetime, **changes}
        header = {"alg": "RS256", "kid": "one", "typ": "JWT"}
        text = ".".join(base64url(json.dumps(part).encode()) for part in (header, claims))
        signature = self.key.sign(text.encode(), padding.PKCS1v15(), hashes.SHA256())
        return f"{text}.{base64url(signature)}"

    @contextmanager
    def serve_keys(self) -> Iterator[str]:
        """Serve the JWKS and yield its URL."""
        keys = json.dumps(self.keys).encode()

        class JwksHandler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200)
                self.end_headers()
                self.wfile.write(keys)

            def log_message(self, *_: object) -> None:
                pass

        port = free_port()
        with http.server.ThreadingHTTPServer(("127.0.0.1", port), JwksHandler) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            yield f"http://127.0.0.1:{port}/keys"
            server.shutdown()


@pytest.fixture(scope="module")
def provider() -> Provider:
    return Provider()


@pytest.fixture(scope="module")
def cluster(provider, tmp_path_factory) -> Iterator[DevCluster]:
    with provider.serve_keys() as url:
        login = {"keys": url, "issuer": ISSUER, "audience": ["kafka"], "clock_skew_s": 0}
        login["user_claim"] = "preferred_username"
        cluster = DevCluster.up(
            tmp_path_factory.mktemp("tokens") / "cluster",
            1,
            f"headrace.token_login={json.dumps(login)}",
            f"headrace.kafka_connections_max_reauth_ms={REAUTH_MS}",
            secured=True,
        )
        try:
            create(settings(cluster), TOPIC)
            args = ("--admin", cluster.node(0)["admin"])
            with pytest.MonkeyPatch.context() as environment:
                environment.setenv("HEADRACE_CLIENT_CONFIG", cluster.info["client"])
                headrace("acl", "create", "ann", "write", f"topic:{TOPIC}", *args)
            yield cluster
            assert not cluster.unexpected_log_lines()
        finally:
            cluster.down()


def with_token(cluster: DevCluster, token) -> dict[str, object]:
    """Return a librdkafka config that calls `token` whenever it needs a new token."""
    shared = {k: v for k, v in settings(cluster).items() if not k.startswith("sasl")}
    oauth = {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: token()}
    return shared | oauth


@pytest.mark.node
def test_acls_apply_to_the_token_principal(cluster, provider):
    errors = []
    conf = with_token(cluster, lambda: (provider.token(), time.time() + 600))
    producer = Producer(conf)
    producer.produce(TOPIC, b"v", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT_SECONDS) == 0
    assert errors == [None]


@pytest.mark.node
@pytest.mark.parametrize(
    "changes",
    [
        {"aud": "other"},
        {"iss": "https://other"},
        {"exp": 1},
        *({"preferred_username": name} for name in (None, "admin", "ANONYMOUS")),
    ],
    ids=str,
)
def test_invalid_token_is_rejected(cluster, provider, changes):
    errors: list[str] = []
    conf = with_token(cluster, lambda: (provider.token(**changes), time.time() + 600))
    producer = Producer({**conf, "error_cb": lambda error: errors.append(str(error))})
    eventually(lambda: producer.poll(0.1) or errors, "an error")
    assert "invalid_token" in " ".join(errors)


@pytest.mark.node
def test_client_refreshes_its_token_before_expiry(cluster, provider):
    """The broker would close a connection that did not reauthenticate."""
    refreshes = []

    def token() -> tuple[str, float]:
        refreshes.append(time.time())
        return provider.token(lifetime=5), time.time() + 5

    errors = []
    producer = Producer(with_token(cluster, token))
    started = time.monotonic()
    while time.monotonic() - started < 12:
        producer.produce(TOPIC, b"v", on_delivery=lambda error, _: errors.append(error))
        producer.poll(0.2)
    assert producer.flush(WAIT_SECONDS) == 0
    assert set(errors) == {None}
    assert len(refreshes) > 1


@pytest.mark.node
def test_other_clients_and_the_admin_api(cluster, provider):
    class TokenProvider(AbstractTokenProvider):
        def token(self) -> str:
            return provider.token()

    ca = str(Path(cluster.info["client"]).with_name("ca.crt"))
    client = KafkaAdminClient(
        bootstrap_servers=cluster.bootstrap,
        security_protocol="SASL_SSL",
        sasl_mechanism="OAUTHBEARER",
        sasl_oauth_token_provider=TokenProvider(),
        ssl_cafile=ca,
    )
    assert len(client.describe_cluster()["brokers"]) == 1
    client.close()

    def status(token: str) -> int:
        url = f"{cluster.node(0)['admin']}/v1/brokers"
        headers = {"authorization": f"Bearer {token}"}
        trusted = ssl.create_default_context(cafile=ca)
        return httpx.get(url, headers=headers, verify=trusted, timeout=30).status_code

    assert status("x") == 401
    assert status(provider.token(preferred_username="admin")) == 401, "a local superuser"
    assert status(provider.token()) == 403, "authenticated but not authorized"
    args = ("--admin", cluster.node(0)["admin"])
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv("HEADRACE_CLIENT_CONFIG", cluster.info["client"])
        headrace("acl", "create", "ann", "describe", "cluster", *args)
    assert status(provider.token()) == 200


@pytest.mark.integration
def test_java_client_reads_its_token_from_a_file(cluster, provider, tmp_path, monkeypatch):
    token = tmp_path / "token"
    security = "org.apache.kafka.common.security.oauthbearer"
    handler = f"sasl.login.callback.handler.class={security}.OAuthBearerLoginCallbackHandler"
    endpoint = f"sasl.oauthbearer.token.endpoint.url={token.as_uri()}"
    # The Java client validates the token too.
    claim = "sasl.oauthbearer.sub.claim.name=preferred_username"
    config = java_client_config(
        cluster, tmp_path / "java", "OAUTHBEARER", "", handler, endpoint, claim
    )
    allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={token.as_uri()}"
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", allowed)
    args = ("--command-config", config, "--bootstrap-server", cluster.bootstrap, "--list")
    tools = JavaTools.assemble("4.4.0")
    token.write_text(provider.token())
    assert TOPIC in tools.run("org.apache.kafka.tools.TopicCommand", *args).stdout.split()
    token.write_text(provider.token(aud="other"))
    rejected = tools.run("org.apache.kafka.tools.TopicCommand", *args, status=1)
    assert "invalid_token" in rejected.stdout + rejected.stderr


@pytest.mark.node
def test_password_client_reauthenticates(cluster):
    """librdkafka reauthenticates automatically within the session lifetime."""
    errors = []
    producer = Producer(settings(cluster))
    started = time.monotonic()
    while time.monotonic() - started < 3 * REAUTH_MS / 1000:
        producer.produce(TOPIC, b"v", on_delivery=lambda error, _: errors.append(error))
        producer.poll(0.2)
    assert producer.flush(WAIT_SECONDS) == 0
    assert set(errors) == {None}


def test_tokens_need_a_provider(tmp_path):
    with pytest.raises(AssertionError, match="set token_login"):
        DevCluster.up(
            tmp_path / "cluster",
            1,
            "headrace.kafka_api.0.sasl_mechanisms=[OAUTHBEARER]",
            secured=True,
        )


@pytest.mark.node
def test_client_without_a_token_cannot_connect(cluster):
    def failing_provider() -> tuple[str, float]:
        raise KafkaException("the provider is down")

    with pytest.raises(KafkaException):
        AdminClient(with_token(cluster, failing_provider)).list_topics(timeout=3)


@pytest.mark.node
def test_an_event_stream_ends_when_its_token_expires(cluster, provider, monkeypatch):
    node = cluster.node(0)
    monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", cluster.info["client"])
    headrace("acl", "create", "eve", "read", f"topic:{TOPIC}", "--admin", node["admin"])
    trusted = ssl.create_default_context(cafile=cluster.folder / "secured/ca.crt")
    query = {"topic": TOPIC, "access_token": provider.token(5, preferred_username="eve")}
    response = httpx.get(f"{node['proxy']}/events", params=query, verify=trusted, timeout=60)
    assert response.status_code == 200
    assert '"error_code":40101' in response.text
