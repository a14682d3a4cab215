"""Data transforms: how each gets on, and what helps one that has stopped."""

from __future__ import annotations

import contextlib
from base64 import b64decode
from typing import TYPE_CHECKING

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.console.page import Asked, form_of
from headrace.console.pages.records import newest_of
from headrace.proxy.errors import ProxyError
from headrace.transforms.logs import LOGS, line_of
from headrace.transforms.status import statuses
from headrace.words import plural

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from headrace.transforms.logs import Line
    from headrace.transforms.status import TransformStatus


async def _transforms(request: Request) -> Response:
    asked = Asked(request)
    await asked.need("describe")
    transforms = asked.console.state.transforms
    return asked.show(
        "transforms.html",
        title="Transforms",
        enabled=transforms.enabled,
        transforms=await statuses(transforms),
    )


async def _found(asked: Asked) -> tuple[str, TransformStatus]:
    name = asked.request.path_params["name"]
    found = await statuses(asked.console.state.transforms)
    if name not in found:
        raise HTTPException(404, f"there is no transform {name}")
    return name, found[name]


def _stopped(found: TransformStatus) -> str:
    """The records at which partitions have stopped: `0-41800.1-400`."""
    stopped = (lane for lane in found.lanes if lane.state == "stopped")
    return ".".join(f"{lane.partition}-{lane.offset}" for lane in stopped)


async def _transform(request: Request) -> Response:
    asked = Asked(request)
    await asked.need("describe")
    name, found = await _found(asked)
    definition = found.deployed.revision.definition
    # What code says of a record may hold what nobody shall see of it.
    is_told = asked.console.mode != "no_payloads" and not asked.kafka.hidden(definition.input_topic)
    return asked.show(
        "transform.html",
        title=name,
        name=name,
        found=found,
        stopped=_stopped(found),
        definition=definition,
        is_told=is_told,
        lines=await _lines(asked, name) if is_told else None,
        logs=LOGS,
        may=await asked.console.may(asked.user, "alter", "cluster"),
    )


async def _lines(asked: Asked, name: str) -> list[Line] | None:
    """The newest that its code has said. None: this user may not read them."""
    try:
        scan = await newest_of(asked, LOGS, f'key = "{name}"')
    except ProxyError:
        return None
    found = []
    for row in scan.rows if scan else []:
        with contextlib.suppress(ValueError, KeyError, TypeError):
            found.append(line_of(b64decode(row.record[3] or "")))
    return found


async def _change(request: Request) -> Response:
    """Pauses it, or has it go on: at once, or behind the records that have stopped it."""
    asked, form = Asked(request), await form_of(request)
    await asked.need("alter")
    name, found = await _found(asked)
    transforms = asked.console.state.transforms
    wanted = form.get("do", "")
    if wanted not in {"pause", "resume", "skip"}:
        raise HTTPException(400, f"{wanted!r}: choose what it shall do")
    if wanted == "skip" and form.get("stopped") != _stopped(found):
        # As after a second click: nobody has seen the record that would be passed over.
        raise HTTPException(409, f"{name} stands at other records by now: look at them first")
    if wanted == "pause":
        await transforms.pause(name)
        said = f"{name} is paused. It keeps its place."
    else:
        passed = await transforms.resume(name, skip=wanted == "skip")
        said = f"{name} goes on."
        if passed:
            records = f"{len(passed)} {plural('record', len(passed))}"
            places = ", ".join(f"partition {at}, offset {offset}" for at, offset in passed.items())
            said = f"{name} goes on. It passes over {records}: {places}."
    return asked.done(f"/transforms/{name}", said)


ROUTES = [
    Route("/transforms", _transforms),
    Route("/transforms/{name}", _transform),
    Route("/transforms/{name}", _change, methods=["POST"]),
]
