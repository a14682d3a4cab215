"""A disposable Linux host: a systemd container reachable through podman and SSH."""

from __future__ import annotations

import subprocess
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from headrace_infra.local import image, podman

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).parents[3]
OWNER = "tests"


class SingleHost:
    """Runs commands in the container."""

    def __init__(self, name: str, address: str | None) -> None:
        self.name = name
        self.address = address

    def run(self, *command: str) -> str:
        """Return a command's output. Playbooks are slow, so only the test's timeout applies."""
        process = subprocess.run(
            ["podman", "exec", self.name, *command], check=False, capture_output=True, text=True
        )
        if process.returncode != 0:
            raise podman.PodmanError(f"{command}: {process.stdout[-2000:]}{process.stderr}")
        return process.stdout

    def exit_status(self, *command: str) -> int:
        completed = subprocess.run(
            ["podman", "exec", self.name, *command], check=False, capture_output=True
        )
        return completed.returncode

    def reboot(self) -> None:
        podman.run(*podman.runtime_options(), "restart", self.name)
        podman.wait_for_systemd(self.name)

    def authorize_ssh(self, directory: Path) -> dict[str, Any]:
        """Generate and authorize an SSH key; return the Ansible connection variables."""
        key, known_hosts = directory / "id_ed25519", directory / "known_hosts"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)], check=True)
        image.authorize_key(self.name, key.with_suffix(".pub").read_text())
        known_hosts.write_text(
            f"{self.address} {self.run('cat', '/etc/ssh/ssh_host_ed25519_key.pub')}"
        )
        return {
            "ansible_host": self.address,
            "ansible_user": image.USER,
            "ansible_ssh_private_key_file": str(key),
            "ansible_ssh_common_args": f"-o UserKnownHostsFile={known_hosts}",
        }

    def write_inventory(self, directory: Path, **variables: Any) -> Path:
        """Write an inventory with only this host in the `headrace` group."""
        host_vars = {
            **self.authorize_ssh(directory),
            "headrace_advertised_address": self.address,
            "headrace_cluster_name": self.name,
            "headrace_rack": "a",
            "headrace_seeds": [self.name],
            **variables,
        }
        path = directory / "hosts.yml"
        path.write_text(yaml.safe_dump({"headrace": {"hosts": {self.name: host_vars}}}))
        return path


@contextmanager
def single_host(
    name: str, *options: str, address: str | None = None, suite: str = "bookworm"
) -> Iterator[SingleHost]:
    """Run a temporary host, passing `options` to `podman run`.

    `address` must be in podman's default network (10.88.0.0/16). Without it, the host has no
    network.
    """
    network = ["--network=none"]
    if address is not None:
        network = [f"--ip={address}", f"--mac-address={podman.mac_address(address)}"]
    podman.require_root()
    podman.remove_container(name, OWNER)
    podman.run(
        *podman.runtime_options(),
        "run",
        "--detach",
        f"--name={name}",
        f"--hostname={name}",
        "--systemd=always",
        *podman.limit_options(),
        f"--label={podman.OWNER_LABEL}={OWNER}",
        *network,
        *options,
        image.ensure(image.Recipe(suite=suite)),
        "/sbin/init",
    )
    try:
        podman.wait_for_systemd(name)
        yield SingleHost(name, address)
    finally:
        podman.remove_container(name, OWNER)


def newest_package(pattern: str = "headrace_*.deb") -> Path:
    """Return the package most recently built by `make deb` or `make rpm`."""
    built = sorted((ROOT / "dist").glob(pattern), key=lambda path: path.stat().st_mtime)
    assert built, f"dist/ has no {pattern}: make deb rpm"
    return built[-1]
