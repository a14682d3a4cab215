"""The README's commands in a fresh clone, for containers and for a virtual machine."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest
import yaml

from headrace_infra import stacks, up
from headrace_infra.local import leftovers, qemu

from support.clients.records import eventually
from support.hosts.playbooks import ROOT, PlaybookResult, new_shell

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(5400)]
(README,) = re.findall(r"(?s)```sh\n(source tools/.*?)```", (ROOT / "README.md").read_text())
ACTIVATE, UP, INSTALL = (line.partition("#")[0].strip() for line in README.splitlines())
# Pulumi asks for confirmation only on a terminal.
UP += " --yes"


@dataclass(frozen=True)
class Clone:
    """A copy of the checkout and its package, with a copy of the stack `local` selected."""

    path: Path
    stack: str

    @property
    def inventory(self) -> Path:
        return self.path / "inventories" / self.stack

    def run(self, command: str) -> PlaybookResult:
        """Run a command in a new shell, after the README's set-up step."""
        state = str(self.path.parent / "state")
        return new_shell(f"{ACTIVATE}\n{command}", self.path, HEADRACE_STATE=state)

    def ssh(self, command: str) -> str:
        """Run a command as root on the first broker."""
        options = ["-F", self.inventory / "ssh_config", "-oBatchMode=yes", f"{self.stack}-a1"]
        return subprocess.check_output(["ssh", *options, "sudo bash"], input=command, text=True)


def fresh_clone(directory: Path, stack: str, brokers: int, **local: str) -> Clone:
    clone = Clone(directory / "clone", stack)
    (clone.path / "dist").mkdir(parents=True)
    files = "git ls-files -coz --exclude-standard | xargs -0 cp -P --parents -t"
    subprocess.run(["bash", "-c", f'{files} "$0"', clone.path], cwd=ROOT, check=True)
    shutil.copy(up.find_package(None), clone.path / "dist")
    assert "Selected the stack local" in clone.run("true").must_pass().text
    # The stack `local` itself may be in use on this machine.
    document = yaml.safe_load((ROOT / "pulumi/Pulumi.local.yaml").read_text())
    document["config"] |= {
        "headrace:name": stack,
        "headrace:nodes": dict(list(document["config"]["headrace:nodes"].items())[:brokers]),
        "headrace:local": {"subnet": str(stacks.network_of(stack)), **local},
    }
    (clone.path / f"pulumi/Pulumi.{stack}.yaml").write_text(yaml.safe_dump(document))
    clone.run(f"pulumi stack init {stack}").must_pass()
    # An interrupted run leaves its hosts behind.
    leftovers.remove(stack)
    return clone


@pytest.fixture
def containers(tmp_path):
    yield fresh_clone(tmp_path, "e2e-bare", 3)
    leftovers.remove("e2e-bare")


@pytest.fixture
def machine(tmp_path):
    yield fresh_clone(tmp_path, "e2e-qemu", 1, driver="qemu")
    leftovers.remove("e2e-qemu")


def test_the_readme_commands_give_a_healthy_cluster(containers):
    clone, hosts = containers, containers.inventory / "hosts.yml"
    clone.run("pulumi preview").must_pass()
    assert "Run `pulumi up`" in clone.run(f"{INSTALL} --list-hosts").must_fail().one_line
    clone.run(f"{UP}\n{INSTALL}").must_pass()
    health = json.loads(clone.ssh("headrace cluster health --format json"))
    assert (health["is_healthy"], len(health["all_nodes"])) == (True, 3)

    # An update without changes writes the inventory too, but a preview does not.
    written = hosts.read_text()
    hosts.unlink()
    clone.run("pulumi preview --expect-no-changes").must_pass()
    assert not hosts.exists()
    clone.run(f"{UP} --expect-no-changes").must_pass()
    assert hosts.read_text() == written

    clone.run("pulumi destroy --yes").must_pass()
    assert leftovers.find(clone.stack) == []
    assert [path.name for path in clone.inventory.iterdir()] == ["private"]
    assert "Run `pulumi up`" in clone.run(f"{INSTALL} --list-hosts").must_fail().one_line


@pytest.mark.long
def test_a_virtual_machine_is_tuned_after_patching_reboots_it(machine):
    boot_id = "cat /proc/sys/kernel/random/boot_id"
    machine.run(f"{UP}\n{INSTALL}").must_pass()
    assert machine.ssh("findmnt -no FSTYPE /var/lib/headrace") == "xfs\n"
    machine.ssh("headrace topic create kept && echo record | headrace topic produce kept")
    before = machine.ssh(f"sysctl -qw vm.swappiness=60; touch /run/reboot-required; {boot_id}")

    patch = "ansible-playbook ansible/roll-patch.yml -e headrace_roll_accept_downtime=true"
    machine.run(patch).must_pass()
    assert machine.ssh(boot_id) != before
    assert machine.ssh("sysctl -n vm.swappiness") != "60\n"
    report = json.loads(machine.ssh("headrace tune --from-config --check --format json"))
    tuned = {tuner["name"] for tuner in report["tuners"] if tuner["state"] == "tuned"}
    assert {"swappiness", "transparent_hugepages", "disk_scheduler", "network"} <= tuned

    machine.ssh("systemd-run --on-active=1 systemctl poweroff")
    eventually(lambda: not qemu.find(f"headrace/{machine.stack}"), "the power-off", 600)
    machine.run(f"{UP} --refresh").must_pass()
    machine.ssh("systemctl start headrace")
    assert machine.ssh("headrace topic consume kept --until-end") == "record\n"

    machine.run("pulumi destroy --yes").must_pass()
    assert leftovers.find(machine.stack) == []
    assert not list(machine.path.parent.glob("state/stacks/**/*.*"))
