"""Audit events for changes made over HTTP, written once the outcome is known.

The authorization check of a request calls `begin`, engine operations add the resources that they
change, and `AuditMiddleware` writes the event when the response starts.
"""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from headrace.bridge.generated.models import AuditResource


@dataclass
class PendingEvent:
    event: dict[str, str] | None = None
    resources: list[AuditResource] = field(default_factory=list)


PENDING: ContextVar[PendingEvent] = ContextVar("audit")


def begin(principal: str, host: str, request: str) -> None:
    """Mark the current request, given as method and path, as a change to be audited."""
    PENDING.get().event = {"principal": principal, "host": host, "request": request}


def discard() -> None:
    """Write no event for the current request: it is a dry run, or was reported as a denial."""
    PENDING.get().event = None


def add_resource(kind: str, name: str, data: dict[str, Any] | None = None) -> None:
    """Name a resource in the current request's event, if any. `data` must hold no secrets."""
    pending = PENDING.get(None)
    if pending and pending.event:
        pending.resources.append({"type": kind, "name": name, "data": data})


def add_operation(op: str, arguments: dict[str, Any]) -> None:
    """Name the resources that an engine operation changes."""
    match op, arguments:
        case "set_password" | "delete_user", {"user": user}:
            add_resource("user", user)
        case "create_role" | "alter_role" | "delete_role", {"role": role, **members}:
            add_resource("role", role, members or None)
        case "create_acls", {"acls": acls}:
            for acl in acls:
                add_resource("acl", acl["principal"], acl)
        case "delete_acls", _:
            add_resource("acl", arguments.get("principal") or "*", arguments)
        case "set_quotas", {"entity": entity, "values": values}:
            parts = (f"{kind}={name or '<default>'}" for kind, name in entity.items())
            add_resource("quota", ",".join(parts), values)
        case "set_cluster_config", _:
            keys = [*arguments.get("set", ()), *arguments.get("remove", ())]
            add_resource("cluster", "kafka-cluster", {"properties": keys})
