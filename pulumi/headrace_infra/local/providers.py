"""Dynamic providers that wrap podman and ssh-keygen.

Pulumi pickles providers into the stack state by class name. They must stay stateless so that new
code can destroy old stacks. `read` returns an empty ID for a missing resource, which makes `pulumi
up --refresh` recreate it.
"""

import subprocess
from collections.abc import Mapping
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any, ClassVar

from pulumi.dynamic import (
    CreateResult,
    DiffResult,
    ReadResult,
    ResourceProvider,
    UpdateResult,
)
from typing_extensions import override

from headrace_infra.local import image, podman

_HOST_KEY = "/etc/ssh/ssh_host_ed25519_key.pub"
_DATA_DIRECTORY = "/var/lib/headrace"


class _Provider(ResourceProvider):
    """Base provider that diffs inputs and is serialized without encryption."""

    serialize_as_secret_always = False
    replace_on: ClassVar[tuple[str, ...]] = ()
    update_on: ClassVar[tuple[str, ...]] = ()

    @override
    def diff(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> DiffResult:
        """Compare inputs. Replacement deletes the old resource before creating the new one."""
        replaces = [key for key in self.replace_on if _olds.get(key) != _news.get(key)]
        updates = [key for key in self.update_on if _olds.get(key) != _news.get(key)]
        return DiffResult(
            changes=bool(replaces or updates), replaces=replaces, delete_before_replace=True
        )


class ImageProvider(_Provider):
    """The hosts' base image. Inputs: suite, mirror. Outputs: reference."""

    replace_on = ("reference",)

    @staticmethod
    def _recipe(props: Mapping[str, Any]) -> image.Recipe:
        return image.Recipe(suite=str(props["suite"]), mirror=props.get("mirror"))

    @override
    def create(self, props: dict[str, Any]) -> CreateResult:
        podman.require_root()
        reference = image.ensure(self._recipe(props))
        return CreateResult(reference, {**props, "reference": reference})

    @override
    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        present = podman.inspect("image", id_) is not None
        return ReadResult(id_ if present else "", props)

    @override
    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        podman.run("image", "rm", _id, check=False)


class NetworkProvider(_Provider):
    """A bridge network. Inputs: name, subnet, owner, internal (no default route and no DNS)."""

    replace_on = ("name", "subnet")

    @override
    def create(self, props: dict[str, Any]) -> CreateResult:
        name = str(props["name"])
        # Without a gateway address, this machine could not reach an internal network.
        internal = ["--internal", "--disable-dns", f"--gateway={IPv4Network(props['subnet'])[1]}"]
        if not podman.check_ownership("network", name, str(props["owner"])):
            podman.run(
                "network",
                "create",
                *(internal if props.get("internal") else []),
                "--subnet",
                str(props["subnet"]),
                "--label",
                f"{podman.OWNER_LABEL}={props['owner']}",
                name,
            )
        return CreateResult(name, props)

    @override
    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        network = podman.inspect("network", id_)
        if network is None:
            return ReadResult("", props)
        return ReadResult(id_, {**props, "subnet": network["subnets"][0]["subnet"]})

    @override
    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        if podman.check_ownership("network", _id, str(_props["owner"])):
            podman.run("network", "rm", _id)


class InterfaceProvider(_Provider):
    """A host's connection to an additional network. Inputs: host, host_key, network, address.

    `host_key` changes when the host is recreated under the same name.
    """

    replace_on = ("host", "host_key", "network", "address")

    @override
    def create(self, props: dict[str, Any]) -> CreateResult:
        host, network, address = (str(props[key]) for key in ("host", "network", "address"))
        if not self._is_connected(props):
            mac = podman.mac_address(address)
            podman.run("network", "connect", "--ip", address, "--mac-address", mac, network, host)
        return CreateResult(f"{host}/{network}", props)

    @override
    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        return ReadResult(id_ if self._is_connected(props) else "", props)

    @override
    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        if self._is_connected(_props):
            podman.run("network", "disconnect", str(_props["network"]), str(_props["host"]))

    @staticmethod
    def _is_connected(props: Mapping[str, Any]) -> bool:
        host = podman.inspect("container", str(props["host"]))
        return host is not None and props["network"] in host["NetworkSettings"].get("Networks", {})


class VolumeProvider(_Provider):
    """A host's data disk; it outlives the host. Inputs: name, owner."""

    replace_on = ("name",)

    @override
    def create(self, props: dict[str, Any]) -> CreateResult:
        name = str(props["name"])
        if not podman.check_ownership("volume", name, str(props["owner"])):
            podman.run(
                "volume", "create", "--label", f"{podman.OWNER_LABEL}={props['owner']}", name
            )
        return CreateResult(name, props)

    @override
    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        return ReadResult(id_ if podman.inspect("volume", id_) else "", props)

    @override
    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        if podman.check_ownership("volume", _id, str(_props["owner"])):
            podman.run("volume", "rm", _id)


class SshKeyProvider(_Provider):
    """An ed25519 key pair in files. Input: path. Output: public_key.

    The private key never leaves its file.
    """

    replace_on = ("path",)

    @override
    def create(self, props: dict[str, Any]) -> CreateResult:
        path = Path(str(props["path"]))
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        if not path.exists():
            subprocess.run(
                ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "headrace", "-f", str(path)],
                check=True,
                capture_output=True,
                timeout=60,
            )
        return CreateResult(str(path), {**props, "public_key": self._public(path)})

    @override
    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        path = Path(id_)
        if not path.exists() or not path.with_suffix(".pub").exists():
            return ReadResult("", props)
        return ReadResult(id_, {**props, "public_key": self._public(path)})

    @override
    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        path = Path(_id)
        path.unlink(missing_ok=True)
        path.with_suffix(".pub").unlink(missing_ok=True)

    @staticmethod
    def _public(path: Path) -> str:
        return path.with_suffix(".pub").read_text(encoding="ascii").strip()


