"""TLS, authentication and external access, with a certificate from a Secret."""

from __future__ import annotations

import subprocess

import pytest
from kubecluster import run
from records import eventually

pytestmark = pytest.mark.timeout(900)
SECONDS = 180
PASSWORD = "for this test alone"
CLIENT_CONFIG = {
    "bootstrap.servers": "secured:9093",
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": "admin",
    "sasl.password": PASSWORD,
    "ssl.ca.location": "/etc/headrace-tls/ca.crt",
}
OPENSSL_CONFIG = """[req]
distinguished_name=dn
[dn]
[ext]
subjectAltName=DNS:*.secured-nodes.default.svc.cluster.local,DNS:secured,{hosts},URI:{mark}
basicConstraints=CA:TRUE
"""


@pytest.fixture
def certificate(release, tmp_path):
    """Store a self-signed certificate in a Secret."""
    nodes = release.cluster.get("nodes")
    hosts = ",".join(f"IP:{host['status']['addresses'][0]['address']}" for host in nodes)
    (tmp_path / "names").write_text(
        OPENSSL_CONFIG.format(hosts=hosts, mark="urn:headrace:cluster:secured")
    )
    run(
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"),
        *("-subj", "/CN=secured", "-config", tmp_path / "names", "-extensions", "ext"),
        *("-keyout", tmp_path / "tls.key", "-out", tmp_path / "tls.crt"),
    )
    files = {"tls.key": "tls.key", "tls.crt": "tls.crt", "ca.crt": "tls.crt"}
    sources = [f"--from-file={name}={tmp_path / file}" for name, file in files.items()]
    release.cluster.kubectl("create", "secret", "generic", "secured", *sources)
    return tmp_path / "tls.crt"


def test_external_listener_requires_tls_and_authentication(kube, release, certificate):
    secured = type(release)(kube, "secured")
    secured.disks(1)
    secured.upgrade(
        *("replicas=1", "cpu=1", "memory=1Gi", "tls.secretName=secured", "tls.openPort=false"),
        *("external.enabled=true", "external.type=NodePort", "external.port=30094"),
    )
    secured.wait(1)
    properties = "\n".join(f"{key}={value}" for key, value in CLIENT_CONFIG.items())
    kube.kubectl(
        *("create", "secret", "generic", "secured-admin"),
        *(f"--from-literal=password={PASSWORD}", f"--from-literal=client.properties={properties}"),
    )
    mounted = "/etc/headrace-config/password"

    def has_user() -> bool:
        output = secured.headrace(
            "security", "init", "--password-file", mounted, expected=(0, 1, 2)
        )
        return "admin is a superuser" in output

    # The Secret takes a while to appear in the running pod.
    eventually(has_user, "the first user", SECONDS)
    secured.headrace("topic", "create", "orders")
    host = secured.pods()["secured-0"]["status"]["hostIP"]
    # Use PLAIN, because Debian 12's kcat mishandles the SCRAM nonce.
    settings = {**CLIENT_CONFIG, "sasl.mechanism": "PLAIN", "ssl.ca.location": certificate}
    del settings["bootstrap.servers"]
    options = [word for item in settings.items() for word in ("-X", "=".join(map(str, item)))]
    kcat = kube.inside("kcat", "-b", f"{host}:30094", *options)

    def is_written() -> bool:
        command = [*kcat, "-P", "-t", "orders"]
        process = subprocess.run(command, input="a record", check=False, text=True)
        return process.returncode == 0

    eventually(is_written, "a record from outside", SECONDS)
    assert "a record" in run(*kcat, "-C", "-t", "orders", "-e", "-q")
    anonymous = subprocess.run(
        kube.inside("kcat", "-b", f"{host}:30094", "-L", "-m", "5"), check=False, timeout=60
    )
    assert anonymous.returncode != 0
    secured.upgrade("replicas=1", "cpu=1", "memory=1Gi", "tls.secretName=secured")
    secured.wait(1)
    secured.helm("uninstall", "secured", "--wait")
