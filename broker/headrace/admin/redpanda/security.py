"""ACLs and the security report."""

import re
from typing import Annotated, Any, Literal, Self

from fastapi import Query
from pydantic import BeforeValidator, Field, IPvAnyAddress, WithJsonSchema, model_validator

from headrace.admin.alerts import Interface, Issue, alerts
from headrace.admin.dependencies import State
from headrace.admin.models import RequestModel, ResponseModel
from headrace.admin.redpanda.errors import NOT_FOUND, redpanda_router
from headrace.admin.redpanda.users import MAX_NAME_LENGTH
from headrace.cluster.kafka import User
from headrace.errors import NotFoundError

router = redpanda_router("/v1/security", "security")


def _to_snake_case(value: Any) -> Any:
    """Normalize `DescribeConfigs` or `DESCRIBE-CONFIGS` to `describe_configs`."""
    if not isinstance(value, str):
        return value
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", value.strip()).replace("-", "_").lower()


AnyCase = BeforeValidator(_to_snake_case)
SingleOperation = Literal[
    "read",
    "write",
    "create",
    "delete",
    "alter",
    "describe",
    "cluster_action",
    "describe_configs",
    "alter_configs",
    "idempotent_write",
    "create_tokens",
    "describe_tokens",
    "two_phase_commit",
]
Operation = Annotated[Literal[SingleOperation, "all"], AnyCase]
ResourceType = Annotated[
    Literal[
        "topic",
        "group",
        "cluster",
        "transactional_id",
        "delegation_token",
        "user",
        "subject",
        "registry",
    ],
    AnyCase,
]
CLUSTER = "kafka-cluster"
# Resource types with a single, fixed name.
SINGLETONS = {"cluster": CLUSTER, "registry": "registry"}
Principal = Annotated[str, Field(pattern=r"^[^:]+:.+$", max_length=MAX_NAME_LENGTH)]


def _address(value: Any) -> Any:
    if not isinstance(value, str):
        raise ValueError("the address must be a string")  # noqa: TRY004 - pydantic needs ValueError
    return value


Address = Annotated[
    IPvAnyAddress,
    BeforeValidator(_address),
    WithJsonSchema({"type": "string", "anyOf": [{"format": "ipv4"}, {"format": "ipv6"}]}),
]
Permission = Annotated[Literal["allow", "deny"], AnyCase]
Pattern = Annotated[Literal["literal", "prefixed"], AnyCase]


class AclEntry(RequestModel):
    """An ACL."""

    principal: Principal = Field(description="For example `User:ann`; `User:*` matches all users.")
    host: str = Field(
        default="*",
        max_length=MAX_NAME_LENGTH,
        description="The client's IP address, a CIDR block, or `*` for any.",
    )
    permission: Permission = Field(default="allow", description="Deny takes precedence over allow.")
    operation: Operation = Field(description="The operation to allow or deny.")
    resource_type: ResourceType = Field(description="The resource type.")
    resource: str = Field(
        default=CLUSTER,
        min_length=1,
        max_length=MAX_NAME_LENGTH,
        description="The resource name, or `*` for all. Ignored for the cluster and the registry.",
    )
    pattern: Pattern = Field(
        default="literal", description="Whether `resource` is an exact name or a prefix."
    )

    @model_validator(mode="after")
    def _set_singleton_name(self) -> Self:
        self.resource = SINGLETONS.get(self.resource_type, self.resource)
        return self


class AclFilter(RequestModel):
    """Matches the ACLs that equal all of the given fields."""

    principal: str | None = Field(default=None, description="Filter by principal.")
    host: str | None = Field(default=None, description="Filter by host.")
    permission: Permission | None = Field(default=None, description="Filter by permission type.")
    operation: Operation | None = Field(default=None, description="Filter by operation.")
    resource_type: ResourceType | None = Field(default=None, description="Filter by resource type.")
    resource: str | None = Field(default=None, description="Filter by resource name.")
    pattern: Pattern | None = Field(default=None, description="Filter by pattern type.")


class AccessCheck(RequestModel):
    """An operation to check against the ACLs."""

    principal: str = Field(description="For example `User:ann`.")
    groups: list[str] = Field(
        default=[],
        max_length=1000,
        description="Groups from the user's token, such as `Group:sales`.",
    )
    host: Address = Field(description="The client's IP address.")
    operation: Annotated[SingleOperation, AnyCase] = Field(description="The operation to check.")
    resource_type: ResourceType = Field(description="The resource type.")
    resource: str = Field(default=CLUSTER, description="The resource name.")


class NewAcls(RequestModel):
    """ACLs to create."""

    rules: list[AclEntry] = Field(max_length=1000)


class AccessDecision(ResponseModel):
    """The result of an authorization check."""

    allowed: bool
    authorization: Literal["off", "report", "on"] = Field(
        description="The authorization mode. ACLs are enforced only if it is `on`."
    )
    because: Literal["super_user", "rule", "no_rule", "uncovered"] = Field(
        description="`uncovered` means that no ACL matches the resource, so "
        "allow.everyone.if.no.acl.found applies."
    )
    rule: AclEntry | None


class Alert(ResponseModel):
    """A security weakness or an expiring certificate."""

    affected_interface: Interface
    listener_name: str | None
    issue: Issue
    description: str = Field(description="The problem and how to fix it.")


class Report(ResponseModel):
    """This node's security alerts."""

    alerts: list[Alert]


class Stored(ResponseModel):
    """An empty response."""


@router.get("/acls")
async def list_acls(query: Annotated[AclFilter, Query()], state: State) -> list[AclEntry]:
    """List ACLs."""
    return [
        AclEntry.model_validate(acl) for acl in await state.cluster.access.acls(query.model_dump())
    ]


@router.post("/acls")
async def create_acls(new: NewAcls, state: State) -> Stored:
    """Create ACLs. Existing ones are left unchanged."""
    await state.cluster.access.create_acls(acl.model_dump() for acl in new.rules)
    return Stored()


@router.delete("/acls", responses=NOT_FOUND)
async def delete_acl(rule: Annotated[AclEntry, Query()], state: State) -> AclEntry:
    """Delete an ACL."""
    if not await state.cluster.access.delete_acls(rule.model_dump()):
        raise NotFoundError("not_found", "ACL not found")
    return rule


@router.post("/acls/test")
async def check_access(check: AccessCheck, state: State) -> AccessDecision:
    """Check whether a principal is authorized for an operation, and by which ACL."""
    user = User((check.principal, *check.groups), str(check.host))
    decision = await state.cluster.access.explain(
        user, check.operation, check.resource_type, check.resource
    )
    return AccessDecision.model_validate(decision)


@router.get("/report")
async def report(state: State) -> Report:
    """List this node's unprotected listeners and expiring certificates."""
    entries = [
        Alert(
            affected_interface=alert.interface,
            listener_name=alert.listener,
            issue=issue,
            description=alert.description,
        )
        for alert in await alerts(state)
        for issue in alert.issues
    ]
    return Report(alerts=entries)
