"""IAM roles for the hosts, limited to Session Manager and the brokers' bucket."""

import json
from collections.abc import Mapping
from dataclasses import dataclass

import pulumi_aws as aws
from pulumi import ComponentResource, Input, ResourceOptions

# The minimum for Session Manager. The AWS managed policy grants more:
# https://docs.aws.amazon.com/systems-manager/latest/userguide/getting-started-create-iam-instance-profile.html
_SESSION_ACTIONS = (
    "ssm:UpdateInstanceInformation",
    "ssmmessages:CreateControlChannel",
    "ssmmessages:CreateDataChannel",
    "ssmmessages:OpenControlChannel",
    "ssmmessages:OpenDataChannel",
)


@dataclass(frozen=True)
class AccessArgs:
    tags: Mapping[str, Input[str]]
    bucket_policy: Input[str] | None = None
    # Used in resource names, so the default must not change.
    holder: str = "broker"


class Access(ComponentResource):
    """A role and its instance profile."""

    def __init__(self, name: str, args: AccessArgs, opts: ResourceOptions | None = None) -> None:
        super().__init__("headrace:infra:Access", name, {}, opts)
        child = ResourceOptions(parent=self)
        trust = {
            "Version": "2012-10-17",
            "Statement": [
                {
                    "Effect": "Allow",
                    "Principal": {"Service": "ec2.amazonaws.com"},
                    "Action": "sts:AssumeRole",
                }
            ],
        }
        session = {
            "Version": "2012-10-17",
            "Statement": [
                {"Effect": "Allow", "Action": list(_SESSION_ACTIONS), "Resource": "*"},
            ],
        }
        name = f"{name}-{args.holder}"
        self.role = aws.iam.Role(
            name,
            assume_role_policy=json.dumps(trust),
            description=f"Headrace {args.holder}s",
            tags=args.tags,
            opts=child,
        )
        aws.iam.RolePolicy(
            f"{name}-session", role=self.role.id, policy=json.dumps(session), opts=child
        )
        if args.bucket_policy is not None:
            aws.iam.RolePolicy(
                f"{name}-bucket", role=self.role.id, policy=args.bucket_policy, opts=child
            )
        self.profile = aws.iam.InstanceProfile(
            name, role=self.role.name, tags=args.tags, opts=child
        )
        self.register_outputs({"profile": self.profile.name})
