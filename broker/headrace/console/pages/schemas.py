"""Schema registry subjects and versions."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

from starlette.exceptions import HTTPException

from headrace.console.context import PAGE_ROWS, Form, RequestContext, Routes, paginate
from headrace.registry import jobs, names, settings
from headrace.registry.compatibility import DEFAULT_LEVEL, LEVELS
from headrace.registry.errors import RegistryError
from headrace.registry.formats import TYPES
from headrace.registry.models import SchemaBody
from headrace.registry.records import CONFIG
from headrace.registry.routes import authorize_subject

if TYPE_CHECKING:
    from starlette.responses import Response

    from headrace.registry.service import Registry

ROUTES = Routes()


def _registry(context: RequestContext) -> Registry:
    registry = context.console.state.registry
    if registry is None:
        raise HTTPException(
            404, "the schema registry is disabled on this node (headrace.schema_registry)"
        )
    return registry


@ROUTES.get("/schemas")
async def _subjects(context: RequestContext) -> Response:
    registry = _registry(context)
    state = await registry.state()
    text = context.query("q").lower()
    matches = [name for name in sorted(state.subjects) if text in name.lower()]
    readable = await context.console.caller(context.user).filter_allowed("read", matches)
    # Hide soft-deleted versions.
    subjects = [(name, state.versions(name)) for name in matches if name in readable]
    subjects = [(name, versions) for name, versions in subjects if versions]
    start = context.number("from")
    return context.render(
        "schemas.html",
        title="Schemas",
        subjects=subjects[start : start + PAGE_ROWS],
        search=context.query("q"),
        page=paginate(len(subjects), start),
    )


@ROUTES.get("/schemas/{subject:quoted}")
async def _render_subject(
    context: RequestContext, draft: str | None = None, problems: list[str] | None = None
) -> Response:
    """Render a subject. `problems` is the result of a compatibility check of `draft`."""
    registry, name = _registry(context), context.params["subject"]
    await context.console.caller(context.user).check("read", name)
    state = await registry.state()
    versions = registry.versions(state, name)
    number = context.number("version", versions[-1].number if versions else 0)
    selected = next((version for version in versions if version.number == number), None)
    if selected is None:
        raise HTTPException(404, f"{name} has no version {number}")
    previous = next((version for version in reversed(versions) if version.number < number), None)
    text, changes = selected.content.text, []
    try:
        text = await registry.reader.run(name, jobs.indented, text)
        if previous:
            old = previous.content.text
            changes = await registry.reader.run(name, jobs.diff, old, previous.number, text, number)
    except RegistryError as error:
        changes = [f"Cannot show the changes: {error.message.removeprefix('Invalid schema: ')}"]
    return context.render(
        "schema.html",
        title=name,
        name=name,
        versions=versions,
        selected=selected,
        text=text,
        changes=changes,
        base=f"/schemas/{quote(name, safe='')}",
        draft=draft,
        problems=problems,
        compatibility=await _compatibility(context, name),
    )


async def _compatibility(context: RequestContext, subject: str) -> dict[str, object] | None:
    if not await context.console.caller(context.user).filter_allowed("describe_configs", [subject]):
        return None
    state = await _registry(context).state()
    return {
        "effective": state.setting(subject, settings.LEVEL) or DEFAULT_LEVEL,
        "override": state.configs.get(subject, {}).get(settings.LEVEL, ""),
        "options": {"": "Registry default"} | {level: level for level in LEVELS},
    }


@ROUTES.post("/schemas/{subject:quoted}/compatibility", _render_subject)
async def _set_compatibility(context: RequestContext, form: Form) -> Response:
    name, caller = context.params["subject"], context.console.caller(context.user)
    await caller.check_scope("alter_configs", name)
    registry, level = _registry(context), form.get("level") or None
    if level or (await registry.state()).configs.get(name, {}).keys() - {settings.LEVEL}:
        await settings.change(registry.log, name, {settings.LEVEL: level})
    else:
        await settings.delete(registry.log, CONFIG, name)
    await caller.audit()
    return context.redirect(
        f"/schemas/{quote(name, safe='')}", f"Compatibility set to {level or 'the default'}."
    )


@ROUTES.get("/create-subject")
async def _create_form(context: RequestContext) -> Response:
    _registry(context)
    return context.render("subject_create.html", title="Create subject", types=sorted(TYPES))


@ROUTES.post("/schemas", _create_form)
async def _create(context: RequestContext, form: Form) -> Response:
    registry, caller = _registry(context), context.console.caller(context.user)
    name, text = form.get("name", "").strip(), form.get("schema", "").replace("\r\n", "\n")
    if not (name and text.strip() and form.get("type") in TYPES):
        raise HTTPException(400, "a subject needs a name, a type and a schema")
    body = SchemaBody.model_validate({"schema": text, "schemaType": form["type"]})
    state, subject = await authorize_subject(
        registry, caller, "write", names.join(names.DEFAULT, name), body
    )
    if state.versions(subject):
        raise HTTPException(409, f"subject {subject} already exists; add a version on its page")
    version = await registry.register(subject, body, normalize=False)
    await caller.audit()
    return context.redirect(
        f"/schemas/{quote(subject, safe='')}",
        f"Subject {subject} created with schema ID {version.id}.",
    )


@ROUTES.post("/schemas/{subject:quoted}")
async def _change(context: RequestContext, form: Form) -> Response:
    """Register a version, check its compatibility or delete one."""
    registry, name = _registry(context), context.params["subject"]
    caller, url = context.console.caller(context.user), f"/schemas/{quote(name, safe='')}"
    if "delete" in form:
        _, subject = await authorize_subject(registry, caller, "delete", name)
        number = await registry.delete_version(subject, form["delete"], permanent=False)
        await caller.audit()
        versions = registry.versions(await registry.state(), subject, deleted=True)
        all_deleted = all(version.deleted for version in versions)
        message = f"Version {number} deleted. Records that use it can still be decoded."
        return context.redirect("/schemas" if all_deleted else url, message)
    # Browsers submit CRLF line endings.
    draft = form.get("schema", "").replace("\r\n", "\n")
    latest = registry.versions(await registry.state(), name)[-1]
    references = [reference._asdict() for reference in latest.content.references]
    body = SchemaBody.model_validate(
        {"schema": draft, "schemaType": latest.content.type, "references": references}
    )
    operation = "write" if "register" in form else "read"
    state, subject = await authorize_subject(registry, caller, operation, name, body)
    if "register" in form:
        version = await registry.register(subject, body, normalize=False)
        await caller.audit()
        return context.redirect(
            url, f"Registered version {version.number} with schema ID {version.id}."
        )
    try:
        problems = await registry.compare(state, subject, body, None, normalize=False)
    except RegistryError as error:
        problems = [error.message]
    return await _render_subject(context, draft, problems)
