"""`site.yml` and `tune.yml` on a single host with loop devices as data disks.

The tests run in file order. The container may write only the sysctls of its network namespace. All
other kernel settings belong to the test machine and must not change.
"""

from __future__ import annotations

import json
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from headrace_infra.local import image, podman

from support.clients.records import eventually
from support.hosts.playbooks import play
from support.hosts.singlehost import newest_package, single_host

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1500)]
NAME = "headrace-test-one"
ADDRESS = "10.88.233.11"
DISK_BYTES = 2 << 30
FOREIGN_DISK_BYTES = 64 << 20
# Deliberately outside /var/lib/headrace, which systemd creates for the broker.
MOUNT, DATA = "/data", "/data/headrace"
SOMAXCONN = "/proc/sys/net/core/somaxconn"
SYN_BACKLOG = "/proc/sys/net/ipv4/tcp_max_syn_backlog"
REPORT = "/run/headrace-tuner/report.json"
# Settings of this machine that a container must not change.
MACHINE_SETTINGS = (
    SOMAXCONN, SYN_BACKLOG, "/proc/sys/vm/swappiness", "/proc/sys/fs/aio-max-nr",
    "/proc/sys/fs/file-max", "/sys/kernel/mm/transparent_hugepage/enabled",
)  # fmt: skip
# Remounts the container's network sysctls read-write at every boot.
UNIT = """
[Unit]
DefaultDependencies=no
Before=sysinit.target headrace-tuner.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=mount --bind /proc/sys/net /proc/sys/net
ExecStart=mount -o remount,bind,rw /proc/sys/net
[Install]
WantedBy=sysinit.target
"""
# A mount unit whose device does not exist.
LOST_DISK = """
[Mount]
What=/srv/no-such-disk
Where=/lost
Type=ext4
"""
# Any SSH and sudo session writes here.
SESSION_PATHS = ("/var/log/", "/var/lib/sudo/")


@contextmanager
def loop_device(file: Path, size_bytes: int):
    with file.open("wb") as disk:
        disk.truncate(size_bytes)
    command = ["losetup", "--find", "--show", str(file)]
    device = subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()
    try:
        yield device
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)


def signatures(device: str) -> list[str]:
    command = ["wipefs", "--no-act", "--noheadings", "--output", "TYPE", device]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()


def machine_settings() -> dict[str, str]:
    return {file: Path(file).read_text() for file in MACHINE_SETTINGS}


@pytest.fixture(scope="module")
def disks(tmp_path_factory):
    """Provide an empty disk and one with an existing file system."""
    directory = tmp_path_factory.mktemp("disks")
    empty = loop_device(directory / "empty", DISK_BYTES)
    foreign = loop_device(directory / "foreign", FOREIGN_DISK_BYTES)
    with empty as empty_disk, foreign as foreign_disk:
        subprocess.run(["mkfs.ext4", "-q", foreign_disk], check=True)
        yield empty_disk, foreign_disk


@pytest.fixture(scope="module")
def host(disks):
    before = machine_settings()
    options = [f"--device={disk}" for disk in disks]
    options += ["--cap-add=SYS_ADMIN", "--sysctl=net.core.somaxconn=128"]
    with single_host(NAME, *options, address=ADDRESS) as fresh:
        unit = "own-network.service"
        fresh.run("sh", "-c", f"echo '{UNIT}' > /etc/systemd/system/{unit}")
        fresh.run("systemctl", "enable", "--now", unit)
        yield fresh
    assert machine_settings() == before


@pytest.fixture(scope="module")
def inventory(host, disks, tmp_path_factory):
    return host.write_inventory(
        tmp_path_factory.mktemp("inventory"),
        headrace_package_file=str(newest_package()),
        headrace_data_device=disks[0],
        headrace_data_mount=MOUNT,
        headrace_data_directory=DATA,
        headrace_preflight_min_free_bytes=DISK_BYTES // 2,
    )


def changed_paths(host) -> set[str]:
    """Return paths that differ from the image, except parent directories and session files."""
    accounts = host.run("getent", "passwd", "root", image.USER).splitlines()
    homes = [account.split(":")[5] for account in accounts]
    ignored = (*SESSION_PATHS, *(f"{home}/" for home in homes))
    diff = podman.run("diff", host.name).splitlines()
    paths = {line.split(maxsplit=1)[1] for line in diff}
    directories = {str(parent) for path in paths for parent in Path(path).parents}
    return {path for path in paths - directories if not path.startswith(ignored)}


def tuners(host) -> dict[str, dict]:
    return {tuner["name"]: tuner for tuner in json.loads(host.run("cat", REPORT))["tuners"]}


