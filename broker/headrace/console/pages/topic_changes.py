"""Adding partitions to a topic, and deleting its oldest records."""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.cluster.group_offsets import Target
from headrace.cluster.transport import Positions, TopicPartition
from headrace.console.context import Form, RequestContext, Routes, confirm_name, parse_int
from headrace.console.pages.topics import topic_url
from headrace.console.templating import zone
from headrace.readers.dates import parse_time_ms
from headrace.readers.units import parse_count
from headrace.words import abridged, counted

if TYPE_CHECKING:
    from starlette.responses import Response

ROUTES = Routes()


async def _form(context: RequestContext, template: str, title: str, operation: str) -> Response:
    name = context.params["topic"]
    return context.render(
        template,
        title=title,
        name=name,
        base=topic_url(name),
        count=len(await context.admin.topics.partitions(name)),
        is_allowed=await context.is_allowed(operation, "topic", name),
    )


@ROUTES.get("/topics/{topic:quoted}/add-partitions")
async def _add_form(context: RequestContext) -> Response:
    return await _form(context, "add_partitions.html", "Add partitions", "alter")


@ROUTES.post("/topics/{topic:quoted}/add-partitions", _add_form)
async def _add(context: RequestContext, form: Form) -> Response:
    name, count = context.params["topic"], parse_count("total", form.get("total", ""))
    await context.admin.topics.set_partition_count(name, count)
    return context.redirect(
        f"{topic_url(name)}/partitions", f"Topic {name} now has {count} partitions."
    )


@ROUTES.get("/topics/{topic:quoted}/delete-records")
async def _trim_form(context: RequestContext) -> Response:
    return await _form(context, "trim_form.html", "Delete records", "delete")


@ROUTES.post("/topics/{topic:quoted}/delete-records", _trim_form)
async def _trim(context: RequestContext, form: Form) -> Response:
    """Preview a deletion, or apply the previewed offsets, so that newer records are kept."""
    name = context.params["topic"]
    if "name" in form:
        confirm_name(form, "topic", name)
        before = {
            parse_int(key, "partition"): parse_count("offset", form[key])
            for key in form
            if key.isdecimal()
        }
        await _delete_records(context, before, validate_only=False)
        return context.redirect(
            f"{topic_url(name)}/partitions",
            f"Deleted records in {counted(len(before), 'partition')}.",
        )
    only = [parse_int(text, "partition")] if (text := form.get("partition", "").strip()) else []
    before = await context.admin.topics.trim_offsets(name, only, _target(form))
    targets = await _delete_records(context, before, validate_only=True)
    starts, ends = await context.kafka.bounds(list(targets))
    changes = [
        {
            "partition": tp.partition,
            "offset": offset,
            "deleted": offset - starts[tp],
            "kept": ends[tp] - offset,
        }
        for tp, offset in targets.items()
        if offset > starts[tp]
    ]
    return context.render(
        "trim.html", title="Confirm deletion", name=name, base=topic_url(name), changes=changes
    )


def _target(form: Form) -> Target:
    match form.get("before"), form.get("value", "").strip():
        case "time", value:
            return Target("time", parse_time_ms(value, zone()))
        case "offset", value:
            return Target("offset", parse_count("value", value))
        case "end", "":
            return Target("end")
    raise HTTPException(400, "enter a value only to delete records before a time or an offset")


async def _delete_records(
    context: RequestContext, before: dict[int, int], *, validate_only: bool
) -> Positions:
    results = await context.admin.topics.delete_records(
        context.params["topic"], before, validate_only=validate_only
    )
    if failed := {
        str(index): error for index, error in results.items() if not isinstance(error, int)
    }:
        first = next(iter(failed.values()))
        others = (
            ""
            if validate_only or len(failed) == len(before)
            else "; the other partitions were trimmed"
        )
        raise HTTPException(
            first.http_status,
            f"cannot delete records in partition {abridged(list(failed))}: {first}{others}",
        )
    name = context.params["topic"]
    return {TopicPartition(name, n): r for n, r in results.items() if isinstance(r, int)}
