"""The local target: an image, a network, an SSH key, and a host and volume per node."""

from dataclasses import dataclass
from typing import Any

import pulumi
from pulumi import ComponentResource, Output, ResourceOptions
from pulumi.dynamic import Resource

from headrace_infra import outputs, paths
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
        self.hosts = {node: self._host(node) for node in args.settings.nodes}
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
            node: Interface(
                providers.InterfaceProvider(),
                f"{self._settings.host_name(node)}-replication",
                {
                    "host": self.hosts[node].name,
                    "host_key": self.hosts[node].host_key,
                    "network": network.name,
                    "address": str(subnet[settings.host_number or 0]),
                },
                child,
            ).address
            for node, settings in self._settings.nodes.items()
        }

    def _host(self, node: str) -> Host:
        host_name = self._settings.host_name(node)
        volume = Volume(
            providers.VolumeProvider(),
            f"{host_name}-data",
            {"name": f"{host_name}-data", "owner": self._owner},
            ResourceOptions(parent=self),
        )
        number = self._settings.nodes[node].host_number
        props = {
            "name": host_name,
            "image": self.image.reference,
            "network": self.network.name,
            "address": str(self._settings.local.subnet[number or 0]),
            "volume": volume.name,
            "authorized_key": self.key.public_key,
            "memory_mib": self._settings.local.memory_mib,
            "owner": self._owner,
            "running": True,
            "host_key": None,
        }
        return Host(providers.HostProvider(), host_name, props, ResourceOptions(parent=self))

    def exports(self) -> dict[str, Any]:
        """Return the stack outputs (see `headrace_infra.outputs.Outputs`)."""
        nodes = [self._node(node) for node in self._settings.nodes]
        names = [self._settings.host_name(node) for node in self._settings.nodes]
        port = self._settings.client_ports()[0]
        bootstrap = Output.all(*[host.address for host in self.hosts.values()]).apply(
            lambda addresses: ",".join(f"{address}:{port}" for address in addresses)
        )
        return {
            "target": "local",
            "cluster": self._settings.name,
            "nodes": nodes,
            "seeds": outputs.seeds(names),
            "bootstrap": bootstrap,
            "secured": self._settings.security,
            "open_ports": self._settings.open_ports,
            "network": {"id": self.network.name, "cidr": self.network.subnet},
            "access": {
                "method": "direct",
                "user": image.USER,
                "private_key_file": self.key.path,
                "region": None,
            },
        }

    def _node(self, node: str) -> dict[str, Any]:
        host = self.hosts[node]
        host_name = self._settings.host_name(node)
        return {
            "name": host_name,
            "rack": self._settings.nodes[node].zone,
            "address": host.address,
            "replication_address": self._replication_addresses.get(node),
            "ssh_host": host.address,
            "host_key": host.host_key,
            "instance_type": "podman",
            "volume_ids": [f"{host_name}-data"],
        }
