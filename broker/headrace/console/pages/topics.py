"""The topic list, and a topic's partitions, consumer groups and configuration."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from starlette.exceptions import HTTPException

from headrace.cluster.configs import ConfigChange, ConfigSource, ResourceType
from headrace.cluster.kafka import EARLIEST, LATEST, TopicPartition
from headrace.cluster.topic_spec import TopicSpec
from headrace.console.context import PAGE_ROWS, Form, RequestContext, Routes, paginate, parse_int
from headrace.console.lag import topic_groups
from headrace.console.plots import day_chart
from headrace.units import InvalidValueError, config_value

if TYPE_CHECKING:
    from starlette.responses import Response

TIMEOUT_MS = 15_000
OVERRIDE = ConfigSource.DYNAMIC_TOPIC_CONFIG
SORTS = frozenset({"name", "partitions", "trouble", "size", "written"})

ROUTES = Routes()


def topic_url(name: str) -> str:
    return f"/topics/{quote(name, safe='')}"


@ROUTES.get("/topics")
async def _topics(context: RequestContext) -> Response:
    category, sort = context.query("only", "own"), context.query("sort", "name")
    start = context.number("from")
    listing = await context.admin.topics.page(
        search=context.query("q"),
        only=category if category in {"own", "not_well", "internal"} else "own",
        sort=sort if sort in SORTS else "name",
        descending=context.query("order") == "down",
        **{"from": start, "limit": PAGE_ROWS},
    )
    return context.render(
        "topics.html",
        title="Topics",
        listing=listing,
        unreachable=listing["silent"],
        category=category,
        sort=sort,
        search=context.query("q"),
        page=paginate(listing["found"], start),
    )


@ROUTES.post("/topics")
async def _create(context: RequestContext, form: Form) -> Response:
    name = form.get("name", "").strip()
    partitions = parse_int(form.get("partitions", "").strip() or "-1", "partitions")
    replicas = parse_int(form.get("replicas", "").strip() or "-1", "replication factor")
    spec = TopicSpec(name, partitions, replicas)
    await context.admin.topics.create(spec, timeout_ms=TIMEOUT_MS)
    return context.redirect(topic_url(name), f"Topic {name} created.")


async def topic_header(context: RequestContext) -> dict[str, Any]:
    """Return the template variables that all tabs of a topic share. Raises RequestError."""
    name = context.params["topic"]
    topic = await context.kafka.topic(name)
    sizes, unreachable = await context.admin.topics.sizes([name])
    return {
        "title": name,
        "topic": topic,
        "name": name,
        "size": sizes.get(name),
        "unreachable": unreachable,
        "base": topic_url(name),
    }


@ROUTES.get("/topics/{topic:quoted}/partitions")
async def _partitions(context: RequestContext) -> Response:
    header = await topic_header(context)
    rows = sorted(header["topic"]["partitions"], key=lambda partition: partition["partition_index"])
    start = context.number("from")
    visible = rows[start : start + 2 * PAGE_ROWS]
    partitions = [
        TopicPartition(header["name"], partition["partition_index"])
        for partition in visible
        if partition["leader_id"] >= 0
    ]
    log_start, end = await asyncio.gather(
        context.kafka.offsets(dict.fromkeys(partitions, EARLIEST)),
        context.kafka.offsets(dict.fromkeys(partitions, LATEST)),
    )
    nodes = sorted({node for partition in rows for node in partition["replica_nodes"]})
    bounds = {tp.partition: (log_start[tp], end[tp]) for tp in partitions}
    page = paginate(len(rows), start, 2 * PAGE_ROWS)
    return context.render(
        "topic_partitions.html",
        **header,
        rows=visible,
        nodes=nodes,
        bounds=bounds,
        page=page,
        write_rate=await context.console.sampler.topic(header["name"]),
        **day_chart(context),
    )


@ROUTES.get("/topics/{topic:quoted}/groups")
async def _groups(context: RequestContext) -> Response:
    header = await topic_header(context)
    return context.render(
        "topic_groups.html", **header, groups=await topic_groups(context, header["name"])
    )


@ROUTES.get("/topics/{topic:quoted}/settings")
async def _config(context: RequestContext) -> Response:
    header = await topic_header(context)
    configs = await context.admin.configs.describe(
        ResourceType.TOPIC, header["name"], documentation=True
    )
    configs.sort(key=lambda config: (config["config_source"] != OVERRIDE, config["name"]))
    can_alter = await context.is_allowed("alter_configs", "topic", header["name"])
    can_delete = await context.is_allowed("delete", "topic", header["name"])
    return context.render(
        "topic_config.html",
        **header,
        configs=configs,
        override_source=OVERRIDE,
        key=context.query("key"),
        can_alter=can_alter,
        can_delete=can_delete,
    )


@ROUTES.post("/topics/{topic:quoted}/settings")
async def _alter_config(context: RequestContext, form: Form) -> Response:
    """Set a configuration override or remove it."""
    name, key = context.params["topic"], form.get("key", "")
    try:
        value = config_value(key, form.get("value", "").strip())
    except InvalidValueError as error:
        raise HTTPException(400, str(error)) from error
    change = ConfigChange(key, delete=True) if "default" in form else ConfigChange(key, value)
    await context.admin.configs.alter(ResourceType.TOPIC, name, [change], about=key)
    message = f"Reset {key} to its default." if change.delete else f"Set {key} to {value}."
    return context.redirect(f"{topic_url(name)}/settings", message)


@ROUTES.post("/topics/{topic:quoted}/delete")
async def _delete(context: RequestContext, form: Form) -> Response:
    name = context.params["topic"]
    if form.get("name", "").strip() != name:
        raise HTTPException(
            400, f"the confirmation does not match the topic name {name}; nothing was deleted"
        )
    await context.admin.topics.delete(name, timeout_ms=TIMEOUT_MS)
    return context.redirect("/topics", f"Topic {name} deleted.")
