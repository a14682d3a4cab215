"""Nodes, their restart safety and maintenance mode."""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.console.context import RequestContext, read_form
from headrace.console.plots import NODE_CHARTS, node_history

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

LIST_LIMIT = 20


async def _nodes(request: Request) -> Response:
    context = RequestContext(request)
    if context.console.settings.login:
        await context.authorize("describe")
    brokers, usage = await context.console.monitor.nodes()
    loads = {load["node_id"]: load for load in usage}
    return context.render(
        "nodes.html",
        title="Nodes",
        brokers=brokers,
        loads=loads,
        configs_differ=len({broker["config_hash"] for broker in brokers}) > 1,
    )


async def _node(request: Request) -> Response:
    context = RequestContext(request)
    await context.authorize("describe")
    node_id = request.path_params["node"]
    brokers, loads = await context.console.monitor.nodes()
    broker = next((broker for broker in brokers if broker["id"] == node_id), None)
    if broker is None:
        raise HTTPException(404, f"node {node_id} not found")
    probe = await context.cluster.nodes.restart_probe(node_id, LIST_LIMIT)
    return context.render(
        "node.html",
        title=f"Node {node_id}",
        **node_history(context, node_id, len(NODE_CHARTS)),
        broker=broker,
        probe=probe,
        in_sync_percent=100 * probe["replicas_in_sync"] / max(1, probe["replicas"]),
        load=next(load for load in loads if load["node_id"] == node_id),
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


async def _maintenance(request: Request) -> Response:
    context, form = RequestContext(request), await read_form(request)
    node_id, enabled = request.path_params["node"], form.get("on") == "yes"
    await context.authorize("alter")
    await context.cluster.nodes.set_maintenance(node_id, enabled=enabled)
    action = "entered" if enabled else "exited"
    return context.redirect(f"/nodes/{node_id}", f"Node {node_id} {action} maintenance mode.")


ROUTES = [
    Route("/nodes", _nodes),
    Route("/nodes/{node:int}", _node),
    Route("/nodes/{node:int}/maintenance", _maintenance, methods=["POST"]),
]
