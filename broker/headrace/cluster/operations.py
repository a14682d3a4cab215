"""Long operations: restores and failbacks."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from headrace.errors import NotFoundError

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import OperationView


@dataclass(frozen=True)
class Operations:
    """Methods raise EngineError."""

    _engine: EngineApi

    async def all(self) -> list[OperationView]:
        """Return the running operations and the last few others, oldest first."""
        return await self._engine.operations(id=None)

    async def get(self, operation_id: int) -> OperationView:
        for operation in await self._engine.operations(id=operation_id):
            return operation
        message = f"operation {operation_id} not found; list them with: headrace operation list"
        raise NotFoundError("not_found", message)

    async def cancel(self, operation_id: int) -> None:
        await self._engine.cancel_operation(id=operation_id)
