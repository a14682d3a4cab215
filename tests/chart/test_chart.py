"""Rendering and validation of the Helm chart, without a cluster."""

from __future__ import annotations

import json
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest
import yaml

from headrace import __version__
from headrace.cli.app import run as run_cli
from headrace.cli.cluster.apply import ClusterManifest
from headrace.cli.errors import CliError
from headrace.cli.kube.kerberos import KEYTAB_DIRECTORY, check_kerberos
from headrace.cli.kube.release import CONFIG_ANNOTATION, check_rpc_tls, parse_quantity
from headrace.cli.security.apply import SecurityManifest
from headrace.node.engine_config import INITIAL_AUTHORIZATION
from headrace.settings import check, parse

from support.clients.javatools import cache_dir
from support.kube.kubecluster import CHART, ROOT, programs
from support.kube.kubeschema import NEWEST, OLDEST, problems
from support.services.kdc import make_keytab

PLAIN = ()
TLS = ("--set", "tls.secretName=certificate")
EXTERNAL = ("--set", "external.enabled=true,external.allowPlaintext=true")
ALL = (
    *("--set", "tls.issuerRef.name=ca", *EXTERNAL, "--set", "monitoring=true,replicas=5"),
    *("--set", "tls.openPort=false,storage.className=fast,image.pullSecrets[0].name=key"),
    *("--set", "security.superuserSecret=root,security.users.ann.passwordSecret.name=ann"),
    *("--set", "topics.orders.partitions=3,external.sourceRanges={10.0.0.0/8}"),
    *("--set", "links.old.from=kafka:9093,links.old.clientConfigSecret.name=old-kafka"),
    *("--set", "bucket.url=s3://acme/prod,bucket.credentialsSecret.name=keys"),
)
KERBEROS = {"keytabSecret": {"name": "keys", "key": "all"}, "realm": "EXAMPLE.COM"}
INSIDE_PRINCIPAL = "kafka/headrace-{}.headrace-nodes.data.svc.cluster.local@EXAMPLE.COM"
OUTSIDE_PRINCIPAL = "kafka/headrace-{}.kafka.example.com@EXAMPLE.COM"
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
    program = programs("helm") / "helm"

    @cache
    def run(*arguments: str) -> tuple[int, str]:
        process = subprocess.run([program, *arguments], check=False, capture_output=True, text=True)
        return process.returncode, process.stdout + process.stderr * bool(process.returncode)

    return run


def render(helm, *settings: str, version: str = NEWEST) -> list[dict]:
    command = ("template", "headrace", str(CHART), "-n", "data", "--kube-version", version)
    status, text = helm(*command, *settings)
    assert status == 0, text
    return [manifest for manifest in yaml.load_all(text, yaml.CSafeLoader) if manifest]


def config(objects: list[dict]) -> str:
    return stateful_set(objects)["template"]["metadata"]["annotations"][CONFIG_ANNOTATION]


def of_kind(objects: list[dict], *kinds: str) -> list[dict]:
    return [manifest for manifest in objects if manifest["kind"] in kinds]


def pod_specs(objects: list[dict]) -> list[dict]:
    """Return the brokers' pod, followed by those of the jobs."""
    return [o["spec"]["template"]["spec"] for o in of_kind(objects, "StatefulSet", "Job")]


def values(**entries: object) -> tuple[str, str]:
    return "--set-json", json.dumps(entries)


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
    for settings in (*MATRIX.values(), ("--set", "rack.nodeLabel=zone")):
        for manifest in render(helm, *settings, version=version):
            if manifest["apiVersion"].split("/")[0] not in CRD_GROUPS:
                assert not problems(manifest, f"v{version}"), manifest
    invalid = {"apiVersion": "v1", "kind": "Service", "spec": {"port": []}}
    assert "'port' was unexpected" in problems(invalid, f"v{version}")[0]


def test_only_node_configuration_changes_restart_pods(helm):
    def template(*settings: str) -> dict:
        return stateful_set(render(helm, *settings))["template"]

    assert template() == template("--set", "replicas=5,topics.orders.partitions=3")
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
    pods = pod_specs(render(helm, *ALL))
    assert len(pods) == 4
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


