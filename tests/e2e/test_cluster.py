"""Installation, failover, rolling restart and links on three systemd hosts.

The tests run in file order. Molecule checks that a second run of site.yml changes nothing.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from headrace_infra.local import podman

from support.clients import steadyload
from support.clients.records import eventually
from support.hosts.playbooks import play
from support.inputs import flights
from support.nodes.linking import Side

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(2400)]
ROOT = Path(__file__).parents[2]
FLIGHTS = 336_776
# Records per second during the rolling restart.
ROLL_RATE = 200
LINKED, SOURCE = "linked", "/srv/source"
SOURCE_PORTS = {"kafka_api": 19092, "rpc_server": 19093, "admin": 19094}


def test_three_hosts_form_one_healthy_cluster(hosts):
    health = hosts.wait_healthy()
    assert sorted(health["all_nodes"]) == sorted(node["id"] for node in hosts.cluster["nodes"])
    assert len(hosts.cluster["nodes"]) == 3


def test_readme_commands_work(hosts):
    text = (ROOT / "README.md").read_text()
    commands = [line[2:] for line in text.splitlines() if line.startswith("$ ssh -F inventories/")]
    outputs = [hosts.shell(command.replace("flights", "readme")) for command in commands]
    assert len(outputs) == 2
    assert "readme" in outputs[0]
    assert outputs[1].split()[:2] == ["healthy:", "yes"]


def test_flights_survive_the_loss_of_the_busiest_host(hosts):
    steadyload.make_topic(hosts.bootstrap, "flights", 12)
    hosts.wait_healthy()
    killed: list[str] = []

    def kill_busiest_host() -> None:
        node = hosts.node(hosts.busiest_node("flights"))
        podman.run("kill", node["host"])
        killed.append(node["host"])

    sent = flights.produce(
        hosts.bootstrap, "flights", flights.records(), after={100_000: kill_busiest_host}
    )
    assert killed
    assert sent.count == FLIGHTS

    reader = flights.GroupReader(hosts.bootstrap, "flights", "flights-readers")
    reader.read(FLIGHTS)
    assert reader.seen.count == FLIGHTS
    assert len(reader.positions) == FLIGHTS
    assert reader.seen.result() == sent.result()
    assert len(reader.members) == flights.GROUP_SIZE, "a group member consumed no records"

    podman.run(*podman.runtime_options(), "start", killed[0])
    health = hosts.wait_healthy()
    assert not health["nodes_down"]


def test_check_mode_finds_nothing_to_do_on_a_live_cluster(hosts):
    started = hosts.started()
    run = hosts.play("site.yml", "--check").must_pass()
    assert run.changed == dict.fromkeys(hosts.names, 0)
    assert hosts.started() == started


def test_check_mode_names_restarts_certificates_and_invalid_settings(hosts):
    def preview(**variables):
        options = ("--check", "--diff", "--tags=tls,configure,roll", "-e", json.dumps(variables))
        return hosts.play("site.yml", *options)

    output = (
        preview(headrace_dns_names=["new.example.com"], headrace_proxy_port=0).must_pass().one_line
    )
    for name in hosts.names:
        assert f"restart of {name}: the configuration differs" in output
        assert f"{name}, new.example.com: the names differ" in output
    misspelled = json.dumps({"headrace_node_properties": {"log_levle": "info"}})
    run = hosts.play("site.yml", "--check", "--tags=configure", "-e", misspelled).must_fail()
    assert "log_levle" in run.one_line


def test_access_and_topics_change_while_a_host_is_down(hosts):
    down, up, _ = hosts.names
    hosts.run(up, "headrace user create leaver")
    started = hosts.started()
    variables = {
        "headrace_absent_users": ["leaver"],
        "headrace_topics": {"flights": {"config": {"retention.ms": 123456789}}},
        "headrace_proxy_port": 0,
        "ansible_ssh_retries": 0,
    }
    podman.run("stop", down)
    try:
        run = hosts.play("site.yml", "-e", json.dumps(variables)).must_fail()
        assert (
            f"restarted, because these hosts are unreachable or have failed: {down}" in run.one_line
        )
        assert "leaver" not in hosts.run(up, "headrace user list")
        assert "123456789" in hosts.run(up, "headrace topic describe flights")
        assert len(hosts.started().items() & started.items()) >= 2
    finally:
        podman.run(*podman.runtime_options(), "start", down)
    hosts.wait_healthy()
    hosts.play("site.yml", "--tags=configure").must_pass()


def test_rolling_restart_causes_no_produce_errors(hosts):
    steadyload.make_topic(hosts.bootstrap, "rolled", 6)
    hosts.wait_healthy()
    started = hosts.started()
    with steadyload.SteadyLoad(hosts.bootstrap, "rolled", ROLL_RATE) as load:
        load.wait_for(ROLL_RATE)
        play("roll-restart.yml", hosts.inventory).must_pass()
        load.wait_for(ROLL_RATE)
    hosts.wait_healthy()
    restarted = hosts.started()
    assert all(restarted[node] != started[node] for node in started), "a node was not restarted"
    load.check()


@pytest.fixture
def source(hosts):
    """Run another cluster, as a second broker process on the first host."""
    host, address = hosts.names[0], hosts.cluster["nodes"][0]["admin"].split(":")[0]
    config = {name: {"address": address, "port": port} for name, port in SOURCE_PORTS.items()}
    config |= {"kafka_api": [config["kafka_api"]], "data_directory": f"{SOURCE}/data"}
    config |= {"node_id": 0, "developer_mode": True, "shards": 1}
    config |= {
        name: {"address": "127.0.0.1", "port": port}
        for port, name in enumerate(("schema_registry", "http_proxy", "console"), 19095)
    }
    file = f"{SOURCE}/headrace.yaml"
    hosts.run(host, f"mkdir {SOURCE} && echo '{json.dumps({'headrace': config})}' >{file}")
    hosts.run(host, f"systemd-run --unit source headrace start --config {file}")
    yield Side(f"{address}:{SOURCE_PORTS['kafka_api']}")
    hosts.run(host, f"systemctl stop source && rm -r {SOURCE}")


def test_playbook_creates_a_link_that_can_be_switched(hosts, source):
    def link(arguments: str) -> str:
        return hosts.run(hosts.names[1], f"headrace link {arguments}")

    source.send(source.create(LINKED), 3)
    variables = {"headrace_links": {"old": {"from": source.bootstrap, "topics": [LINKED]}}}
    options = ("--tags=cluster", f"--extra-vars={json.dumps(variables)}")
    for changes in (1, 0):
        assert sum(hosts.play("site.yml", *options).must_pass().changed.values()) == changes
    target = Side(hosts.bootstrap)
    assert target.send(LINKED, 1, enable_idempotence=True) == [3]
    link("switch old --force")
    assert target.send(LINKED, 1) == [4]
    eventually(lambda: source.records(LINKED) == target.records(LINKED), "the source has followed")
    link("end-reverse old --yes")
    link("delete old --yes")
    target.delete(LINKED)
