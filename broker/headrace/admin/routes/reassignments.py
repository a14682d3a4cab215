"""Reassignments, decommissioning and the restart permit."""

from typing import Annotated

from fastapi import APIRouter, Query, Response

from headrace.admin.dependencies import State
from headrace.admin.errors import CONFLICT, NOT_FOUND
from headrace.admin.models import (
    NOT_BLANK,
    Decommission,
    DrainRequest,
    DrainStatus,
    Permit,
    PermitRequest,
    Reassignments,
)
from headrace.admin.routes.brokers import NodeId
from headrace.errors import NotFoundError

router = APIRouter(prefix="/v1", tags=["nodes"])

Holder = Annotated[
    str,
    Query(
        min_length=1,
        max_length=200,
        pattern=NOT_BLANK,
        description="The permit holder's name.",
    ),
]


@router.put(
    "/brokers/{node_id}/decommission", response_class=Response, responses=NOT_FOUND | CONFLICT
)
async def decommission(node_id: NodeId, state: State) -> None:
    """Reassign a node's replicas, then remove it from the cluster permanently.

    The node keeps running until it is empty, and then exits. A dead node can be decommissioned too:
    its replicas are rebuilt from the remaining ones.
    """
    await state.cluster.nodes.decommission(node_id)


@router.put(
    "/brokers/{node_id}/recommission", response_class=Response, responses=NOT_FOUND | CONFLICT
)
async def recommission(node_id: NodeId, state: State) -> None:
    """Cancel a node's decommissioning. Completed reassignments are not reverted."""
    await state.cluster.nodes.recommission(node_id)


@router.get("/brokers/{node_id}/decommission", responses=NOT_FOUND)
async def decommission_progress(node_id: NodeId, state: State) -> Decommission:
    """Get a node's decommissioning progress. Returns 404 once the node has been removed."""
    status = await list_reassignments(state)
    progress = next((node for node in status.leaving if node.node_id == node_id), None)
    if progress is None:
        raise NotFoundError("not_found", f"node {node_id} is not being decommissioned")
    return Decommission.of(progress, status.moves)


@router.get("/moves")
async def list_reassignments(state: State) -> Reassignments:
    """List the ongoing reassignments and decommissions, with the bytes left to copy."""
    return Reassignments.model_validate(await state.cluster.reassignments.explained_status())


@router.delete("/moves")
async def cancel_reassignments(state: State) -> dict[str, int]:
    """Cancel all ongoing reassignments.

    The balancer may start new ones unless `partition.balancer.enable` is false. To cancel a
    decommission, use `recommission`.
    """
    return {"cancelled": await state.cluster.reassignments.cancel_all()}


@router.post("/partitions/rebalance", response_class=Response)
async def rebalance(state: State) -> None:
    """Let the balancer reassign all partitions, including manually placed ones."""
    await state.cluster.reassignments.release_manual_placements()


@router.post("/features/finalize", responses=CONFLICT)
async def finalize(state: State) -> dict[str, int]:
    """Enable the highest feature level that all nodes support. Older releases cannot rejoin."""
    return {"level": await state.cluster.nodes.finalize_upgrade()}


@router.get("/restart_permit")
async def restart_permit(state: State) -> Permit | None:
    """Get the restart permit, or null if it is not held."""
    return Permit.from_engine(await state.cluster.nodes.restart_permit())


@router.put("/restart_permit", responses=NOT_FOUND | CONFLICT)
async def acquire_restart_permit(body: PermitRequest, state: State) -> Permit | None:
    """Acquire or renew the restart permit.

    The permit has one holder at a time; other callers get an error that names the holder. With
    `node_id`, that node enters maintenance mode and the previous one exits it. The request is
    rejected if stopping the node would make partitions unavailable.
    """
    nodes = state.cluster.nodes
    if body.node_id is not None:
        await nodes.check_safe_to_stop(body.holder, body.node_id, set(body.accepted_topics))
    await nodes.acquire_restart_permit(body.holder, body.node_id, body.seconds)
    return Permit.from_engine(await nodes.restart_permit())


@router.delete("/restart_permit", status_code=204, responses=CONFLICT)
async def release_restart_permit(holder: Holder, state: State) -> Response:
    """Release the restart permit and take its node out of maintenance mode."""
    await state.cluster.nodes.release_restart_permit(holder)
    return Response(status_code=204)


@router.put("/leave")
async def drain(body: DrainRequest, state: State) -> DrainStatus:
    """Request permission to stop this node. Poll every second until `may_stop` is true.

    The node waits for lagging replicas and for other restarts, then transfers its leaderships. If
    all nodes request it, all may stop at once. The permit is released when the node has restarted
    and caught up.
    """
    return await state.leaving.request_stop(body.seconds)


@router.delete("/leave", status_code=204, responses=CONFLICT)
async def cancel_drain(state: State) -> Response:
    """Cancel the request to stop this node, so that it can lead partitions again."""
    await state.leaving.cancel_stop()
    return Response(status_code=204)
