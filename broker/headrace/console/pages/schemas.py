"""Schemas of the registry."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

from starlette.exceptions import HTTPException
from starlette.routing import Route

from headrace.console.page import PAGE_ROWS, Asked, form_of, pages
from headrace.registry import jobs
from headrace.registry.errors import RegistryError
from headrace.registry.models import SchemaBody
from headrace.registry.routes import opened

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from headrace.registry.service import Registry


def _registry(asked: Asked) -> Registry:
    found = asked.console.state.registry
    if found is None:
        raise HTTPException(404, "this node has no schema registry (headrace.schema_registry)")
    return found


async def _subjects(request: Request) -> Response:
    asked = Asked(request)
    registry = _registry(asked)
    state = await registry.state()
    text = asked.query("q").lower()
    names = [name for name in sorted(state.subjects) if text in name.lower()]
    seen = await asked.console.caller(asked.user).among("read", names)
    # Deleted versions may come back, and are not shown.
    found = [
        (name, [version for version in state.subjects[name] if not version.deleted])
        for name in names
        if name in seen
    ]
    found = [(name, versions) for name, versions in found if versions]
    start = asked.number("from")
    return asked.show(
        "schemas.html", title="Schemas", subjects=found[start : start + PAGE_ROWS],
        search=asked.query("q"), cut=pages(len(found), start),
    )  # fmt: skip


async def _subject(request: Request) -> Response:
    return await _show(Asked(request))


async def _show(
    asked: Asked, draft: str | None = None, problems: list[str] | None = None
) -> Response:
    """A subject; `problems` says what keeps a draft from being its next version."""
    registry, name = _registry(asked), asked.request.path_params["subject"]
    await asked.console.caller(asked.user).check("read", name)
    state = await registry.state()
    versions = registry.versions(state, name)
    wanted = asked.number("version", versions[-1].number if versions else 0)
    shown = next((one for one in versions if one.number == wanted), None)
    if shown is None:
        raise HTTPException(404, f"{name} has no version {wanted}")
    before = next((one for one in reversed(versions) if one.number < wanted), None)
    text, changes = shown.content.text, []
    try:
        text = await registry.reader.run(name, jobs.indented, text)
        if before:
            old = before.content.text
            changes = await registry.reader.run(name, jobs.diff, old, before.number, text, wanted)
    except RegistryError as error:
        changes = [f"Cannot show the changes: {error.message.removeprefix('Invalid schema: ')}"]
    return asked.show(
        "schema.html", title=name, name=name, versions=versions, shown=shown, text=text,
        changes=changes, base=f"/schemas/{quote(name, safe='')}", draft=draft, problems=problems,
    )  # fmt: skip


async def _change(request: Request) -> Response:
    """Tests or registers a new version, or deletes one."""
    asked, form = Asked(request), await form_of(request)
    registry, name = _registry(asked), request.path_params["subject"]
    caller, where = asked.console.caller(asked.user), f"/schemas/{quote(name, safe='')}"
    if "delete" in form:
        _, subject = await opened(registry, caller, "delete", name)
        number = await registry.delete_version(subject, form["delete"], permanent=False)
        await caller.note()
        left = registry.versions(await registry.state(), subject, deleted=True)
        is_gone = all(version.deleted for version in left)
        done = f"Version {number} is deleted; records that it has written can still be read."
        return asked.done("/schemas" if is_gone else where, done)
    # Browsers send line ends as Windows has them.
    draft = form.get("schema", "").replace("\r\n", "\n")
    (latest, *_) = reversed(registry.versions(await registry.state(), name))
    refers = [
        {"name": one.name, "subject": one.subject, "version": one.version}
        for one in latest.content.references
    ]
    body = SchemaBody.model_validate(
        {"schema": draft, "schemaType": latest.content.type, "references": refers}
    )
    operation = "write" if "register" in form else "read"
    state, subject = await opened(registry, caller, operation, name, body)
    if "register" in form:
        version = await registry.register(subject, body, normalize=False)
        await caller.note()
        return asked.done(where, f"It is version {version.number}, with the id {version.id}.")
    try:
        problems = await registry.compare(state, subject, body, None, normalize=False)
    except RegistryError as error:
        problems = [error.message]
    return await _show(asked, draft, problems)


ROUTES = [
    Route("/schemas", _subjects),
    Route("/schemas/{subject:quoted}", _subject),
    Route("/schemas/{subject:quoted}", _change, methods=["POST"]),
]
