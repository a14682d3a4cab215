"""Authentication, authorization, users, roles, ACLs, quotas and the audit log."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from headrace.bridge import models
    from headrace.bridge.client import EngineApi
    from headrace.cluster.kafka import User


@dataclass(frozen=True)
class Access:
    _engine: EngineApi

    async def verify_password(self, name: str, password: str, host: str) -> tuple[str, ...] | None:
        """Return the user's principals, or None if authentication fails."""
        credentials = {"user": name, "password": password, "host": host}
        is_valid = (await self._engine.call("log_in", credentials))["right"]
        return (f"User:{name}",) if is_valid else None

    async def verify_token(self, token: str, host: str) -> tuple[str, ...] | None:
        """Return the token's user and group principals, or None if authentication fails."""
        claims = await self._engine.call("log_in_by_token", {"token": token, "host": host})
        return (f"User:{claims['user']}", *claims["groups"]) if claims["user"] else None

    async def credential_fingerprint(self, name: str) -> str | None:
        """Return a value that changes with the user's password; None for an unknown user."""
        return await self._engine.call("user_mark", {"user": name})

    async def session_keys(self) -> list[str]:
        """Return the keys that sign console sessions, newest first."""
        return await self._engine.call("session_keys")

    async def status(self) -> models.AccessStatus:
        return await self._engine.call("access")

    async def explain(
        self,
        user: User,
        operation: str,
        resource_type: str,
        name: str = "",
        *,
        request: str | None = None,
    ) -> models.AccessDecision:
        """Return what the ACLs decide and why, whether or not they are enforced.

        If `request` (method and path) is given, a denial is logged and audited.
        """
        check = {"operation": operation, "resource_type": resource_type, "resource": name}
        return await self._engine.call("may", user.identity() | check | {"request": request})

    async def is_allowed(
        self,
        user: User,
        operation: str,
        resource_type: str,
        name: str = "",
        *,
        request: str | None = None,
    ) -> bool:
        """Return whether the ACLs allow the operation or are not enforced. See `explain`."""
        decision = await self.explain(user, operation, resource_type, name, request=request)
        return decision["allowed"] or decision["authorization"] != "on"

    async def are_allowed(
        self,
        user: User,
        operation: str,
        resource_type: str,
        names: list[str],
        *,
        request: str | None = None,
        any_suffices: bool = False,
    ) -> list[bool]:
        """Return `is_allowed` per name. `any_suffices` reports denials only if all are denied."""
        check = {"operation": operation, "resource_type": resource_type, "resources": names}
        reporting = {"request": request, "any_suffices": any_suffices}
        return await self._engine.call("may_each", user.identity() | check | reporting)

    async def audit(
        self, user: User, request: str, *, changed: dict[str, Any] | None = None
    ) -> None:
        """Write an audit event. `changed` holds the old and new values."""
        event = {"principal": user.principal, "host": user.host, "request": request}
        await self._engine.call("audit", {**event, "refusal": None, "changed": changed})

    async def users(self) -> list[models.UserSummary]:
        return await self._engine.call("users")

    async def set_password(
        self, name: str, password: str, *, create: bool, mechanism: str | None = None
    ) -> bool:
        """Create a user or change its password; return whether anything changed."""
        arguments = {"user": name, "password": password, "mechanism": mechanism, "new": create}
        return (await self._engine.call("set_password", arguments))["changed"]

    async def delete_user(self, name: str) -> None:
        await self._engine.call("delete_user", {"user": name})

    async def roles(self) -> dict[str, list[str]]:
        """Return the members of each role."""
        return await self._engine.call("roles")

    async def create_role(self, role: str) -> None:
        await self._engine.call("create_role", {"role": role})

    async def alter_role(self, role: str, add: list[str], remove: list[str]) -> None:
        await self._engine.call("alter_role", {"role": role, "add": add, "remove": remove})

    async def delete_role(self, role: str) -> None:
        """Delete a role and its ACLs."""
        await self._engine.call("delete_role", {"role": role})

    async def acls(self, acl_filter: Mapping[str, str | None] | None = None) -> list[models.Acl]:
        return await self._engine.call("acls", dict(acl_filter or {}))

    async def create_acls(self, acls: Iterable[Mapping[str, object]]) -> None:
        await self._engine.call("create_acls", {"rules": list(acls)})

    async def delete_acls(self, acl_filter: Mapping[str, str | None]) -> list[models.Acl]:
        """Delete the matching ACLs and return them."""
        return await self._engine.call("delete_acls", dict(acl_filter))

    async def quotas(self) -> list[models.Quota]:
        return await self._engine.call("quotas")

    async def set_quotas(
        self, entity: Mapping[str, str | None], values: Mapping[str, float | None]
    ) -> None:
        """Change quotas. A name of None is the default entity; a value of None removes a quota."""
        await self._engine.call("set_quotas", {"entity": entity, "values": values})
