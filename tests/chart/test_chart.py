"""The Helm chart without a cluster: what it renders, and what it refuses."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from kubeschema import problems

from headrace import __version__
from headrace.cli.cluster.kube import size
from headrace.node.engine_config import INITIAL_AUTHORIZATION
from headrace.settings import check, parse

ROOT = Path(__file__).parents[2]
CHART = ROOT / "packaging" / "chart" / "headrace"
PLAIN = ()
TLS = ("--set", "tls.secretName=certificate")
OUTSIDE = ("--set", "external.enabled=true")
ALL = (
    *("--set", "tls.issuerRef.name=ca", *OUTSIDE, "--set", "monitoring=true,replicas=5"),
    *("--set", "tls.openPort=false,storage.className=fast,image.pullSecrets[0].name=key"),
)
# What we support: docs/operate/kubernetes.md.
OLDEST, NEWEST = "1.32.0", "1.37.3"
# Kinds that operators bring along.
OTHERS = {"cert-manager.io", "monitoring.coreos.com"}
MATRIX = {
    "plain": PLAIN,
    "one": ("--set", "replicas=1"),
    "tls": TLS,
    "balancers": OUTSIDE,
    "ports": (*OUTSIDE, "--set", "external.type=NodePort,external.port=30094"),
    "all": ALL,
}


@pytest.fixture(scope="module")
def helm():
    """Runs Helm; `helm(…)` gives the exit status, and what it printed."""
    found = subprocess.run(
        [ROOT / "tools" / "go-programs", ROOT / "tools" / "helm"],
        check=True,
        capture_output=True,
        text=True,
    )
    program = Path(found.stdout.strip()) / "helm"

    def run(*arguments: str) -> tuple[int, str]:
        done = subprocess.run([program, *arguments], check=False, capture_output=True, text=True)
        return done.returncode, done.stdout + done.stderr * bool(done.returncode)

    return run


def render(helm, *settings: str, version: str = NEWEST) -> list[dict]:
    command = ("template", "headrace", str(CHART), "-n", "data", "--kube-version", version)
    status, text = helm(*command, *settings)
    assert status == 0, text
    return [one for one in yaml.safe_load_all(text) if one]


def config(objects: list[dict]) -> str:
    return next(o for o in objects if o["kind"] == "ConfigMap")["data"]["headrace.yaml"]


def stateful_set(objects: list[dict]) -> dict:
    return next(o for o in objects if o["kind"] == "StatefulSet")["spec"]


def test_the_chart_is_of_this_version():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == __version__


def test_the_schema_is_the_products():
    made = subprocess.run(
        [sys.executable, ROOT / "packaging" / "chart" / "schema"],
        check=True,
        capture_output=True,
        text=True,
    )
    shipped = (CHART / "values.schema.json").read_text()
    assert made.stdout == shipped, "packaging/chart/schema > …/values.schema.json makes it anew"


@pytest.mark.parametrize("settings", MATRIX.values(), ids=MATRIX)
def test_each_way_to_install_is_sound(helm, settings, monkeypatch):
    status, said = helm("lint", "--strict", str(CHART), *settings)
    assert status == 0, said
    objects = render(helm, *settings, version=OLDEST)
    assert objects == render(helm, *settings), "another version of Kubernetes, another text"
    names = [(one["kind"], one["metadata"]["name"]) for one in objects]
    assert len(set(names)) == len(names)
    assert not [kind for kind, _ in names if "Cluster" in kind or "Definition" in kind]
    for name, value in {"POD_NAME": "headrace-0", "HOST_IP": "10.0.0.1", "ZONE": ""}.items():
        monkeypatch.setenv(name, value)
    node = check(parse(config(objects), Path("headrace.yaml"))).headrace
    assert str(node.rpc_advertised()) == "headrace-0.headrace-nodes.data.svc.cluster.local:33145"
    assert all(port.login for port in (node.admin, node.http_proxy)) == (node.tls is not None)
    # What is outside is the node's own, or its host's.
    if "external" in (told := {one.name: one for one in node.kafka_advertised()}):
        expected = {"headrace-0.kafka.example.com:9094", "10.0.0.1:30094"}
        assert f"{told['external'].address}:{told['external'].port}" in expected


@pytest.mark.parametrize("version", [OLDEST, NEWEST])
def test_kubernetes_knows_every_field(helm, version):
    for settings in MATRIX.values():
        for thing in render(helm, *settings, version=version):
            if thing["apiVersion"].split("/")[0] not in OTHERS:
                assert not problems(thing, f"v{version}"), thing
    wrong = {"apiVersion": "v1", "kind": "Service", "spec": {"port": []}}
    assert "'port' was unexpected" in problems(wrong, f"v{version}")[0]


def test_only_what_needs_a_restart_restarts(helm):
    def template(*settings: str) -> dict:
        return stateful_set(render(helm, *settings))["template"]

    assert template() == template("--set", "replicas=5")
    assert template() == template("--set", "storage.size=100Gi,networkPolicy.enabled=false")
    assert template() != template("--set", "config.log_level=debug")


def test_what_may_never_change_is_as_it_was(helm):
    """Kubernetes refuses an upgrade that changes these of a StatefulSet."""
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


def test_a_pod_template_is_merged_over_ours(helm):
    given = json.dumps({"spec": {"priorityClassName": "high"}})
    pod = stateful_set(render(helm, "--set-json", f"podTemplate={given}"))["template"]["spec"]
    assert pod["priorityClassName"] == "high"
    assert pod["terminationGracePeriodSeconds"] == 330


def test_sizes_are_those_of_kubernetes():
    sizes = {"50Gi": 50 * 2**30, "1.5Ti": 3 * 2**39, "20G": 20 * 10**9, "5k": 5_000, "4096": 4096}
    assert {text: size(text) for text in sizes} == sizes


@pytest.mark.parametrize(
    ("setting", "named"),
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
def test_a_mistake_ends_the_install(helm, setting, named):
    status, said = helm("template", "headrace", str(CHART), "--set", setting)
    assert status != 0
    assert named in said


def test_the_requested_certificate_is_marked_for_this_release(helm):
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
