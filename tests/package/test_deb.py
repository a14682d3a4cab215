"""Manual installation, removal and purge of the deb on a fresh systemd host."""

from __future__ import annotations

import re

import pytest

from headrace_infra.local import podman

from support.hosts.singlehost import newest_package, single_host

pytestmark = pytest.mark.hosts
NAME = "headrace-test-package"
CONFIG = "/etc/headrace/headrace.yaml"
# Mimics 0.1.0, which shipped a conffile. dpkg prompts if both the user and a package change one.
RELEASED = f"""
mkdir -p /srv/old/DEBIAN /srv/old/etc/headrace
echo {CONFIG} > /srv/old/DEBIAN/conffiles
echo '# as released' > /srv/old{CONFIG}
cat > /srv/old/DEBIAN/control <<END
Package: headrace
Version: 0.0.1
Architecture: all
Maintainer: Nobody <nobody@headrace.invalid>
Description: stands in for a release
END
dpkg-deb --build /srv/old /srv/old.deb
"""
CRASH_ON_START = """
mkdir -p /run/systemd/system/headrace.service.d
cat > /run/systemd/system/headrace.service.d/crash.conf <<END
[Service]
ExecStart=
ExecStart=/bin/false
END
systemctl daemon-reload
"""


@pytest.fixture(scope="module")
def host():
    # Without this capability, systemd skips most of the unit's sandboxing.
    with single_host(NAME, "--cap-add=SYS_ADMIN") as fresh:
        podman.run("cp", str(newest_package()), f"{NAME}:/srv/headrace.deb")
        yield fresh


def test_installing_needs_no_network_and_starts_nothing(host):
    host.run("apt-get", "install", "-y", "/srv/headrace.deb")
    for unit in ("headrace.service", "headrace-tuner.service"):
        assert host.exit_status("systemctl", "is-active", unit) != 0
        assert host.exit_status("systemctl", "is-enabled", unit) != 0
        assert (
            host.exit_status("systemd-analyze", "verify", "--man=no", f"/lib/systemd/system/{unit}")
            == 0
        )
    assert "headrace" in host.run("headrace", "version")
    assert (
        host.run("stat", "-c", "%U:%G %a", "/var/lib/headrace").strip() == "headrace:headrace 750"
    )
    config = host.run("stat", "-c", "%U:%G %a", CONFIG).strip()
    assert config == "root:headrace 640"
    assert "/nologin" in host.run("getent", "passwd", "headrace")
    assert host.run("find", "/opt/headrace", "-perm", "/6000").strip() == ""
    assert CONFIG not in host.run("dpkg-query", "-W", "-f", "${Conffiles}", "headrace")


def test_the_shipped_configuration_is_valid_and_edits_keep_its_comments(host):
    host.run("headrace", "config", "lint")
    before = host.run("cat", CONFIG)
    host.run("headrace", "mode", "production")
    host.run("headrace", "config", "bootstrap", "--self", "127.0.0.1", "--ips", "127.0.0.1")
    host.run("headrace", "config", "set", "headrace.empty_seed_starts_cluster", "true")
    after = host.run("cat", CONFIG)
    comments = [line.strip() for line in before.splitlines() if line.strip().startswith("#")]
    assert comments
    assert [line for line in comments if line in after] == comments
    config = host.run("stat", "-c", "%U:%G %a", CONFIG).strip()
    assert config == "root:headrace 640"


def test_the_unit_starts_serves_and_stops(host):
    host.run("systemctl", "start", "headrace.service")
    assert host.exit_status("systemctl", "is-active", "headrace.service") == 0
    broker = ("-b", "127.0.0.1:9092")
    host.run("headrace", "topic", "create", "first", "-p", "1", "-r", "1", *broker)
    assert "first" in host.run("headrace", "topic", "list", *broker)
    properties = host.run("systemctl", "show", "headrace.service", "-p", "User", "-p", "NRestarts")
    assert "User=headrace" in properties
    assert "NRestarts=0" in properties
    host.run("systemctl", "stop", "headrace.service")
    assert host.exit_status("systemctl", "is-failed", "headrace.service") != 0


