"""Kafka's ACL APIs. `access` also covers resource types that Kafka lacks, such as subjects."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, get_args

from headrace.cluster.errors import raise_for_error

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.cluster.transport import Transport

CLUSTER_NAME = "kafka-cluster"
# In the order of Kafka's codes, starting at 1.
ResourceType = Literal["ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN"]
PatternType = Literal["ANY", "MATCH", "LITERAL", "PREFIXED"]
AclOperation = Literal[
    "ANY", "ALL", "READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE", "CREATE_TOKENS", "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
]  # fmt: skip
PermissionType = Literal["ANY", "DENY", "ALLOW"]
_RESOURCES, _PATTERNS, _OPERATIONS, _PERMISSIONS = (
    ("UNKNOWN", *get_args(names))
    for names in (ResourceType, PatternType, AclOperation, PermissionType)
)


class AclBinding(NamedTuple):
    """An ACL, or a filter in which None and "ANY" match everything."""

    resource_type: str
    resource_name: str | None
    pattern_type: str
    principal: str | None
    host: str | None
    operation: str
    permission: str


@dataclass(frozen=True)
class Acls:
    _kafka: Transport

    async def create(self, acls: Iterable[AclBinding]) -> None:
        creations = [_encode(acl, "resource_pattern_type") for acl in acls]
        for creation in (await self._kafka.call("CreateAcls", {"creations": creations}))["results"]:
            raise_for_error(creation)

    async def describe(self, acl_filter: AclBinding) -> list[AclBinding]:
        request = _encode(acl_filter, "pattern_type_filter", "_filter")
        response = await self._kafka.call("DescribeAcls", request)
        raise_for_error(response)
        return [
            _decode(resource | acl)
            for resource in response["resources"]
            for acl in resource["acls"]
        ]

    async def delete(self, acl_filter: AclBinding) -> list[AclBinding]:
        """Delete the matching ACLs and return them."""
        request = {"filters": [_encode(acl_filter, "pattern_type_filter", "_filter")]}
        deletion = (await self._kafka.call("DeleteAcls", request))["filter_results"][0]
        raise_for_error(deletion)
        return [_decode(acl) for acl in deletion["matching_acls"]]


def _encode(acl: AclBinding, pattern_key: str, suffix: str = "") -> dict[str, Any]:
    name = CLUSTER_NAME if acl.resource_type == "CLUSTER" else acl.resource_name
    return {
        f"resource_type{suffix}": _RESOURCES.index(acl.resource_type),
        f"resource_name{suffix}": name,
        pattern_key: _PATTERNS.index(acl.pattern_type),
        f"principal{suffix}": acl.principal,
        f"host{suffix}": acl.host,
        "operation": _OPERATIONS.index(acl.operation),
        "permission_type": _PERMISSIONS.index(acl.permission),
    }


def _decode(acl: dict[str, Any]) -> AclBinding:
    def name(names: tuple[str, ...], code: int) -> str:
        return names[code if code < len(names) else 0]

    return AclBinding(
        name(_RESOURCES, acl["resource_type"]),
        acl["resource_name"],
        name(_PATTERNS, acl["pattern_type"]),
        acl["principal"],
        acl["host"],
        name(_OPERATIONS, acl["operation"]),
        name(_PERMISSIONS, acl["permission_type"]),
    )
