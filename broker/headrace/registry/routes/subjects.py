"""Subjects and their versions."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Annotated, Any

from fastapi import APIRouter, Query, Request
from fastapi.responses import PlainTextResponse, Response

from headrace.registry import names
from headrace.registry.errors import VERSION_NOT_FOUND, RegistryError, no_subject
from headrace.registry.models import SchemaBody
from headrace.registry.routes import (
    IS_TRUE,
    Deleted,
    DeletedOnly,
    Form,
    Limit,
    Normalize,
    Offset,
    Service,
    Subject,
    VersionText,
    Who,
    context_of,
    opened,
    page,
    shown,
    subjects_read,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.registry.state import State, Version

router = APIRouter(tags=["subjects"])
Permanent = Annotated[bool, IS_TRUE, Query(description="Delete for good what was deleted before.")]
JSON = "application/json"


async def _in_any_context(
    state: State, who: Who, subject: str, find: Callable[[str], Awaitable[Version]]
) -> Version:
    """Search a subject, then its namesakes in other contexts that the caller may read."""
    try:
        return await find(subject)
    except RegistryError as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise
        for other in sorted(await who.among("read", state.in_other_contexts(subject))):
            try:
                return await find(other)
            except RegistryError as other_error:
                if other_error.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                    raise
        raise


async def _version(
    registry: Service, who: Who, subject: str, number: str, *, deleted: bool
) -> Version:
    state, target = await opened(registry, who, "read", subject)

    async def find(name: str) -> Version:
        return registry.version(state, name, number, deleted=deleted)

    return await _in_any_context(state, who, target, find)


@router.get("/subjects", summary="Names of subjects")
async def subjects(
    request: Request,
    registry: Service,
    who: Who,
    subjectPrefix: Annotated[
        str | None, Query(description="Their beginning; `:*:` means all contexts.")
    ] = None,
    deleted: Deleted = False,
    deletedOnly: DeletedOnly = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[str]:
    """In the order of their names."""
    state = await registry.state()
    context = context_of(request)
    prefix = subjectPrefix
    if prefix is None:
        prefix = names.EVERYWHERE if context == names.DEFAULT else f":{context}:"
    else:
        prefix = names.join(context, prefix)
    found = []
    for name in sorted(state.subjects):
        if not names.matches(name, prefix):
            continue
        lives = state.latest(name) is not None
        if lives != deletedOnly or (deleted and not deletedOnly):
            found.append(name)
    visible = await who.among("describe", found)
    return page((name for name in found if name in visible), offset, limit)


@router.post("/subjects/{subject:quoted}", summary="Look for a schema under a subject")
async def look_up(
    registry: Service,
    who: Who,
    subject: Subject,
    body: SchemaBody,
    normalize: Normalize = False,
    form: Form = "",
    deleted: Deleted = False,
) -> dict[str, Any]:
    """Registers nothing."""
    state, target = await opened(registry, who, "read", subject, body)

    async def find(name: str) -> Version:
        if name != target:
            await who.check_each("read", subjects_read(state, name, body))
        return await registry.look_up(state, name, body, normalize=normalize, deleted=deleted)

    version = await _in_any_context(state, who, target, find)
    return await shown(registry, version, form)


@router.delete("/subjects/{subject:quoted}", summary="Delete a subject")
async def delete_subject(
    registry: Service, who: Who, subject: Subject, permanent: Permanent = False
) -> list[int]:
    """Its versions can still be read by id, until it is deleted for good."""
    _, target = await opened(registry, who, "delete", subject)
    deleted = await registry.delete_subject(target, permanent=permanent)
    await who.note()
    return deleted


@router.get("/subjects/{subject:quoted}/metadata", summary="The latest version with metadata")
async def with_metadata(
    registry: Service,
    who: Who,
    subject: Subject,
    key: Annotated[list[str], Query(description="A property; may be repeated.")],
    value: Annotated[list[str], Query(description="Its value, in the same order.")],
    deleted: Deleted = False,
    form: Form = "",
) -> dict[str, Any]:
    """The highest one whose properties have all of these values."""
    state, target = await opened(registry, who, "read", subject)
    wanted = dict(zip(key, value, strict=False)).items()
    versions = registry.versions(state, target, deleted=deleted)
    for version in reversed(versions):
        properties = (version.content.metadata or {}).get("properties") or {}
        if wanted <= properties.items():
            return await shown(registry, version, form)
    raise RegistryError(VERSION_NOT_FOUND, "Version with this metadata not found.")


@router.get("/subjects/{subject:quoted}/versions", summary="A subject's versions")
async def versions(
    registry: Service,
    who: Who,
    subject: Subject,
    deleted: Deleted = False,
    deletedOnly: DeletedOnly = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[int]:
    """Their numbers."""
    state, target = await opened(registry, who, "describe", subject)
    found = registry.versions(state, target, deleted=deleted or deletedOnly)
    if deletedOnly:
        found = [version for version in found if version.deleted]
        if not found:
            raise no_subject(target)
    return page((version.number for version in found), offset, limit)


@router.post("/subjects/{subject:quoted}/versions", summary="Register a schema")
async def register(
    registry: Service,
    who: Who,
    subject: Subject,
    body: SchemaBody,
    normalize: Normalize = False,
    form: Form = "",
) -> dict[str, Any]:
    """Under a subject, which need not exist. What is there already keeps its id and version."""
    _, target = await opened(registry, who, "write", subject, body)
    version = await registry.register(target, body, normalize=normalize)
    await who.note()
    found = await shown(registry, version, form)
    return {key: value for key, value in found.items() if key not in {"subject", "deleted"}}


@router.get("/subjects/{subject:quoted}/versions/{version:quoted}", summary="One version")
async def version(
    registry: Service,
    who: Who,
    subject: Subject,
    version: VersionText,
    form: Form = "",
    deleted: Deleted = False,
) -> dict[str, Any]:
    """With its schema."""
    found = await _version(registry, who, subject, version, deleted=deleted)
    return await shown(registry, found, form)


@router.get(
    "/subjects/{subject:quoted}/versions/{version:quoted}/schema",
    summary="The schema of one version",
    response_class=PlainTextResponse,
)
async def schema(
    registry: Service,
    who: Who,
    subject: Subject,
    version: VersionText,
    form: Form = "",
    deleted: Deleted = False,
) -> Response:
    """Its text alone."""
    found = await _version(registry, who, subject, version, deleted=deleted)
    return Response((await shown(registry, found, form))["schema"], media_type=JSON)


@router.get(
    "/subjects/{subject:quoted}/versions/{version:quoted}/referencedby",
    summary="Schemas that refer to a version",
)
async def referenced_by(
    registry: Service,
    who: Who,
    subject: Subject,
    version: VersionText,
    deleted: Deleted = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[int]:
    """Their ids."""
    state, target = await opened(registry, who, "describe", subject)
    found = registry.version(state, target, version, deleted=True)
    referrers = state.referrers(found)
    ids = sorted({other.id for other in referrers if deleted or not other.deleted})
    return page(ids, offset, limit)


@router.delete("/subjects/{subject:quoted}/versions/{version:quoted}", summary="Delete a version")
async def delete_version(
    registry: Service,
    who: Who,
    subject: Subject,
    version: VersionText,
    permanent: Permanent = False,
) -> int:
    """Returns its number."""
    _, target = await opened(registry, who, "delete", subject)
    number = await registry.delete_version(target, version, permanent=permanent)
    await who.note()
    return number
