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
    log,
)

from headrace_infra import instance_types, outputs, plan, replacement, stops
from headrace_infra.bucket import Bucket, BucketArgs, access_policy
from headrace_infra.config import AwsSettings, Settings
from headrace_infra.dns import Names, NamesArgs
from headrace_infra.guard import Guard
from headrace_infra.iam import Access, AccessArgs
from headrace_infra.network import Network, NetworkArgs
from headrace_infra.nodes import Machine, Nodes, NodesArgs
from headrace_infra.security import Security, SecurityArgs
from headrace_infra.storage import Storage, StorageArgs

# Debian images include this user. On other images, cloud-init creates it.
_USER = "admin"
# AMI owner and name pattern for each image family. The arm64 names differ only in that word.
IMAGES = {
    "debian-12": ("136693071363", "debian-12-amd64-*"),
    "debian-13": ("136693071363", "debian-13-amd64-*"),
    "ubuntu-24.04": ("099720109477", "ubuntu/images/hvm-ssd-gp3/ubuntu-noble-24.04-amd64-server-*"),
    "amazon-linux-2023": ("137112412989", "al2023-ami-2023.*-x86_64"),
}
# Prometheus keeps its data on the root volume.
_MONITOR_ROOT_GIB = 100
# Part of the key in Pulumi.aws.yaml.
_PLACEHOLDER_KEY = "PutYourOwnPublicKeyHere"
# Installs the SSM agent, which Ubuntu and Amazon Linux already include. Unlike dpkg, apt-get
# can wait for the lock that a first-boot upgrade may hold.
_INSTALL_SSM_AGENT = (
    "command -v amazon-ssm-agent || systemctl cat snap.amazon-ssm-agent.amazon-ssm-agent || "
    "{ curl -fsSL --retry 60 --retry-delay 10 --retry-all-errors -o /run/agent.deb "
    "https://s3.amazonaws.com/ec2-downloads-windows/"
    "SSMAgent/latest/debian_$(dpkg --print-architecture)/amazon-ssm-agent.deb && "
    "apt-get install -y -o DPkg::Lock::Timeout=600 /run/agent.deb && "
    "systemctl enable --now amazon-ssm-agent; }"
)


@dataclass(frozen=True)
class AwsHostsArgs:
    """Stack settings, with the optional `aws` and `region` resolved."""

    settings: Settings
    aws: AwsSettings
    region: str


