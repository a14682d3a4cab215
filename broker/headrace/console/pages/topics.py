"""The topic list, and a topic's partitions, consumer groups and configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from starlette.exceptions import HTTPException

from headrace.cluster.configs import ConfigChange, ConfigSource, ResourceType
from headrace.cluster.kafka import TopicPartition
from headrace.cluster.links import Links
from headrace.cluster.topic_spec import TopicSpec
from headrace.console.context import PAGE_ROWS, Form, RequestContext, Routes, paginate, parse_int
from headrace.console.group_lists import consumers, measured
from headrace.console.plots import RECORDS, chart_panel
from headrace.console.properties import (
    RETENTION_KEYS,
    Property,
    describe_retention,
    form_value,
    sections,
)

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
    names = [topic["name"] for topic in listing["topics"]]
    return context.render(
        "topics.html",
        title="Topics",
        listing=listing,
        retention=await _retention(context, names),
        consumers=await consumers(context, names),
        rates=context.console.sampler.topic_rates,
        category=category,
        sort=sort,
        search=context.query("q"),
        page=paginate(listing["found"], start),
    )


async def _retention(context: RequestContext, names: list[str]) -> dict[str, str]:
    allowed = await context.permitted("describe_configs", "topic", names)
    configs = await context.unchecked_admin().configs.topic_values(sorted(allowed), RETENTION_KEYS)
    return {name: describe_retention(config) for name, config in configs.items()}


@ROUTES.get("/create-topic")
async def _create_form(context: RequestContext) -> Response:
    return context.render("topic_create.html", title="Create topic")


@ROUTES.post("/topics", _create_form)
async def _create(context: RequestContext, form: Form) -> Response:
    name = form.get("name", "").strip()
    partitions = parse_int(form.get("partitions", "").strip() or "-1", "partitions")
    replicas = parse_int(form.get("replicas", "").strip() or "-1", "replication factor")
    configs = [
        (key, form_value(key, text))
        for key in RETENTION_KEYS
        if (text := form.get(key, "").strip())
    ]
    spec = TopicSpec(name, partitions, replicas, configs)
    await context.admin.topics.create(spec, timeout_ms=TIMEOUT_MS)
    return context.redirect(topic_url(name), f"Topic {name} created.")


async def topic_header(context: RequestContext) -> dict[str, Any]:
    """Return the template variables that all tabs of a topic share. Raises RequestError."""
    name = context.params["topic"]
    topic = await context.kafka.topic(name)
    # Sizes, like health, require DESCRIBE on the cluster.
    measured_topics = [] if context.hides_health else [name]
    sizes, unreachable = await context.unchecked_admin().topics.sizes(measured_topics)
    return {
        "title": name,
        "topic": topic,
        "name": name,
        "size": sizes.get(name),
        "unreachable": unreachable,
        "offline": sorted(p["partition_index"] for p in topic["partitions"] if p["leader_id"] < 0),
        "rate": context.console.sampler.topic_rates.get(name, 0),
        "retention": (await _retention(context, [name])).get(name),
        "base": topic_url(name),
        "mirror": None if context.hides_health else await _mirror(context, name),
    }


async def _mirror(context: RequestContext, name: str) -> dict[str, Any] | None:
    """Return the link that copies a topic in either direction, and the topic's state in it."""
    for link in await Links(context.console.engine).all():
        for topic in link["topics"]:
            if topic["name"] == name and topic["state"] not in {"switched", "failed_over"}:
                return {"link": link, "topic": topic}
    return None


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
    log_start, end = await context.kafka.available_bounds(partitions)
    nodes = sorted({node for partition in rows for node in partition["replica_nodes"]})
    bounds = {tp.partition: (log_start[tp], end[tp]) for tp in end}
    page = paginate(len(rows), start, 2 * PAGE_ROWS)
    return context.render(
        "topic_partitions.html",
        **header,
        rows=visible,
        nodes=nodes,
        bounds=bounds,
        page=page,
        panel=chart_panel(context, ("topic", header["name"]), RECORDS),
    )


@ROUTES.get("/topics/{topic:quoted}/groups")
async def _groups(context: RequestContext) -> Response:
    header = await topic_header(context)
    listings, _ = await context.admin.groups.list_all()
    groups = [group for group in await measured(context, listings, header["name"]) if group.topics]
    return context.render("topic_groups.html", **header, groups=groups)


@ROUTES.get("/topics/{topic:quoted}/settings")
async def _config(context: RequestContext) -> Response:
    header = await topic_header(context)
    configs = await context.admin.configs.describe(
        ResourceType.TOPIC, header["name"], documentation=True
    )
    properties = [
        Property(
            config["name"],
            config["value"] or "",
            config["documentation"] or "",
            is_override=config["config_source"] == OVERRIDE,
            is_read_only=config["read_only"],
        )
        for config in configs
    ]
    can_alter = await context.is_allowed("alter_configs", "topic", header["name"])
    can_delete = await context.is_allowed("delete", "topic", header["name"])
    return context.render(
        "topic_config.html",
        **header,
        sections=sections(properties, context.query("q")),
        can_alter=can_alter,
        can_delete=can_delete,
    )


@ROUTES.post("/topics/{topic:quoted}/settings", _config)
async def _alter_config(context: RequestContext, form: Form) -> Response:
    """Set a configuration override or remove it."""
    name, key = context.params["topic"], form.get("key", "")
    value = None if "default" in form else form_value(key, form.get("value", "").strip())
    change = ConfigChange(key, value, delete=value is None)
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
