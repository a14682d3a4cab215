"""Chart definitions and time ranges."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from headrace.console.context import RequestContext

HOUR_S, DAY_S, WEEKS_S = 3600, 86_400, 14 * 86_400
SPANS = {"hour": HOUR_S, "day": DAY_S, "weeks": WEEKS_S}
# Series, title, unit.
NODE_CHARTS = (
    ("written", "Bytes written", "rate"),
    ("read", "Bytes out", "rate"),
    ("requests", "Requests", "per_second"),
    ("produce_p99", "Produce latency (p99)", "latency"),
    ("sync_p99", "Journal sync (p99)", "latency"),
    ("free", "Free disk space", "size"),
    ("connections", "Connections", "number"),
    ("errors", "Errors", "per_second"),
)
OVERVIEW_CHARTS = 4


def node_history(
    context: RequestContext, node: int, count: int = OVERVIEW_CHARTS
) -> dict[str, Any]:
    """Return the template variables for a node's charts over the selected time range."""
    history, now = context.console.history, time.time()
    span = context.query("span", "hour")
    span = span if span in SPANS else "hour"
    is_local = node == context.console.engine.status()["node_id"]
    prefix = ("node",) if is_local else ("other", str(node))
    plots = NODE_CHARTS[:count]
    return {
        "span": span,
        "plots": plots,
        "span_s": SPANS[span],
        "history": {key: history.points((*prefix, key), now, SPANS[span]) for key, _, _ in plots},
        "events": history.events_since(now - SPANS[span]),
    }


def day_chart(context: RequestContext) -> dict[str, Any]:
    """Return the template variables for a chart of the last day."""
    events = context.console.history.events_since(time.time() - DAY_S)
    return {"day_s": DAY_S, "events": [] if context.hides_health else events}
