"""Installation from the offline archive on a host without a network."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
import yaml

from headrace_infra.local import podman

from support.hosts.singlehost import single_host

pytestmark = pytest.mark.hosts
ROOT = Path(__file__).parents[2]
NAME, ADDRESS = "headrace-test-airgap", "10.9.8.7"


@pytest.fixture(scope="module")
def archive() -> Path:
    process = subprocess.run(
        ["packaging/airgap/build"], check=True, cwd=ROOT, capture_output=True, text=True
    )
    return ROOT / process.stdout.removeprefix("wrote ").strip()


def test_archive_contains_third_party_licenses(archive):
    top = archive.name.removesuffix(".tar.gz")
    members = (f"{top}/THIRD-PARTY-LICENSES.txt", f"{top}/python/licenses/python")
    texts = subprocess.check_output(["tar", "-xOf", archive, *members], text=True)
    for expected in ("pkg:pypi/ansible-core@", "pkg:cargo/pyo3@", "PYTHON SOFTWARE FOUNDATION"):
        assert expected in texts


def test_a_cluster_is_installed_without_any_network(archive, tmp_path):
    inventory = tmp_path / "hosts.yml"
    host_vars = {
        "ansible_connection": "local",
        "headrace_advertised_address": ADDRESS,
        "headrace_cluster_name": "alone",
        "headrace_rack": "a",
        "headrace_security": True,
        "headrace_seeds": [NAME],
        "headrace_package_file": "{{ inventory_dir }}/../../dist/"
        + next((ROOT / "dist").glob("headrace_*.deb")).name,
    }
    inventory.write_text(yaml.safe_dump({"headrace": {"hosts": {NAME: host_vars}}}))
    with single_host(NAME, "--cap-add=NET_ADMIN") as host:
        host.run("ip", "address", "add", f"{ADDRESS}/32", "dev", "lo")
        assert host.run("ip", "route") == ""
        podman.run("cp", str(archive), f"{NAME}:/srv/headrace.tar.gz")
        host.run("tar", "--directory=/srv", "--strip-components=1", "-xf", "/srv/headrace.tar.gz")
        host.run("mkdir", "-p", "/srv/inventories/mine")
        podman.run("cp", str(inventory), f"{NAME}:/srv/inventories/mine/hosts.yml")
        command = "cd /srv && ./ansible-playbook ansible/site.yml -i inventories/mine"
        # Ansible prints the failure at the end of its output.
        play = f"({command}) >/srv/log 2>&1 || {{ tail -50 /srv/log >&2; exit 1; }}; cat /srv/log"
        host.run("sh", "-c", play)
        assert "changed=0" in host.run("sh", "-c", play)
        listening = host.run("ss", "--listening", "--tcp", "--numeric")
        assert ":9093 " in listening
        assert ":9092 " not in listening
