"""Closing a cluster's open ports, and then monitoring, backup, support bundles and teardown."""

from __future__ import annotations

import json
import os
import re
import tarfile
import time

import pytest

from support.hosts.playbooks import ROOT

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1800)]
# The hosts have no curl.
HTTP_GET = (
    "python3 -c 'import sys, urllib.request; "
    "print(urllib.request.urlopen(sys.argv[1]).read().decode())'"
)


def prometheus_get(hosts, path: str) -> dict:
    return json.loads(hosts.run(hosts.names[0], f"{HTTP_GET} http://127.0.0.1:9090/api/v1/{path}"))[
        "data"
    ]


def wait_for(condition, diagnostics=lambda: None):
    deadline = time.monotonic() + 120
    while not (outcome := condition()):
        assert time.monotonic() < deadline, diagnostics()
        time.sleep(2)
    return outcome


@pytest.fixture(scope="module")
def closed_ports(hosts):
    variables = hosts.inventory.with_name("group_vars")
    variables.mkdir()
    (variables / "headrace.yml").write_text("headrace_open_ports: false\n")
    hosts.play("site.yml").must_pass()


@pytest.fixture(scope="module")
def monitoring(hosts, closed_ports, tmp_path_factory):  # noqa: ARG001 - it must come first
    inventory = tmp_path_factory.mktemp("monitoring") / "monitoring.yml"
    inventory.write_text(
        f"headrace_monitoring: {{hosts: {{{hosts.names[0]}: }}}}\n"
        # Tests must not depend on Grafana's repository.
        "all: {vars: {headrace_monitoring_grafana: false}}\n"
    )
    options = (f"--inventory={inventory}",)
    assert "PLAINTEXT" not in hosts.run(hosts.names[0], "headrace config get headrace.kafka_api")
    hosts.play("monitoring.yml", *options).must_pass()
    return options


@pytest.mark.usefixtures("closed_ports")
def test_unauthenticated_ports_can_be_closed(hosts):
    """The Molecule scenario `company` checks that a closed cluster stays unchanged."""
    for host in hosts.names:
        ports = hosts.run(host, "ss --listening --tcp --numeric --no-header")
        assert ":9093 " in ports
        assert ":9092 " not in ports
        assert re.match(r"healthy: +yes", hosts.run(host, "headrace cluster health"))
        assert "headrace-verify" in hosts.run(host, "headrace topic list")


def test_prometheus_reaches_every_node_and_host(hosts, monitoring):
    expected = sorted((job, name) for job in ("headrace", "node") for name in hosts.names)

    def all_up() -> bool:
        # Targets from the default Prometheus configuration have no host label.
        samples = [
            sample
            for sample in prometheus_get(hosts, "query?query=up")["result"]
            if "host" in sample["metric"]
        ]
        up = [
            (sample["metric"]["job"], sample["metric"]["host"])
            for sample in samples
            if sample["value"][1] == "1"
        ]
        return sorted(up) == expected

    wait_for(all_up, lambda: prometheus_get(hosts, "targets")["activeTargets"])
    samples = prometheus_get(hosts, "query?query=headrace_build_info")["result"]
    assert {sample["metric"]["host"] for sample in samples} == set(hosts.names)
    groups = prometheus_get(hosts, "rules")["groups"]
    assert all(rule["health"] == "ok" for group in groups for rule in group["rules"])
    rerun = hosts.play("monitoring.yml", *monitoring).must_pass()
    assert set(rerun.changed.values()) == {0}


@pytest.mark.usefixtures("monitoring")
def test_alert_identifies_the_stopped_node(hosts):
    stopped = hosts.names[2]

    def alerts() -> list[dict]:
        labels = {"alertname": "HeadraceNodeDown", "host": stopped}
        active = prometheus_get(hosts, "alerts")["alerts"]
        return [alert for alert in active if labels.items() <= alert["labels"].items()]

    assert alerts() == []
    hosts.run(stopped, "systemctl stop headrace")
    try:
        assert wait_for(alerts)[0]["annotations"]["summary"]
    finally:
        hosts.run(stopped, "systemctl start headrace")


@pytest.mark.usefixtures("monitoring")
def test_backup_restores_a_deleted_topic(hosts, tmp_path):
    first = hosts.names[0]
    hosts.run(first, "headrace topic create kept --partitions 5 -c retention.ms=1234567")
    # A relative path to a directory that does not exist yet.
    folder = tmp_path / "backup"
    option = f"--extra-vars=headrace_backup_folder={os.path.relpath(folder, ROOT)}"
    hosts.play("backup.yml", option).must_pass()
    assert {f"{name}.yaml" for name in hosts.names} < {file.name for file in folder.iterdir()}
    hosts.run(first, "headrace topic delete kept")
    hosts.play("restore.yml", option).must_pass()
    description = hosts.run(first, "headrace topic describe kept")
    assert "1234567" in description


@pytest.mark.usefixtures("monitoring")
def test_a_support_bundle_has_every_node_and_no_password(hosts, tmp_path):
    hosts.play("support-bundle.yml", f"--extra-vars=headrace_bundle_folder={tmp_path}").must_pass()
    for name in hosts.names:
        with tarfile.open(tmp_path / f"{name}.tar.gz") as bundle:
            text = b"".join(
                bundle.extractfile(file).read() for file in bundle.getmembers() if file.isfile()
            )
        assert name.encode() in text
        assert b"PRIVATE KEY" not in text


@pytest.mark.usefixtures("monitoring")
def test_a_destroyed_cluster_leaves_bare_hosts(hosts):
    hosts.play("destroy.yml").must_fail()
    hosts.play("destroy.yml", f"--extra-vars=headrace_remove_confirm={hosts.stack}").must_pass()
    for name in hosts.names:
        # The data disk stays mounted but is empty.
        assert hosts.run(name, "find /var/lib/headrace -mindepth 1") == ""
        assert not hosts.exists(name, "/etc/headrace")
        assert hosts.processes(name) == []
