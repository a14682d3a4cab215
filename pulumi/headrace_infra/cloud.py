"""The AWS target, composed of the network, security, IAM, storage and node components."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import pulumi_aws as aws
from pulumi import (
    ComponentResource,
    Input,
    InvokeOutputOptions,
    Output,
    ResourceOptions,
)

from headrace_infra import outputs
from headrace_infra.config import AwsSettings, ConfigError, Settings
from headrace_infra.dns import Names, NamesArgs
from headrace_infra.iam import Access, AccessArgs
from headrace_infra.network import Network, NetworkArgs
from headrace_infra.nodes import Machine, Nodes, NodesArgs
from headrace_infra.security import Security, SecurityArgs
from headrace_infra.storage import Storage, StorageArgs

# Debian images include this user. On other images, cloud-init creates it.
_USER = "admin"
# AMI owner and name pattern for each image family.
IMAGES = {
    "debian-12": ("136693071363", "debian-12-amd64-*"),
    "debian-13": ("136693071363", "debian-13-amd64-*"),
    "ubuntu-24.04": ("099720109477", "ubuntu/images/hvm-ssd-gp3/ubuntu-noble-24.04-amd64-server-*"),
    "amazon-linux-2023": ("137112412989", "al2023-ami-2023.*-x86_64"),
}
# Installs the SSM agent, which Ubuntu and Amazon Linux already include.
_INSTALL_SSM_AGENT = (
    "command -v amazon-ssm-agent || systemctl cat snap.amazon-ssm-agent.amazon-ssm-agent || "
    "{ curl -fsSL --retry 5 -o /run/agent.deb https://s3.amazonaws.com/ec2-downloads-windows/"
    "SSMAgent/latest/debian_$(dpkg --print-architecture)/amazon-ssm-agent.deb && "
    "dpkg -i /run/agent.deb && systemctl enable --now amazon-ssm-agent; }"
)


@dataclass(frozen=True)
class AwsHostsArgs:
    """Stack settings, with the optional `aws` and `region` resolved."""

    settings: Settings
    aws: AwsSettings
    region: str


class AwsHosts(ComponentResource):
    """Broker instances with encrypted data volumes and SSH access through SSM only."""

    def __init__(self, name: str, args: AwsHostsArgs, opts: ResourceOptions | None = None) -> None:
        if args.aws.instance_store:
            instance_types = {
                node.instance_type or args.aws.instance_type
                for node in args.settings.nodes.values()
            }
            for instance_type in sorted(instance_types):
                _require_instance_store(instance_type)
        super().__init__("headrace:infra:AwsHosts", name, {}, opts)
        self._settings = args.settings
        self._aws = args.aws
        self._region = args.region
        tags = {**args.aws.tags, "headrace:cluster": name, "managed-by": "pulumi"}
        child = ResourceOptions(parent=self)
        self._vpc_id, subnets = self._network(name, tags)
        security = Security(
            name,
            SecurityArgs(
                self._vpc_id,
                args.aws.client_cidrs,
                args.aws.operator_cidrs,
                tuple(args.settings.client_ports()),
                tags,
            ),
            child,
        )
        access = Access(name, AccessArgs(tags), child)
        hosts = {node: args.settings.host_name(node) for node in args.settings.nodes}
        retired = frozenset(hosts[node] for node in args.aws.retired)
        zones = {hosts[n]: f"{args.region}{s.zone}" for n, s in args.settings.nodes.items()}
        volume_zones = {} if args.aws.instance_store else zones
        storage = Storage(
            name, StorageArgs(volume_zones, args.aws.data_volume, retired, tags), child
        )
        machines = {
            hosts[node]: Machine(
                zone=zones[hosts[node]],
                subnet_id=subnets[settings.zone],
                volume_id=storage.volumes[hosts[node]].id if volume_zones else None,
                is_retired=hosts[node] in retired,
                is_replaced=node == args.aws.replace,
                ami=settings.ami or args.aws.ami or self._newest_image(),
                instance_type=settings.instance_type or args.aws.instance_type,
            )
            for node, settings in args.settings.nodes.items()
        }
        self.nodes = Nodes(
            name,
            NodesArgs(
                machines=machines,
                security_group_ids=[security.group.id, *args.aws.security_group_ids],
                keep_addresses=args.aws.keep_addresses,
                profile=access.profile.name,
                user_data=user_data(args.aws.ssh_public_key),
                tags=tags,
            ),
            child,
        )
        self._volumes = storage.volumes
        if args.aws.dns is not None:
            addresses = {
                host: instance.private_ip for host, instance in self.nodes.instances.items()
            }
            Names(name, NamesArgs(args.aws.dns, addresses), child)
        self.register_outputs({"hosts": list(machines)})

    def _network(
        self, name: str, tags: dict[str, str]
    ) -> tuple[Input[str], Mapping[str, Input[str]]]:
        """Return the VPC ID and subnet IDs by zone, creating them unless configured."""
        if self._aws.network is not None:
            return self._aws.network.vpc_id, self._aws.network.subnets
        zones = tuple(sorted({node.zone for node in self._settings.nodes.values()}))
        args = NetworkArgs(self._region, self._aws.vpc_cidr, zones, tags)
        network = Network(name, args, ResourceOptions(parent=self))
        return network.vpc.id, {zone: subnet.id for zone, subnet in network.subnets.items()}

    def _newest_image(self) -> Output[str]:
        owner, pattern = IMAGES[self._aws.image]
        ami = aws.ec2.get_ami_output(
            most_recent=True,
            owners=[owner],
            filters=[aws.ec2.GetAmiFilterArgs(name="name", values=[pattern])],
            opts=InvokeOutputOptions(parent=self),
        )
        return ami.id

    def exports(self) -> dict[str, Any]:
        """Return the stack outputs (see `headrace_infra.outputs.Outputs`)."""
        names = [self._settings.host_name(node) for node in self._settings.nodes]
        instances = self.nodes.instances
        port = self._settings.client_ports()[0]
        bootstrap = Output.all(*[instances[name].private_ip for name in names]).apply(
            lambda addresses: ",".join(f"{address}:{port}" for address in addresses)
        )
        nodes = [
            {
                "name": name,
                "rack": settings.zone,
                "address": instances[name].private_ip,
                "ssh_host": instances[name].id,
                "host_key": None,
                "instance_type": settings.instance_type or self._aws.instance_type,
                "volume_ids": [self._volumes[name].id] if name in self._volumes else [],
            }
            for name, settings in zip(names, self._settings.nodes.values(), strict=True)
        ]
        return {
            "target": "aws",
            "cluster": self._settings.name,
            "nodes": nodes,
            "seeds": outputs.seeds(names),
            "bootstrap": bootstrap,
            "secured": self._settings.security,
            "open_ports": self._settings.open_ports,
            "network": {"id": self._vpc_id, "cidr": str(self._aws.vpc_cidr)},
            "access": {
                "method": "ssm",
                "user": _USER,
                "private_key_file": None,
                "region": self._region,
            },
        }


def _require_instance_store(instance_type: str) -> None:
    """Raise ConfigError if the instance type has no instance store."""
    if not aws.ec2.get_instance_type(instance_type=instance_type).instance_storage_supported:
        raise ConfigError(
            f"headrace:aws.instance_store: {instance_type} has no instance store; choose a type "
            "such as i4i.xlarge or m7gd.large"
        )


def user_data(ssh_public_key: str) -> str:
    """Return cloud-init user data that sets up the SSH user and the SSM agent.

    Debian images lack the agent, which is the only access path. The result contains no secrets.
    """
    return (
        "#cloud-config\n"
        "disable_root: true\n"
        "ssh_pwauth: false\n"
        "users:\n"
        f"  - name: {_USER}\n"
        "    shell: /bin/bash\n"
        "    sudo: ALL=(ALL) NOPASSWD:ALL\n"
        f"    ssh_authorized_keys: ['{ssh_public_key}']\n"
        "runcmd:\n"
        f"  - [sh, -c, '{_INSTALL_SSM_AGENT}']\n"
    )
