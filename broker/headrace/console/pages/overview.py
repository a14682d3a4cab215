"""The first page: am I needed, and where?"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from headrace.console.lists import topics_page
from headrace.console.page import Asked
from headrace.console.plots import node_history
from headrace.console.reading import groups_of

if TYPE_CHECKING:
    from starlette.requests import Request

FOUND_MAX = 20


async def _overview(request: Request) -> Response:
    asked = Asked(request)
    if asked.hides_health:
        # Sign-in lands here, so this is not an error page.
        return RedirectResponse("/topics", 303)
    brokers, found = await asked.console.watch.nodes()
    loads = {load["node_id"]: load for load in found}
    counts = await topics_page(asked, limit=0)
    return asked.show(
        "overview.html",
        title="Overview",
        brokers=brokers,
        loads=loads,
        counts=counts,
        **node_history(asked, asked.console.engine.status()["node_id"]),
        bootstrap=_bootstrap(brokers),
    )


def _bootstrap(brokers: list[dict[str, Any]]) -> str:
    first = [broker["listeners"][0] for broker in brokers if broker["listeners"]]
    return ",".join(f"{one['host']}:{one['port']}" for one in first)


async def _find(request: Request) -> Response:
    """Topics, groups, nodes and subjects by a part of their name."""
    asked = Asked(request)
    text = asked.query("q")
    found = await topics_page(asked, search=text, limit=FOUND_MAX)
    listed, _ = await groups_of(asked)
    groups = [one["group_id"] for one in listed if text.lower() in one["group_id"].lower()]
    names = [topic["name"] for topic in found["topics"]]
    if [text] == names or (len(names) == 1 and not groups):
        return RedirectResponse(f"/topics/{names[0]}", 303)
    return asked.show(
        "find.html", title=f"Found for “{text}”", text=text, topics=names, groups=groups[:FOUND_MAX]
    )


ROUTES = [Route("/", _overview), Route("/find", _find)]
