"""The packages on systems with a different Python version or no Python."""

from __future__ import annotations

import pytest

from headrace_infra.local import podman

from support.hosts.playbooks import play
from support.hosts.singlehost import newest_package, single_host

pytestmark = pytest.mark.hosts
SINGLE_NODE = "--self 127.0.0.1 --ips 127.0.0.1"


def smoke_test(host) -> None:
    """Start the broker, then produce and consume a record."""
    host.run("headrace", "mode", "production")
    host.run("headrace", "config", "bootstrap", *SINGLE_NODE.split())
    host.run("systemctl", "start", "headrace.service")
    broker = ("--brokers", "127.0.0.1:9092")
    host.run("headrace", "topic", "create", "first", "-p", "1", "-r", "1", *broker)
    host.run("sh", "-c", f"echo hello | headrace topic produce first {' '.join(broker)}")
    assert "hello" in host.run("headrace", "topic", "consume", "first", "--until-end", *broker)


def test_debian_13():
    with single_host("headrace-test-trixie", "--cap-add=SYS_ADMIN", suite="trixie") as host:
        podman.run("cp", str(newest_package()), "headrace-test-trixie:/srv/headrace.deb")
        host.run("apt-get", "install", "-y", "/srv/headrace.deb")
        smoke_test(host)


def test_site_playbook_on_debian_13_with_a_host_name(tmp_path):
    name = "headrace-test-trixie"
    with single_host(name, "--cap-add=SYS_ADMIN", address="10.88.0.81", suite="trixie") as host:
        inventory = host.write_inventory(
            tmp_path,
            headrace_package_file=f"dist/{newest_package().name}",
            headrace_advertised_address=name,
            headrace_security=True,
        )
        play("site.yml", inventory).must_pass()


def test_the_rpm_works_without_any_python():
    """Use rpm on Debian as a stand-in for a Red Hat system."""
    name = "headrace-test-rpm"
    with single_host(name, "--cap-add=SYS_ADMIN", address="10.88.0.80") as host:
        host.run("apt-get", "update")
        host.run("apt-get", "install", "-y", "--no-install-recommends", "rpm")
        podman.run("cp", str(newest_package("headrace-[0-9]*.rpm")), f"{name}:/srv/headrace.rpm")
        host.run("sh", "-c", "rm -f /usr/bin/python3*")
        # The rpm database does not list dependencies installed by dpkg.
        host.run("rpm", "--install", "--nodeps", "/srv/headrace.rpm")
        assert host.run("rpm", "--verify", "--nodeps", "headrace") == ""
        smoke_test(host)
        host.run("rpm", "--erase", "headrace")
        assert host.exit_status("test", "-d", "/var/lib/headrace/data") == 0
