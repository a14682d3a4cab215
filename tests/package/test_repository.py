"""Signed repositories, and the script that adds them to a host."""

from __future__ import annotations

import subprocess
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from support.hosts.playbooks import play
from support.hosts.singlehost import newest_package, single_host

pytestmark = pytest.mark.hosts
ROOT = Path(__file__).parents[2]
PROXY = r'Port 3128\nLogFile "/srv/proxy.log"\nLogLevel Connect\nMaxClients 20\n'


class QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, *_) -> None:
        pass


def publish_old_version(repository: Path, package: Path) -> None:
    """Leave a package in the pool, as an earlier `make repo` would have."""
    (package / "DEBIAN").mkdir()
    (package / "DEBIAN/control").write_text(
        "Package: headrace\nVersion: 0.0.1\nArchitecture: all\nMaintainer: test\nDescription: old\n"
    )
    pool = repository / "apt/pool/main/h/headrace"
    pool.mkdir(parents=True)
    subprocess.run(["dpkg-deb", "--build", package, pool], check=True)


@pytest.fixture(scope="module")
def repository(tmp_path_factory) -> str:
    """Serve the repositories on the podman network and yield a client host."""
    directory = tmp_path_factory.mktemp("repository")
    with single_host("headrace-test-repository", address="10.88.0.77") as host:
        gateway = host.run("sh", "-c", "ip route show default | cut -d ' ' -f 3").strip()
        server = ThreadingHTTPServer((gateway, 0), partial(QuietHandler, directory=directory))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://{gateway}:{server.server_port}"
        publish_old_version(directory, tmp_path_factory.mktemp("old"))
        subprocess.run(["packaging/repo/build", directory, url], check=True, cwd=ROOT)
        host.run("apt-get", "update")
        host.run("apt-get", "install", "-y", "--no-install-recommends", "curl")
        host.url = url
        host.key = directory / "headrace.asc"
        yield host
        server.shutdown()
        server.server_close()


def test_a_host_gets_headrace_from_the_repository(repository):
    host = repository
    fetch = f"curl -fsSLO {host.url}/setup.sh"
    output = host.run("sh", "-c", f"{fetch} && sh setup.sh --dry-run")
    assert "would write /etc/apt/sources.list.d/headrace.sources" in output
    assert host.exit_status("test", "-e", "/etc/apt/sources.list.d/headrace.sources") != 0
    output = host.run("sh", "-c", "sh setup.sh")
    assert "apt-get install headrace" in output
    host.run("apt-get", "update")
    host.run("apt-get", "install", "-y", "headrace")
    assert "headrace" in host.run("headrace", "version")


def test_older_versions_stay_available(repository):
    repository.run("apt-get", "download", "headrace=0.0.1")
    assert len(repository.run("apt-cache", "madison", "headrace").splitlines()) >= 2


def test_unexpected_signing_key_is_rejected(repository):
    host = repository
    host.run("sh", "-c", "sed 's/^checksum=.*/checksum=00/' setup.sh > other.sh")
    assert host.exit_status("sh", "-c", "sh other.sh 2> errors") == 1
    assert "nothing was changed" in host.run("cat", "errors")


def test_dnf_finds_the_rpm_in_the_repository(repository, tmp_path):
    """Use Debian's dnf as a stand-in for a Red Hat system."""
    root = tmp_path / "root"
    requirements = subprocess.run(
        [
            "dnf", f"--installroot={root}", "--releasever=9", "--setopt=gpgcheck=0",
            f"--repofrompath=headrace,{repository.url}/yum", "--repo=headrace", "--quiet",
            "repoquery", "--requires", "headrace",
        ],
        check=True, capture_output=True, text=True,
    ).stdout  # fmt: skip
    assert "glibc >= 2.34" in requirements
    assert "python" not in requirements


@pytest.fixture(scope="module")
def site(repository, tmp_path_factory):
    """Provide a fresh host whose inventory uses the repository through a proxy."""
    repository.run("apt-get", "install", "-y", "--no-install-recommends", "tinyproxy")
    repository.run("sh", "-c", f"printf '{PROXY}' >/srv/proxy.conf")
    repository.run("tinyproxy", "-c", "/srv/proxy.conf")
    with single_host("headrace-test-site", address="10.88.0.78") as host:
        host.inventory = host.write_inventory(
            tmp_path_factory.mktemp("site"),
            headrace_package_repository=repository.url,
            headrace_package_version=newest_package().name.split("_")[1],
            headrace_install_tables=True,
            headrace_package_key=str(repository.key),
            headrace_package_proxy=f"http://{repository.address}:3128",
        )
        yield host


def test_site_takes_the_package_from_a_repository_through_a_proxy(repository, site):
    play("site.yml", site.inventory, "--check").must_pass()
    assert site.exit_status("test", "-e", "/var/cache/headrace-install") != 0
    play("site.yml", site.inventory).must_pass()
    site.run("headrace", "cluster", "health", "--watch")
    assert site.run("ls", "/opt/headrace/tables").strip() == newest_package().name.split("_")[1]
    assert "headrace_" in repository.run("cat", "/srv/proxy.log")
    # The repository is not an apt source, so system upgrades cannot touch the broker.
    assert site.exit_status("grep", "--recursive", repository.url, "/etc/apt") == 1
    assert play("site.yml", site.inventory).must_pass().changed == {site.name: 0}


def test_a_version_that_the_repository_lacks_changes_nothing(site):
    before = site.run("headrace", "version")
    run = play("site.yml", site.inventory, "-e", "headrace_package_version=99.0").must_fail()
    assert "99.0" in run.one_line, run.text
    assert "was not found" in run.one_line, run.text
    assert site.run("headrace", "version") == before
