"""Coalesces identical concurrent calls, so that many streams cost about as much as one."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Generic, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Hashable

T = TypeVar("T")


class SingleFlight(Generic[T]):
    """Runs at most one call per key; callers with the same key share its outcome."""

    def __init__(self) -> None:
        self._tasks: dict[Hashable, asyncio.Task[T]] = {}

    async def run(self, key: Hashable, call: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Join the call in flight for `key`, or start it. Canceling a caller leaves it running."""
        task = self._tasks.get(key)
        if task is None:
            task = self._tasks[key] = asyncio.create_task(call())
            task.add_done_callback(lambda _: self._finish(key))
        return await asyncio.shield(task)

    def _finish(self, key: Hashable) -> None:
        task = self._tasks.pop(key)
        if not task.cancelled():
            # Marks the exception as retrieved in case every caller has left.
            task.exception()
