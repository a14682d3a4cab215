"""Upgrading a cluster installed by release 0.1.0, under load."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path

import httpx
import pytest
import yaml
from playbooks import play
from releasedpackage import COMMIT, released_package
from singlehost import newest_package
from steadyload import SteadyLoad, make_topic

from headrace_infra import down, up

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(5400)]
ROOT = Path(__file__).parents[2]
STACK, RATE, SECONDS = "upgrade", 200, 180
INVENTORY = ROOT / "inventories" / STACK


@pytest.fixture(scope="module")
def addresses(tmp_path_factory) -> list[str]:
    """Install the released package on three hosts, using that release's playbooks."""
    package, source = released_package(), tmp_path_factory.mktemp("released") / "source"
    subprocess.run(["git", "clone", "--quiet", ROOT, source], check=True)
    subprocess.run(["git", "checkout", "--quiet", COMMIT], check=True, cwd=source)
    down.down(STACK, INVENTORY)
    try:
        hosts = up.up(STACK, INVENTORY, package, machines_only=True)
        subprocess.run(
            [Path(sys.executable).with_name("ansible-playbook"), "-i", hosts, "ansible/site.yml"],
            check=True,
            cwd=source,
            env={**os.environ, "ANSIBLE_CONFIG": str(source / "ansible/ansible.cfg")},
        )
        host_vars = yaml.safe_load(hosts.read_text())["all"]["children"]["headrace"]["hosts"]
        yield [host["headrace_advertised_address"] for host in host_vars.values()]
    finally:
        down.down(STACK, INVENTORY)


def admin_get(address: str, path: str):
    return httpx.get(f"http://{address}:9644{path}", timeout=10).json()


def test_a_cluster_of_the_released_version_is_upgraded_under_load(addresses):
    first = addresses[0]
    assert admin_get(first, "/v1/cluster/info")["feature_level"] == 1
    bootstrap = ",".join(f"{address}:9092" for address in addresses)
    make_topic(bootstrap, "kept", 12)
    options = [
        f"--extra-vars=headrace_package_file={newest_package()}",
        "--extra-vars=headrace_security=false headrace_upgrade_bake_seconds=10",
    ]
    with SteadyLoad(bootstrap, "kept", rate=RATE) as load:
        load.wait_for(5 * RATE)
        play("roll-upgrade.yml", INVENTORY / "hosts.yml", *options).must_pass()
        load.wait_for(5 * RATE)
    load.check()
    deadline = time.monotonic() + SECONDS
    while admin_get(first, "/v1/cluster/info")["feature_level"] == 1:
        assert time.monotonic() < deadline, "the feature level was not raised"
        time.sleep(1)
    assert admin_get(first, "/v1/moves")["balancer"] is True
    rerun = play("site.yml", INVENTORY / "hosts.yml", *options).must_pass()
    assert set(rerun.changed.values()) == {0}
