"""Links: lag and problems, and pausing, switching or failing over after a confirmation."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from starlette.exceptions import HTTPException

from headrace.bridge import audit
from headrace.console.context import PAGE_ROWS, Form, RequestContext, Routes, paginate
from headrace.console.health import link_service
from headrace.errors import RefusedError
from headrace.links.models import LinkSwitch, LinkTopics
from headrace.words import counted, split_list

if TYPE_CHECKING:
    from starlette.responses import Response

    from headrace.links.models import LinkFailover, LinkStatus, LinkTopic, LinkTransition
    from headrace.links.service import LinkService

ROUTES = Routes()


@dataclass(frozen=True)
class Action:
    label: str
    # The state of the topics that it changes; empty if it applies to the link.
    state: str = ""
    past_tense: str = ""
    is_final: bool = False


ACTIONS = {
    "pause": Action("Pause link"),
    "resume": Action("Resume link"),
    "switch": Action("Switch", "mirroring", "Switched"),
    "switch-back": Action("Switch back", "reversed", "Switched back"),
    "end-reverse": Action("End reverse copy", "reversed", "Ended the reverse copy of", True),
    "failover": Action("Fail over", "mirroring", "Failed over", True),
}


@dataclass
class Writer:
    """A producer's writes to one topic at the source, over all partitions."""

    topic: str
    producer_id: int
    records: int
    idle_ms: int


def _service(context: RequestContext) -> LinkService:
    return link_service(context.console.state)


@ROUTES.get("/links")
async def _links(context: RequestContext) -> Response:
    await context.authorize("describe")
    service = _service(context)
    links = await service.list_links()
    statuses = await asyncio.gather(*(service.status(link.name) for link in links))
    return context.render("links.html", title="Links", statuses=statuses)


@ROUTES.get("/links/{name}")
async def _link(context: RequestContext) -> Response:
    await context.authorize("describe")
    status = await _service(context).status(context.params["name"])
    search, start = context.query("q").lower(), context.number("from")
    topics = [topic for topic in status.topics if search in topic.name.lower()]
    topics.sort(key=lambda topic: (not _is_failing(topic), topic.name))
    return context.render(
        "link.html",
        title=status.name,
        link_status=status,
        topics=topics[start : start + PAGE_ROWS],
        page=paginate(len(topics), start),
        writers=_writers(status, topics),
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


@ROUTES.get("/links/{name}/topics/{topic}")
async def _topic(context: RequestContext) -> Response:
    await context.authorize("describe")
    status = await _service(context).status(context.params["name"])
    topic, start = _find_topic(status, context.params["topic"]), context.number("from")
    return context.render(
        "link_topic.html",
        title=topic.name,
        link_status=status,
        topic=topic,
        partitions={partition.partition: partition for partition in topic.partitions},
        page=paginate(topic.partition_count, start),
        writers=_writers(status, [topic]),
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


def _find_topic(status: LinkStatus, name: str) -> LinkTopic:
    for topic in status.topics:
        if topic.name == name:
            return topic
    raise HTTPException(404, f"link '{status.name}' has no topic {name}")


def _is_failing(topic: LinkTopic) -> bool:
    return bool(topic.error) or any(partition.error for partition in topic.partitions)


def _writers(status: LinkStatus, topics: list[LinkTopic]) -> list[Writer]:
    """Return the producers that have yet to move. A standby link expects all at the source."""
    writers: dict[tuple[str, int], Writer] = {}
    for topic in topics if status.mode == "migration" else ():
        for seen in (writer for partition in topic.partitions for writer in partition.writers):
            key = (topic.name, seen.producer_id)
            total = writers.setdefault(key, Writer(*key, 0, seen.idle_ms))
            total.records += seen.records
            total.idle_ms = min(total.idle_ms, seen.idle_ms)
    return [writers[key] for key in sorted(writers)]


def _action(context: RequestContext) -> tuple[str, Action]:
    key = context.params["action"]
    if key not in ACTIONS:
        raise HTTPException(404, f"unknown action {key!r}; expected one of {', '.join(ACTIONS)}")
    return key, ACTIONS[key]


@ROUTES.get("/links/{name}/{action}")
async def _confirmation(context: RequestContext) -> Response:
    await context.authorize("describe")
    key, action = _action(context)
    status = await _service(context).status(context.params["name"])
    selected = [_find_topic(status, name)] if (name := context.query("topic")) else status.topics
    topics = [topic for topic in selected if topic.state == action.state]
    is_allowed = await context.is_allowed("alter", "cluster")
    preview: dict[str, Any] = {"result": None, "causes": [], "can_force": False}
    # The checks contact the source, so they need the permission of the change itself.
    if topics and is_allowed and context.console.mode == "full":
        preview |= await _preview(context, key, [topic.name for topic in topics])
    return context.render(
        "link_confirm.html",
        title=action.label,
        key=key,
        action=action,
        link_status=status,
        topics=topics,
        is_allowed=is_allowed,
        **preview,
    )


async def _preview(context: RequestContext, key: str, topics: list[str]) -> dict[str, Any]:
    """Return the result of a dry run, or the causes of its refusal."""
    request = LinkSwitch(topics=topics, dry_run=True)
    try:
        return {"result": await _run(context, key, request)}
    except RefusedError as error:
        # A refusal with several causes has an indented line for each.
        lines = [line.strip() for line in error.message.splitlines() if line.startswith(" ")]
        causes = lines or [error.message]
    try:
        result = await _run(context, key, request.model_copy(update={"force": True}))
    except RefusedError:
        return {"causes": causes}
    return {"causes": causes, "result": result, "can_force": key == "switch"}


async def _run(
    context: RequestContext, key: str, request: LinkSwitch
) -> LinkTransition | LinkFailover:
    service, name = _service(context), context.params["name"]
    if key == "switch":
        return await service.switch(name, request)
    topics = LinkTopics(topics=request.topics, dry_run=request.dry_run)
    if key == "switch-back":
        return await service.switch_back(name, topics)
    if key == "end-reverse":
        return await service.end_reverse(name, topics)
    return await service.failover(name, topics)


@ROUTES.post("/links/{name}/{action}", _confirmation)
async def _change(context: RequestContext, form: Form) -> Response:
    await context.authorize("alter")
    (key, action), name, service = _action(context), context.params["name"], _service(context)
    if not action.state:
        audit.add_resource("link", name)
        await (service.pause if key == "pause" else service.resume)(name)
        return context.redirect(f"/links/{name}", f"Link {name} {key}d.")
    # Only the topics that the user has confirmed change, even if the link has gained others.
    status = await service.status(name)
    topics = split_list(form.get("topics", ""))
    if not topics or set(topics) - {topic.name for topic in status.topics}:
        raise HTTPException(409, f"the topics of link '{name}' have changed; review them again")
    if action.is_final and form.get("name", "").strip() != name:
        raise HTTPException(
            400, f"the confirmation does not match the link name {name}; nothing was changed"
        )
    request = LinkSwitch(topics=topics, reverse="reverse" in form, force="force" in form)
    fields = {"topics", "reverse", "force"} if key == "switch" else {"topics"}
    audit.add_resource("link", name, request.model_dump(include=fields))
    result = await _run(context, key, request)
    message = f"{action.past_tense} {counted(len(result.topics), 'topic')}."
    if (pause_ms := getattr(result, "pause_ms", None)) is not None:
        message += f" Writes were paused for {pause_ms:,} ms."
    if key != "failover" and not result.warnings:
        return context.redirect(f"/links/{name}", message)
    # These details do not fit into a flash message.
    return context.render(
        "link_result.html", title="Result", key=key, name=name, message=message, result=result
    )
