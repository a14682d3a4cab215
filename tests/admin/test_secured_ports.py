"""Certificates, credentials and user names on the ports of a secured node."""

from __future__ import annotations

import json
import socket
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import quote

import pytest

from headrace._engine import request_certificate
from headrace.cli.clients.admin import AdminApi, admin_client
from headrace.cli.clients.target import external
from headrace.cli.errors import CliError
from headrace.node.engine_config import INITIAL_AUTHORIZATION
from headrace.web.trust import trust

from support.clients.records import eventually
from support.nodes.devcluster import DevCluster

CA_SCRIPT = Path(__file__).parents[2] / "roles/headrace_tls/files/authority.py"
USERS, ROLES = "/v1/security/users", "/v1/security/roles"
# A valid RPC greeting: preface, length, CRC-32C, frame kind, body.
HELLO = (
    b"HRR\x01n\x00\x00\x00\xb2\xbd\x8a\xef\x01"
    b'{"purpose":"requests","node_uuid":"00000000-0000-0000-0000-000000000001",'
    b'"rpc":{"host":"127.0.0.1","port":1}}'
)


def run(*command: object, stdin: str = "") -> str:
    return subprocess.check_output([str(word) for word in command], input=stdin, text=True)


def issue(directory: Path, name: str, kind: str, key: str | None = None) -> None:
    """Write NAME.crt and NAME.key. `kind` is node, client, or legacy (as 0.2.0 signed both)."""
    request, key = request_certificate(name, ["127.0.0.1"], "test", key)
    if kind == "client":
        certificate = run(sys.executable, CA_SCRIPT, "client", directory, name, stdin=request)
    else:
        signing_request = {
            "ca": (directory / "ca.crt").read_text(), "ca_key": (directory / "ca.key").read_text(),
            "request": request, "present": "", "names": ["127.0.0.1", "localhost"],
            "cluster": "test", "days": 30, "node": kind == "node",
        }  # fmt: skip
        signed = run(sys.executable, CA_SCRIPT, "sign", stdin=json.dumps(signing_request))
        certificate = json.loads(signed)["certificate"]
    (directory / f"{name}.key").write_text(key)
    (directory / f"{name}.crt").write_text(certificate)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """One secured node whose certificate comes from the Ansible role's CA."""
    cluster = DevCluster.up(tmp_path_factory.mktemp("ports"), 1, secured=True)
    cluster.down()
    directory = cluster.folder / "secured"
    (directory / "ca.crt").unlink()
    run(sys.executable, CA_SCRIPT, "make", directory, "test")
    issue(directory, "node", "node")
    cluster.restart_stopped()
    yield cluster
    cluster.down()


@pytest.fixture
def api(cluster, monkeypatch) -> AdminApi:
    """A client for HOST:PORT, which has to choose TLS itself."""
    monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", cluster.info["client"])
    return admin_client(cluster.node(0)["admin"].removeprefix("https://"), 30)


def connect(context: ssl.SSLContext, port: int, host: str = "127.0.0.1") -> ssl.SSLSocket:
    connection = socket.create_connection(("127.0.0.1", port), 30)
    return context.wrap_socket(connection, server_hostname=host)


@pytest.mark.node
@pytest.mark.parametrize("name", ["kafka/host-1", "a/members", "a%2Fb", "..", ".", "a?b#c ü"])
def test_any_user_or_role_can_be_changed_and_deleted(api, name):
    segment = quote(name, safe="")
    api.post(USERS, {"username": name, "password": "first"})
    assert api.put(f"{USERS}/{segment}", {"password": "second"})["changed"]
    api.post(ROLES, {"role": name})
    api.post(f"{ROLES}/{segment}/members", {"add": [{"name": name}]})
    assert api.get(f"{ROLES}/{segment}")["members"][0]["name"] == name
    api.delete(f"{ROLES}/{segment}")
    api.delete(f"{USERS}/{segment}")
    assert (api.get(USERS), api.get(ROLES)["roles"]) == (["admin"], [])


