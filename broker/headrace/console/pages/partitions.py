"""Partition distribution and reassignments in progress."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from headrace.console.context import Form, RequestContext, Routes
from headrace.console.partition_map import partition_map

if TYPE_CHECKING:
    from starlette.responses import Response

    from headrace.bridge.generated.models import NodeUsage

    Metric = Literal["leaders", "replicas", "bytes", "bytes_per_second"]

LIST_LIMIT = 50
BARS: dict[Metric, str] = {
    "leaders": "Leaders",
    "replicas": "Replicas",
    "bytes": "Size",
    "bytes_per_second": "Bytes in/s",
}

ROUTES = Routes()


def bars(loads: list[NodeUsage], key: Metric) -> dict[int, dict[str, float]]:
    """Return each node's bar, split at the average, in percent of the longest bar."""
    average = sum(load[key] for load in loads) / max(1, len(loads))
    longest = max([average, *(load[key] for load in loads)]) or 1
    by_node = {}
    for load in loads:
        base = min(load[key], average)
        by_node[load["node_id"]] = {
            "count": load[key],
            "base": 100 * base / longest,
            "over": 100 * (load[key] - base) / longest,
            "percent": 100 * (load[key] - average) / average if average else 0,
        }
    return by_node


@ROUTES.get("/partitions")
async def _partitions(context: RequestContext) -> Response:
    await context.authorize("describe")
    nodes, loads = await context.console.monitor.nodes()
    brokers = {broker["id"]: broker for broker in nodes}
    progress = await context.cluster.reassignments.status()
    return context.render(
        "partitions.html",
        title="Partitions",
        loads=sorted(
            loads, key=lambda load: (brokers[load["node_id"]]["rack"] or "", load["node_id"])
        ),
        brokers=brokers,
        bars={key: bars(loads, key) for key in BARS},
        bar_labels=BARS,
        progress=progress,
        reassignments=progress["moves"][:LIST_LIMIT],
        **await partition_map(context, len(brokers)),
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


@ROUTES.post("/partitions")
async def _change(context: RequestContext, form: Form) -> Response:
    """Start a rebalance, or cancel the reassignments in progress."""
    await context.authorize("alter")
    if "cancel" in form:
        await context.cluster.reassignments.cancel_all()
        return context.redirect(
            "/partitions", "Reassignments canceled. The replicas stay on their original nodes."
        )
    await context.cluster.reassignments.release_manual_placements()
    return context.redirect("/partitions", "Rebalance started.")
