"""The local target: an image, a network, an SSH key, the hosts and a volume per broker."""

from dataclasses import dataclass
from typing import Any

import pulumi
from pulumi import ComponentResource, Output, ResourceOptions
from pulumi.dynamic import Resource

from headrace_infra import paths, plan
from headrace_infra.config import PROJECT, Settings
from headrace_infra.local import image, providers


class Image(Resource, module="headrace", name="Image"):
    """The hosts' base image."""

    reference: Output[str]


class Network(Resource, module="headrace", name="Network"):
    """The bridge network shared by the hosts."""

    name: Output[str]
    subnet: Output[str]


class Interface(Resource, module="headrace", name="Interface"):
    """A host's connection to the replication network."""

    address: Output[str]


class Volume(Resource, module="headrace", name="Volume"):
    """One host's data disk."""

    name: Output[str]


class SshKey(Resource, module="headrace", name="SshKey"):
    """The SSH key pair that Ansible connects with."""

    public_key: Output[str]
    path: Output[str]


class Host(Resource, module="headrace", name="Host"):
    """One Linux host."""

    name: Output[str]
    address: Output[str]
    host_key: Output[str]


@dataclass(frozen=True)
class LocalHostsArgs:
    """Stack settings. `stack` determines the owner label and the SSH key directory."""

    settings: Settings
    stack: str


class LocalHosts(ComponentResource):
    """Linux hosts on this machine that boot systemd and are reached over ssh."""

    def __init__(
        self, name: str, args: LocalHostsArgs, opts: ResourceOptions | None = None
    ) -> None:
        super().__init__("headrace:infra:LocalHosts", name, {}, opts)
        self._settings = args.settings
        self._owner = f"{pulumi.get_project()}/{args.stack}"
        child = ResourceOptions(parent=self)
        recipe = image.Recipe(mirror=args.settings.local.debian_mirror)
        self.image = Image(
            providers.ImageProvider(),
            f"{name}-image",
            {"suite": recipe.suite, "mirror": recipe.mirror, "reference": recipe.reference},
            child,
        )
        self.network = Network(
            providers.NetworkProvider(),
            f"{name}-network",
            {"name": name, "subnet": str(args.settings.local.subnet), "owner": self._owner},
            child,
        )
        # Other projects may use the same stack names, and destroying a stack deletes its key.
        project = pulumi.get_project()
        scope = args.stack if project == PROJECT else f"{project}.{args.stack}.{name}"
        self.key = SshKey(
            providers.SshKeyProvider(),
            f"{name}-key",
            {"path": str(paths.stack_directory(scope) / "id_ed25519"), "public_key": None},
            child,
        )
        self._plan = plan.hosts(args.settings)
        self.hosts = {host.node: self._host(host) for host in self._plan}
        self._replication_addresses = (
            self._replication_network(name) if args.settings.local.replication_network else {}
        )
        self.register_outputs({"hosts": list(self.hosts)})

    def _replication_network(self, name: str) -> dict[str, Output[str]]:
        """Connect the brokers to a second network, and return their addresses by node."""
        subnet = self._settings.local.replication_subnet
        child = ResourceOptions(parent=self)
        # No stack name contains a dot, so this cannot be another stack's first network.
        props = {"name": f"{name}.replication", "subnet": str(subnet), "owner": self._owner}
        network = Network(
            providers.NetworkProvider(), f"{name}-replication", {**props, "internal": True}, child
        )
        return {
            host.node: Interface(
                providers.InterfaceProvider(),
                f"{host.name}-replication",
                {
                    "host": self.hosts[host.node].name,
                    "host_key": self.hosts[host.node].host_key,
                    "network": network.name,
                    "address": str(subnet[host.settings.host_number or 0]),
                },
                child,
            ).address
            for host in self._plan
            if host.is_broker
        }

    def _volume(self, name: str) -> Volume:
        props = {"name": name, "owner": self._owner}
        return Volume(providers.VolumeProvider(), name, props, ResourceOptions(parent=self))

    def _host(self, host: plan.Host) -> Host:
        props = {
            "name": host.name,
            "image": self.image.reference,
            "network": self.network.name,
            "address": str(self._settings.local.subnet[host.settings.host_number or 0]),
            "volume": self._volume(f"{host.name}-data").name if host.is_broker else None,
            "authorized_key": self.key.public_key,
            "memory_mib": self._settings.local.memory_mib,
            "owner": self._owner,
            "running": True,
            "host_key": None,
        }
        return Host(providers.HostProvider(), host.name, props, ResourceOptions(parent=self))

    def exports(self) -> dict[str, Any]:
        """Return the stack outputs (see `headrace_infra.outputs.Outputs`)."""
        return plan.exports(
            self._settings,
            {host.name: self._details(host) for host in self._plan},
            network={"id": self.network.name, "cidr": self.network.subnet},
            access={
                "method": "direct",
                "user": image.USER,
                "private_key_file": self.key.path,
                "region": None,
            },
        )

    def _details(self, host: plan.Host) -> dict[str, Any]:
        container = self.hosts[host.node]
        details = {
            "address": container.address,
            "ssh_host": container.address,
            "host_key": container.host_key,
            "instance_type": "podman",
            "volume_ids": [f"{host.name}-data"] if host.is_broker else [],
        }
        if host.node in self._replication_addresses:
            details["replication_address"] = self._replication_addresses[host.node]
        return details