def backlogs(host) -> list[int]:
    return [int(host.run("cat", file)) for file in (SOMAXCONN, SYN_BACKLOG)]


def test_check_mode_does_not_modify_a_fresh_host(host, disks, inventory):
    before = changed_paths(host)
    preview = play("site.yml", inventory, "--check", "--diff").must_pass()
    assert f"format {disks[0]} with xfs for {MOUNT}" in preview.one_line
    assert changed_paths(host) == before
    assert signatures(disks[0]) == []


def test_unsafe_storage_configuration_is_rejected(host, disks, inventory):
    options = ("--tags=storage", f"--extra-vars=headrace_data_device={disks[1]}")
    run = play("site.yml", inventory, *options).must_fail()
    assert f"{disks[1]} is not empty: it holds ext4" in run.one_line
    assert signatures(disks[1]) == ["ext4"]
    hiding = "--extra-vars=headrace_data_mount=/home"
    run = play("site.yml", inventory, "--tags=storage", hiding).must_fail()
    assert "/home holds data on another disk" in run.one_line
    missing = "--extra-vars=headrace_data_device=/dev/none"
    run = play("site.yml", inventory, "--tags=storage", missing).must_fail()
    assert "/dev/none (headrace_data_device) is not a block device" in run.one_line
    assert host.exit_status("findmnt", "--mountpoint", MOUNT) != 0


def test_site_installs_a_node_with_its_data_on_the_disk(host, disks, inventory):
    assert "restart of" not in play("site.yml", inventory).must_pass().one_line
    mounted = host.run("findmnt", "--noheadings", "--output", "SOURCE,FSTYPE,OPTIONS",
                       "--mountpoint", MOUNT).split()  # fmt: skip
    assert mounted[:2] == [disks[0], "xfs"]
    assert "noatime" in mounted[2]
    assert host.exit_status("test", "-f", f"{DATA}/identity.json") == 0
    assert host.run("stat", "-c", "%U %a", DATA).split() == ["headrace", "750"]
    assert DATA in host.run("systemctl", "show", "-p", "RequiresMountsFor", "headrace.service")


def test_tuner_reports_applied_and_unsupported_settings(host):
    assert backlogs(host) == [4096, 4096]
    report = tuners(host)
    items = {item["target"]: item for tuner in report.values() for item in tuner["items"]}
    for file in (SOMAXCONN, SYN_BACKLOG):
        assert (items[file]["state"], items[file]["current"]) == ("tuned", "4096")
        assert items[file]["changed"] is True
    swappiness = items["/proc/sys/vm/swappiness"]
    if swappiness["state"] != "tuned":  # the test machine may already be tuned
        assert swappiness["state"] == "unsupported"
        assert "change this setting on the host" in swappiness["reason"]
    for item in items.values():
        assert item["state"] in ("tuned", "unsupported"), item
        assert item["changed"] is (item["target"] in (SOMAXCONN, SYN_BACKLOG)), item
        if item["state"] == "unsupported":
            assert item["reason"]


def test_a_restart_of_the_only_node_is_refused_with_advice_that_works(host, inventory):
    started = host.run("systemctl", "show", "-p", "ActiveEnterTimestamp", "headrace.service")
    run = play("roll-restart.yml", inventory, "--extra-vars=headrace_roll_samples=1").must_fail()
    assert f'run "systemctl stop headrace" on {NAME}, then run site.yml' in run.one_line
    assert "Wait until the node is safe to restart (" not in run.one_line
    assert host.run("systemctl", "show", "-p", "ActiveEnterTimestamp", "headrace") == started
    host.run("systemctl", "stop", "headrace")
    # The same package counts as new without its record.
    host.run("rm", "/var/cache/headrace-install/installed")
    run = play("site.yml", inventory).must_pass()
    assert "Install the package]" in run.text
    assert "restart of" not in run.one_line


def test_the_only_node_is_restarted_if_downtime_is_accepted(host, inventory):
    process = host.run("systemctl", "show", "-p", "MainPID", "headrace")
    options = "--extra-vars=headrace_roll_samples=1 headrace_roll_accept_downtime=true"
    play("roll-restart.yml", inventory, options).must_pass()
    assert host.run("systemctl", "show", "-p", "MainPID", "headrace") != process
    host.run("headrace", "cluster", "health")


def test_tune_playbook_repairs_drift_without_a_restart(host, inventory):
    started = host.run("systemctl", "show", "-p", "ActiveEnterTimestamp", "headrace.service")
    host.run("sysctl", "-w", "net.core.somaxconn=128")
    assert play("tune.yml", inventory, "--check").must_pass().changed == {NAME: 1}
    assert backlogs(host)[0] == 128
    assert play("tune.yml", inventory).must_pass().changed == {NAME: 1}
    assert backlogs(host)[0] == 4096
    assert play("tune.yml", inventory).must_pass().changed == {NAME: 0}
    started_after = host.run("systemctl", "show", "-p", "ActiveEnterTimestamp", "headrace.service")
    assert started_after == started


