"""Simulate a cloud volume: XFS on a loop device whose file has a latency and rate limits."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

import loads
from machine import kernel_parameter
from raw import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

# The defaults of the gp3 volumes that the AWS stack creates.
IOPS, MIB_PER_SECOND = 3000, 125
# Like EBS, the device needs no flush and takes at most 256 KiB in a request.
QUEUE_SETTINGS = {"write_cache": "write through", "max_sectors_kb": "256"}
# A real device does not wait for a core while the brokers are busy.
SERVER_PRIORITY = -15
STOP_SECONDS = 60


def missing_requirement() -> str | None:
    """Return what this machine lacks to simulate a volume, if anything."""
    requirements = {
        "root": os.geteuid() == 0,
        **{device: Path(device).exists() for device in ("/dev/fuse", "/dev/loop-control")},
        "losetup": shutil.which("losetup"),
        "mkfs.xfs (install xfsprogs)": shutil.which("mkfs.xfs"),
    }
    return next((name for name, present in requirements.items() if not present), None)


@contextlib.contextmanager
def mounted(
    directory: Path, mib: int, latency_ms: int, iops: int = IOPS, mib_s: int = MIB_PER_SECOND
) -> Iterator[Path]:
    """Mount a new volume below `directory` and yield its path. It takes `mib` of memory."""
    if missing := missing_requirement():
        raise RuntimeError(f"the simulated cloud volume needs {missing}")
    image, mount_point = directory / "volume.img", directory / "volume"
    image.touch()
    mount_point.mkdir()
    command = loads.command_line(
        "volume", file=image, mib=mib, latency_ms=latency_ms, iops=iops, mib_s=mib_s
    )
    with contextlib.ExitStack() as stack:
        # In its own session, the server survives Ctrl-C until the volume is unmounted.
        server = stack.enter_context(
            subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True)
        )
        stack.callback(server.kill)
        if not server.stdout or server.stdout.readline() != "ready\n":
            raise RuntimeError(f"cannot mount {image} with FUSE")
        stack.callback(_unmount, image)
        _raise_priority(server.pid)
        device = _run("losetup", "--find", "--show", "--direct-io=on", "--sector-size=4096", image)
        stack.callback(_run, "losetup", "--detach", device)
        for name, value in QUEUE_SETTINGS.items():
            setting = Path("/sys/block", Path(device).name, "queue", name)
            stack.enter_context(kernel_parameter(setting, value))
        _run("mkfs.xfs", "-q", "-K", device)
        _run("mount", device, mount_point)
        stack.callback(_unmount, mount_point)
        yield mount_point


def _raise_priority(pid: int) -> None:
    """Raise the priority of a process's threads, unless the benchmark was started with `nice`."""
    if os.nice(0) <= 0:
        with contextlib.suppress(PermissionError):
            for thread in Path(f"/proc/{pid}/task").iterdir():
                os.setpriority(os.PRIO_PROCESS, int(thread.name), SERVER_PRIORITY)


def _unmount(path: Path) -> None:
    # Exiting processes and detached loop devices release their files with a delay.
    wait_for(f"{path} to unmount", lambda: _run("umount", path) is not None, STOP_SECONDS)


def _run(*command: str | Path) -> str:
    completed = subprocess.run(command, check=False, capture_output=True, text=True)
    if completed.returncode != 0:
        raise RuntimeError(f"{command[0]} failed: {completed.stderr.strip()}")
    return completed.stdout.strip()
