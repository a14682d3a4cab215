"""Kafka Connect: the state, lag and failures of connectors, and actions on them.

The node has one login for the workers, so each page checks the user's permissions itself.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

from starlette.exceptions import HTTPException

from headrace.cluster.errors import RequestError
from headrace.cluster.lag import Lag, total
from headrace.connect.status import consumer_group
from headrace.console.context import Form, RequestContext, Routes, confirm_name, paginate

if TYPE_CHECKING:
    from starlette.responses import Response

    from headrace.connect.client import Connect
    from headrace.connect.status import Connector

ROUTES = Routes()
ACTIONS = {"pause": "Pausing", "resume": "Resuming", "restart": "Restarting", "retry": "Restarting"}


def _client(context: RequestContext) -> Connect:
    monitor = context.console.state.connect
    if monitor is None or not monitor.is_configured:
        raise HTTPException(404, "Kafka Connect is not set up")
    return monitor.client()


async def _can_inspect(context: RequestContext) -> bool:
    return bool(await context.permitted("describe_configs", "cluster", ["kafka-cluster"]))


def _hides_records(context: RequestContext) -> bool:
    """An error may quote a record of any topic, also of one that the task has not yet written."""
    return context.console.mode == "no_payloads" or bool(context.console.settings.masks)


async def _lags(context: RequestContext, connectors: list[Connector]) -> dict[str, Lag]:
    """Return the lag of the sinks whose groups the user may describe."""
    groups = {c.name: consumer_group(c.name, c.config) for c in connectors if c.type == "sink"}
    permitted = await context.permitted("describe", "group", groups.values())
    lags = {}
    for name, group in groups.items():
        try:
            if group in permitted:
                lags[name] = total(await context.admin.lag.of_group(group))
        except RequestError:
            lags[name] = Lag(unknown=1, partitions=1)
    return lags


@ROUTES.get("/connectors")
async def _connectors(context: RequestContext) -> Response:
    await context.authorize("describe")
    connect_monitor = context.console.state.connect
    if connect_monitor is None or not connect_monitor.is_configured:
        return context.render("connectors.html", title="Connectors", connectors=None)
    async with _client(context) as connect:
        connectors = await connect.connectors()
    connectors = [c for c in connectors if context.query("q").lower() in c.name.lower()]
    connectors.sort(key=lambda connector: not connector.failures)
    page = paginate(len(connectors), context.number("from"))
    connectors = connectors[context.number("from") : page["last"]]
    return context.render(
        "connectors.html",
        title="Connectors",
        connectors=connectors,
        page=page,
        lags=await _lags(context, connectors),
        workers=connect_monitor.workers,
        shows_errors=await _can_inspect(context) and not _hides_records(context),
    )


@ROUTES.get("/connectors/{connector:quoted}")
async def _connector(context: RequestContext) -> Response:
    await context.authorize("describe")
    name, can_inspect = context.params["connector"], await _can_inspect(context)
    async with _client(context) as connect:
        connector, topics = await connect.connector(name), await connect.topics(name)
        config = await connect.masked(connector.config) if can_inspect else None
    return context.render(
        "connector.html",
        title=name,
        connector=connector,
        config=config,
        topics=sorted(await context.permitted("describe", "topic", topics)),
        group=consumer_group(name, connector.config),
        lag=(await _lags(context, [connector])).get(name),
        shows_errors=can_inspect and not _hides_records(context),
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


@ROUTES.post("/connectors/{connector:quoted}/{action}")
async def _change(context: RequestContext, form: Form) -> Response:
    await context.authorize("alter")
    name, action = context.params["connector"], context.params["action"]
    async with _client(context) as connect:
        await connect.connector(name)
        match action:
            case "pause":
                await connect.pause(name)
            case "resume":
                await connect.resume(name)
            case "restart" | "retry":
                await connect.restart(name, only_failed=action == "retry")
            case "delete":
                confirm_name(form, "connector", name)
                await connect.delete(name)
                return context.redirect("/connectors", f"Connector {name} deleted.")
            case _:
                raise HTTPException(404, f"unknown action {action!r}")
    url = f"/connectors/{quote(name, safe='')}"
    return context.redirect(url, f"{ACTIONS[action]} connector {name}.")
