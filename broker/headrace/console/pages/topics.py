"""The topic list, and a topic's partitions, consumer groups and configuration."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.cluster.configs import ConfigChange, ConfigSource, ResourceType
from headrace.cluster.kafka import EARLIEST, LATEST, TopicPartition
from headrace.cluster.topic_spec import TopicSpec
from headrace.console.context import PAGE_ROWS, RequestContext, paginate, read_form
from headrace.console.lag import topic_groups
from headrace.console.plots import DAY_S
from headrace.units import InvalidValueError, config_value

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

TIMEOUT_MS = 15_000
OVERRIDE = ConfigSource.DYNAMIC_TOPIC_CONFIG
SORTS = frozenset({"name", "partitions", "trouble", "size", "written"})


def topic_url(name: str) -> str:
    return f"/topics/{quote(name, safe='')}"


async def _topics(request: Request) -> Response:
    context = RequestContext(request)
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


async def _create(request: Request) -> Response:
    context, form = RequestContext(request), await read_form(request)
    name = form.get("name", "").strip()
    numbers = [form.get(key, "").strip() or "-1" for key in ("partitions", "replicas")]
    if not all(text.lstrip("-").isdecimal() for text in numbers):
        raise HTTPException(
            400, "partitions and replication factor must be integers, or empty for the default"
        )
    spec = TopicSpec(name, int(numbers[0]), int(numbers[1]))
    await context.admin.topics.create(spec, timeout_ms=TIMEOUT_MS)
    return context.redirect(topic_url(name), f"Topic {name} created.")


async def topic_header(context: RequestContext) -> dict[str, Any]:
    """Return the template variables that all tabs of a topic share. Raises RequestError."""
    name = context.request.path_params["topic"]
    (topic,) = await context.kafka.topics([name])
    sizes, unreachable = await context.admin.topics.sizes([name])
    return {
        "title": name,
        "topic": topic,
        "name": name,
        "size": sizes.get(name),
        "unreachable": unreachable,
        "base": topic_url(name),
    }


async def _partitions(request: Request) -> Response:
    context = RequestContext(request)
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
    now = time.time()
    return context.render(
        "topic_partitions.html",
        **header,
        rows=visible,
        nodes=nodes,
        bounds=bounds,
        page=page,
        day_s=DAY_S,
        write_rate=await context.console.sampler.topic(header["name"]),
        events=[] if context.hides_health else context.console.history.events_since(now - DAY_S),
    )


async def _groups(request: Request) -> Response:
    context = RequestContext(request)
    header = await topic_header(context)
    return context.render(
        "topic_groups.html", **header, groups=await topic_groups(context, header["name"])
    )


async def _config(request: Request) -> Response:
    context = RequestContext(request)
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


async def _alter_config(request: Request) -> Response:
    """Set a configuration override or remove it."""
    context, form = RequestContext(request), await read_form(request)
    name, key = request.path_params["topic"], form.get("key", "")
    try:
        value = config_value(key, form.get("value", "").strip())
    except InvalidValueError as error:
        raise HTTPException(400, str(error)) from error
    change = ConfigChange(key, delete=True) if "default" in form else ConfigChange(key, value)
    await context.admin.configs.alter(ResourceType.TOPIC, name, [change])
    message = f"Reset {key} to its default." if change.delete else f"Set {key} to {value}."
    return context.redirect(f"{topic_url(name)}/settings", message)


async def _delete(request: Request) -> Response:
    context, form = RequestContext(request), await read_form(request)
    name = request.path_params["topic"]
    if form.get("name", "").strip() != name:
        raise HTTPException(
            400, f"the confirmation does not match the topic name {name}; nothing was deleted"
        )
    await context.admin.topics.delete(name, timeout_ms=TIMEOUT_MS)
    return context.redirect("/topics", f"Topic {name} deleted.")


ROUTES = [
    Route("/topics", _topics),
    Route("/topics", _create, methods=["POST"]),
    Route("/topics/{topic:quoted}/partitions", _partitions),
    Route("/topics/{topic:quoted}/groups", _groups),
    Route("/topics/{topic:quoted}/settings", _config),
    Route("/topics/{topic:quoted}/settings", _alter_config, methods=["POST"]),
    Route("/topics/{topic:quoted}/delete", _delete, methods=["POST"]),
]