class HostProvider(_Provider):
    """A Linux host with systemd and sshd.

    Inputs: name, image, network, address, authorized_key, owner, volume and memory_mib (or None),
    running (always true). Output: host_key, sshd's ed25519 public key.
    """

    replace_on = ("name", "image", "network", "address", "volume", "memory_mib")
    update_on = ("authorized_key", "running")

    @override
    def create(self, props: dict[str, Any]) -> CreateResult:
        name = str(props["name"])
        # Remove any container left over from an interrupted run.
        podman.remove_container(name, str(props["owner"]))
        try:
            self._start(name, props)
            return CreateResult(name, self._prepare(name, props))
        except podman.PodmanError:
            podman.remove_container(name, str(props["owner"]))
            raise

    @staticmethod
    def _start(name: str, props: Mapping[str, Any]) -> None:
        memory = props.get("memory_mib")
        podman.run(
            *podman.runtime_options(),
            "run",
            "--detach",
            "--name",
            name,
            "--hostname",
            name,
            "--systemd=always",
            # A reboot ends the container. The policy does not apply after `podman stop` or `kill`.
            "--restart=unless-stopped",
            *podman.limit_options(),
            "--label",
            f"{podman.OWNER_LABEL}={props['owner']}",
            "--network",
            str(props["network"]),
            "--ip",
            str(props["address"]),
            "--mac-address",
            podman.mac_address(str(props["address"])),
            *([f"--volume={props['volume']}:{_DATA_DIRECTORY}"] if props.get("volume") else []),
            *([f"--memory={int(memory)}m"] if memory else []),
            str(props["image"]),
            "/sbin/init",
        )

    @override
    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        container = podman.inspect("container", id_)
        if container is None:
            return ReadResult("", props)
        return ReadResult(id_, {**props, "running": bool(container["State"]["Running"])})

    @override
    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        podman.run(*podman.runtime_options(), "start", _id)
        return UpdateResult(self._prepare(_id, _news))

    @override
    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        podman.remove_container(_id, str(_props["owner"]))

    @staticmethod
    def _prepare(name: str, props: Mapping[str, Any]) -> dict[str, Any]:
        """Wait for the host to boot, authorize the SSH key, and read the host key."""
        podman.wait_for_systemd(name)
        image.authorize_key(name, str(props["authorized_key"]))
        host_key = " ".join(podman.exec_in(name, ["cat", _HOST_KEY]).split()[:2])
        return {**props, "running": True, "host_key": host_key}
