"""Scaling from three nodes to five and back, and replacing a lost node, under load."""

from __future__ import annotations

import statistics
import sys
from contextlib import contextmanager

import pytest
import yaml

from headrace_infra import stacks, up
from headrace_infra.local import leftovers, podman

from support.clients import steadyload

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(2400)]
TOPIC, RATE = "always-written", 200
EXTRA_NODES = {"d1": {"zone": "a", "host_number": 14}, "e1": {"zone": "b", "host_number": 15}}


def provision(hosts, nodes: dict | None = None) -> list[str]:
    """Provision the three base hosts plus `nodes`, and return all host names."""
    file = stacks.project_directory(hosts.stack) / f"Pulumi.{hosts.stack}.yaml"
    settings = yaml.safe_load(file.read_text())
    current = settings["config"]["headrace:nodes"]
    if nodes is not None:
        base = {name: current[name] for name in ("a1", "b1", "c1")}
        settings["config"]["headrace:nodes"] = base | nodes
        file.write_text(yaml.safe_dump(settings))
    up.up(hosts.stack, hosts.inventory.parent, up.find_package(None), machines_only=True)
    return list(yaml.safe_load(hosts.inventory.read_text())["all"]["children"]["headrace"]["hosts"])


@contextmanager
def report_latency(load, label: str):
    """Print the p99 produce latency during the block."""
    begin = len(load.latencies)
    yield
    latencies = load.latencies[begin:]
    p99 = statistics.quantiles(latencies, n=100)[98]
    sys.stdout.write(f"{label}: p99 {1000 * p99:.0f} ms over {len(latencies)} records\n")


def members(hosts) -> set[str]:
    return {node["internal_rpc_address"] for node in hosts.admin("/v1/brokers")}


@pytest.fixture(scope="module", autouse=True)
def three_hosts_afterward(hosts):
    """After a failure, the next module still needs the stack's own hosts and no others."""
    resources = set(leftovers.find(hosts.stack))
    yield
    if set(leftovers.find(hosts.stack)) != resources:
        provision(hosts, {})


@pytest.fixture(scope="module")
def load(hosts):
    steadyload.make_topic(hosts.bootstrap, TOPIC, 12)
    with steadyload.SteadyLoad(hosts.bootstrap, TOPIC, rate=RATE) as steady:
        with report_latency(steady, "steady state"):
            steady.wait_for(5 * RATE)
        yield steady
    steady.check()


def test_new_hosts_join_and_nothing_else_changes(hosts, load, second_clone):
    started = hosts.started()
    names = provision(hosts, EXTRA_NODES)
    assert len(names) == 5
    refused = second_clone("add-nodes.yml", vault=False).must_fail()
    assert "The cluster already has a CA" in refused.one_line
    assert set(refused.changed.values()) == {0}
    with report_latency(load, "two nodes join"):
        second_clone("add-nodes.yml", vault=True).must_pass()
        hosts.wait_healthy()
    now = hosts.started()
    assert {node: now[node] for node in started} == started
    assert len(now) == 5


def test_nodes_are_decommissioned_one_at_a_time(hosts, load):
    with report_latency(load, "two nodes leave"):
        new = ",".join(f"{hosts.stack}-{node}" for node in EXTRA_NODES)
        hosts.play("decommission.yml", f"--limit={new}").must_pass()
    assert len(members(hosts)) == 3
    hosts.wait_healthy()
    provision(hosts, {})


def test_empty_host_replaces_a_lost_node(hosts, load):
    lost = hosts.names[2]
    before = {node["node_id"] for node in hosts.admin("/v1/brokers")}
    podman.run("rm", "--force", "--time=0", lost)
    podman.run("volume", "rm", f"{lost}-data")
    with report_latency(load, "a host is lost and replaced"):
        provision(hosts)
        hosts.play("replace-node.yml", f"--limit={lost}").must_pass()
        hosts.wait_healthy()
    after = {node["node_id"] for node in hosts.admin("/v1/brokers")}
    assert len(after) == 3
    assert len(after - before) == 1, "the replacement must get a new node ID"
    assert hosts.run(lost, "headrace config get headrace.rpc_tls") == "required\n"
    assert "sasl.password=" in hosts.run(lost, "cat /etc/headrace/client.properties")
    # A rerun does not skip the removal, which refuses a running node.
    option = f"--extra-vars=headrace_replaced={hosts.bootstrap.partition(':')[0]}"
    rerun = hosts.play("replace-node.yml", f"--limit={lost}", option).must_fail()
    assert "is still running" in rerun.one_line