@pytest.mark.node
def test_rpc_listener_rejects_client_certificates_from_its_ca(cluster, api):
    directory, port = cluster.folder / "secured", api.get("/v1/brokers")[0]["internal_rpc_port"]
    for kind in ("node", "legacy", "client"):
        issue(directory, "caller", kind)
        context = trust(directory / "ca.crt")
        context.load_cert_chain(directory / "caller.crt", directory / "caller.key")
        with connect(context, port) as connection:
            try:
                connection.sendall(HELLO)
                response = connection.recv(1)
            except (ConnectionError, ssl.SSLError):
                response = b""
        assert bool(response) is (kind == "node"), kind


@pytest.mark.node
def test_https_ports_serve_a_renewed_certificate_with_another_key_type(cluster):
    directory = cluster.folder / "secured"
    issue(directory, "node", "node", run("openssl", "genpkey", "-quiet", "-algorithm", "RSA"))
    renewed = ssl.PEM_cert_to_DER_cert((directory / "node.crt").read_text())

    def served(service: str, host: str) -> bytes:
        port = int(cluster.node(0)[service].rpartition(":")[2])
        with connect(trust(directory / "ca.crt"), port, host) as connection:
            return connection.getpeercert(binary_form=True)

    eventually(lambda: served("admin", "localhost") == renewed, "the renewed certificate")
    # Clients send no SNI for an IP address.
    for service in ("admin", "registry", "proxy", "console"):
        assert served(service, "127.0.0.1") == renewed


@pytest.mark.node
def test_a_foreign_server_never_gets_the_cluster_credentials(cluster, api):
    assert api.get(USERS)
    address = cluster.node(0)["admin"]
    wrong = address.replace("://", "://admin:top-secret@")
    for client in (AdminApi(external(address), 30), admin_client(wrong, 30)):
        with pytest.raises(CliError, match="password") as caught:
            client.get(USERS)
        assert "top-secret" not in str(caught.value)


class Echo(BaseHTTPRequestHandler):
    """A test double for a plain-text port, which reports whether it received credentials."""

    def handle(self) -> None:
        if self.rfile.peek(1).startswith(b"GET"):
            super().handle()
        else:
            self.wfile.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps("authorization" in self.headers).encode())


@pytest.mark.parametrize(
    ("setting", "is_sent"),
    [
        ("security.protocol=sasl_ssl", False),
        ("ssl.cipher.suites=HIGH", False),
        ("security.protocol=SASL_PLAINTEXT", True),
    ],
)
def test_credentials_for_tls_are_never_sent_in_plain_text(tmp_path, monkeypatch, setting, is_sent):
    (tmp_path / "client").write_text(f"{setting}\nsasl.username=ann\nsasl.password=secret\n")
    monkeypatch.setenv("HEADRACE_CLIENT_CONFIG", str(tmp_path / "client"))
    with HTTPServer(("127.0.0.1", 0), Echo) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            for scheme in ("", "http://", "HTTP://"):
                address = f"{scheme}127.0.0.1:{server.server_port}"
                assert admin_client(address, 30).get("/") is is_sent
        finally:
            server.shutdown()


@pytest.mark.node
def test_a_new_cluster_enforces_acls_and_reports_an_unmarked_certificate(tmp_path, monkeypatch):
    run(sys.executable, CA_SCRIPT, "make", tmp_path, "test")
    issue(tmp_path, "node", "client")
    names = {"certificate": "node.crt", "key": "node.key", "ca": "ca.crt"}
    tls = json.dumps({key: str(tmp_path / name) for key, name in names.items()})
    monkeypatch.setenv(INITIAL_AUTHORIZATION, "on")
    cluster = DevCluster.up(tmp_path / "dev", 1, f"headrace.tls={tls}", "headrace.rpc_tls=required")
    try:
        api = admin_client(cluster.node(0)["admin"], 30)
        assert api.get("/v1/cluster_config")["authorization"] == "on"
        (alert,) = api.get("/v1/cluster/health_overview")["security_alerts"]
        assert "urn:headrace:cluster:NAME" in alert
        issue(tmp_path, "node", "node")
        assert not api.get("/v1/cluster/health_overview")["security_alerts"]
    finally:
        cluster.down()
