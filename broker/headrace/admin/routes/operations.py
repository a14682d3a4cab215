"""Long operations: restores and failbacks."""

from typing import Annotated, Literal

from fastapi import APIRouter, Path, Request
from pydantic import Field

from headrace.admin.auth import is_superuser, require_superuser
from headrace.admin.dependencies import State
from headrace.admin.errors import CONFLICT, NOT_FOUND
from headrace.admin.models import ResponseModel
from headrace.bridge import audit

router = APIRouter(prefix="/v1/operations", tags=["operations"])

Id = Annotated[int, Path(description="The operation's ID.", ge=1, le=2**53)]
# A restore needs a superuser, and a failback only the permissions of the link routes.
FAILBACK = "failback"


class Operation(ResponseModel):
    """A restore or a failback. Times are Unix milliseconds."""

    id: int
    kind: Literal["cluster_restore", "topic_restore", "failback"]
    subject: str = Field(description="The source cluster's UUID, the restored topic or the link.")
    phase: Literal["planning", "fencing", "saving", "copying", "done", "failed", "canceled"]
    node_id: int = Field(description="The node that runs it, or did so last.")
    started_ms: int
    phase_ms: int = Field(description="When the phase began.")
    total_records: int | None
    remaining_records: int | None = Field(description="Null unless all partitions have reported.")
    remaining_ms: int | None = Field(description="An estimate from the average rate so far.")
    unfinished_topics: list[str] = Field(
        description="The topics that a cancellation deletes, or makes writable again."
    )
    error: str | None = Field(description="Why it has failed, or is being retried.")


@router.get("")
async def list_operations(request: Request, state: State) -> list[Operation]:
    """List the running operations and the last 20 others. Only superusers see restores."""
    sees_all, operations = await is_superuser(request, state), await state.cluster.operations.all()
    return [Operation.model_validate(o) for o in operations if sees_all or o["kind"] == FAILBACK]


@router.get("/{operation_id}", responses=NOT_FOUND)
async def get_operation(operation_id: Id, request: Request, state: State) -> Operation:
    """Get an operation's phase and progress. A restore requires a superuser."""
    operation = await state.cluster.operations.get(operation_id)
    if operation["kind"] != FAILBACK:
        await require_superuser(request, state)
    return Operation.model_validate(operation)


@router.post("/{operation_id}/cancel", responses=NOT_FOUND | CONFLICT)
async def cancel_operation(operation_id: Id, request: Request, state: State) -> Operation:
    """Cancel an operation, and return it with the topics that were unfinished.

    A restore's are deleted, which requires a superuser. A failback's become writable again.
    """
    before = await get_operation(operation_id, request, state)
    audit.add_resource("operation", str(operation_id), {"kind": before.kind})
    await state.cluster.operations.cancel(operation_id)
    for topic in before.unfinished_topics:
        audit.add_resource("topic", topic)
    after = await state.cluster.operations.get(operation_id)
    return Operation.model_validate({**after, "unfinished_topics": before.unfinished_topics})
