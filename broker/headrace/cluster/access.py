"""Authentication, authorization, users, roles, ACLs, quotas and the audit log."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated import models
    from headrace.cluster.kafka import User


@dataclass(frozen=True)
class Access:
    _engine: EngineApi

    async def verify_password(self, name: str, password: str, host: str) -> tuple[str, ...] | None:
        """Return the user's principals, or None if authentication fails."""
        is_valid = await self._engine.verify_password(user=name, password=password, host=host)
        return (f"User:{name}",) if is_valid else None

    async def verify_token(self, token: str, host: str) -> tuple[str, ...] | None:
        """Return the token's user and group principals, or None if authentication fails."""
        claims = await self._engine.verify_token(token=token, host=host)
        return (f"User:{claims[0]}", *claims[1]) if claims and claims[0] else None

    async def credential_fingerprint(self, name: str) -> str | None:
        """Return a value that changes with the user's password; None for an unknown user."""
        return await self._engine.credential_fingerprint(user=name)

    async def session_keys(self) -> list[str]:
        """Return the keys that sign console sessions, newest first."""
        return await self._engine.session_keys()

    async def status(self) -> models.AccessStatus:
        return await self._engine.access_status()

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
        return await self._engine.authorize(
            **user.identity(),
            operation=operation,
            resource_type=resource_type,
            resource=name,
            request=request,
        )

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
        return await self._engine.authorize_each(
            **user.identity(),
            operation=operation,
            resource_type=resource_type,
            resources=names,
            request=request,
            any_suffices=any_suffices,
        )

    async def audit(
        self, user: User, request: str, *, changed: dict[str, Any] | None = None
    ) -> None:
        """Write an audit event. `changed` holds the old and new values."""
        await self._engine.audit(
            principal=user.principal, host=user.host, request=request, refusal=None, changed=changed
        )

    async def users(self) -> list[models.UserSummary]:
        return await self._engine.users()

    async def set_password(
        self, name: str, password: str, *, create: bool, mechanism: str | None = None
    ) -> bool:
        """Create a user or change its password; return whether anything changed."""
        return await self._engine.set_password(
            user=name, password=password, mechanism=mechanism, create=create
        )

    async def delete_user(self, name: str) -> None:
        await self._engine.delete_user(user=name)

    async def roles(self) -> dict[str, list[str]]:
        """Return the members of each role."""
        return await self._engine.roles()

    async def create_role(self, role: str) -> None:
        await self._engine.create_role(role=role)

    async def alter_role(self, role: str, add: list[str], remove: list[str]) -> None:
        await self._engine.alter_role(role=role, add=add, remove=remove)

    async def delete_role(self, role: str) -> None:
        """Delete a role and its ACLs."""
        await self._engine.delete_role(role=role)

    async def acls(self, acl_filter: Mapping[str, Any] | None = None) -> list[models.Acl]:
        return await self._engine.acls(**(acl_filter or {}))

    async def create_acls(self, acls: Iterable[Mapping[str, object]]) -> None:
        await self._engine.create_acls(acls=cast("list[models.Acl]", list(acls)))

    async def delete_acls(self, acl_filter: Mapping[str, Any]) -> list[models.Acl]:
        """Delete the matching ACLs and return them."""
        return await self._engine.delete_acls(**acl_filter)

    async def quotas(self) -> list[models.Quota]:
        return await self._engine.quotas()

    async def set_quotas(
        self, entity: Mapping[str, str | None], values: Mapping[str, float | None]
    ) -> None:
        """Change quotas. A name of None is the default entity; a value of None removes a quota."""
        await self._engine.set_quotas(entity=dict(entity), values=dict(values))
