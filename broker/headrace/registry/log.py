"""The `_schemas` topic and schema ID allocation."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from headrace.bridge.shared_log import SharedLog
from headrace.errors import DeadlineError, EngineError
from headrace.registry.errors import NOT_PERMITTED, TOO_LARGE, UNAVAILABLE, RegistryError
from headrace.registry.state import State

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi

REFRESH_TIMEOUT_S = 2.0


class SchemaLog(SharedLog[State]):
    """The registry's shared log. Its methods raise RegistryError."""

    def __init__(self, engine: EngineApi) -> None:
        super().__init__(engine, "schema", "_schemas", State)

    def unavailable(self, reason: str) -> Exception:
        return RegistryError(UNAVAILABLE, f"the schema registry is unavailable: {reason}")

    def too_large(self, reason: str) -> Exception:
        return RegistryError(TOO_LARGE, f"Schema is too large: {reason}")

    def read_only(self, reason: str) -> Exception:
        return RegistryError(NOT_PERMITTED, f"the schema registry is read-only: {reason}")

    async def refresh(self) -> None:
        """Read new records if possible. Reads by ID must work while the log is unavailable."""
        with suppress(EngineError, TimeoutError):
            await asyncio.wait_for(self.read(), REFRESH_TIMEOUT_S)

    async def next_id(self, context: str) -> int:
        """Allocate an ID that has never been used in the context."""
        return await self._advance_counter(context, take=True)

    async def persist_last_id(self, context: str) -> None:
        """Persist the highest ID before records are deleted, so that it is never reused."""
        await self._advance_counter(context, take=False)

    async def _advance_counter(self, context: str, *, take: bool) -> int:
        last_id = self.state.contexts[context].last_id if context in self.state.contexts else 0
        advance = partial(
            self._engine.advance_schema_id, context=context, highest_used=last_id, allocate=take
        )
        try:
            return await advance()
        except DeadlineError:
            # The controller may have failed during the request. A repetition at worst skips an ID.
            return await advance()
