"""GitOps and cert-manager under a quota, on tainted hosts, with the restricted pod policy."""

from __future__ import annotations

import json

import pytest
import yaml

from support.kube.kubecluster import CHART, poll, run
from support.kube.kubecontrollers import argo_phase, install_certificate_api, issue_certificate
from support.kube.kubewatch import Watch

pytestmark = [pytest.mark.timeout(1500), pytest.mark.usefixtures("constraints")]
ZONE = "topology.kubernetes.io/zone"
PASSWORD = "pä$$ \\ word"
CONTAINER = {
    "name": "headrace",
    "env": [{"name": "SITE", "value": "east"}],
    "resources": {"requests": {"cpu": "500m"}, "limits": {"cpu": 2}},
}
POD = {"tolerations": [{"key": "dedicated", "value": "kafka"}], "containers": [CONTAINER]}
ANN = {"passwordSecret": {"name": "ann"}, "rules": ["write topic:orders", "read topic:orders"]}


@pytest.fixture(scope="module")
def constraints(kube):
    """Reserve three hosts for the brokers, and the others for another workload."""
    install_certificate_api(kube)
    limits = "requests.cpu=8,limits.cpu=16,requests.memory=16Gi,limits.memory=16Gi"
    kube.kubectl("create", "quota", "compute", f"--hard={limits}")
    kube.kubectl("taint", "node", *kube.hosts[:3], "dedicated=kafka:NoSchedule")
    kube.kubectl("taint", "node", *kube.hosts[3:], "dedicated=other:NoSchedule")
    yield
    kube.kubectl("delete", "quota", "compute")
    kube.kubectl("taint", "node", "--all", "dedicated-")


def set_passwords(kube, password: str) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "stringData": {"password": f"{password}\n"}}
    kube.apply(*({**secret, "metadata": {"name": name}} for name in ("superuser", "ann")))


def test_argo_cd_installs_and_updates_a_secured_cluster(kube, new_release, tmp_path):
    release = new_release("synced", disks=4)
    values = {
        "replicas": 4,
        "cpu": 1,
        "config": {"rack": "${env:ZONE}-${env:SITE}"},
        "rack": {"nodeLabel": ZONE},
        "tls": {"issuerRef": {"name": "ca"}, "openPort": False},
        "topics": {"orders": {"partitions": 3, "config": {"retention.ms": 864000000}}},
        "security": {"superuserSecret": "superuser", "superusers": [], "users": {"ann": ANN}},
        # The IDs that OpenShift's admission would assign.
        "podTemplate": {"spec": POD | {"securityContext": {"runAsUser": 10**9, "fsGroup": 10**9}}},
    }

    def render() -> list[dict]:
        options = ("--api-versions", "security.openshift.io/v1", "--set-json", json.dumps(values))
        text = release.helm("template", release.name, str(CHART), *options)
        return [manifest for manifest in yaml.safe_load_all(text) if manifest]

    assert "does not exist yet" in argo_phase(kube, render(), "PreSync")
    argo_phase(kube, render(), "Sync")
    set_passwords(kube, "first")
    ca_file = issue_certificate(kube, kube.get("certificate", release.name)["spec"], tmp_path)
    release.wait(4)
    assert "created topic orders" in argo_phase(kube, render(), "PostSync")
    bootstrap = "synced.default.svc.cluster.local:9093"
    run(*kube.kcat(bootstrap, ca_file, "ann", "first"), "-P", "-t", "orders", input="a record")
    info = release.headrace("cluster", "info")
    for pod in release.pods().values():
        assert f"{kube.get('node', pod['spec']['nodeName'])['metadata']['labels'][ZONE]}-" in info

    before = release.uids()
    values |= {"replicas": 3, "topics": {"orders": {"partitions": 6}}}
    assert "decommissioning node" in argo_phase(kube, render(), "PreSync")
    argo_phase(kube, render(), "Sync")
    set_passwords(kube, PASSWORD)
    release.wait(3)
    assert "6 partitions (was 3)" in argo_phase(kube, render(), "PostSync")
    assert argo_phase(kube, render(), "PostSync") == "nothing to change\n"
    for user in ("ann", "admin"):
        kcat = kube.kcat(bootstrap, ca_file, user, PASSWORD)
        assert run(*kcat, "-C", "-t", "orders", "-e", "-q") == "a record\n"
    assert release.uids().items() < before.items()


def test_tls_is_enabled_on_a_running_cluster(kube, new_release, tmp_path):
    release = new_release("migrated", disks=3)
    hosts = [node["status"]["addresses"][0]["address"] for node in kube.get("nodes")]
    values = {"podTemplate": {"spec": POD}, "topics": {"orders": {"partitions": 6}}}
    release.upgrade(values=values)
    set_passwords(kube, PASSWORD)
    values |= {
        "tls": {"issuerRef": {"name": "ca"}, "ipAddresses": hosts},
        "security": {"superuserSecret": "superuser"},
        "external": {"enabled": True, "type": "NodePort", "port": 30095},
        "topics": {},
    }
    with release.load("orders", rate=50), Watch(kube, release.name) as watch:
        with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
            release.upgrade(values=values)
        assert "tls.betweenNodes=accepted" in kube.kubectl("logs", "job/migrated-prepare")
        release.upgrade("tls.betweenNodes=accepted", values=values)
        # The rollout is waiting for the certificate, so the next step is premature.
        with pytest.raises(AssertionError, match="pre-upgrade hooks failed"):
            release.upgrade("tls.betweenNodes=preferred", values=values)
        ca_file = issue_certificate(kube, kube.get("certificate", release.name)["spec"], tmp_path)
        release.wait()
        for mode in ("preferred", "required"):
            release.upgrade(f"tls.betweenNodes={mode}", values=values)
            release.wait()
    assert watch.fewest_ready() == 2
    poll(lambda: release.health()["is_healthy"], "a healthy cluster")
    kcat = kube.kcat(f"{hosts[0]}:30095", ca_file, "admin", PASSWORD)
    assert run(*kcat, "-C", "-t", "orders", "-c", "1", "-q")
    verify = ("-CAfile", ca_file, "-verify_ip", hosts[0], "-verify_return_error")
    run("openssl", "s_client", "-connect", f"{hosts[0]}:30095", *verify, input="")
