"""OpenID sign-in behind a TLS-terminating proxy, with faulty providers and expiring tokens."""

from __future__ import annotations

import base64
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import httpx
import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster

PUBLIC_URL = "https://console.example"
DISCOVERY = "/.well-known/openid-configuration"


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Documents(BaseHTTPRequestHandler):
    """A test double, since a real provider sends neither invalid documents nor expired tokens."""

    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.send_response(200)
        self.end_headers()
        document = self.server.documents[self.path]
        self.wfile.write(document if isinstance(document, bytes) else json.dumps(document).encode())

    def do_POST(self) -> None:
        self.do_GET()


@pytest.fixture
def provider():
    with HTTPServer(("127.0.0.1", 0), Documents) as server:
        server.url = f"http://127.0.0.1:{server.server_port}"
        server.key = rsa.generate_private_key(65537, 2048)
        modulus = encode(server.key.public_key().public_numbers().n.to_bytes(256))
        key = {"kty": "RSA", "kid": "k", "alg": "RS256", "n": modulus, "e": "AQAB"}
        server.documents = {"/keys": {"keys": [key]}}
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture
def console(tmp_path, provider):
    tokens = {"keys": f"{provider.url}/keys", "issuer": provider.url, "audience": ["console"]}
    cluster = DevCluster.up(
        tmp_path,
        1,
        f"headrace.token_login={json.dumps({**tokens, 'clock_skew_s': 3600})}",
        "headrace.console.login=true",
        f"headrace.console.public_url={PUBLIC_URL}",
        "headrace.console.openid={client_id: console}",
    )
    with httpx.Client(base_url=cluster.node(0)["console"], timeout=30) as client:
        yield client
    cluster.down()


def cookie_of(response: httpx.Response) -> dict[str, str]:
    cookie = response.headers.get_list("set-cookie")[0]
    assert "Secure" in cookie
    return {"cookie": cookie.partition(";")[0]}


def sign_in(console, provider, lifetime_s: int) -> httpx.Response:
    start = console.get("/sign-in/openid")
    query = httpx.URL(start.headers["location"]).params
    assert query["redirect_uri"] == f"{PUBLIC_URL}/sign-in/openid/back"
    claims = {"iss": provider.url, "aud": "console", "sub": "eve", "nonce": query["nonce"]}
    parts = ({"alg": "RS256", "kid": "k"}, {**claims, "exp": int(time.time()) + lifetime_s})
    signed = ".".join(encode(json.dumps(part).encode()) for part in parts)
    signature = encode(provider.key.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))
    provider.documents["/token"] = {"access_token": "a", "id_token": f"{signed}.{signature}"}
    callback = {"code": "c", "state": query["state"]}
    return console.get("/sign-in/openid/back", params=callback, headers=cookie_of(start))


@pytest.mark.node
def test_sign_in_validates_the_provider_and_lasts_as_long_as_the_token(console, provider):
    valid = {
        "issuer": provider.url,
        "authorization_endpoint": f"{provider.url}/authorize",
        "token_endpoint": f"{provider.url}/token",
    }
    for invalid in (
        b"<html>",
        [],
        {"issuer": provider.url},
        {**valid, "issuer": "https://other.example"},
        {**valid, "token_endpoint": "http://other.example/token"},
        {**valid, "authorization_endpoint": 7},
    ):
        provider.documents[DISCOVERY] = invalid
        response = console.get("/sign-in/openid")
        assert (response.status_code, "discovery document" in response.text) == (502, True)
    provider.documents[DISCOVERY] = valid
    eventually(lambda: sign_in(console, provider, 600).is_redirect, "the provider's keys")
    # The clock skew allowance admits the second token, although it has expired.
    for lifetime_s, status in ((600, 200), (-1, 303)):
        session = cookie_of(sign_in(console, provider, lifetime_s))
        assert console.get("/topics", headers=session).status_code == status