def test_openshift_assigns_the_user(helm):
    def ids(*settings: str) -> set[int | None]:
        contexts = [pod["securityContext"] for pod in pod_specs(render(helm, *ALL, *settings))]
        return {c.get(key) for c in contexts for key in ("runAsUser", "runAsGroup", "fsGroup")}

    openshift = ("--api-versions", "security.openshift.io/v1")
    assert ids() == ids(*openshift, "--set", "fixedUser=true") == {10644}
    assert ids(*openshift) == ids("--set", "fixedUser=false") == {None}


def test_pod_template_overrides_are_merged(helm):
    expected = pod_specs(render(helm))[0]
    zone, extra = {"name": "ZONE", "value": "a"}, {"name": "TZ", "value": "UTC"}
    sidecar, volume = {"name": "agent", "image": "agent"}, {"name": "ca", "emptyDir": {}}
    mount = {"name": "ca", "mountPath": "/ca"}
    patch = {"name": "headrace", "env": [extra, zone], "volumeMounts": [mount]}
    patch |= {"resources": {"limits": {"cpu": 4}}, "livenessProbe": None}
    replaced = {"priorityClassName": "high", "topologySpreadConstraints": []}
    spec = {"containers": [sidecar, patch], "volumes": [volume], **replaced}

    (broker,) = expected["containers"]
    broker["env"][-1:] = [zone, extra]
    broker["volumeMounts"].append(mount)
    broker["resources"]["limits"]["cpu"] = 4
    del broker["livenessProbe"]
    expected["containers"].append(sidecar)
    expected["volumes"].append(volume)
    assert pod_specs(render(helm, *values(podTemplate={"spec": spec})))[0] == expected | replaced


def test_container_with_an_image_replaces_the_default(helm):
    spec = {"containers": [{"name": "headrace", "image": "own"}]}
    assert pod_specs(render(helm, *values(podTemplate={"spec": spec})))[0].items() > spec.items()


def test_jobs_are_admitted_wherever_brokers_are(helm):
    placement = {
        "tolerations": [{"operator": "Exists"}],
        "nodeSelector": {"pool": "kafka"},
        "priorityClassName": "high",
        "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}},
    }
    overrides = values(
        podTemplate={"spec": placement | {"containers": [{"name": "agent", "image": "agent"}]}},
        jobPodTemplate={"spec": {"hostUsers": False}},
    )
    _, *jobs = pod_specs(render(helm, *ALL, *overrides))
    assert [pod["hostUsers"] for pod in jobs] == [False] * 3
    for pod in jobs:
        assert pod.items() > placement.items()
        (container,) = pod["containers"]
        resources = container["resources"]
        assert resources["requests"].keys() == resources["limits"].keys() == {"cpu", "memory"}


@pytest.mark.parametrize("hook", ["pre-upgrade", "pre-rollback"])
def test_early_hooks_need_no_regular_resource(helm, hook):
    variable = {"name": "SITE", "valueFrom": {"secretKeyRef": {"name": "site", "key": "name"}}}
    patch = {"name": "headrace", "env": [variable], "envFrom": [{"configMapRef": {"name": "more"}}]}
    overrides = values(
        podTemplate={"spec": {"containers": [patch]}}, config={"rack": "${env:SITE}"}
    )
    objects = render(helm, *ALL, *overrides)
    hooks = [o for o in objects if hook in o["metadata"].get("annotations", {}).values()]
    (pod,) = pod_specs(hooks)
    assert pod["serviceAccountName"] == of_kind(hooks, "ServiceAccount")[0]["metadata"]["name"]
    assert all("emptyDir" in volume or volume["secret"]["optional"] for volume in pod["volumes"])
    (container,) = pod["containers"]
    assert container["env"][-1]["valueFrom"]["secretKeyRef"]["optional"]
    assert container["envFrom"][0]["configMapRef"]["optional"]
    assert ("--rollback" in container["args"]) == (hook == "pre-rollback")


def test_jobs_can_change_only_their_own_release(helm):
    rules = [rule for role in of_kind(render(helm, *ALL), "Role") for rule in role["rules"]]
    names = [name for rule in rules if rule["verbs"] != ["list"] for name in rule["resourceNames"]]
    assert {name.removeprefix("data-").split("-")[0] for name in names} == {"headrace"}


