"""The tuner and the storage role in a virtual machine. The tests run in file order."""

from __future__ import annotations

import json

import pytest
from playbooks import play
from singlehost import newest_package
from virtualmachine import virtual_machine

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(2400)]
MIB = 1 << 20
DISKS = {"one": 400 * MIB, "two": 400 * MIB, "growing": 400 * MIB}
BY_ID = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_"
REPORT = "/run/report.json"


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    directory = tmp_path_factory.mktemp("machine")
    with virtual_machine(directory, newest_package(), ("mdadm", "xfsprogs"), DISKS) as booted:
        yield booted


def tune(machine, *arguments: str) -> dict[str, dict]:
    """Run the tuner and return its report, keyed by tuner name."""
    command = " ".join(("headrace tune", *arguments, "--report", REPORT))
    machine.run(f"{command} >/dev/null || test $? = 1")
    tuners = json.loads(machine.run(f"cat {REPORT}"))["tuners"]
    return {tuner["name"]: tuner for tuner in tuners}


def changed(report: dict[str, dict]) -> list[str]:
    return [i["target"] for tuner in report.values() for i in tuner["items"] if i["changed"]]


def test_all_supported_settings_are_tuned(machine):
    report = tune(machine, "all")
    states = {name: tuner["state"] for name, tuner in report.items()}
    assert "failed" not in states.values(), report
    assert "not tuned" not in states.values(), report
    for name in ("swappiness", "transparent_hugepages", "dirty_pages", "disk_scheduler",
                 "disk_reads", "network", "packet_steering", "interrupt_affinity"):  # fmt: skip
        assert states[name] == "tuned", report[name]
    assert "/proc/sys/vm/swappiness" in changed(report)
    assert machine.run("cat /proc/sys/vm/swappiness").strip() == "1"
    assert changed(tune(machine, "all")) == []


def test_undo_restores_the_original_values(machine):
    machine.run("headrace tune undo")
    assert machine.run("cat /proc/sys/vm/swappiness").strip() == "60"


def test_raid_array_survives_a_reboot(machine):
    hosts = machine.write_inventory(
        "several", headrace_data_devices=[f"{BY_ID}one", f"{BY_ID}t*"], headrace_data_mount="/fast"
    )
    storage = ("--tags=storage",)
    play("site.yml", hosts, *storage).must_pass()
    machine.run("echo kept >/fast/file")
    assert play("site.yml", hosts, *storage).must_pass().changed == {"machine": 0}
    machine.reboot()
    assert machine.run("cat /fast/file") == "kept\n"
    assert "raid0" in machine.run("cat /proc/mdstat")
    assert int(machine.run("df --output=size -B1 /fast | tail -1")) > 600 * MIB
    assert play("site.yml", hosts, *storage).must_pass().changed == {"machine": 0}


def test_a_file_system_grows_with_its_disk(machine):
    hosts = machine.write_inventory(
        "growing", headrace_data_device=f"{BY_ID}growing", headrace_data_mount="/growing"
    )
    play("site.yml", hosts, "--tags=storage").must_pass()
    before = int(machine.run("df --output=size -B1 /growing | tail -1"))
    machine.grow("growing", 800 * MIB)
    machine.run("for one in /sys/class/scsi_disk/*/device/rescan; do echo 1 >$one; done")
    play("site.yml", hosts, "--tags=storage").must_pass()
    assert int(machine.run("df --output=size -B1 /growing | tail -1")) > before + 300 * MIB
