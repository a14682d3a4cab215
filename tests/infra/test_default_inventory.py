"""Which inventory the real Ansible uses without `-i`."""

from __future__ import annotations

import configparser
import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from exported import EXPORTED

from headrace_infra import inventory, outputs

from support.hosts.playbooks import ROOT


@pytest.fixture
def clone(tmp_path) -> Path:
    for name in ("ansible", "inventories/example"):
        shutil.copytree(ROOT / name, tmp_path / name)
    shutil.copy(ROOT / "ansible.cfg", tmp_path)
    return tmp_path


def up(clone: Path, stack: str) -> None:
    """Leave what `pulumi up` does, which tests/e2e/test_two_commands.py runs for real."""
    inventory.write(outputs.parse(EXPORTED), clone / "inventories" / stack)
    (clone / "inventories/.current").unlink(missing_ok=True)
    (clone / "inventories/.current").symlink_to(stack)


def ansible(directory: Path, program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [Path(sys.executable).with_name(program), *arguments],
        cwd=directory, env={"PATH": "/usr/bin:/bin"}, input="", capture_output=True, text=True,
        check=False,
    )  # fmt: skip


def refusal(directory: Path) -> str:
    process = ansible(directory, "ansible-inventory", "--list")
    assert process.returncode != 0, process.stdout
    return " ".join(process.stderr.split())


@pytest.mark.parametrize("directory", [".", "ansible"])
def test_the_example_is_never_the_default(clone, directory):
    assert "Run `pulumi up`" in refusal(clone / directory)


def test_the_only_stack_is_loaded_as_if_it_was_passed(clone):
    up(clone, "local")
    directory = clone / "inventories/local"
    (directory / "group_vars").mkdir()
    (directory / "group_vars/headrace.yml").write_text("mine: kept\n")
    message = "msg='{{ mine }} {{ inventory_dir }}'"
    process = ansible(clone, "ansible", "hr-b1", "-m", "debug", "-a", message)
    assert f"kept {directory}\n" in process.stdout, process.stderr
    assert "Using the inventory inventories/local/hosts.yml" in process.stderr


def test_two_clusters_need_the_option(clone):
    up(clone, "aws")
    up(clone, "local")
    assert "-i inventories/aws or -i inventories/local" in refusal(clone)
    process = ansible(clone, "ansible-inventory", "--list", "-i", "inventories/aws")
    assert json.loads(process.stdout)["headrace"]["hosts"] == ["hr-a1", "hr-b1", "hr-c1"]


def test_another_cluster_does_not_succeed_a_destroyed_stack(clone):
    up(clone, "aws")
    up(clone, "local")
    inventory.remove(clone / "inventories/local")
    assert "with -i inventories/aws" in refusal(clone)


def test_a_handwritten_inventory_needs_the_option(clone):
    shutil.copytree(clone / "inventories/example", clone / "inventories/production")
    assert "with -i inventories/production" in refusal(clone)


def test_a_syntax_check_needs_no_inventory():
    process = ansible(ROOT, "ansible-playbook", "site.yml", "--syntax-check")
    assert process.returncode == 0, process.stderr


def test_both_ansible_configurations_agree():
    def settings(file: Path) -> dict[str, dict[str, object]]:
        parser = configparser.ConfigParser(interpolation=None)
        parser.read(file)
        sections = {name: dict(section) for name, section in parser.items()}
        for key in ("roles_path", "inventory", "inventory_plugins"):
            sections["defaults"][key] = (file.parent / sections["defaults"][key]).resolve()
        return sections

    assert settings(ROOT / "ansible.cfg") == settings(ROOT / "ansible/ansible.cfg")


def test_both_pulumi_projects_share_their_stacks():
    root, inner = (yaml.safe_load((ROOT / d / "Pulumi.yaml").read_text()) for d in (".", "pulumi"))
    assert root["name"] == inner["name"]
    assert ROOT / root["stackConfigDir"] == ROOT / root["main"] == ROOT / "pulumi"
