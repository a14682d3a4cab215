"""Base image for local hosts: Debian with systemd and sshd, similar to a cloud image.

mmdebstrap builds it. The archive is cached under a digest of the recipe.
"""

import fcntl
import hashlib
import json
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from headrace_infra import paths
from headrace_infra.local import podman

USER = "admin"

_REPOSITORY = "localhost/headrace-host"
_BUILD_SECONDS = 1800
_PACKAGES = (
    "ca-certificates",
    "dbus",
    "iproute2",
    "openssh-server",
    "procps",
    "python3",
    "python3-apt",
    "sudo",
    "systemd",
    "systemd-sysv",
    "udev",
)
# Host keys and the machine ID must be unique, so they are generated at boot. The apt timers are
# masked because they take the apt lock and CPU at unpredictable times.
_HOST_KEYS_UNIT = (
    "[Service]\\nExecStartPre=\\nExecStartPre=/usr/bin/ssh-keygen -A\\n"
    "ExecStartPre=/usr/sbin/sshd -t\\n"
)
_SSHD = "PasswordAuthentication no\\nPermitRootLogin no\\n"
_HOOKS = (
    'rm -f "$1"/etc/ssh/ssh_host_*',
    ': > "$1"/etc/machine-id',
    'rm -f "$1"/var/lib/dbus/machine-id',
    f'chroot "$1" useradd --create-home --shell /bin/bash {USER}',
    f"printf '{USER} ALL=(ALL) NOPASSWD: ALL\\n' > \"$1\"/etc/sudoers.d/90-{USER}",
    f'chmod 0440 "$1"/etc/sudoers.d/90-{USER}',
    'mkdir -p "$1"/etc/systemd/system/ssh.service.d',
    f"printf '{_HOST_KEYS_UNIT}' > \"$1\"/etc/systemd/system/ssh.service.d/host-keys.conf",
    f"printf '{_SSHD}' > \"$1\"/etc/ssh/sshd_config.d/10-keys-only.conf",
    'chroot "$1" systemctl mask apt-daily.timer apt-daily-upgrade.timer',
)


@dataclass(frozen=True)
class Recipe:
    """Image build inputs. A `mirror` of None selects mmdebstrap's default."""

    suite: str = "bookworm"
    mirror: str | None = None

    @property
    def digest(self) -> str:
        """Twelve hex digits that change whenever the image would."""
        text = json.dumps([self.suite, self.mirror, _PACKAGES, _HOOKS])
        return hashlib.sha256(text.encode()).hexdigest()[:12]

    @property
    def reference(self) -> str:
        """The podman image reference."""
        return f"{_REPOSITORY}:{self.digest}"

    @property
    def archive(self) -> Path:
        """Path of the cached root file system archive."""
        return paths.cache() / "images" / f"headrace-host-{self.digest}.tar"


def authorize_key(container: str, public_key: str) -> None:
    """Install the only authorized SSH key of USER. Raises PodmanError."""
    ownership = f"-o {USER} -g {USER}"
    script = (
        f"install -d -m 0700 {ownership} ~{USER}/.ssh"
        f" && install -m 0600 {ownership} /dev/stdin ~{USER}/.ssh/authorized_keys"
    )
    podman.exec_in(container, ["sh", "-c", script], stdin=f"{public_key}\n")


def exists(recipe: Recipe) -> bool:
    return podman.inspect("image", recipe.reference) is not None


def ensure(recipe: Recipe) -> str:
    """Build and import the image if needed, and return its reference. Raises PodmanError."""
    recipe.archive.parent.mkdir(parents=True, exist_ok=True)
    with recipe.archive.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if exists(recipe):
            return recipe.reference
        if not recipe.archive.exists():
            _build(recipe)
        podman.run("import", "--quiet", str(recipe.archive), recipe.reference)
    return recipe.reference


def remove(recipe: Recipe) -> None:
    """Remove the image from podman unless a container uses it; the archive stays cached."""
    if exists(recipe):
        podman.run("image", "rm", recipe.reference, check=False)


def _build(recipe: Recipe) -> None:
    if shutil.which("mmdebstrap") is None:
        raise podman.PodmanError("mmdebstrap is not installed: apt install mmdebstrap")
    temporary = recipe.archive.with_name(f".unfinished-{os.getpid()}.tar")
    command = [
        "mmdebstrap",
        "--variant=minbase",
        "--format=tar",
        f"--include={','.join(_PACKAGES)}",
    ]
    command += [f"--customize-hook={hook}" for hook in _HOOKS]
    command += [recipe.suite, str(temporary)]
    if recipe.mirror is not None:
        command.append(recipe.mirror)
    try:
        process = subprocess.run(
            command, capture_output=True, text=True, timeout=_BUILD_SECONDS, check=False
        )
        if process.returncode != 0:
            tail = "\n".join(process.stderr.splitlines()[-8:])
            raise podman.PodmanError(f"mmdebstrap failed with status {process.returncode}: {tail}")
        temporary.rename(recipe.archive)
    finally:
        temporary.unlink(missing_ok=True)
