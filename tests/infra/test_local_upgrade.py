"""A local stack of the last release gains a network and a host, with the real Pulumi engine."""

from __future__ import annotations

import socket
import subprocess

import pytest
import releasedprogram
import yaml

from headrace_infra import down, engine, stacks, up
from headrace_infra.local import leftovers, podman

from support.clients.records import eventually

STACK = "infraold"
BROKER, MONITOR = f"{STACK}-a1", f"{STACK}-monitor"
pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]


def pulumi(project, *arguments: str, **variables: str) -> str:
    command = ["pulumi", *arguments, "--stack", STACK, "--non-interactive"]
    environment = engine.environment() | variables
    return subprocess.check_output(command, cwd=project, env=environment, text=True)


@pytest.fixture
def released_stack(tmp_path):
    down.down(STACK, tmp_path / "inventory")
    program = releasedprogram.extract(tmp_path)
    project = stacks.project_directory(STACK)
    description = {"name": "headrace", "runtime": "python", "main": str(program)}
    (project / "Pulumi.yaml").write_text(yaml.safe_dump(description))
    try:
        pulumi(project, "stack", "init")
        pulumi(project, "up", "--yes", "--skip-preview", PYTHONPATH=str(program))
        # This points the project at the current program again.
        yield stacks.project_directory(STACK)
    finally:
        down.down(STACK, tmp_path / "inventory")
        assert leftovers.find(STACK) == []


def started_at(host: str) -> str:
    return podman.inspect("container", host)["State"]["StartedAt"]


def accepts_ssh(address: str) -> bool:
    with socket.create_connection((address, 22), 30) as connection:
        return connection.recv(4) == b"SSH-"


def test_released_hosts_keep_running_and_new_hosts_reboot(released_stack, tmp_path):
    assert releasedprogram.changes(pulumi(released_stack, "preview", "--json")) == set()
    boot = started_at(BROKER)
    options = [f"--stack={STACK}", f"--inventory={tmp_path}/inventory", "--machines-only"]
    assert up.main([*options, "--replication-network", "--monitor"]) == 0
    assert started_at(BROKER) == boot
    groups = yaml.safe_load((tmp_path / "inventory/hosts.yml").read_text())["all"]["children"]
    assert list(groups["headrace_monitoring"]["hosts"]) == [MONITOR]
    ssh = ["ssh", "-F", tmp_path / "inventory/ssh_config", "-oBatchMode=yes", MONITOR, "true"]
    subprocess.run(ssh, check=True)
    broker = groups["headrace"]["hosts"][BROKER]
    addresses = {broker["headrace_advertised_address"], broker["headrace_replication_address"]}
    assert [accepts_ssh(address) for address in addresses] == [True, True]

    # A recreated host gets the restart policy and, without the option, its second network.
    podman.run("rm", "--force", BROKER)
    assert up.main(options) == 0
    podman.run("stop", MONITOR)
    boot = started_at(BROKER)
    podman.run("exec", BROKER, "systemctl", "reboot", check=False)
    eventually(lambda: started_at(BROKER) != boot, "the host to restart")
    podman.wait_for_systemd(BROKER)
    assert all(map(accepts_ssh, addresses))
    assert not podman.inspect("container", MONITOR)["State"]["Running"]