def test_failed_tuner_is_reported_and_can_be_accepted(host, inventory):
    drop_in = "/etc/systemd/system/headrace.service.d"
    host.run("sh", "-c", f"printf '[Service]\\nLimitNOFILE=1024\\n' > {drop_in}/low.conf")
    try:
        run = play("tune.yml", inventory).must_fail()
        assert "not tuned: file_limits;" in run.one_line
        accepted = '--extra-vars={"headrace_accept_untuned": ["file_limits"]}'
        play("tune.yml", inventory, accepted).must_pass()
    finally:
        host.run("rm", f"{drop_in}/low.conf")
    play("tune.yml", inventory).must_pass()


def test_disabling_a_failing_tuner_takes_effect_before_the_restart(host, inventory):
    drop_in = "/etc/systemd/system/headrace.service.d/low.conf"
    host.run("mkdir", "-p", str(Path(drop_in).parent))
    host.run("sh", "-c", f"printf '[Service]\\nLimitNOFILE=1024\\n' > {drop_in}")
    variables = {"headrace_tuners": {"tune_file_limits": False}, "headrace_measure_disk": "always"}
    try:
        options = ("--tags=preflight,configure,tune", f"--extra-vars={json.dumps(variables)}")
        run = play("site.yml", inventory, *options).must_pass()
        assert "file_limits" not in tuners(host)
        assert run.one_line.count(f"{DATA}: sync latency") == 1
        assert run.one_line.index("sync latency") < run.one_line.index("untuned settings")
    finally:
        host.run("rm", drop_in)
        host.run("cp", "/etc/headrace/headrace.yaml", "/etc/headrace/staged.yaml")


def test_mount_tuning_and_data_survive_a_reboot(host, disks, inventory):
    options = f"--format json --brokers {ADDRESS}:9092"
    produce = f"echo kept | headrace topic produce headrace-verify {options}"
    position = json.loads(host.run("sh", "-c", produce))
    host.reboot()
    host.run("systemctl", "is-active", "headrace-tuner.service", "headrace.service")
    source = host.run("findmnt", "-no", "SOURCE", "--mountpoint", MOUNT)
    assert source.strip() == disks[0]
    assert backlogs(host) == [4096, 4096]
    assert play("site.yml", inventory).must_pass().changed == {NAME: 0}
    selection = f"--partition {position['partition']} --offset {position['offset']} --num 1"
    consume = f"timeout 60 headrace topic consume headrace-verify {selection} {options}"
    assert json.loads(host.run("sh", "-c", consume))["value"] == "kept"


def test_retention_can_be_lowered_on_a_full_disk(host, inventory):
    free = int(host.run("df", "--output=avail", "--block-size=1", MOUNT).split()[1])
    host.run("fallocate", "--length", str(free - (16 << 20)), f"{MOUNT}/filler")
    topics = {"headrace-verify": {"config": {"retention.ms": 1234567}}}
    variables = {"headrace_topics": topics, "headrace_verify_timeout_seconds": 2}
    try:
        eventually(lambda: host.exit_status("headrace", "cluster", "health"), "a full disk")
        run = play("site.yml", inventory, "-e", json.dumps(variables)).must_fail()
        assert "The inventory was applied, but" in run.one_line
        assert "1234567" in host.run("headrace", "topic", "describe", "headrace-verify")
    finally:
        host.run("rm", f"{MOUNT}/filler")


def test_data_directory_is_not_created_if_its_disk_is_missing(host, inventory):
    unit = "/etc/systemd/system/lost.mount"
    host.run("sh", "-c", f"mkdir /lost; echo '{LOST_DISK}' > {unit}; systemctl daemon-reload")
    options = ("--tags=configure", "--extra-vars=headrace_data_directory=/lost/headrace")
    run = play("site.yml", inventory, *options).must_fail()
    assert "headrace cannot create it: if its disk is mounted" in run.one_line
    assert host.run("ls", "-A", "/lost") == ""


def test_removing_with_the_data_empties_the_disk_and_leaves_it_mounted(host, inventory):
    options = (f"headrace_remove_confirm={NAME}", "headrace_remove_data=true")
    play("remove.yml", inventory, *(f"--extra-vars={option}" for option in options)).must_pass()
    assert host.exit_status("findmnt", "--mountpoint", MOUNT) == 0
    assert host.run("ls", "-A", MOUNT) == ""
    assert host.exit_status("test", "-e", "/var/lib/headrace") == 1