def test_the_start_limit_stops_a_crash_loop_but_not_an_operator(host):
    for _ in range(7):
        host.run("systemctl", "restart", "headrace.service")
    host.run("systemctl", "stop", "headrace.service")
    host.run("sh", "-ec", CRASH_ON_START)
    try:
        host.exit_status("systemctl", "start", "headrace.service")
        wait = "until systemctl is-failed headrace.service; do sleep 1; done"
        host.run("timeout", "60", "sh", "-c", wait)
        assert host.run("systemctl", "show", "headrace", "-p", "NRestarts") == "NRestarts=5\n"
    finally:
        host.run("systemctl", "revert", "headrace.service")
        host.run("systemctl", "reset-failed", "headrace.service")


def test_data_transforms_are_sandboxed_under_the_unit(host):
    host.run("headrace", "config", "set", "headrace.data_transforms_enabled", "true")
    host.run("systemctl", "start", "headrace.service")
    host.run("headrace", "topic", "create", "orders", "orders-clean", "paths", "-p1", "-r1")
    host.run(
        "sh", "-c", "cd /srv && headrace transform init mask && headrace transform deploy mask"
    )
    order = '{"state": "paid", "card": "4111 1111 1111 1234"}'
    host.run("sh", "-c", f"echo '{order}' | headrace topic produce orders")
    consumed = host.run("headrace", "topic", "consume", "orders-clean", "-n", "1")
    assert consumed.strip() == '{"state":"paid","card":"****1234"}'
    # The transform runs as the broker's user but must not be able to read the broker's files.
    # The imports need the bundled Python's shared libraries.
    code = "import _decimal, _hashlib, bz2, lzma, pyexpat\n"
    code += "def transform(r): return r.replace(value=open(r.text()).read())"
    host.run(
        "sh", "-c", f"echo '{code}' > /srv/peek.py; echo {CONFIG} | headrace topic produce paths"
    )
    deploy = "headrace transform deploy /srv/peek.py -i paths -o orders-clean --from-offset +0"
    output = host.run("sh", "-c", f"! {deploy} 2>&1")
    assert "paths/0 is stopped at offset 0: PermissionError" in output
    host.run("systemctl", "stop", "headrace.service")


def test_system_upgrades_do_not_restart_the_broker():
    with single_host(f"{NAME}-upgrades", "--cap-add=SYS_PTRACE", address="10.88.0.79") as host:
        podman.run("cp", str(newest_package()), f"{host.name}:/srv/headrace.deb")
        install = ("apt-get", "install", "-y", "--no-install-recommends", "/srv/headrace.deb")
        host.run("apt-get", "update")
        host.run(*install, "needrestart")
        host.run("systemctl", "start", "headrace.service")
        invocation = ("systemctl", "show", "headrace.service", "-p", "InvocationID")
        before = host.run(*invocation)
        host.run("env", "NEEDRESTART_MODE=a", *install, "--reinstall")
        host.run("needrestart", "-l", "-r", "a")
        assert host.run(*invocation) == before
        # Only the package's override prevents the restart.
        host.run("rm", "/etc/needrestart/conf.d/headrace.conf")
        host.run("needrestart", "-l", "-r", "a")
        assert host.run(*invocation) != before


def test_bundled_python_uses_the_hosts_certificate_authorities_and_time_zones(host):
    script = "import ssl, zoneinfo; assert zoneinfo.TZPATH == ('/usr/share/zoneinfo',); "
    script += "print(ssl.get_default_verify_paths().capath)"
    directory = host.run("/opt/headrace/bin/python3", "-c", script).strip()
    assert host.run("realpath", directory) == "/etc/ssl/certs\n"


def test_reinstallation_keeps_the_unit_enabled_and_adopts_data_of_another_user_id(host):
    host.run("systemctl", "enable", "headrace.service")
    host.run("dpkg", "--remove", "headrace")
    host.run("chown", "-R", "4242:4242", "/var/lib/headrace")
    host.run("dpkg", "--install", "/srv/headrace.deb")
    assert host.exit_status("systemctl", "is-enabled", "headrace.service") == 0
    assert host.run("find", "/var/lib/headrace", "!", "-user", "headrace") == ""


def test_an_edited_configuration_survives_a_reinstallation(host):
    before = host.run("cat", CONFIG)
    host.run("apt-get", "install", "-y", "--reinstall", "/srv/headrace.deb")
    assert host.run("cat", CONFIG) == before


