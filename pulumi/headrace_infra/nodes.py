"""EC2 instances, identified by stable names rather than a count."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pulumi_aws as aws
from pulumi import ComponentResource, Input, Resource, ResourceHookBinding, ResourceOptions

from headrace_infra import stops
from headrace_infra.guard import Guard

DATA_DEVICE = "/dev/sdf"
_ROOT_GIB = 20
# Inputs that change only for the instance selected for replacement. Instances from release 0.2.0
# keep the deprecated `networkInterfaces` until then.
_FIXED_AT_LAUNCH = ["ami", "userData", "networkInterfaces", "primaryNetworkInterface"]


@dataclass(frozen=True)
class Machine:
    """Placement and settings of one instance."""

    zone: str
    subnet_id: Input[str]
    # None when using instance store.
    volume_id: Input[str] | None
    is_retired: bool
    ami: Input[str]
    instance_type: str
    is_replaced: bool = False
    tags: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class NodesArgs:
    """`machines` by host name; `user_data` holds the ssh user and key only."""

    machines: dict[str, Machine]
    security_group_ids: list[Input[str]] = field(default_factory=list)
    keep_addresses: bool = False
    profile: Input[str] | None = None
    user_data: Input[str] | None = None
    tags: Mapping[str, Input[str]] = field(default_factory=dict)
    # The first boot downloads the SSM agent, so routes and rules must exist by then.
    boot_dependencies: Sequence[Resource] = ()
    root_gib: int | None = None


class Nodes(ComponentResource):
    """One EC2 instance per host, with its data volume attached."""

    def __init__(self, name: str, args: NodesArgs, opts: ResourceOptions | None = None) -> None:
        super().__init__("headrace:infra:Nodes", name, {}, opts)
        self._args = args
        self._group = aws.ec2.PlacementGroup(
            f"{name}-spread",
            strategy="spread",
            tags=args.tags,
            opts=ResourceOptions(parent=self),
        )
        replaced = [host for host, machine in args.machines.items() if machine.is_replaced]
        stop_guard = stops.one_at_a_time(name, replaced[0] if replaced else None)
        self._hooks = ResourceHookBinding(before_update=[stop_guard])
        self.instances: dict[str, aws.ec2.Instance] = {}
        for host, machine in args.machines.items():
            instance = self._instance(host, machine)
            self.instances[host] = instance
            if machine.volume_id is None:
                continue
            attachment = aws.ec2.VolumeAttachment(
                f"{host}-data",
                device_name=DATA_DEVICE,
                instance_id=instance.id,
                volume_id=machine.volume_id,
                # Never detach a volume from a running broker.
                stop_instance_before_detaching=True,
                # A volume can be attached to only one instance.
                opts=ResourceOptions(parent=self, delete_before_replace=True),
            )
            Guard(f"{host}-data", [attachment], protect=not machine.is_retired, parent=self)
        self.register_outputs({"instances": list(self.instances)})

    def _instance(self, host: str, machine: Machine) -> aws.ec2.Instance:
        args = self._args
        protected = not machine.is_retired
        interface = self._interface(host, machine) if args.keep_addresses else None
        return aws.ec2.Instance(
            host,
            ami=machine.ami,
            instance_type=machine.instance_type,
            availability_zone=machine.zone,
            placement_group=self._group.id,
            iam_instance_profile=args.profile,
            **self._network_args(machine, interface),
            disable_api_termination=protected,
            # Lets Pulumi override termination protection; `protect` guards it instead.
            force_destroy=True,
            ebs_optimized=True,
            monitoring=True,
            user_data=args.user_data,
            # cloud-init creates users only on the first boot.
            user_data_replace_on_change=True,
            metadata_options=aws.ec2.InstanceMetadataOptionsArgs(
                http_endpoint="enabled", http_tokens="required", http_put_response_hop_limit=1
            ),
            root_block_device=aws.ec2.InstanceRootBlockDeviceArgs(
                volume_type="gp3",
                volume_size=args.root_gib or _ROOT_GIB,
                encrypted=True,
                delete_on_termination=True,
                tags={**args.tags, "Name": f"{host}-root"},
            ),
            tags={**args.tags, **machine.tags, "Name": host, "headrace:rack": machine.zone},
            opts=ResourceOptions(
                parent=self,
                protect=protected and not machine.is_replaced,
                ignore_changes=[] if machine.is_replaced else _FIXED_AT_LAUNCH,
                # A different interface still needs a new instance.
                replacement_trigger=interface.id if interface else "no interface",
                depends_on=list(args.boot_dependencies),
                hooks=self._hooks,
                # The old instance must release its volume and address first.
                delete_before_replace=True,
            ),
        )

    def _network_args(
        self, machine: Machine, interface: aws.ec2.NetworkInterface | None
    ) -> dict[str, Any]:
        if interface is None:
            return {
                "subnet_id": machine.subnet_id,
                "vpc_security_group_ids": self._args.security_group_ids,
                "associate_public_ip_address": False,
            }
        primary = aws.ec2.InstancePrimaryNetworkInterfaceArgs(network_interface_id=interface.id)
        return {"primary_network_interface": primary}

    def _interface(self, host: str, machine: Machine) -> aws.ec2.NetworkInterface:
        """Create an interface that keeps the address when the instance is replaced."""
        return aws.ec2.NetworkInterface(
            f"{host}-address",
            subnet_id=machine.subnet_id,
            security_groups=self._args.security_group_ids,
            description=f"{host}: outlives the machine",
            tags={**self._args.tags, "Name": f"{host}-address"},
            opts=ResourceOptions(
                parent=self, protect=not (machine.is_retired or machine.is_replaced)
            ),
        )
