"""TLS, logins and clients from outside, with a certificate in a Secret."""

from __future__ import annotations

import subprocess

import pytest
from kubecluster import run
from records import eventually

pytestmark = pytest.mark.timeout(900)
SECONDS = 180
PASSWORD = "for this test alone"
LOGIN = {
    "bootstrap.servers": "secured:9093",
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": "admin",
    "sasl.password": PASSWORD,
    "ssl.ca.location": "/etc/headrace-tls/ca.crt",
}
NAMES = """[req]
distinguished_name=dn
[dn]
[ext]
subjectAltName=DNS:*.secured-nodes.default.svc.cluster.local,DNS:secured,{hosts},URI:{mark}
basicConstraints=CA:TRUE
"""


@pytest.fixture
def certificate(release, tmp_path):
    """One that is its own authority, in a Secret."""
    nodes = release.cluster.get("nodes")
    hosts = ",".join(f"IP:{host['status']['addresses'][0]['address']}" for host in nodes)
    (tmp_path / "names").write_text(NAMES.format(hosts=hosts, mark="urn:headrace:cluster:secured"))
    run(
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"),
        *("-subj", "/CN=secured", "-config", tmp_path / "names", "-extensions", "ext"),
        *("-keyout", tmp_path / "tls.key", "-out", tmp_path / "tls.crt"),
    )
    files = {"tls.key": "tls.key", "tls.crt": "tls.crt", "ca.crt": "tls.crt"}
    named = [f"--from-file={name}={tmp_path / file}" for name, file in files.items()]
    release.cluster.kubectl("create", "secret", "generic", "secured", *named)
    return tmp_path / "tls.crt"


def test_a_secured_node_with_a_door_to_the_outside(kube, release, certificate):
    secured = type(release)(kube, "secured")
    secured.disks(1)
    secured.upgrade(
        *("replicas=1", "cpu=1", "memory=1Gi", "tls.secretName=secured", "tls.openPort=false"),
        *("external.enabled=true", "external.type=NodePort", "external.port=30094"),
    )
    secured.wait(1)
    login = "\n".join(f"{key}={value}" for key, value in LOGIN.items())
    kube.kubectl(
        *("create", "secret", "generic", "secured-admin"),
        *(f"--from-literal=password={PASSWORD}", f"--from-literal=client.properties={login}"),
    )
    mounted = "/etc/headrace-config/password"

    def has_user() -> bool:
        made = secured.headrace("security", "init", "--password-file", mounted, expected=(0, 1, 2))
        return "admin may do everything" in made

    # Kubernetes brings the Secret to the running pod.
    eventually(has_user, "the first user", SECONDS)
    secured.headrace("topic", "create", "orders")
    host = secured.pods()["secured-0"]["status"]["hostIP"]
    # SCRAM of Debian 12's kcat forgets its nonce.
    settings = {**LOGIN, "sasl.mechanism": "PLAIN", "ssl.ca.location": certificate}
    del settings["bootstrap.servers"]
    options = [word for item in settings.items() for word in ("-X", "=".join(map(str, item)))]
    kcat = kube.inside("kcat", "-b", f"{host}:30094", *options)

    def is_written() -> bool:
        command = [*kcat, "-P", "-t", "orders"]
        done = subprocess.run(command, input="a record", check=False, text=True)
        return done.returncode == 0

    eventually(is_written, "a record from outside", SECONDS)
    assert "a record" in run(*kcat, "-C", "-t", "orders", "-e", "-q")
    refused = subprocess.run(
        kube.inside("kcat", "-b", f"{host}:30094", "-L", "-m", "5"), check=False, timeout=60
    )
    assert refused.returncode != 0
    secured.upgrade("replicas=1", "cpu=1", "memory=1Gi", "tls.secretName=secured")
    secured.wait(1)
    secured.helm("uninstall", "secured", "--wait")