def test_the_stop_hook_is_a_command_of_the_cli(helm):
    (container,) = pod_specs(render(helm))[0]["containers"]
    _, *arguments = container["lifecycle"]["preStop"]["exec"]["command"]
    assert run_cli([*arguments, "--help"]) == 0


def test_reused_values_render_without_newer_defaults(helm):
    """`helm upgrade --reuse-values` keeps the defaults of the chart that was first installed."""
    newer = "clusterProperties topics security rack prometheus jobPodTemplate fixedUser"
    newer += " commonLabels"
    removed = ",".join(f"{key}=null" for key in newer.split())
    assert pod_specs(render(helm, *TLS, "--set", f"{removed},monitoring=true")) == pod_specs(
        render(helm, *TLS)
    )


def test_values_become_manifests_without_passwords(helm):
    objects = render(helm, *ALL, *values(security={"authorization": False, "superusers": ["ops"]}))
    data = of_kind(objects, "ConfigMap")[-1]["data"]
    assert (
        ClusterManifest.model_validate_json(data["cluster.json"]).topics["orders"].partitions == 3
    )
    assert SecurityManifest.model_validate_json(data["security.json"]) == SecurityManifest(
        authorization="off", superusers=["ops", "admin"], users={"ann": {}}
    )


def test_links_become_a_manifest_and_mount_their_secrets_only_in_the_job(helm):
    links = {
        "Old.kafka": {"from": "a:9093", "clientConfigSecret": {"name": "old"}, "acls": False},
        "dr": {"from": "b:9093", "clientConfigSecret": {"name": "dr", "key": "java.properties"}},
        "open": {"from": "c:9092", "topics": ["orders.*"], "standby": True},
    }
    objects = render(helm, *values(links=links))
    manifest = json.loads(of_kind(objects, "ConfigMap")[-1]["data"]["links.json"])
    old, standby = "/etc/headrace-links/Old.kafka", "/etc/headrace-links/dr"
    assert manifest["links"] == [
        {
            "name": "Old.kafka",
            "from": "a:9093",
            "client_config": f"{old}/client.properties",
            "acls": False,
        },
        {"name": "dr", "from": "b:9093", "client_config": f"{standby}/java.properties"},
        {"name": "open", **links["open"]},
    ]
    (job,) = (
        pod for pod in pod_specs(objects) if pod.get("serviceAccountName") == "headrace-apply"
    )
    secrets = {v["name"]: v["secret"]["secretName"] for v in job["volumes"] if "secret" in v}
    mounts = job["containers"][0]["volumeMounts"]
    mounted = {m["mountPath"]: secrets[m["name"]] for m in mounts if m["name"] in secrets}
    assert mounted == {old: "old", standby: "dr"}
    assert stateful_set(objects) == stateful_set(render(helm))


def test_prometheus_finds_and_reaches_the_nodes(helm):
    def scrapers(*settings: str) -> list[dict]:
        rules = of_kind(render(helm, *settings), "NetworkPolicy")[0]["spec"]["ingress"]
        return [peer for r in rules if {"port": 9644} in r.get("ports", []) for peer in r["from"]]

    monitors = of_kind(render(helm, *ALL), "PodMonitor", "PrometheusRule")
    assert [o["metadata"]["labels"]["release"] for o in monitors] == ["kube-prometheus-stack"] * 2
    assert scrapers() == []
    (peer,) = scrapers(*ALL)
    assert peer["namespaceSelector"]["matchLabels"] == {"kubernetes.io/metadata.name": "monitoring"}
    custom = [{"ipBlock": {"cidr": "10.0.0.0/8"}}]
    assert scrapers(*ALL, *values(networkPolicy={"monitoring": custom})) == custom


def test_prometheus_logs_in_only_over_verified_tls(helm):
    admin = {"address": "any", "port": 9644, "metrics_login": True}
    login = values(monitoring=True, config={"admin": admin})
    secret = ("--set", "prometheus.credentialsSecret=scraper")
    (monitor,) = of_kind(render(helm, *TLS, *login, *secret), "PodMonitor")
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    keys = ("username", "password")
    assert endpoint["basicAuth"] == {key: {"name": "scraper", "key": key} for key in keys}
    assert endpoint["tlsConfig"] == {
        "ca": {"secret": {"name": "certificate", "key": "ca.crt"}},
        "serverName": "headrace-0.headrace-nodes.data.svc.cluster.local",
    }
    assert "requires tls" in helm("template", str(CHART), *login, *secret)[1]
    notes = helm("install", "headrace", str(CHART), "--dry-run=client", *TLS, *login)[1]
    assert "Set prometheus.credentialsSecret" in notes