def set_data_directory(host, directory: str) -> None:
    host.run("headrace", "config", "set", "headrace.data_directory", directory)


def startup_errors(host) -> tuple[str, str]:
    """Return the `config lint` errors and the log of a failed start."""
    lint = host.run("sh", "-c", "! headrace config lint 2>&1")
    assert host.exit_status("systemctl", "start", "headrace.service") != 0
    # Stop automatic restarts before they hit the start limit.
    host.run("systemctl", "stop", "headrace.service")
    host.exit_status("systemctl", "reset-failed", "headrace.service")
    return lint, host.run("journalctl", "--unit=headrace.service", "--lines=10", "--output=cat")


@pytest.mark.parametrize("directory", ["/disk", "/data/new/headrace"])
def test_data_directory_can_be_on_any_disk(host, directory):
    host.run("mkdir", "-p", "/disk/lost+found")
    set_data_directory(host, directory)
    for text in startup_errors(host):
        command = re.search(r"if its disk is mounted, run `(.+?)`", text).group(1)
        assert command.endswith(directory)
    host.run("sh", "-c", command)
    host.run("headrace", "config", "lint")
    host.run("systemctl", "start", "headrace.service")
    assert host.exit_status("test", "-f", f"{directory}/identity.json") == 0
    host.run("systemctl", "stop", "headrace.service")


def test_lint_and_log_explain_paths_blocked_by_the_sandbox(host):
    set_data_directory(host, "/run/user/headrace")
    for text in startup_errors(host):
        assert "cannot store data under /run/user: choose another directory" in text
        assert "change ProtectHome= with `systemctl edit headrace.service`" in text


def test_remove_keeps_the_data_and_purge_deletes_it(host):
    host.run("apt-get", "remove", "-y", "headrace")
    assert host.exit_status("test", "-d", "/var/lib/headrace/data") == 0
    assert host.exit_status("test", "-f", CONFIG) == 0
    assert host.exit_status("test", "-e", "/opt/headrace/bin/headrace") == 1
    host.run("env", "DEBIAN_FRONTEND=noninteractive", "dpkg", "--purge", "headrace")
    for path in ("/var/lib/headrace", "/etc/headrace"):
        assert host.exit_status("test", "-e", path) == 1
    assert host.run("find", "/etc/systemd", "-name", "headrace*") == ""


def test_upgrade_keeps_edited_configuration_without_prompting(host):
    host.run("sh", "-c", RELEASED)
    host.run("dpkg", "--install", "/srv/old.deb")
    host.run("sh", "-c", f"echo '# edited' >> {CONFIG}")
    # There is no stdin, so a prompt would fail the command.
    host.run("dpkg", "--install", "/srv/headrace.deb")
    assert host.run("cat", CONFIG) == "# as released\n# edited\n"
    assert host.run("ls", "-A", "/etc/headrace").split() == ["headrace.yaml"]


def test_purge_skips_mounts_under_the_data_directory(host):
    host.run(
        "sh",
        "-ec",
        """cd /var/lib/headrace
        mkdir -p data/gone data/disk 'bound [1]' /srv/bound
        mount -t tmpfs none data/disk
        mount --bind /srv/bound 'bound [1]'
        touch data/gone/file data/disk/stays 'bound [1]/stays'""",
    )
    output = host.run("dpkg", "--purge", "headrace")
    assert "keeping /var/lib/headrace because it contains a mounted file system" in output
    remaining = host.run("find", "/var/lib/headrace", "-type", "f").splitlines()
    assert sorted(remaining) == [
        "/var/lib/headrace/bound [1]/stays",
        "/var/lib/headrace/data/disk/stays",
    ]
    assert host.exit_status("test", "-e", "/var/lib/headrace/data/gone") == 1


def test_purge_skips_a_mounted_data_directory(host):
    host.run("dpkg", "--install", "/srv/headrace.deb")
    host.run("sh", "-ec", "mount -t tmpfs none /var/lib/headrace; touch /var/lib/headrace/stays")
    host.run("dpkg", "--purge", "headrace")
    assert host.run("ls", "-A", "/var/lib/headrace") == "stays\n"
