"""Data transforms: status, logs, and pausing, resuming or skipping a record."""

from __future__ import annotations

import contextlib
from base64 import b64decode
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException

from headrace.cluster.errors import RequestError
from headrace.console.context import Form, RequestContext, Routes
from headrace.console.pages.records import newest_records
from headrace.transforms.logs import LOGS_TOPIC, parse_line
from headrace.transforms.status import statuses
from headrace.words import counted

if TYPE_CHECKING:
    from starlette.responses import Response

    from headrace.transforms.logs import Line
    from headrace.transforms.status import TransformStatus

ROUTES = Routes()


@ROUTES.get("/transforms")
async def _transforms(context: RequestContext) -> Response:
    await context.authorize("describe")
    transforms = context.console.state.transforms
    return context.render(
        "transforms.html",
        title="Transforms",
        enabled=transforms.enabled,
        transforms=await statuses(transforms),
    )


async def _find(context: RequestContext) -> tuple[str, TransformStatus]:
    name = context.params["name"]
    transforms = await statuses(context.console.state.transforms)
    if name not in transforms:
        raise HTTPException(404, f"transform {name} not found")
    return name, transforms[name]


def _failed_records(transform: TransformStatus) -> str:
    """Return the partitions and offsets of the failed records: `0-41800.1-400`."""
    stopped = (processor for processor in transform.partitions if processor.state == "stopped")
    return ".".join(f"{processor.partition}-{processor.offset}" for processor in stopped)


@ROUTES.get("/transforms/{name}")
async def _transform(context: RequestContext) -> Response:
    await context.authorize("describe")
    name, transform = await _find(context)
    definition = transform.deployed.revision.definition
    # Errors and logs may quote records that this console masks.
    shows_output = context.console.mode != "no_payloads" and not context.kafka.masked_fields(
        definition.input_topic
    )
    return context.render(
        "transform.html",
        title=name,
        name=name,
        transform=transform,
        stopped=_failed_records(transform),
        definition=definition,
        shows_output=shows_output,
        lines=await _log_lines(context, name) if shows_output else None,
        logs=LOGS_TOPIC,
        is_allowed=await context.is_allowed("alter", "cluster"),
    )


async def _log_lines(context: RequestContext, name: str) -> list[Line] | None:
    """Return the latest log lines, or None if the user cannot read them."""
    try:
        scan = await newest_records(context, LOGS_TOPIC, f'key = "{name}"')
    except RequestError:
        return None
    lines = []
    for row in scan.rows if scan else []:
        with contextlib.suppress(ValueError, KeyError, TypeError):
            lines.append(parse_line(b64decode(row.record[3] or "")))
    return lines


@ROUTES.post("/transforms/{name}")
async def _change(context: RequestContext, form: Form) -> Response:
    await context.authorize("alter")
    name, transform = await _find(context)
    transforms = context.console.state.transforms
    action = form.get("do", "")
    if action not in {"pause", "resume", "skip"}:
        raise HTTPException(400, f"unknown action {action!r}; expected pause, resume or skip")
    if action == "skip" and form.get("stopped") != _failed_records(transform):
        # A double click or a stale page must not skip a record that the user has not seen.
        raise HTTPException(409, f"the failed records of {name} have changed; reload the page")
    if action == "pause":
        await transforms.pause(name)
        message = f"Transform {name} paused."
    else:
        skipped = await transforms.resume(name, skip=action == "skip")
        message = f"Transform {name} resumed."
        if skipped:
            records = counted(len(skipped), "record")
            positions = ", ".join(
                f"partition {index}, offset {offset}" for index, offset in skipped.items()
            )
            message = f"Transform {name} resumed. Skipped {records}: {positions}."
    return context.redirect(f"/transforms/{name}", message)