@pytest.mark.parametrize("number", [2**63 - 1, 2**53, 604_800_000])
def test_large_integers_keep_their_value(helm, tmp_path, number):
    settings = {
        "topics": {"t": {"config": {"flush.ms": number, "retention.ms": number}}},
        "clusterProperties": {"log.retention.ms": number},
        "security": {"quotas": {"user:a": {"producer_byte_rate": number}}},
        "config": {"log_retention_ms": number},
        "storage": {"size": 2**36},
    }
    (tmp_path / "values.yaml").write_text(yaml.safe_dump(settings))
    objects = render(helm, "--values", str(tmp_path / "values.yaml"))
    data = of_kind(objects, "ConfigMap")[-1]["data"]
    texts = (data["cluster.json"], data["security.json"], config(objects))
    assert [text.count(f": {number}") for text in texts] == [3, 1, 1]
    size = pod_specs(objects)[1]["containers"][0]["args"][-1].removeprefix("--storage=")
    assert parse_quantity(size) == 2**36


def test_common_labels_reach_all_objects_and_change_nothing_else(helm):
    settings = (*ALL, "--set", "rack.nodeLabel=zone")
    objects = render(helm, *settings, *values(commonLabels={"cost-center": "007"}))
    pods = [o["spec"]["template"] for o in of_kind(objects, "StatefulSet", "Job")]
    assert {o["metadata"]["labels"].pop("cost-center") for o in objects + pods} == {"007"}
    assert objects == render(helm, *settings)
    (monitor,) = of_kind(render(helm, *ALL, "--set", "commonLabels.release=x"), "PodMonitor")
    assert monitor["metadata"]["labels"]["release"] == "kube-prometheus-stack"
    assert helm("template", str(CHART), *values(commonLabels={"app.kubernetes.io/name": "x"}))[0]


def test_releases_under_one_prometheus_alert_separately(helm, tmp_path):
    series, alerts = [], {}
    for index, (name, namespace) in enumerate([("a", "x"), ("b", "x"), ("a", "z"), ("gone", "x")]):
        text = helm("template", name, str(CHART), "-n", namespace, "--set", "monitoring=true")[1]
        specs = {o["kind"]: o.get("spec") for o in yaml.load_all(text, yaml.CSafeLoader) if o}
        (tmp_path / f"{index}.rules").write_text(yaml.safe_dump(specs["PrometheusRule"]))
        relabelings = specs["PodMonitor"]["podMetricsEndpoints"][0]["relabelings"]
        labels = "".join(f'{r["targetLabel"]}="{r.get("replacement", "h")}",' for r in relabelings)
        labels += f'namespace="{namespace}"'
        alerts[index] = {"namespace": namespace, "kafka_cluster": name, "severity": "critical"}
        if name != "gone":
            series += [
                {"series": f"up{{{labels}}}", "values": "1x10"},
                {"series": f"headrace_leaderless_partitions{{{labels}}}", "values": f"{index}x10"},
            ]
    rules = {rule["alert"]: rule for rule in specs["PrometheusRule"]["groups"][0]["rules"]}

    def fires(alert: str, *releases: int) -> dict:
        # No series names a partition here, so the loop over them prints nothing.
        texts = [(k, v.split("{{ end }}")[-1]) for k, v in rules[alert]["annotations"].items()]
        expected = [
            {
                "exp_labels": alerts[index],
                "exp_annotations": {k: v.replace("{{ $value }}", str(index)) for k, v in texts},
            }
            for index in releases
        ]
        return {"alertname": alert, "eval_time": "8m", "exp_alerts": expected}

    checks = [fires("HeadracePartitionsWithoutLeader", 1, 2), fires("HeadraceTargetsMissing", 3)]
    test = {"interval": "1m", "input_series": series, "alert_rule_test": checks}
    (tmp_path / "suite.yml").write_text(json.dumps({"rule_files": ["*.rules"], "tests": [test]}))
    promtool = cache_dir() / "prometheus/usr/bin/promtool"
    subprocess.run([promtool, "test", "rules", tmp_path / "suite.yml"], check=True)


