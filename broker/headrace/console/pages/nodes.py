"""Nodes: may I restart this one now?"""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.console.page import Asked, form_of
from headrace.console.plots import NODE, node_history

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

LISTED = 20


async def _nodes(request: Request) -> Response:
    asked = Asked(request)
    if asked.console.settings.login:
        await asked.need("describe")
    brokers, found = await asked.console.watch.nodes()
    loads = {load["node_id"]: load for load in found}
    return asked.show(
        "nodes.html", title="Nodes", brokers=brokers, loads=loads,
        settings_differ=len({broker["config_hash"] for broker in brokers}) > 1,
    )  # fmt: skip


async def _node(request: Request) -> Response:
    asked = Asked(request)
    await asked.need("describe")
    engine, id_ = asked.console.engine, request.path_params["node"]
    brokers, loads = await asked.console.watch.nodes()
    broker = next((one for one in brokers if one["id"] == id_), None)
    if broker is None:
        raise HTTPException(404, f"there is no node {id_}")
    probe = await engine.call("restart_probe", {"node_id": id_, "limit": LISTED})
    return asked.show(
        "node.html",
        title=f"Node {id_}",
        **node_history(asked, id_, len(NODE)),
        broker=broker,
        probe=probe,
        in_sync=100 * probe["replicas_in_sync"] / max(1, probe["replicas"]),
        load=next(load for load in loads if load["node_id"] == id_),
        may=await asked.console.may(asked.user, "alter", "cluster"),
    )


async def _maintenance(request: Request) -> Response:
    asked, form = Asked(request), await form_of(request)
    id_, on = request.path_params["node"], form.get("on") == "yes"
    await asked.need("alter")
    await asked.console.engine.call("maintenance", {"node_id": id_, "on": on})
    done = "leads nothing now: others take over" if on else "may lead again"
    return asked.done(f"/nodes/{id_}", f"Node {id_} {done}.")


ROUTES = [
    Route("/nodes", _nodes),
    Route("/nodes/{node:int}", _node),
    Route("/nodes/{node:int}/maintenance", _maintenance, methods=["POST"]),
]
