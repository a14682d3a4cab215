"""Authorization of registry requests. ACLs apply to subjects or to the registry as a whole."""

from __future__ import annotations

from itertools import compress
from typing import TYPE_CHECKING, Literal

from headrace.cluster.access import Access
from headrace.registry import names
from headrace.registry.errors import ACCESS_DENIED, RegistryError, schema_not_found

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from headrace.bridge.client import EngineApi
    from headrace.cluster.kafka import User
    from headrace.registry.service import Registry
    from headrace.registry.state import State, Version


class Caller:
    """The authenticated sender of a request."""

    def __init__(self, engine: EngineApi, user: User, request: str, *, enforce: bool) -> None:
        """`request` is the text for the audit log. Without `enforce`, everything is allowed."""
        self._access = Access(engine)
        self._user = user
        self._request = request
        self._enforce = enforce

    async def _allowed(
        self,
        operation: str,
        kind: str,
        resources: list[str],
        needs: Literal["all", "any"] | None = None,
    ) -> list[bool]:
        """Return a verdict for each resource. An unmet `needs` is logged and audited."""
        if not self._enforce or not resources:
            return [True] * len(resources)
        request = self._request if needs else None
        return await self._access.are_allowed(
            self._user, operation, kind, resources, request=request, any_suffices=needs == "any"
        )

    async def check(self, operation: str, subject: str | None = None) -> None:
        """Raise RegistryError unless the operation is allowed on the subject, or the registry."""
        kind, name = ("registry", "registry") if subject is None else ("subject", subject)
        if not all(await self._allowed(operation, kind, [name], needs="all")):
            raise self._denial(operation, subject)

    async def check_scope(self, operation: str, scope: str) -> None:
        """Check access to settings. Those of a context need permission on the registry."""
        await self.check(operation, scope if names.split(scope)[1] else None)

    async def check_each(self, operation: str, subjects: set[str]) -> None:
        """Raise RegistryError unless the operation is allowed on every subject."""
        ordered = sorted(subjects)
        allowed = await self._allowed(operation, "subject", ordered, needs="all")
        if not all(allowed):
            raise self._denial(operation, ordered[allowed.index(False)])

    def _denial(self, operation: str, subject: str | None) -> RegistryError:
        resource = "the schema registry" if subject is None else f"Subject: {subject}"
        return RegistryError(
            ACCESS_DENIED, f"{self._user.principal} is denied operation {operation} on {resource}"
        )

    async def filter_allowed(self, operation: str, subjects: Iterable[str]) -> set[str]:
        """Return the subjects on which the operation is allowed."""
        unique = list(dict.fromkeys(subjects))
        allowed = await self._allowed(operation, "subject", unique)
        return set(compress(unique, allowed))

    async def readable_versions(
        self, registry: Registry, id_: int, find: Callable[[State], list[Version]]
    ) -> tuple[State, list[Version]]:
        """Return the readable versions that have this schema ID. Raise RegistryError if none."""
        for catch_up in (False, True):
            # A schema ID is immutable, so the log is read only if the ID is unknown.
            state = await registry.state() if catch_up else registry.log.state
            versions = find(state)
            subjects = [version.subject for version in versions]
            allowed = await self._allowed("read", "subject", subjects, needs="any")
            if any(allowed):
                return state, list(compress(versions, allowed))
            if versions:
                raise self._denial("read", subjects[0])
        raise schema_not_found(id_)

    async def audit(self) -> None:
        """Record the request in the audit log."""
        await self._access.audit(self._user, self._request)