def test_the_job_gets_the_bucket_and_brokers_get_rotated_credentials(helm):
    url = "s3://acme/prod?region=auto&endpoint=https://store.example.com"
    objects = render(helm, *values(bucket={"url": url}))
    assert stateful_set(objects) == stateful_set(render(helm)), "the URL restarts no pod"
    assert url in [o["data"].get("bucket-url") for o in of_kind(objects, "ConfigMap")]
    objects = render(helm, *values(bucket={"credentialsSecret": {"name": "keys", "key": "aws"}}))
    file = Path(yaml.safe_load(config(objects))["headrace"]["storage_credentials_file"])
    pod = pod_specs(objects)[0]
    assert {"name": "bucket", "mountPath": str(file.parent)} in pod["containers"][0]["volumeMounts"]
    (secret,) = [volume["secret"] for volume in pod["volumes"] if volume["name"] == "bucket"]
    assert (secret["secretName"], secret["items"]) == ("keys", [{"key": "aws", "path": file.name}])


def test_brokers_find_connect_workers_in_an_optional_secret(helm):
    pod = pod_specs(render(helm, *values(connectSecret="workers")))[0]
    broker = pod["containers"][0]
    (file,) = [Path(e["value"]) for e in broker["env"] if e["name"] == "HEADRACE_CONNECT_CONFIG"]
    assert file.name == "connect.yaml"
    assert {"name": "connect", "mountPath": str(file.parent)} in broker["volumeMounts"]
    (secret,) = [volume["secret"] for volume in pod["volumes"] if volume["name"] == "connect"]
    assert secret == {"secretName": "workers", "defaultMode": 0o440, "optional": True}
    assert "fsGroup" in pod["securityContext"], "otherwise only root can read the secret"


def test_only_brokers_get_the_cloud_identity(helm):
    def identity(role: str) -> list[dict]:
        return render(helm, *values(serviceAccount={"annotations": {"role": role}}))

    objects = identity("a")
    accounts = {o["metadata"]["name"]: o["metadata"] for o in of_kind(objects, "ServiceAccount")}
    broker, *jobs = (accounts[pod["serviceAccountName"]] for pod in pod_specs(objects))
    assert broker["annotations"] == {"role": "a"}
    assert {"role" in job["annotations"] for job in jobs} == {False}
    assert stateful_set(identity("b")) != stateful_set(objects), "pods get it at their creation"


def test_node_port_hosts_can_be_named_in_the_certificate(helm):
    external = {"type": "NodePort", "nodeHost": "{node}.example.com"}
    objects = render(helm, *ALL, *values(external=external, tls={"dnsNames": ["*.example.com"]}))
    assert "${env:NODE_NAME}.example.com" in config(objects)
    assert "*.example.com" in of_kind(objects, "Certificate")[0]["spec"]["dnsNames"]


@pytest.mark.parametrize(
    ("running", "desired", "step"),
    [
        ({"off"}, "required", "accepted"),
        ({"off", "accepted"}, "preferred", "accepted"),
        ({"accepted"}, "required", "preferred"),
        ({"required"}, "off", "preferred"),
    ],
)
def test_tls_between_nodes_changes_one_step_at_a_time(running, desired, step):
    with pytest.raises(CliError, match=f"tls.betweenNodes={step}"):
        check_rpc_tls(running, desired)
    check_rpc_tls(running, step)


