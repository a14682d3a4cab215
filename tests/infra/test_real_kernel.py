"""The tuner and the storage role in a virtual machine. The tests run in file order."""

from __future__ import annotations

import json

import pytest

from support.hosts.playbooks import ROOT, play
from support.hosts.singlehost import newest_package
from support.hosts.virtualmachine import virtual_machine

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(2400)]
MIB = 1 << 20
DISKS = dict.fromkeys(("spare", "one", "two", "plain", "nvme"), 400 * MIB)
PACKAGES = ("mdadm", "xfsprogs", "e2fsprogs", "lvm2", "systemd-timesyncd")
BY_ID = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_"
RAID = {"headrace_data_devices": [f"{BY_ID}one", f"{BY_ID}t*"], "headrace_data_mount": "/raid"}
LVM = {"headrace_data_device": "/dev/vg/data", "headrace_data_mount": "/lvm"}


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    directory = tmp_path_factory.mktemp("machine")
    with virtual_machine(directory, newest_package(), PACKAGES, DISKS) as booted:
        yield booted


def storage(machine, *options: str, **variables) -> int:
    """Run the storage role and return the number of changes."""
    hosts = machine.write_inventory("hosts", **variables)
    return play("site.yml", hosts, "--tags=storage", *options).must_pass().changed["machine"]


def inspect(machine, mount: str, *disks: str) -> str:
    """Run only the role's inspection, because Ansible is slow under emulation."""
    script = (ROOT / "roles/headrace_storage/files/inspect.sh").read_text()
    paths = " ".join(BY_ID + disk for disk in disks)
    return machine.run(f"bash -s -- {mount} xfs disks {paths} <<'END'\n{script}END")


def report(machine, command: str) -> dict[str, dict]:
    return {tuner["name"]: tuner for tuner in json.loads(machine.run(command))["tuners"]}


def size_bytes(machine, mount: str) -> int:
    return int(machine.run(f"df --output=size -B1 {mount} | tail -1"))


def test_check_mode_creates_no_array(machine):
    assert storage(machine, "--check", **RAID) > 0
    assert machine.run(f"wipefs --no-act {BY_ID}one") == ""


def test_a_new_array_replaces_the_record_of_an_erased_one(machine):
    stale = "ARRAY /dev/md/headrace metadata=1.2 UUID=" + ":".join(["11111111"] * 4)
    machine.run(f"echo {stale} >>/etc/mdadm/mdadm.conf")
    storage(machine, **RAID)
    [line] = machine.run("grep ^ARRAY /etc/mdadm/mdadm.conf").splitlines()
    assert line != stale
    assert size_bytes(machine, "/raid") > 600 * MIB


def test_an_array_from_another_host_is_assembled_and_gets_a_new_owner(machine):
    machine.run(
        "mkdir -p /raid/headrace/logs && (cd /raid/headrace && touch identity.json logs/0 ../other"
        " && ln -s ../other link) && chown -hR 4321:4321 /raid/*"
        " && umount /raid && udevadm settle && mdadm --stop /dev/md/headrace"
    )
    storage(machine, **RAID)
    assert machine.run("find /raid -uid 4321") == "/raid/other\n"
    assert machine.run("stat -c %U:%G /raid/headrace/logs/0") == "headrace:headrace\n"


@pytest.mark.parametrize(
    ("mount", "disks", "message"),
    [
        ("/new", ("spare", "misspelled"), "misspelled (disks) is not a block device"),
        ("/new", ("spare", "none*"), "none* (disks) is not a block device"),
        ("/new", ("spare", "plain"), "exists, but does not consist of"),
        ("/new", ("one",), "it holds linux_raid_member"),
        ("/new", ("one", "two"), "already mounted at /raid"),
        ("/raid", ("one", "two", "spare"), "Disks cannot be added"),
        ("/raid", ("spare",), "/raid is mounted from"),
    ],
)
def test_unsafe_disks_are_rejected(machine, mount, disks, message):
    assert message in inspect(machine, mount, *disks)


