"""The overview page and the global search."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from starlette.responses import RedirectResponse, Response

from headrace.cluster.errors import KafkaError
from headrace.console.context import RequestContext, Routes
from headrace.console.group_lists import lagging
from headrace.console.plots import CLUSTER_CHARTS, chart_panel
from headrace.settings.addresses import join_host_port

if TYPE_CHECKING:
    from headrace.bridge.generated.models import Broker, MissingTopic, OfflinePartition

RESULTS_MAX = 20
TOP_ROWS = 5

ROUTES = Routes()


@ROUTES.get("/")
async def _overview(context: RequestContext) -> Response:
    if context.hides_health:
        # Sign-in lands here, so redirect instead of showing an error.
        return RedirectResponse("/topics", 303)
    brokers, usage = await context.console.monitor.nodes()
    loads = {load["node_id"]: load for load in usage}
    listing = await context.kafka.topics_page(
        {"sort": "written", "descending": True, "limit": TOP_ROWS}
    )
    return context.render(
        "overview.html",
        title="Overview",
        brokers=brokers,
        loads=loads,
        listing=listing,
        rates=context.console.sampler.topic_rates,
        unsampled=context.console.sampler.unsampled,
        lagging=(await lagging(context))[:TOP_ROWS],
        panel=chart_panel(context, ("cluster",), *CLUSTER_CHARTS),
        bootstrap=_bootstrap(brokers),
        offline=await _offline_partitions(context),
        missing=await _missing_topics(context),
    )


async def _offline_partitions(context: RequestContext) -> list[OfflinePartition]:
    """Return the first few offline partitions, except those that the user may not describe."""
    health, visible = context.console.monitor.health, []
    for entry in health["offline_partitions"] if health else []:
        namespace, topic, _ = entry["partition"].split("/")
        with contextlib.suppress(KafkaError):
            if namespace == "kafka":
                await context.kafka.topic(topic)
            visible.append(entry)
    return visible


async def _missing_topics(context: RequestContext) -> list[MissingTopic]:
    """Return the first few missing topics, except those that the user may not describe."""
    health, visible = context.console.monitor.health, []
    for entry in health["missing_topics"][:RESULTS_MAX] if health else []:
        try:
            await context.kafka.topic(entry["topic"])
        except KafkaError as error:
            if error.name == "UNKNOWN_TOPIC_OR_PARTITION":
                visible.append(entry)
    return visible


def _bootstrap(brokers: list[Broker]) -> list[str]:
    listeners = [broker["listeners"][0] for broker in brokers if broker["listeners"]]
    return [join_host_port(listener["host"], listener["port"]) for listener in listeners]


@ROUTES.get("/find")
async def _search(context: RequestContext) -> Response:
    """Search topic and group names."""
    text = context.query("q")
    matches = await context.kafka.topics_page({"search": text, "limit": RESULTS_MAX})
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
