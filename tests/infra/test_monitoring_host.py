"""`monitoring.yml` on a bare host while the first broker host is down. The tests run in file order.

Prometheus and Alertmanager are real. Debian has no Grafana, so a package with its file layout and
unit name stands in for it. A script stands in for the broker's CLI; tests/e2e uses real brokers.
"""

from __future__ import annotations

import json
import subprocess

import pytest
import yaml

from support.hosts.playbooks import play
from support.hosts.singlehost import single_host

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]
NAME = "headrace-test-monitoring"
ADDRESS = "10.88.234.11"
DATA_SOURCE = "/etc/grafana/provisioning/datasources/headrace.yml"
DASHBOARD = "/etc/grafana/provisioning/dashboards/headrace.json"
DROPIN = "/etc/systemd/system/grafana-server.service.d/headrace.conf"
BROKER = r"""
mkdir -p /etc/headrace/tls && cp /etc/ssl/certs/ca-certificates.crt /etc/headrace/tls/ca.crt
# Like the CLI, it reads its input. Otherwise Ansible could write to a closed pipe.
printf '#!/bin/sh\ncat >/dev/null\necho %s\n' "'{\"changes\": []}'" >/usr/bin/headrace
chmod +x /usr/bin/headrace
"""
REPOSITORY = r"""
umask 022
mkdir -p deb/DEBIAN deb/lib/systemd/system deb/etc/grafana/provisioning/{dashboards,datasources}
printf '%s\n' 'Package: grafana' 'Version: 1' 'Architecture: all' 'Maintainer: tests' \
    'Description: stand-in' >deb/DEBIAN/control
printf '#!/bin/sh\nid grafana || useradd -rU grafana\n' >deb/DEBIAN/postinst
chmod +x deb/DEBIAN/postinst
printf '%s\n' [Service] User=grafana \
    'ExecStart=python3 -m http.server -d /srv -b ${GF_SERVER_HTTP_ADDR} ${GF_SERVER_HTTP_PORT}' \
    [Install] WantedBy=multi-user.target >deb/lib/systemd/system/grafana-server.service
export GNUPGHOME=$(mktemp -d)
trap 'gpgconf --kill all; rm -rf "$GNUPGHOME"' EXIT
index=main/binary-$(dpkg --print-architecture)
mkdir -p apt/dists/stable/$index && cd apt
dpkg-deb --build ../deb grafana.deb
dpkg-scanpackages . >dists/stable/$index/Packages
gpg --batch --passphrase '' --quick-generate-key tests ed25519
gpg --armor --export >gpg-full.key
cd dists/stable
printf 'Suite: stable\nComponents: main\nDate: %s\nSHA256:\n %s %s %s\n' "$(date -Ru)" \
    $(sha256sum <$index/Packages | cut -c-64) $(stat -c %s $index/Packages) $index/Packages |
    gpg --clearsign >InRelease
"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    directory = tmp_path_factory.mktemp("monitoring")
    subprocess.run(["bash", "-ec", REPOSITORY], cwd=directory, check=True)
    return directory


@pytest.fixture(scope="module")
def host(directory):
    with single_host(NAME, f"--volume={directory}/apt:/srv:ro", address=ADDRESS) as fresh:
        fresh.run("systemd-run", "python3", "-m", "http.server", "-d", "/srv", "-b", "127.0.0.1")
        yield fresh


@pytest.fixture(scope="module")
def run(host, directory):
    """Return a function that runs the playbook, with role variables named without their prefix."""
    variables = {
        **host.authorize_ssh(directory),
        "ansible_ssh_retries": 0,
        "headrace_advertised_address": "127.0.0.1",
        "headrace_rack": "a",
        "headrace_monitoring_node_exporter": False,
        "headrace_monitoring_timeout_seconds": 14,
        "headrace_monitoring_grafana_repository": "http://127.0.0.1:8000",
    }
    cluster = {"headrace_security": True, "headrace_open_ports": False}
    inventory = {
        "all": {"vars": variables},
        "headrace": {"hosts": {"down": {"ansible_port": 1}, "up": None}, "vars": cluster},
        "headrace_monitoring": {"hosts": {"monitor": None}},
    }
    (directory / "hosts.yml").write_text(yaml.safe_dump(inventory))

    def run_playbook(*options: str, **settings: object):
        extra = [f"--extra-vars=headrace_monitoring_{k}={v}" for k, v in settings.items()]
        result = play("monitoring.yml", directory / "hosts.yml", "--diff", *options, *extra)
        # Only the last task fails, because of the broker that is down.
        is_check = "--check" in options
        assert result.text.count("failed=1") == (not is_check), result.text[-3000:]
        assert is_check or "has not scraped every target" in result.text, result.text[-3000:]
        return result

    return run_playbook


def grafana_environment(host) -> list[str]:
    pid = host.run("systemctl", "show", "--value", "-pMainPID", "grafana-server").strip()
    # In a container, root lacks the capability to inspect another user's process.
    return host.run("runuser", "-u", "grafana", "--", "cat", f"/proc/{pid}/environ").split("\0")


def test_check_mode_on_a_bare_host_changes_nothing(host, run, directory):
    assert "GF_SERVER_HTTP_ADDR=127.0.0.1" in run("--check").text
    assert host.run("find", "/etc", "-name", "*grafana*", "-o", "-name", "prometheus*") == ""
    assert not (directory / "private").exists()


def test_a_host_without_the_repository_gets_prometheus_only(host, run):
    host.run("sh", "-ec", BROKER)
    assert "repository is unreachable" in run(grafana_repository="http://127.0.0.1:1").text
    assert host.exit_status("systemctl", "is-active", "prometheus") == 0
    assert host.run("find", "/etc", "-name", "*grafana*") == ""


def test_grafana_gets_a_password_a_data_source_and_the_dashboard(host, run, directory):
    output, file = run().text, directory / "private/grafana-admin.password"
    password = file.read_text().strip()
    assert password not in output
    expected = {f"GF_SECURITY_ADMIN_PASSWORD={password}", "GF_SERVER_HTTP_ADDR=127.0.0.1"}
    assert expected < set(grafana_environment(host))
    (source,) = yaml.safe_load(host.run("cat", DATA_SOURCE))["datasources"]
    assert source["url"] == "http://127.0.0.1:9090"
    assert host.exit_status("test", "-s", DASHBOARD) == 0
    # Another control node does not have the file.
    file.unlink()
    assert run().changed["monitor"] == 0
    assert not file.exists()


@pytest.mark.parametrize(
    ("setting", "cause"),
    [
        ({"receivers": [{"name": "a", "webhook_config": []}]}, "field webhook_config not found"),
        ({"retention": "30 days"}, "expected a duration"),
        ({"listen_address": "192.0.2.1"}, "not an address of this host"),
        ({"grafana_port": 8000}, "another process is listening"),
    ],
)
def test_a_setting_that_would_stop_a_service_is_refused(host, directory, setting, cause):
    state = f"cat /etc/prometheus/*.yml /etc/default/prometheus* {DROPIN}"
    before = host.run("sh", "-c", state)
    variables = {f"headrace_monitoring_{name}": value for name, value in setting.items()}
    result = play("monitoring.yml", directory / "hosts.yml", "-e", json.dumps(variables))
    assert cause in result.must_fail().one_line
    assert host.run("sh", "-c", state) == before


def test_a_package_file_needs_no_repository(host, run, directory):
    host.run("sh", "-ec", "systemctl stop grafana-server; dpkg -P grafana; rm /etc/apt/*/*grafana*")
    run(grafana_package_file=directory / "apt/grafana.deb", grafana_port=3001, grafana="true")
    assert "GF_SERVER_HTTP_PORT=3001" in grafana_environment(host)
    assert host.run("find", "/etc/apt", "-name", "*grafana*") == ""


def test_the_operators_own_grafana_gets_only_the_dashboard(host, run):
    host.run("rm", DROPIN, DATA_SOURCE, DASHBOARD)
    before = grafana_environment(host)
    assert run().changed["monitor"] == 1
    assert host.exit_status("test", "-s", DASHBOARD) == 0
    assert grafana_environment(host) == before
