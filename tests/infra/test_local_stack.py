"""Creation, drift repair and teardown of local hosts with the real Pulumi engine."""

from __future__ import annotations

import json
import stat
import subprocess
from pathlib import Path

import pytest

from headrace_infra import down, engine, inventory, outputs, paths, stacks, up
from headrace_infra.local import image, leftovers, podman

STACK = "infratest"
NAMES = ["infratest-a1", "infratest-b1", "infratest-c1"]
pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def stack(tmp_path_factory):
    inventory_directory = tmp_path_factory.mktemp("inventory")
    down.down(STACK, inventory_directory)
    machines = engine.Engine(STACK)
    machines.up()
    try:
        yield machines
    finally:
        down.down(STACK, inventory_directory)
        assert not paths.stack_directory(STACK).exists()


@pytest.fixture(scope="module")
def exports(stack) -> outputs.Outputs:
    return stack.outputs()


def ssh(directory: Path, exports: outputs.Outputs, number: int, command: str) -> str:
    """Run a command over SSH with pinned host keys."""
    inventory.write(exports, directory)
    process = subprocess.run(
        [
            "ssh", "-F", str(directory / "ssh_config"), "-o", "BatchMode=yes",
            "-o", "ConnectTimeout=20", exports.nodes[number].name, command,
        ],
        check=False, capture_output=True, text=True, timeout=120,
    )  # fmt: skip
    assert process.returncode == 0, f"{command}: {process.stderr}"
    return process.stdout.strip()


def test_outputs_name_the_hosts_with_their_racks(exports):
    assert [node.name for node in exports.nodes] == NAMES
    assert [node.rack for node in exports.nodes] == ["a", "b", "c"]
    assert exports.target == "local"
    assert exports.network.cidr == str(stacks.network_of(STACK))


def test_hosts_run_systemd_and_accept_the_ssh_key(exports, tmp_path):
    for number, name in enumerate(NAMES):
        assert ssh(tmp_path, exports, number, "hostname") == name
        assert ssh(tmp_path, exports, number, "sudo id -u") == "0"
        assert ssh(tmp_path, exports, number, "systemctl is-system-running") == "running"


def test_hosts_reach_each_other_by_address_and_have_their_own_keys(exports, tmp_path):
    other = exports.nodes[1].address
    command = f"python3 -c 'import socket; print(socket.create_connection((\"{other}\", 22), 10))'"
    assert other in ssh(tmp_path, exports, 0, command)
    assert len({node.host_key for node in exports.nodes}) == 3
    identities = {ssh(tmp_path, exports, number, "cat /etc/machine-id") for number in range(3)}
    assert len(identities) == 3


def test_hosts_without_a_state_are_found_by_their_labels(monkeypatch, tmp_path):
    lost = "infralost"
    inventory_directory = tmp_path / "inventory"
    lost_stack = engine.Engine(lost)
    lost_stack.up()
    # Simulate lost state.
    monkeypatch.setenv("HEADRACE_STATE", str(tmp_path / "state"))
    with pytest.raises(up.StepError, match=r"infralost-a1.*make down"):
        up.up(lost, inventory_directory, None, machines_only=True)
    down.down(lost, inventory_directory)
    assert leftovers.find(lost) == []


def test_private_key_has_mode_0600_and_is_outside_the_checkout(exports):
    key = Path(str(exports.access.private_key_file))
    assert stat.S_IMODE(key.stat().st_mode) == 0o600
    assert not key.is_relative_to(paths.CHECKOUT)


@pytest.mark.usefixtures("stack")
def test_the_state_holds_no_private_key(exports):
    state = subprocess.run(
        ["pulumi", "stack", "export", "--stack", STACK],
        check=True, capture_output=True, text=True, timeout=120,
        cwd=paths.PROJECT_DIRECTORY, env=engine.environment(),
    ).stdout  # fmt: skip
    secret = Path(str(exports.access.private_key_file)).read_text().splitlines()[1]
    assert json.loads(state)["deployment"]["resources"]
    assert secret not in state


def test_a_second_run_changes_nothing(stack):
    stack.expect_no_changes()


def test_a_host_that_was_stopped_is_started_again_with_its_disk(stack, exports, tmp_path):
    ssh(tmp_path, exports, 0, "echo kept | sudo tee /var/lib/headrace/mark")
    podman.run("kill", NAMES[0])
    with pytest.raises(engine.EngineError):
        stack.expect_no_changes()
    stack.up()
    assert stack.outputs() == exports
    assert ssh(tmp_path, exports, 0, "cat /var/lib/headrace/mark") == "kept"


def test_deleted_host_is_recreated_with_its_disk(stack, exports, tmp_path):
    ssh(tmp_path, exports, 1, "echo kept | sudo tee /var/lib/headrace/mark")
    podman.run("rm", "--force", NAMES[1])
    stack.up()
    recreated = stack.outputs()
    assert recreated.nodes[1].address == exports.nodes[1].address
    assert ssh(tmp_path, recreated, 1, "cat /var/lib/headrace/mark") == "kept"
    stack.expect_no_changes()


def test_destroy_removes_only_stack_resources(stack):
    unrelated = "infratest-unrelated"
    podman.run("volume", "create", unrelated)
    key = Path(str(stack.outputs().access.private_key_file))
    try:
        stack.destroy()
        assert not any(podman.inspect("container", name) for name in NAMES)
        assert not any(podman.inspect("volume", f"{name}-data") for name in NAMES)
        assert podman.inspect("network", STACK) is None
        assert not key.exists()
        assert not stack.exists()
        assert podman.inspect("volume", unrelated) is not None
    finally:
        podman.run("volume", "rm", unrelated)


def test_container_name_clash_fails_without_deleting_the_container(stack):
    podman.run("create", "--name", NAMES[0], image.ensure(image.Recipe()), "/bin/true")
    try:
        with pytest.raises(engine.EngineError):
            stack.up()
        assert podman.inspect("container", NAMES[0]) is not None
    finally:
        podman.run("rm", "--force", NAMES[0])
        stack.destroy()
