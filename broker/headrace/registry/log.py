"""The topic `_schemas`, and the ids that schemas get."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from headrace.bridge.shared_log import SharedLog
from headrace.errors import EngineError
from headrace.registry.content import ENABLE_AT
from headrace.registry.errors import NOT_NOW, NOT_PERMITTED, TOO_LARGE, RegistryError
from headrace.registry.state import State

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi

# From this feature level on, no node runs release 0.2.
UPGRADED_LEVEL = 3
REFRESH_TIMEOUT_S = 2.0


class SchemaLog(SharedLog[State]):
    """The registry's state, as far as the log was read. Raises RegistryError."""

    def __init__(self, engine: EngineApi) -> None:
        """Nothing was read yet."""
        super().__init__(engine, "schema", State)

    def not_now(self, why: str) -> Exception:
        """The log cannot be reached."""
        return RegistryError(NOT_NOW, f"the schema registry has to wait: {why}")

    def too_large(self, why: str) -> Exception:
        """The schema is too long."""
        return RegistryError(TOO_LARGE, f"Schema is too large: {why}")

    async def refresh(self) -> None:
        """Read new records if possible. Reads by id must work while the log is unavailable."""
        with suppress(EngineError, TimeoutError):
            await asyncio.wait_for(self.read(), REFRESH_TIMEOUT_S)

    async def is_upgraded(self) -> bool:
        """Return whether records no longer have to be usable by release 0.2."""
        return bool((await self._engine.call("cluster_info"))["feature_level"] >= UPGRADED_LEVEL)

    async def check_storable(self, rules: dict[str, Any] | None) -> None:
        """Reject `enableAt` during an upgrade: release 0.2 corrupts it when it merges rule sets."""
        if rules and ENABLE_AT in rules and not await self.is_upgraded():
            reason = f"{ENABLE_AT} needs feature level {UPGRADED_LEVEL}; finish the upgrade first"
            raise RegistryError(NOT_PERMITTED, reason)

    async def next_id(self, context: str) -> int:
        """An id that no schema of the context ever had."""
        return await self._count(context, take=True)

    async def keep_ids(self, context: str) -> None:
        """Sees to it that no id comes back when records are deleted."""
        await self._count(context, take=False)

    async def _count(self, context: str, *, take: bool) -> int:
        known = self.state.contexts[context].last_id if context in self.state.contexts else 0
        arguments: dict[str, Any] = {"context": context, "known": known, "take": take}
        found: int = (await self._engine.call("schema_id", arguments))["id"]
        return found