def test_lvm_volume_is_formatted_and_mounted(machine):
    machine.run("vgcreate vg /dev/nvme0n1 && lvcreate --name data --size 320M vg")
    storage(machine, **LVM)
    assert machine.run("findmnt -no SOURCE /lvm") == "/dev/mapper/vg-data\n"


def test_a_manual_mount_is_adopted_unless_fstab_has_it(machine):
    device = machine.run(f"realpath {BY_ID}plain").strip()
    machine.run(f"mkfs.ext4 -q {device} && mount --mkdir {device} /plain")
    machine.run(f"echo {device} /plain ext4 defaults >>/etc/fstab")
    assert "managed=\n" in inspect(machine, "/plain", "plain")
    machine.run("sed -i /plain/d /etc/fstab")
    machine.grow("plain", 800 * MIB)
    machine.run("for file in /sys/class/scsi_disk/*/device/rescan; do echo 1 >$file; done")
    storage(machine, headrace_data_devices=[device], headrace_data_mount="/plain")
    assert "What=/dev/disk/by-uuid/" in machine.run("systemctl cat plain.mount")
    assert "noatime" in machine.run("findmnt -no OPTIONS /plain")
    assert size_bytes(machine, "/plain") > 700 * MIB


def test_tune_and_undo(machine):
    caches = " ".join(f"/sys/block/{name}/queue/write_cache" for name in ("vda", "nvme0n1", "dm-0"))
    machine.run(f"echo write through | tee {caches}")
    # One core conflicts with the disks' managed interrupts.
    command = "headrace tune all --disk vda --disk /dev/vg/data --cores 1 --format json"
    tuners = report(machine, command)
    for name in ("swappiness", "transparent_hugepages", "dirty_pages", "disk_scheduler",
                 "disk_reads", "network", "packet_steering", "interrupt_affinity"):  # fmt: skip
        assert tuners[name]["state"] == "tuned", tuners[name]
    assert "managed by the device driver" in str(tuners["disk_interrupts"])
    # The guest cannot reach a time server.
    assert "has not synchronized" in str(tuners["time_sync"])
    assert machine.run(f"cat {caches}") == "write back\n" * 3
    machine.run("headrace tune undo --dry-run")
    machine.run(f"runuser -u nobody -- {command} --check")
    machine.run("headrace tune undo")
    assert machine.run("cat /proc/sys/vm/swappiness") == "60\n"


def test_mounts_and_tuning_survive_a_reboot_with_renumbered_disks(machine):
    machine.run(
        "echo 'headrace: {data_directory: /raid/headrace}' >/etc/headrace/headrace.yaml"
        " && systemctl enable headrace-tuner && echo kept | tee /{raid,lvm,plain}/file"
    )
    machine.unplug("spare")
    machine.reboot()
    assert machine.run("cat /{raid,lvm,plain}/file") == "kept\n" * 3
    tuners = report(machine, "cat /run/headrace-tuner/report.json")
    assert {tuner["state"] for tuner in tuners.values()} == {"tuned", "unsupported"}
    assert tuners["interrupt_affinity"]["state"] == "tuned"
    assert machine.run("cat /sys/block/md*/queue/read_ahead_kb") == "128\n"
    after = machine.run("systemctl show --property=After --value headrace-tuner").split()
    assert {"network-online.target", "tuned.service", "irqbalance.service"} <= set(after)
    assert storage(machine, **RAID) == 0


def test_a_mounted_lvm_volume_grows_and_takes_new_options(machine):
    before = size_bytes(machine, "/lvm")
    machine.run("lvextend --size +64M vg/data")
    storage(machine, **LVM, headrace_storage_options="noatime,nodev")
    assert "nodev" in machine.run("findmnt -no OPTIONS /lvm")
    assert size_bytes(machine, "/lvm") > before