class AwsHosts(ComponentResource):
    """Instances by role, with encrypted volumes and SSH access through SSM only."""

    def __init__(self, name: str, args: AwsHostsArgs, opts: ResourceOptions | None = None) -> None:
        super().__init__("headrace:infra:AwsHosts", name, {}, opts)
        self._settings = args.settings
        self._aws = args.aws
        self._region = args.region
        self._hosts = plan.hosts(args.settings)
        self._architectures = self._check_instance_types()
        self._warn_about_defaults()
        self._tags = tags = {**args.aws.tags, "headrace:cluster": name, "managed-by": "pulumi"}
        retired = frozenset(host.name for host in self._hosts if host.node in args.aws.retired)
        self._is_in_use = len(retired) < len(self._hosts)
        child = ResourceOptions(parent=self)
        self._vpc_id, self._subnets, self.network = self._network(name, tags)
        roles = sorted({host.settings.role for host in self._hosts})
        self._security = Security(
            name,
            SecurityArgs(
                self._vpc_id,
                args.aws.client_cidrs,
                args.aws.operator_cidrs,
                tuple(args.settings.client_ports()),
                tags,
                roles=roles,
                listeners=args.settings.listeners,
                egress=args.aws.egress,
                protect=self._is_in_use or None,
            ),
            child,
        )
        self.storage_url = self._storage_url(name)
        self._access = self._access_by_role(name, roles)
        zones = {
            host.name: f"{args.region}{host.settings.zone}"
            for host in self._hosts
            if host.is_broker and not args.aws.instance_store
        }
        storage = Storage(name, StorageArgs(zones, args.aws.data_volume, retired, tags), child)
        self._volumes = storage.volumes
        by_role = {role: self._nodes(name, role) for role in roles}
        self.nodes = by_role["broker"]
        self.instances = {
            host.name: by_role[host.settings.role].instances[host.name] for host in self._hosts
        }
        names = None
        if args.aws.dns is not None:
            addresses = {
                host: instance.private_ip for host, instance in self.nodes.instances.items()
            }
            names = Names(name, NamesArgs(args.aws.dns, addresses), child)
        self._dns_names = names.by_host if names else {}
        for host in self._hosts:
            # The instance in turn depends on the routes, the firewall rules and the IAM policy.
            Guard(
                f"{host.name}-{host.settings.role}",
                [r for r in (self.instances[host.name], names) if r],
                protect=host.name not in retired,
                parent=self,
            )
        self.register_outputs({"hosts": list(self.instances)})

    def _warn_about_defaults(self) -> None:
        if isinstance(key := self._aws.ssh_public_key, str) and _PLACEHOLDER_KEY in key:
            log.warn("headrace:aws.ssh_public_key is a placeholder; set your own key", self)
        if "security" not in self._settings.model_fields_set:
            log.warn(
                "headrace:security is not set, so the cluster has no TLS or authentication; "
                "set it to true, or to false to accept this",
                self,
            )

    def _check_instance_types(self) -> dict[str, str]:
        """Return the architecture of each instance type in use. Raises ConfigError."""
        by_type: dict[str, list[plan.Host]] = {}
        for host in self._hosts:
            instance_type = host.settings.instance_type or self._aws.instance_type
            by_type.setdefault(instance_type, []).append(host)
        return {
            name: instance_types.check(
                name,
                {f"{self._region}{host.settings.zone}" for host in hosts},
                self._aws,
                self,
                has_data=any(host.is_broker for host in hosts),
            )
            for name, hosts in by_type.items()
        }

    def _storage_url(self, name: str) -> Output[str] | None:
        """Return the URL for `headrace storage set`, creating the bucket if needed."""
        settings = self._aws.bucket
        if settings is None:
            return None
        bucket = settings.name
        if bucket is None:
            args = BucketArgs(self._region, self._tags)
            bucket = Bucket(name, args, ResourceOptions(parent=self)).name
        prefix, region = settings.prefix or self._settings.name, settings.region or self._region
        return Output.concat("s3://", bucket, f"/{prefix}?region={region}")

    def _access_by_role(self, name: str, roles: list[outputs.Role]) -> dict[outputs.Role, Access]:
        child = ResourceOptions(parent=self)
        policy = access_policy(self._region, self.storage_url, self._aws.restore_from)
        brokers = others = Access(name, AccessArgs(self._tags, policy), child)
        if policy is not None and roles != ["broker"]:
            # With the brokers' role, a Connect plugin could read every topic and delete the backup.
            others = Access(f"{name}-service", AccessArgs(self._tags, holder="host"), child)
        return {role: brokers if role == "broker" else others for role in roles}

    def _nodes(self, name: str, role: outputs.Role) -> Nodes:
        options = ResourceOptions(parent=self)
        if role != "broker":
            # A URN includes the types of its parents. Without this one, changing a node's role
            # would move its running instance to another security group.
            name = f"{name}-{role}"
            parent = ComponentResource(f"headrace:infra:{role.title()}Hosts", name, {}, options)
            parent.register_outputs({})
            options = ResourceOptions(parent=parent)
        args = NodesArgs(
            machines={
                host.name: self._machine(host.node, self._subnets[host.settings.zone])
                for host in self._hosts
                if host.settings.role == role
            },
            security_group_ids=[self._security.groups[role].id, *self._aws.security_group_ids],
            keep_addresses=self._aws.keep_addresses,
            profile=self._access[role].profile.name,
            user_data=Output.from_input(self._aws.ssh_public_key).apply(user_data),
            tags=self._tags,
            boot_dependencies=[r for r in (self.network, self._security, self._access[role]) if r],
            root_gib=_MONITOR_ROOT_GIB if role == "monitor" else None,
        )
        return Nodes(name, args, options)

    def _machine(self, node: str, subnet_id: Input[str]) -> Machine:
        settings, host = self._settings.nodes[node], self._settings.host_name(node)
        instance_type = settings.instance_type or self._aws.instance_type
        architecture = self._architectures[instance_type]
        ami = settings.ami or self._aws.ami
        tags = {stops.ARCHITECTURE_TAG: architecture}
        is_replaced = False
        if node == self._aws.replace:
            tags[replacement.TAG] = replacement.request_id(
                host, ami or self._aws.image, architecture, self._aws.ssh_public_key
            )
            is_replaced = replacement.is_pending(host, tags[replacement.TAG], self)
        return Machine(
            zone=f"{self._region}{settings.zone}",
            subnet_id=subnet_id,
            volume_id=self._volumes[host].id if host in self._volumes else None,
            is_retired=node in self._aws.retired,
            is_replaced=is_replaced,
            ami=ami or self._newest_image(architecture),
            instance_type=instance_type,
            tags=tags,
        )

    def _network(
        self, name: str, tags: Mapping[str, Input[str]]
    ) -> tuple[Input[str], Mapping[str, Input[str]], Network | None]:
        """Return the VPC ID, the subnet IDs by zone, and the network if it had to be created."""
        if self._aws.network is not None:
            return self._aws.network.vpc_id, self._aws.network.subnets, None
        zones = tuple(sorted({node.zone for node in self._settings.nodes.values()}))
        args = NetworkArgs(self._region, self._aws.vpc_cidr, zones, tags, self._is_in_use or None)
        network = Network(name, args, ResourceOptions(parent=self))
        # Setting `network` to this same VPC would delete its routes without changing an instance.
        # A shared guard would stop covering a zone after a refused attempt to drop its nodes.
        for host in self._hosts:
            protect = host.node not in self._aws.retired
            Guard(f"{host.name}-network", [network], protect=protect, parent=self)
        subnets = {zone: subnet.id for zone, subnet in network.subnets.items()}
        return network.vpc.id, subnets, network

    def _newest_image(self, architecture: str) -> Output[str]:
        owner, pattern = IMAGES[self._aws.image]
        if architecture == "arm64":
            pattern = pattern.replace("amd64", "arm64").replace("x86_64", "arm64")
        ami = aws.ec2.get_ami_output(
            most_recent=True,
            owners=[owner],
            filters=[aws.ec2.GetAmiFilterArgs(name="name", values=[pattern])],
            opts=InvokeOutputOptions(parent=self),
        )
        return ami.id

    def exports(self) -> dict[str, Any]:
        """Return the stack outputs (see `headrace_infra.outputs.Outputs`)."""
        details = {
            name: {
                "address": instance.private_ip,
                "ssh_host": instance.id,
                "host_key": None,
                "instance_type": host.settings.instance_type or self._aws.instance_type,
                "volume_ids": [self._volumes[name].id] if name in self._volumes else [],
                "dns_names": self._dns_names.get(name, []),
            }
            for host, (name, instance) in zip(self._hosts, self.instances.items(), strict=True)
        }
        cidr: Input[str] = str(self._aws.vpc_cidr)
        if self.network is None:
            options = InvokeOutputOptions(parent=self)
            cidr = aws.ec2.get_vpc_output(id=self._vpc_id, opts=options).cidr_block
        access = {"method": "ssm", "user": _USER, "private_key_file": None, "region": self._region}
        exports = plan.exports(self._settings, details, {"id": self._vpc_id, "cidr": cidr}, access)
        return exports if self.storage_url is None else {**exports, "storage_url": self.storage_url}


def user_data(ssh_public_key: str) -> str:
    """Return cloud-init user data that sets up the SSH user and the SSM agent.

    Debian images lack the agent, which is the only access path. The result contains no secrets.
    """
    quoted_key = ssh_public_key.strip().replace("'", "''")
    return (
        "#cloud-config\n"
        "disable_root: true\n"
        "ssh_pwauth: false\n"
        "users:\n"
        f"  - name: {_USER}\n"
        # Ubuntu images have a group named admin, so useradd cannot create the user's own group.
        "    primary_group: users\n"
        "    shell: /bin/bash\n"
        "    sudo: ALL=(ALL) NOPASSWD:ALL\n"
        f"    ssh_authorized_keys: ['{quoted_key}']\n"
        "runcmd:\n"
        f"  - [sh, -c, '{_INSTALL_SSM_AGENT}']\n"
    )
