"""The overview page and the global search."""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.responses import RedirectResponse, Response

from headrace.console.context import RequestContext, Routes
from headrace.console.plots import node_history

if TYPE_CHECKING:
    from headrace.bridge.models import Broker

RESULTS_MAX = 20

ROUTES = Routes()


@ROUTES.get("/")
async def _overview(context: RequestContext) -> Response:
    if context.hides_health:
        # Sign-in lands here, so redirect instead of showing an error.
        return RedirectResponse("/topics", 303)
    brokers, usage = await context.console.monitor.nodes()
    loads = {load["node_id"]: load for load in usage}
    counts = await context.admin.topics.page(limit=0)
    return context.render(
        "overview.html",
        title="Overview",
        brokers=brokers,
        loads=loads,
        counts=counts,
        **node_history(context, context.console.engine.status()["node_id"]),
        bootstrap=_bootstrap(brokers),
    )


def _bootstrap(brokers: list[Broker]) -> str:
    listeners = [broker["listeners"][0] for broker in brokers if broker["listeners"]]
    return ",".join(f"{listener['host']}:{listener['port']}" for listener in listeners)


@ROUTES.get("/find")
async def _search(context: RequestContext) -> Response:
    """Search topic and group names."""
    text = context.query("q")
    matches = await context.admin.topics.page(search=text, limit=RESULTS_MAX)
    listings, _ = await context.admin.groups.list_all()
    groups = [group["group_id"] for group in listings if text.lower() in group["group_id"].lower()]
    names = [topic["name"] for topic in matches["topics"]]
    if [text] == names or (len(names) == 1 and not groups):
        return RedirectResponse(f"/topics/{names[0]}", 303)
    return context.render(
        "search.html",
        title=f"Search results for “{text}”",
        text=text,
        topics=names,
        groups=groups[:RESULTS_MAX],
    )
