"""Checks of an installed node: package, user, units, ports, configuration, tuning and health."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

REPORT = "/run/headrace-tuner/report.json"
TOPIC = "headrace-verify"


def test_configured_package_is_installed(host, host_vars):
    package = host.package("headrace")
    assert package.is_installed
    name = Path(host_vars["headrace_package_file"]).name
    assert name.startswith(f"headrace_{package.version}_")


def test_cli_version_matches_the_package(host, cli):
    assert host.package("headrace").version.startswith(cli("version")["version"])


def test_the_user_cannot_log_in(host):
    user = host.user("headrace")
    assert user.exists
    assert user.shell.endswith(("nologin", "false"))
    assert user.uid < 1000
    assert host.file("/etc/shadow").contains(r"^headrace:[!*]")


@pytest.fixture
def ports(cli):
    """Return the expected ports. Kafka listens on 9092, 9093 or both."""
    kafka = {listener["port"] for listener in cli("config print")["headrace"]["kafka_api"]}
    assert kafka
    assert kafka <= {9092, 9093}
    return {*kafka, 33145, 9644, 8081, 8082}


@pytest.mark.parametrize("unit", ["headrace", "headrace-tuner"])
def test_units_are_running_and_enabled(host, unit):
    service = host.service(unit)
    assert service.is_enabled
    assert service.is_running


def test_the_broker_is_not_root(host):
    pid = host.service("headrace").systemd_properties["MainPID"]
    status = host.file(f"/proc/{pid}/status").content_string
    uids = re.search(r"^Uid:\s+(\d+)\s+(\d+)", status, re.MULTILINE)
    assert uids is not None
    assert {int(uid) for uid in uids.groups()} == {host.user("headrace").uid}


def test_ports_listen_on_the_advertised_address_only(host, address, ports):
    for port in ports:
        assert host.socket(f"tcp://{address}:{port}").is_listening
        assert not host.socket(f"tcp://127.0.0.1:{port}").is_listening


def test_console_is_exposed_only_with_tls_and_authentication(host, cli, address):
    node = cli("config print")["headrace"]
    console = node["console"]
    assert console["address"] == (address if console["login"] else "127.0.0.1")
    assert console["login"] == console["tls"] == (node["kafka_api"][-1]["port"] == 9093)
    assert host.socket(f"tcp://{console['address']}:{console['port']}").is_listening


def test_the_broker_listens_on_no_other_port(host, ports):
    uid = host.user("headrace").uid
    lines = host.check_output("ss --listening --tcp --numeric --no-header --extended").splitlines()
    broker_sockets = [line for line in lines if f" uid:{uid} " in f"{line} "]
    assert {int(line.split()[3].rsplit(":", 1)[1]) for line in broker_sockets} == {*ports, 8080}


def test_the_configuration_is_readable_by_the_broker_only(host):
    file = host.file("/etc/headrace/headrace.yaml")
    assert (file.user, file.group, file.mode) == ("root", "headrace", 0o640)


def test_configuration_is_in_production_mode(cli, host_vars, address):
    assert cli("config lint")["valid"] is True
    settings = cli("config print")["headrace"]
    assert settings["developer_mode"] is False
    assert settings["empty_seed_starts_cluster"] is False
    assert settings["rack"] == host_vars["headrace_rack"]
    assert len(settings["seed_servers"]) == len(host_vars["headrace_seeds"])
    assert settings["advertised_rpc_api"]["address"] == address
    assert settings["advertised_kafka_api"][0]["address"] == address


def test_data_belongs_to_the_broker(host):
    directory = host.file("/var/lib/headrace")
    assert directory.user == "headrace"
    assert directory.mode & 0o007 == 0
    assert host.file("/var/lib/headrace/data").is_directory


def test_all_supported_settings_are_tuned(host):
    report = json.loads(host.file(REPORT).content_string)
    assert report["ok"] is True
    assert report["mode"] == "production"
    states = {tuner["name"]: tuner["state"] for tuner in report["tuners"]}
    assert set(states.values()) <= {"tuned", "unsupported"}, states
    assert {"file_limits", "network", "swappiness"} <= set(states)


def test_kernel_settings_match_the_tuner_report(host):
    report = json.loads(host.file(REPORT).content_string)
    items = [item for tuner in report["tuners"] for item in tuner["items"]]
    sysctls = [item for item in items if str(item["target"]).startswith("/proc/sys/")]
    assert sysctls
    for item in sysctls:
        actual = host.run(f"cat {item['target']}")
        if actual.rc == 0 and item["state"] == "tuned":
            assert actual.stdout.split() == str(item["current"]).split(), item


def test_the_cluster_is_healthy_and_complete(cli, host_vars):
    health = cli("cluster health")
    assert health["is_healthy"] is True
    assert health["nodes_down"] == []
    assert health["under_replicated_count"] == 0
    assert health["nodes_in_maintenance"] == []
    assert len(health["all_nodes"]) == len(host_vars["groups"]["headrace"])


def test_node_registers_its_rack_and_address(cli, host_vars, address):
    nodes = cli("cluster info")["nodes"]
    (local_node,) = [node for node in nodes if node["internal_rpc_address"] == address]
    assert local_node["is_alive"] is True
    assert local_node["rack"] == host_vars["headrace_rack"]


def test_produced_record_can_be_consumed(cli, host):
    text = f"seen from {host.check_output('hostname')} at {host.check_output('date +%s%N')}"
    ack = cli(f"topic produce {TOPIC} --acks all --timeout 60", stdin=text)
    record = cli(
        f"topic consume {TOPIC} --partition {ack['partition']} --offset {ack['offset']} --num 1"
    )
    assert record["value"] == text
    assert record["offset"] == ack["offset"]


def test_topics_have_three_replicas_in_different_racks(cli, host_vars):
    racks = {node["node_id"]: node["rack"] for node in cli("cluster info")["nodes"]}
    for partition in cli(f"topic describe {TOPIC}")["partitions"]:
        assert len({racks[node] for node in partition["replicas"]}) == len(set(racks.values()))
        assert sorted(partition["in_sync"]) == sorted(partition["replicas"])
    assert len(racks) == len(host_vars["groups"]["headrace"])
