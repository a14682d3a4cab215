"""Typed wrapper around the podman CLI.

Resources are labeled with their stack, and only labeled resources are modified. A name clash
therefore never affects the user's own containers, networks or volumes.
"""

import json
import os
import resource
import shutil
import subprocess
import time
from collections.abc import Sequence
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

OWNER_LABEL = "headrace.stack"

_CAP_SYS_RESOURCE = 24
_MAX_FILES = 1_048_576
_MAX_PROCESSES = 1_048_576
# podman's process limit for containers when it lacks CAP_SYS_RESOURCE.
_PROCESSES_WITHOUT_CAPABILITY = 32_768
_COMMAND_SECONDS = 300
_BOOT_SECONDS = 240
_POLL_SECONDS = 0.5
_STOP_SECONDS = 30


class PodmanError(RuntimeError):
    """podman is missing, a command failed, or a host did not boot."""


def run(*arguments: str, stdin: str | None = None, check: bool = True) -> str:
    """Run `podman ARGUMENTS` and return its stdout. Raises PodmanError."""
    try:
        process = subprocess.run(
            ["podman", *arguments],
            input=stdin,
            capture_output=True,
            text=True,
            timeout=_COMMAND_SECONDS,
            check=False,
        )
    except FileNotFoundError:
        raise PodmanError(
            "podman is not installed: apt install podman runc netavark aardvark-dns"
        ) from None
    except subprocess.TimeoutExpired:
        raise PodmanError(f"podman {arguments[0]} timed out after {_COMMAND_SECONDS} s") from None
    if check and process.returncode != 0:
        raise PodmanError(f"podman {' '.join(arguments[:3])}: {process.stderr.strip()}")
    return process.stdout


def inspect(kind: str, name: str) -> dict[str, Any] | None:
    """Inspect a container, image, network or volume. Return None if it does not exist."""
    if kind == "container":
        text = run("container", "inspect", name, check=False)
    else:
        text = run(kind, "inspect", name, check=False)
    matches = json.loads(text) if text.strip() else []
    return dict(matches[0]) if matches else None


def owner(kind: str, name: str) -> str | None:
    """Return the owner label, or None if the resource or the label does not exist."""
    details = inspect(kind, name)
    if details is None:
        return None
    labels = details.get("Config", {}).get("Labels") if kind in ("container", "image") else None
    labels = labels or details.get("Labels") or details.get("labels") or {}
    value = labels.get(OWNER_LABEL)
    return str(value) if value is not None else None


def check_ownership(kind: str, name: str, expected_owner: str) -> bool:
    """Return whether the resource exists. Raise PodmanError if it has a different owner."""
    if inspect(kind, name) is None:
        return False
    actual = owner(kind, name)
    if actual != expected_owner:
        raise PodmanError(
            f"{kind} {name} does not belong to this stack (label {OWNER_LABEL} is {actual!r}, not "
            f"{expected_owner!r}); remove it or choose another headrace:name"
        )
    return True


def runtime_options(cgroup_root: Path = Path("/sys/fs/cgroup")) -> list[str]:
    """Return the options that select an OCI runtime able to boot systemd.

    The default works with cgroup v2. crun fails on v1 and hybrid hierarchies, which need runc.
    """
    if (cgroup_root / "cgroup.controllers").exists():
        return []
    if shutil.which("runc") is None:
        raise PodmanError(
            "this kernel uses cgroup v1, where systemd needs the runc runtime: apt install runc"
        )
    return ["--runtime", "runc"]


def limit_options() -> list[str]:
    """Return `--ulimit` options that this process is allowed to set.

    By default podman requests a million open files, and fails if it cannot raise the hard limit.
    """
    may_raise = _has_capability(_CAP_SYS_RESOURCE)
    files = _MAX_FILES if may_raise else _hard_limit(resource.RLIMIT_NOFILE, _MAX_FILES)
    processes = (
        _MAX_PROCESSES
        if may_raise
        else _hard_limit(resource.RLIMIT_NPROC, _PROCESSES_WITHOUT_CAPABILITY)
    )
    return [f"--ulimit=nofile={files}:{files}", f"--ulimit=nproc={processes}:{processes}"]


def _hard_limit(kind: int, maximum: int) -> int:
    hard = resource.getrlimit(kind)[1]
    return maximum if hard == resource.RLIM_INFINITY else min(hard, maximum)


def _has_capability(number: int) -> bool:
    for line in Path("/proc/self/status").read_text(encoding="ascii").splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> number & 1)
    return False


def mac_address(address: str) -> str:
    """Derive a stable MAC address from an IPv4 address.

    If it changed on restart, stale ARP entries would cut the host off for up to a minute.
    """
    return ":".join(f"{octet:02x}" for octet in (0x02, 0x48, *IPv4Address(address).packed))


def require_root() -> None:
    """Raise PodmanError unless run as root. Rootless containers have no routable address."""
    if os.geteuid() != 0:
        raise PodmanError("the local stack needs root: run it with sudo -E")


def wait_for_systemd(container: str) -> None:
    """Wait until systemd has booted in a container. Raises PodmanError on timeout."""
    deadline = time.monotonic() + _BOOT_SECONDS
    state = ""
    while time.monotonic() < deadline:
        state = run("exec", container, "systemctl", "is-system-running", check=False).strip()
        if state in ("running", "degraded"):
            return
        time.sleep(_POLL_SECONDS)
    logs = run("logs", "--tail", "20", container, check=False)
    raise PodmanError(
        f"{container}: systemd is {state or 'unresponsive'} after {_BOOT_SECONDS} s: {logs}"
    )


def remove_container(name: str, expected_owner: str) -> None:
    """Stop and remove a container of this stack, if it exists."""
    if check_ownership("container", name, expected_owner):
        run("rm", "--force", "--time", str(_STOP_SECONDS), "--ignore", name)


def exec_in(container: str, command: Sequence[str], stdin: str | None = None) -> str:
    """Run a command in a container and return its stdout."""
    options = ["--interactive"] if stdin is not None else []
    return run("exec", *options, container, *command, stdin=stdin)
