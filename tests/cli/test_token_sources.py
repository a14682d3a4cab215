"""The admin commands ask an identity provider for a token as librdkafka does."""

import asyncio
import base64
import json
import queue
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

import pytest
from confluent_kafka import Producer
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils

from headrace.cli.clients.tokens import JWT_BEARER, token
from headrace.source.client_config import Login, client_security


def decode(part):
    return base64.urlsafe_b64decode(part + "==")


def both_requests(options):
    """Return what a stand-in provider receives from us, and then from librdkafka."""
    received = queue.Queue()

    class Provider(BaseHTTPRequestHandler):
        def do_POST(self):
            form = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
            received.put(dict(parse_qsl(form), authorization=self.headers["authorization"]))
            self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"access_token": "t"}')

    with HTTPServer(("127.0.0.1", 0), Provider) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/token"
        options = options | {"method": "oidc", "token.endpoint.url": url}
        settings = {f"sasl.oauthbearer.{key}": value for key, value in options.items()}
        settings |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
        login = Login(**client_security(Path(), settings)["sasl"])
        assert asyncio.run(token(settings, login, 60)) == "t"
        producer = Producer(settings | {"log_level": 0})
        requests = received.get(), received.get(timeout=60)
        del producer
        server.shutdown()
    return requests


def test_client_secret_and_assertion_file(tmp_path):
    (tmp_path / "assertion").write_text("a.b.c")
    for options in (
        {"client.id": "app", "client.secret": "s+/=", "scope": "kafka"},
        {"grant.type": JWT_BEARER, "assertion.file": str(tmp_path / "assertion")},
    ):
        ours, theirs = both_requests(options)
        assert ours == theirs


@pytest.mark.parametrize("algorithm", ["RS256", "ES256"])
def test_signed_assertion(tmp_path, algorithm):
    is_rsa = algorithm == "RS256"
    key = (
        rsa.generate_private_key(65537, 2048) if is_rsa else ec.generate_private_key(ec.SECP256R1())
    )
    (tmp_path / "key").write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.BestAvailableEncryption(b"secret"),
        )
    )
    assertion = {
        "algorithm": algorithm,
        "private.key.file": str(tmp_path / "key"),
        "private.key.passphrase": "secret",
        "claim.sub": "app",
    }
    options = {f"assertion.{name}": value for name, value in assertion.items()}
    ours, theirs = (
        r["assertion"].split(".") for r in both_requests(options | {"grant.type": JWT_BEARER})
    )
    for part in (0, 1):
        assert json.loads(decode(ours[part])).keys() == json.loads(decode(theirs[part])).keys()
    message, signature = ".".join(ours[:2]).encode(), decode(ours[2])
    if is_rsa:
        key.public_key().verify(signature, message, padding.PKCS1v15(), hashes.SHA256())
    else:
        der = utils.encode_dss_signature(*map(int.from_bytes, (signature[:32], signature[32:])))
        key.public_key().verify(der, message, ec.ECDSA(hashes.SHA256()))
