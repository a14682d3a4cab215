"""What the roles do on hosts that are not plain Debian, as far as it shows without such a host."""

from __future__ import annotations

import getpass
import shutil
import socket
import subprocess
import sys

import pytest
import yaml

from support.hosts.playbooks import ROOT, play

JAVA_PACKAGES = {
    ("Debian", "bookworm", "apt"): "default-jre-headless",
    ("Ubuntu", "jammy", "apt"): "openjdk-17-jre-headless",
    ("Ubuntu", "noble", "apt"): "default-jre-headless",
    ("Rocky", "Blue Onyx", "dnf"): "java-21-openjdk-headless",
    ("Amazon", "NA", "dnf"): "java-21-amazon-corretto-headless",
}


def mappings(node):
    if isinstance(node, dict):
        yield node
    if isinstance(node, dict | list):
        for child in node.values() if isinstance(node, dict) else node:
            yield from mappings(child)


def test_no_task_executes_a_file_in_ansibles_temporary_directory():
    files = [*ROOT.glob("roles/*/tasks/*.yml"), *ROOT.glob("ansible/*.yml")]
    tasks = [task for file in files for task in mappings(yaml.safe_load(file.read_text()))]
    scripts = [task["ansible.builtin.script"] for task in tasks if "ansible.builtin.script" in task]
    assert [s for s in scripts if not isinstance(s, dict) or "executable" not in s] == []


def test_each_distribution_gets_a_package_with_java_17_or_newer(tmp_path):
    keys = ("distribution", "distribution_release", "pkg_mgr")
    tasks = [
        {
            "assert": {"that": f"headrace_connect_java_package == '{package}'"},
            "vars": {"ansible_facts": dict(zip(keys, facts, strict=True))},
        }
        for facts, package in JAVA_PACKAGES.items()
    ]
    defaults = str(ROOT / "roles/headrace_connect/defaults/main.yml")
    document = {"hosts": "all", "gather_facts": False, "vars_files": [defaults], "tasks": tasks}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([document]))
    play(tmp_path / "play.yml", "localhost,").must_pass()


@pytest.mark.parametrize(
    ("system", "pinned", "is_unlocked"),
    [('"amzn"', "", True), ('"amzn"', "2023.6.20250303", False), ('"rocky"', "", False)],
)
def test_amazon_linux_is_patched_from_its_latest_release(tmp_path, system, pinned, is_unlocked):
    """A script stands in for dnf, because no repository of these systems is available."""
    (tmp_path / "etc/dnf/vars").mkdir(parents=True)
    (tmp_path / "etc/os-release").write_text(f'ID={system}\nID_LIKE="fedora"\n')
    if pinned:
        (tmp_path / "etc/dnf/vars/releasever").write_text(pinned)
    (tmp_path / "grep").symlink_to(shutil.which("grep"))
    (tmp_path / "dnf").write_text('#!/bin/sh\necho "$@"\n')
    (tmp_path / "dnf").chmod(0o755)
    script = (ROOT / "roles/headrace_roll/files/patch.sh").read_text().replace("/etc/", "etc/")
    command = [shutil.which("bash"), "-c", script]
    output = subprocess.check_output(command, cwd=tmp_path, env={"PATH": tmp_path}, text=True)
    assert "--exclude=headrace" in output
    assert ("--releasever=latest upgrade" in output) == is_unlocked


def test_an_address_that_a_service_could_not_listen_on_is_named():
    def check(address: str, port: int, user: str = "no-such-user") -> str:
        script = ROOT / "roles/headrace_connect/files/listen.py"
        command = [sys.executable, script, address, str(port), user]
        return subprocess.run(command, capture_output=True, text=True, check=False).stderr

    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert "another process is listening" in check("127.0.0.1", port)
        assert check("127.0.0.1", port, getpass.getuser()) == ""
        assert check("127.0.0.2", port) == ""
    assert "not an address of this host" in check("192.0.2.1", port)
    assert "between 1 and 65535" in check("127.0.0.1", 80830)
