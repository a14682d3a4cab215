"""Whether a caller may do this: the cluster's users and access rules, as at the other ports.

Rules name subjects, or the registry as a whole for what counts everywhere.
"""

from __future__ import annotations

from itertools import compress
from typing import TYPE_CHECKING, Any, Literal

from headrace.registry import names
from headrace.registry.errors import RegistryError, no_schema
from headrace.web.login import host_of, names_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from fastapi import Request

    from headrace.bridge.client import EngineApi
    from headrace.registry.service import Registry
    from headrace.registry.state import State, Version

REFUSED = 40301
ANYBODY = "User:ANONYMOUS"


class Caller:
    """Who sent a request."""

    def __init__(
        self, engine: EngineApi, who: list[str], host: str, request: str, *, asked: bool
    ) -> None:
        """`request`: what to write down. `asked`: whether this port asks for logins at all."""
        self._engine = engine
        self._who = who
        self._host = host
        self._request = request
        self._asked = asked

    @classmethod
    async def of(cls, request: Request, engine: EngineApi, *, login: bool) -> Caller:
        """Raises HTTPException if nobody knows them."""
        who = [ANYBODY]
        if login:
            header = request.headers.get("authorization", "")
            who = await names_of(header, host_of(request), engine)
        told = f"{request.method} {request.url.path}"
        return cls(engine, who, host_of(request), told, asked=login)

    async def _allowed(
        self,
        operation: str,
        kind: str,
        resources: list[str],
        needs: Literal["all", "any"] | None = None,
    ) -> list[bool]:
        """Return a verdict for each resource. An unmet `needs` is logged and audited."""
        if not self._asked or not resources:
            return [True] * len(resources)
        question: dict[str, Any] = {
            "principal": self._who[0],
            "groups": self._who[1:],
            "host": self._host,
            "operation": operation,
            "resource_type": kind,
            "resources": resources,
            "request": self._request if needs else None,
            "any_suffices": needs == "any",
        }
        found: list[bool] = await self._engine.call("may_each", question)
        return found

    async def check(self, operation: str, subject: str | None = None) -> None:
        """Raises RegistryError if the caller may not do this: with a subject, or everywhere."""
        kind, name = ("registry", "registry") if subject is None else ("subject", subject)
        if not all(await self._allowed(operation, kind, [name], needs="all")):
            raise self._denial(operation, subject)

    async def check_scope(self, operation: str, scope: str) -> None:
        """The same for settings: those of a context count for all of its subjects."""
        await self.check(operation, scope if names.split(scope)[1] else None)

    async def check_each(self, operation: str, subjects: set[str]) -> None:
        """Raises RegistryError if the caller may not do this with one of the subjects."""
        ordered = sorted(subjects)
        allowed = await self._allowed(operation, "subject", ordered, needs="all")
        if not all(allowed):
            raise self._denial(operation, ordered[allowed.index(False)])

    def _denial(self, operation: str, subject: str | None) -> RegistryError:
        what = "the schema registry" if subject is None else f"Subject: {subject}"
        return RegistryError(REFUSED, f"{self._who[0]} is denied operation {operation} on {what}")

    async def among(self, operation: str, subjects: Iterable[str]) -> set[str]:
        """Those of the subjects with which the caller may do this."""
        found = list(dict.fromkeys(subjects))
        allowed = await self._allowed(operation, "subject", found)
        return {subject for subject, may in zip(found, allowed, strict=True) if may}

    async def holders(
        self, registry: Registry, id_: int, find: Callable[[State], list[Version]]
    ) -> tuple[State, list[Version]]:
        """Versions that are the schema `id_`, of subjects that the caller may read.

        Raises RegistryError if there are none.
        """
        for is_read in (False, True):
            # what has an id never changes: only one that is unknown may be new
            state = await registry.state() if is_read else registry.log.state
            found = find(state)
            subjects = [version.subject for version in found]
            allowed = await self._allowed("read", "subject", subjects, needs="any")
            if any(allowed):
                return state, list(compress(found, allowed))
            if found:
                raise self._denial("read", subjects[0])
        raise no_schema(id_)

    async def note(self, refusal: str | None = None) -> None:
        """Leaves a record of the request in the audit log."""
        event = {"principal": self._who[0], "host": self._host, "request": self._request}
        await self._engine.call("audit", {**event, "refusal": refusal})
