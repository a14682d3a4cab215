"""TLS, authentication and external access, with a certificate from a Secret."""

from __future__ import annotations

import subprocess

from support.kube.kubecluster import poll, run
from support.kube.kubecontrollers import issue_certificate

PASSWORD = "for this test alone"
CLIENT_CONFIG = {
    "bootstrap.servers": "secured:9093",
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": "admin",
    "sasl.password": PASSWORD,
    "ssl.ca.location": "/etc/headrace-tls/ca.crt",
}


def test_external_listener_requires_tls_and_authentication(kube, new_release, tmp_path):
    request = {
        "secretName": "secured",
        "dnsNames": ["*.secured-nodes.default.svc.cluster.local", "secured"],
        "ipAddresses": [node["status"]["addresses"][0]["address"] for node in kube.get("nodes")],
        "uris": ["urn:headrace:cluster:secured"],
    }
    certificate = issue_certificate(kube, request, tmp_path)
    secured = new_release("secured", disks=1)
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
    poll(has_user, "the first user")
    secured.headrace("topic", "create", "orders")
    host = secured.pods()["secured-0"]["status"]["hostIP"]
    kcat = kube.kcat(f"{host}:30094", certificate, "admin", PASSWORD)

    def is_written() -> bool:
        command = [*kcat, "-P", "-t", "orders"]
        process = subprocess.run(command, input="a record", check=False, text=True)
        return process.returncode == 0

    poll(is_written, "a record from outside")
    assert "a record" in run(*kcat, "-C", "-t", "orders", "-e", "-q")
    anonymous = subprocess.run(
        kube.inside("kcat", "-b", f"{host}:30094", "-L", "-m", "5"), check=False, timeout=60
    )
    assert anonymous.returncode != 0
    # The chart takes over a superuser that was created manually.
    managed = ("security.superuserSecret=secured-admin", "topics.payments.partitions=2")
    secured.upgrade("replicas=1", "tls.secretName=secured", *managed)
    assert "payments" in secured.headrace("topic", "list")
    secured.helm("uninstall", "secured", "--wait")
