"""A QEMU virtual machine, for tests that need their own kernel and disks.

It uses emulation because KVM hangs on some test machines, so it is too slow for benchmarks.
"""

from __future__ import annotations

import json
import socket
import subprocess
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import yaml

from support.nodes.freeport import free_port

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

BOOT_SECONDS = 600
ROOT_KIB = 3 << 20
NETWORK = "[Match]\nName=en* eth*\n[Network]\nDHCP=yes\n"


class VirtualMachine:
    """Runs shell commands in the guest as root over SSH."""

    def __init__(self, folder: Path, port: int) -> None:
        self.folder = folder
        self.port = port
        key = (folder / "root/etc/ssh/ssh_host_ed25519_key.pub").read_text()
        (folder / "known_hosts").write_text(f"[127.0.0.1]:{port} {key}")

    def _ssh(self, command: str, seconds: float) -> subprocess.CompletedProcess[str]:
        known_hosts = f"UserKnownHostsFile={self.folder}/known_hosts"
        return subprocess.run(
            [
                "ssh", "-i", str(self.folder / "key"), "-p", str(self.port), "-o", known_hosts,
                # A reboot does not close the connections that QEMU forwards.
                "-o", "ServerAliveInterval=10", "-o", "ServerAliveCountMax=6",
                "-o", "ConnectTimeout=20", "-o", "BatchMode=yes", "root@127.0.0.1", command,
            ],
            check=False, capture_output=True, text=True, timeout=seconds,
        )  # fmt: skip

    def run(self, command: str) -> str:
        completed = self._ssh(command, 600)
        assert completed.returncode == 0, f"{command}: {completed.stdout}{completed.stderr}"
        return completed.stdout

    def wait(self) -> None:
        """Wait until the guest has booted and accepts SSH connections."""
        deadline = time.monotonic() + BOOT_SECONDS
        while self._ssh("systemctl is-system-running --wait", 300).returncode == 255:
            if time.monotonic() > deadline:
                console = (self.folder / "console").read_text(errors="replace")
                raise AssertionError(console[-3000:])
            time.sleep(2)

    def reboot(self) -> None:
        before = self.run("cat /proc/sys/kernel/random/boot_id")
        self._ssh("systemctl reboot", 300)
        deadline = time.monotonic() + BOOT_SECONDS
        while self._ssh("cat /proc/sys/kernel/random/boot_id", 300).stdout in ("", before):
            assert time.monotonic() < deadline
            time.sleep(2)
        self.wait()

    def grow(self, disk: str, size_bytes: int) -> None:
        """Grow a disk online, like a cloud volume."""
        self._monitor("block_resize", device=disk, size=size_bytes)

    def unplug(self, disk: str) -> None:
        """Detach a disk, which renumbers the later ones at the next boot."""
        self._monitor("device_del", id=f"scsi-{disk}")

    def _monitor(self, command: str, **arguments: Any) -> None:
        with socket.socket(socket.AF_UNIX) as monitor, monitor.makefile("rw") as stream:
            monitor.connect(str(self.folder / "monitor"))
            stream.readline()
            for name, values in (("qmp_capabilities", {}), (command, arguments)):
                stream.write(json.dumps({"execute": name, "arguments": values}))
                stream.flush()
                response = next(reply for reply in map(json.loads, stream) if "event" not in reply)
                assert "error" not in response, response

    def write_inventory(self, name: str, **variables: Any) -> Path:
        """Write an inventory with only this machine in the `headrace` group."""
        host_vars = {
            "ansible_host": "127.0.0.1",
            "ansible_port": self.port,
            "ansible_user": "root",
            "ansible_ssh_private_key_file": str(self.folder / "key"),
            "ansible_ssh_common_args": f"-o UserKnownHostsFile={self.folder}/known_hosts",
            "headrace_advertised_address": "10.0.2.15",
            "headrace_rack": "a",
            "headrace_seeds": ["machine"],
            **variables,
        }
        path = self.folder / f"{name}.yml"
        path.write_text(yaml.safe_dump({"headrace": {"hosts": {"machine": host_vars}}}))
        return path


def _build(folder: Path, packages: tuple[str, ...], local: Path) -> None:
    """Build the root file system with the local package and an authorized SSH key."""
    subprocess.run(
        ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "key"], check=True
    )
    (folder / "authorized_keys").write_text((folder / "key.pub").read_text())
    (folder / "keys.conf").write_text("AuthorizedKeysFile /etc/ssh/authorized_keys\n")
    (folder / "all.network").write_text(NETWORK)
    needed = "linux-image-cloud-amd64,systemd-sysv,udev,dbus,openssh-server,python3"
    subprocess.run(
        [
            "mmdebstrap", "--quiet", "--variant=apt", f"--include={','.join((needed, *packages))}",
            f"--customize-hook=copy-in {local} /srv",
            f'--customize-hook=chroot "$1" apt-get install --yes /srv/{local.name}',
            f"--customize-hook=copy-in {folder}/authorized_keys {folder}/keys.conf /etc/ssh",
            '--customize-hook=mv "$1/etc/ssh/keys.conf" "$1/etc/ssh/sshd_config.d/"',
            f"--customize-hook=copy-in {folder}/all.network /etc/systemd/network",
            '--customize-hook=chroot "$1" systemctl enable systemd-networkd',
            "bookworm", folder / "root",
        ],
        check=True, timeout=900,
    )  # fmt: skip
    command = ["mke2fs", "-q", "-t", "ext4", "-d", folder / "root", folder / "disk", f"{ROOT_KIB}k"]
    subprocess.run(command, check=True)


@contextmanager
def virtual_machine(
    folder: Path, package: Path, packages: tuple[str, ...], disks: dict[str, int]
) -> Iterator[VirtualMachine]:
    """Boot a machine with `package` installed and extra empty `disks` (name to bytes).

    Disks are SCSI, unless their name starts with `nvme`.
    """
    _build(folder, packages, package)
    port = free_port()
    options = [
        "-accel", "tcg,thread=multi", "-cpu", "max", "-smp", "2", "-m", "1536", "-display", "none",
        "-kernel", folder / "root/vmlinuz", "-initrd", folder / "root/initrd.img",
        "-append", "root=/dev/vda rw console=ttyS0 edd=off",
        "-drive", f"file={folder}/disk,format=raw,if=virtio,cache=unsafe",
        "-netdev", f"user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:{port}-:22",
        # Use MSI-X interrupts, like a cloud NIC.
        "-device", "virtio-net-pci,netdev=net,vectors=4",
        "-serial", f"file:{folder}/console", "-qmp", f"unix:{folder}/monitor,server=on,wait=off",
        "-device", "virtio-scsi-pci",
    ]  # fmt: skip
    for name, size in disks.items():
        with (folder / name).open("wb") as disk:
            disk.truncate(size)
        options += ["-drive", f"file={folder}/{name},format=raw,if=none,id={name},discard=unmap"]
        model = "nvme" if name.startswith("nvme") else f"scsi-hd,id=scsi-{name},device_id={name}"
        options += ["-device", f"{model},drive={name},serial={name}"]
    with subprocess.Popen(["qemu-system-x86_64", *options]) as process:
        try:
            machine = VirtualMachine(folder, port)
            machine.wait()
            yield machine
        finally:
            process.kill()
