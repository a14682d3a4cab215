"""Rendering and validation of the Helm chart, without a cluster."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from kubeschema import problems

from headrace import __version__
from headrace.cli.cluster.kube import parse_quantity
from headrace.node.engine_config import INITIAL_AUTHORIZATION
from headrace.settings import check, parse

ROOT = Path(__file__).parents[2]
CHART = ROOT / "packaging" / "chart" / "headrace"
PLAIN = ()
TLS = ("--set", "tls.secretName=certificate")
EXTERNAL = ("--set", "external.enabled=true")
ALL = (
    *("--set", "tls.issuerRef.name=ca", *EXTERNAL, "--set", "monitoring=true,replicas=5"),
    *("--set", "tls.openPort=false,storage.className=fast,image.pullSecrets[0].name=key"),
)
# Supported Kubernetes versions (docs/operate/kubernetes.md).
OLDEST, NEWEST = "1.32.0", "1.37.3"
# API groups of third-party custom resources.
CRD_GROUPS = {"cert-manager.io", "monitoring.coreos.com"}
MATRIX = {
    "plain": PLAIN,
    "one": ("--set", "replicas=1"),
    "tls": TLS,
    "balancers": EXTERNAL,
    "ports": (*EXTERNAL, "--set", "external.type=NodePort,external.port=30094"),
    "all": ALL,
}


@pytest.fixture(scope="module")
def helm():
    """Return a function that runs Helm and returns its exit status and output."""
    build = subprocess.run(
        [ROOT / "tools" / "go-programs", ROOT / "tools" / "helm"],
        check=True,
        capture_output=True,
        text=True,
    )
    program = Path(build.stdout.strip()) / "helm"

    def run(*arguments: str) -> tuple[int, str]:
        process = subprocess.run([program, *arguments], check=False, capture_output=True, text=True)
        return process.returncode, process.stdout + process.stderr * bool(process.returncode)

    return run


def render(helm, *settings: str, version: str = NEWEST) -> list[dict]:
    command = ("template", "headrace", str(CHART), "-n", "data", "--kube-version", version)
    status, text = helm(*command, *settings)
    assert status == 0, text
    return [manifest for manifest in yaml.safe_load_all(text) if manifest]


def config(objects: list[dict]) -> str:
    return next(o for o in objects if o["kind"] == "ConfigMap")["data"]["headrace.yaml"]


def stateful_set(objects: list[dict]) -> dict:
    return next(o for o in objects if o["kind"] == "StatefulSet")["spec"]


def test_chart_version_matches_the_product():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == __version__


def test_values_schema_is_up_to_date():
    generated = subprocess.run(
        [sys.executable, ROOT / "packaging" / "chart" / "schema"],
        check=True,
        capture_output=True,
        text=True,
    )
    shipped = (CHART / "values.schema.json").read_text()
    assert generated.stdout == shipped, "regenerate values.schema.json with packaging/chart/schema"


@pytest.mark.parametrize("settings", MATRIX.values(), ids=MATRIX)
def test_values_render_a_valid_configuration(helm, settings, monkeypatch):
    status, output = helm("lint", "--strict", str(CHART), *settings)
    assert status == 0, output
    objects = render(helm, *settings, version=OLDEST)
    assert objects == render(helm, *settings), "output depends on the Kubernetes version"
    names = [(manifest["kind"], manifest["metadata"]["name"]) for manifest in objects]
    assert len(set(names)) == len(names)
    assert not [kind for kind, _ in names if "Cluster" in kind or "Definition" in kind]
    for name, value in {"POD_NAME": "headrace-0", "HOST_IP": "10.0.0.1", "ZONE": ""}.items():
        monkeypatch.setenv(name, value)
    node = check(parse(config(objects), Path("headrace.yaml"))).headrace
    assert str(node.rpc_advertised()) == "headrace-0.headrace-nodes.data.svc.cluster.local:33145"
    assert all(port.login for port in (node.admin, node.http_proxy)) == (node.tls is not None)
    # The external listener advertises the load balancer name or the host IP.
    if "external" in (listeners := {entry.name: entry for entry in node.kafka_advertised()}):
        expected = {"headrace-0.kafka.example.com:9094", "10.0.0.1:30094"}
        assert f"{listeners['external'].address}:{listeners['external'].port}" in expected


@pytest.mark.parametrize("version", [OLDEST, NEWEST])
def test_manifests_match_the_kubernetes_schema(helm, version):
    for settings in MATRIX.values():
        for manifest in render(helm, *settings, version=version):
            if manifest["apiVersion"].split("/")[0] not in CRD_GROUPS:
                assert not problems(manifest, f"v{version}"), manifest
    invalid = {"apiVersion": "v1", "kind": "Service", "spec": {"port": []}}
    assert "'port' was unexpected" in problems(invalid, f"v{version}")[0]


def test_only_node_configuration_changes_restart_pods(helm):
    def template(*settings: str) -> dict:
        return stateful_set(render(helm, *settings))["template"]

    assert template() == template("--set", "replicas=5")
    assert template() == template("--set", "storage.size=100Gi,networkPolicy.enabled=false")
    assert template() != template("--set", "config.log_level=debug")


def test_immutable_statefulset_fields_are_unchanged(helm):
    spec = stateful_set(render(helm))
    labels = {"app.kubernetes.io/instance": "headrace", "app.kubernetes.io/name": "headrace"}
    claim = {
        "metadata": {"name": "data", "labels": labels},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "50Gi"}},
        },
    }
    assert spec["selector"] == {"matchLabels": labels}
    assert spec["serviceName"] == "headrace-nodes"
    assert spec["podManagementPolicy"] == "Parallel"
    assert spec["volumeClaimTemplates"] == [claim]


def test_pods_are_restricted(helm):
    objects = render(helm, *ALL)
    pods = [o["spec"]["template"]["spec"] for o in objects if o["kind"] in {"StatefulSet", "Job"}]
    assert len(pods) == 2
    for pod in pods:
        assert pod["securityContext"]["runAsNonRoot"]
        assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert {"hostNetwork", "hostPID", "initContainers"}.isdisjoint(pod)
        (container,) = pod["containers"]
        assert container["securityContext"] == {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        }


def test_pod_template_overrides_are_merged(helm):
    overrides = json.dumps({"spec": {"priorityClassName": "high"}})
    pod = stateful_set(render(helm, "--set-json", f"podTemplate={overrides}"))["template"]["spec"]
    assert pod["priorityClassName"] == "high"
    assert pod["terminationGracePeriodSeconds"] == 330


def test_kubernetes_quantities_are_parsed():
    sizes = {"50Gi": 50 * 2**30, "1.5Ti": 3 * 2**39, "20G": 20 * 10**9, "5k": 5_000, "4096": 4096}
    assert {text: parse_quantity(text) for text in sizes} == sizes


@pytest.mark.parametrize(
    ("setting", "expected"),
    [
        ("replicas=2", "/replicas"),
        ("replicsa=3", "replicsa"),
        ("config.num_partitons=3", "num_partitons"),
        ("config.num_partitions=0", "/config/num_partitions"),
        ("config.node_id=7", "node_id"),
        ("storage.size=50 Gi", "/storage/size"),
        ("storage.size=50gb", "/storage/size"),
        ("image.digest=abc", "/image/digest"),
        ("external.type=Nodeport", "/external/type"),
        ("tls.secret=certificate", "secret"),
    ],
)
def test_invalid_value_fails_the_install(helm, setting, expected):
    status, output = helm("template", "headrace", str(CHART), "--set", setting)
    assert status != 0
    assert expected in output


def test_certificate_has_the_cluster_uri(helm):
    def uris(*settings: str) -> list[str] | None:
        objects = render(helm, *ALL, *settings)
        return next(o for o in objects if o["kind"] == "Certificate")["spec"].get("uris")

    assert uris() == ["urn:headrace:cluster:headrace.data"]
    assert uris("--set", "tls.markNodes=false") is None


@pytest.mark.parametrize(("settings", "mode"), [(PLAIN, None), (TLS, "on")])
def test_a_new_cluster_with_tls_enforces_acls_from_the_start(helm, settings, mode):
    (container,) = stateful_set(render(helm, *settings))["template"]["spec"]["containers"]
    environment = {entry["name"]: entry.get("value") for entry in container["env"]}
    assert environment.get(INITIAL_AUTHORIZATION) == mode
