"""A security group per role, with each rule as a separate resource.

There is no SSH rule, because operators use Session Manager. VPC DNS and NTP need no rule.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Network

import pulumi_aws as aws
from pulumi import ComponentResource, Input, Output, ResourceOptions

from headrace_infra import plan
from headrace_infra.config import Egress, ListenerSettings
from headrace_infra.outputs import KAFKA_PORT, Role

# Used in resource names, so these must not change.
_GROUP_NAMES = {"broker": "brokers", "monitor": "monitors", "connect": "connect-workers"}


@dataclass(frozen=True)
class SecurityArgs:
    """Clients reach Kafka, registry and proxy; operators, the admin API, metrics and console."""

    vpc_id: Input[str]
    client_cidrs: tuple[IPv4Network | Output[str], ...]
    operator_cidrs: tuple[IPv4Network | Output[str], ...]
    client_ports: tuple[int, ...] = (KAFKA_PORT,)
    tags: Mapping[str, Input[str]] = field(default_factory=dict)
    roles: Sequence[Role] = ("broker",)
    listeners: Sequence[ListenerSettings] = ()
    egress: Sequence[Egress] = ()
    # Refuse to replace or delete the brokers' group. None inherits the component's option.
    protect: bool | None = None


class Security(ComponentResource):
    """Security `groups` by role."""

    def __init__(self, name: str, args: SecurityArgs, opts: ResourceOptions | None = None) -> None:
        super().__init__("headrace:infra:Security", name, {}, opts)
        self._name = name
        self._tags = args.tags
        self.groups = {
            role: aws.ec2.SecurityGroup(
                f"{name}-{_GROUP_NAMES[role]}",
                vpc_id=args.vpc_id,
                description=f"Headrace {_GROUP_NAMES[role]}",
                tags={**args.tags, "Name": f"{name}-{_GROUP_NAMES[role]}"},
                opts=ResourceOptions(
                    parent=self, protect=args.protect if role == "broker" else None
                ),
            )
            for role in args.roles
        }
        firewall = plan.Firewall(
            args.roles,
            args.client_ports,
            args.client_cidrs,
            args.operator_cidrs,
            args.listeners,
            args.egress,
        )
        for flow in firewall.flows():
            if not isinstance(flow.destination, plan.Remote):
                self._rule(flow, flow.destination, "from", flow.source)
            if not isinstance(flow.source, plan.Remote):
                self._rule(flow, flow.source, "to", flow.destination)
        self.register_outputs({"group_id": self.groups["broker"].id})

    def _rule(self, flow: plan.Flow, role: Role, direction: str, peer: Role | plan.Remote) -> None:
        """Allow a flow "from" or "to" `peer` in the group of `role`."""
        description: Input[str]
        if peer is plan.INTERNET:
            suffix, description = "out", "package repositories and AWS"
        elif isinstance(peer, plan.Remote):
            suffix, description = f"{direction}-{peer.label}", peer.cidr
        else:
            suffix = f"{direction}-{_GROUP_NAMES[peer]}"
            description = f"the {'other ' if peer == role else ''}{_GROUP_NAMES[peer]}"
        prefix = self._name if role == "broker" else f"{self._name}-{_GROUP_NAMES[role]}"
        rule = (
            aws.vpc.SecurityGroupIngressRule
            if direction == "from"
            else aws.vpc.SecurityGroupEgressRule
        )
        rule(
            f"{prefix}-{flow.service}-{suffix}",
            security_group_id=self.groups[role].id,
            description=Output.concat(f"{flow.service} {direction} ", description),
            ip_protocol="tcp",
            from_port=flow.port,
            to_port=flow.port,
            cidr_ipv4=peer.cidr if isinstance(peer, plan.Remote) else None,
            referenced_security_group_id=self.groups[peer].id if isinstance(peer, str) else None,
            tags=self._tags,
            opts=ResourceOptions(parent=self),
        )