def test_kubernetes_quantities_are_parsed():
    sizes = {"50Gi": 50 * 2**30, "1.5Ti": 3 * 2**39, "20G": 20 * 10**9, "5k": 5_000, "4096": 4096}
    assert {text: parse_quantity(text) for text in sizes} == sizes
    assert parse_quantity("1.1Gi") == parse_quantity("1181116006400m")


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
        ("external.enabled=true", "external.allowPlaintext"),
        (
            (
                "external.enabled=true,tls.secretName=a,config.kafka_api[0].port=9094,"
                "config.kafka_api[0].name=external,config.kafka_api[0].address=any"
            ),
            "without TLS",
        ),
        ("topics.orders.partitons=3", "partitons"),
        ("security.users.ann.password=secret", "password"),
        ("links.old.standby=true", "from"),
        ("links.old.from=a,links.old.client_config=password", "client_config"),
        ("links.a/b.from=a", "a/b"),
        ("tls.secretName=a,links.old.from=a", "requires security.superuserSecret"),
        ("tls.secretName=a,bucket.url=s3://acme", "requires security.superuserSecret"),
        ("bucket.url=s3://key:secret@acme", "does not match pattern"),
        ("serviceAccount.annotations.a=b,podTemplate.spec.serviceAccountName=c", "annotate that"),
        ("security.superuserSecret=a", "requires tls"),
        ("tls.secretName=a,topics.orders.partitions=3", "requires security.superuserSecret"),
        ("tls.secretName=a,security.superuserSecret=a,security.absent={User:admin}", "manages"),
        ("podTemplate.spec.containers[0].name=broker", "is named headrace"),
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


def node_settings(text: str, monkeypatch):
    monkeypatch.setenv("POD_NAME", "headrace-prepare-x7k2p")
    monkeypatch.setenv("ZONE", "")
    return check(parse(text, Path("config"))).headrace


def test_brokers_and_the_upgrade_job_mount_the_keytab(helm, monkeypatch):
    objects = render(helm, *TLS, *values(kerberos=KERBEROS | {"configMap": "krb5"}))
    kerberos = node_settings(config(objects), monkeypatch).kerberos
    assert (kerberos.keytab.parent, kerberos.realm) == (Path(KEYTAB_DIRECTORY), "EXAMPLE.COM")
    for pod in pod_specs(objects):
        secret = next(v for v in pod["volumes"] if v["name"] == "keytab")["secret"]
        assert secret["secretName"] == "keys"
        assert secret["items"] == [{"key": "all", "path": kerberos.keytab.name}]
        # With subPath, the pods would not receive a rotated keytab.
        assert {"name": "keytab", "mountPath": KEYTAB_DIRECTORY} in pod["containers"][0][
            "volumeMounts"
        ]
        assert "tls" in [volume["name"] for volume in pod["volumes"]]
    broker = pod_specs(objects)[0]
    assert {"name": "krb5", "configMap": {"name": "krb5"}} in broker["volumes"]
    variable = {"name": "KRB5_CONFIG", "value": "/etc/headrace-krb5/krb5.conf"}
    assert variable in broker["containers"][0]["env"]
    assert "kerberos" not in config(render(helm, *TLS))


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (values(kerberos=KERBEROS), "requires tls.secretName"),
        ((*TLS, *values(kerberos=KERBEROS | {"realm": ""})), "requires kerberos.realm"),
        (values(kerberos={"principalToLocalRules": ["RULE:x"]}), "principalToLocalRules"),
    ],
)
def test_incomplete_kerberos_values_are_rejected(helm, settings, message):
    status, output = helm("template", "headrace", str(CHART), *settings)
    assert (status, message in output) == (1, True), output


def test_upgrade_needs_a_kerberos_key_for_every_pod(helm, tmp_path, monkeypatch, capsys):
    text = config(render(helm, *TLS, *EXTERNAL, *values(kerberos=KERBEROS)))
    node = node_settings(text.replace(KEYTAB_DIRECTORY, str(tmp_path)), monkeypatch)

    def check_pods(count: int) -> str:
        check_kerberos(node, [f"headrace-{index}" for index in range(count)], str(tmp_path))
        return capsys.readouterr().err

    with pytest.raises(CliError, match="check the Secret's name and key"):
        check_pods(1)
    node.kerberos.keytab.write_bytes(make_keytab("HTTP/host@EXAMPLE.COM"))
    with pytest.raises(CliError, match="no key for kafka/HOST"):
        check_pods(1)
    principals = (
        INSIDE_PRINCIPAL.format(0),
        OUTSIDE_PRINCIPAL.format(0),
        OUTSIDE_PRINCIPAL.format(1),
    )
    node.kerberos.keytab.write_bytes(make_keytab(*principals))
    assert check_pods(1) == ""
    assert "no key for kafka/headrace-1.headrace-nodes" in check_pods(2)
    with pytest.raises(CliError, match=r"no key for kafka/headrace-2\..* or kafka/headrace-2\."):
        check_pods(3)
