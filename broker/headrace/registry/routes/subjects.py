"""Routes for subjects and their versions."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Annotated, Any

from fastapi import APIRouter, Query, Request
from fastapi.responses import PlainTextResponse, Response

from headrace.registry import names
from headrace.registry.errors import VERSION_NOT_FOUND, RegistryError, subject_not_found
from headrace.registry.models import SchemaBody
from headrace.registry.routes import (
    IS_TRUE,
    CurrentCaller,
    Deleted,
    DeletedOnly,
    Form,
    Limit,
    Normalize,
    Offset,
    Service,
    Subject,
    VersionText,
    authorize_subject,
    context_of,
    page,
    subjects_read,
    version_response,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from headrace.registry.state import State, Version

router = APIRouter(tags=["subjects"])
Permanent = Annotated[
    bool, IS_TRUE, Query(description="Delete permanently. Requires a prior soft delete.")
]
JSON = "application/json"
VERSION = "/subjects/{subject:quoted}/versions/{version:quoted}"


async def _in_any_context(
    state: State, caller: CurrentCaller, subject: str, find: Callable[[str], Awaitable[Version]]
) -> Version:
    """Search a subject, then readable subjects with the same name in other contexts."""
    try:
        return await find(subject)
    except RegistryError as error:
        if error.http_status != HTTPStatus.NOT_FOUND:
            raise
        for other in sorted(await caller.filter_allowed("read", state.in_other_contexts(subject))):
            try:
                return await find(other)
            except RegistryError as other_error:
                if other_error.http_status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                    raise
        raise


async def _version(
    registry: Service, caller: CurrentCaller, subject: str, number: str, *, deleted: bool
) -> Version:
    state, target = await authorize_subject(registry, caller, "read", subject)

    async def find(name: str) -> Version:
        return registry.version(state, name, number, deleted=deleted)

    return await _in_any_context(state, caller, target, find)


@router.get("/subjects", summary="List subjects")
async def subjects(
    request: Request,
    registry: Service,
    caller: CurrentCaller,
    subjectPrefix: Annotated[
        str | None, Query(description="Subject prefix to filter by. `:*:` matches all contexts.")
    ] = None,
    deleted: Deleted = False,
    deletedOnly: DeletedOnly = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[str]:
    """Return the subject names in sorted order."""
    state = await registry.state()
    context = context_of(request)
    prefix = subjectPrefix
    if prefix is None:
        prefix = names.ALL_CONTEXTS if context == names.DEFAULT else f":{context}:"
    else:
        prefix = names.join(context, prefix)
    matching = []
    for name in sorted(state.subjects):
        if not names.matches(name, prefix):
            continue
        is_active = state.latest(name) is not None
        if is_active != deletedOnly or (deleted and not deletedOnly):
            matching.append(name)
    visible = await caller.filter_allowed("describe", matching)
    return page((name for name in matching if name in visible), offset, limit)


@router.post("/subjects/{subject:quoted}", summary="Look up a schema under a subject")
async def look_up(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    body: SchemaBody,
    normalize: Normalize = False,
    form: Form = "",
    deleted: Deleted = False,
) -> dict[str, Any]:
    """Return the matching version without registering anything."""
    state, target = await authorize_subject(registry, caller, "read", subject, body)

    async def find(name: str) -> Version:
        if name != target:
            await caller.check_each("read", subjects_read(state, name, body))
        return await registry.look_up(state, name, body, normalize=normalize, deleted=deleted)

    version = await _in_any_context(state, caller, target, find)
    return await version_response(registry, version, form)


@router.delete("/subjects/{subject:quoted}", summary="Delete a subject")
async def delete_subject(
    registry: Service, caller: CurrentCaller, subject: Subject, permanent: Permanent = False
) -> list[int]:
    """Soft-deleted versions remain readable by ID until they are permanently deleted."""
    _, target = await authorize_subject(registry, caller, "delete", subject)
    deleted = await registry.delete_subject(target, permanent=permanent)
    await caller.audit()
    return deleted


@router.get("/subjects/{subject:quoted}/metadata", summary="Find a version by metadata")
async def with_metadata(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    key: Annotated[list[str], Query(description="Metadata property name. Can be repeated.")],
    value: Annotated[list[str], Query(description="Property value, one for each `key`.")],
    deleted: Deleted = False,
    form: Form = "",
) -> dict[str, Any]:
    """Return the latest version whose metadata has all the given properties."""
    state, target = await authorize_subject(registry, caller, "read", subject)
    required = dict(zip(key, value, strict=False)).items()
    versions = registry.versions(state, target, deleted=deleted)
    for version in reversed(versions):
        properties = (version.content.metadata or {}).get("properties") or {}
        if required <= properties.items():
            return await version_response(registry, version, form)
    raise RegistryError(VERSION_NOT_FOUND, "Version with this metadata not found.")


@router.get("/subjects/{subject:quoted}/versions", summary="List the versions of a subject")
async def versions(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    deleted: Deleted = False,
    deletedOnly: DeletedOnly = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[int]:
    """Return the version numbers."""
    state, target = await authorize_subject(registry, caller, "describe", subject)
    matching = registry.versions(state, target, deleted=deleted or deletedOnly)
    if deletedOnly:
        matching = [version for version in matching if version.deleted]
        if not matching:
            raise subject_not_found(target)
    return page((version.number for version in matching), offset, limit)


@router.post("/subjects/{subject:quoted}/versions", summary="Register a schema")
async def register(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    body: SchemaBody,
    normalize: Normalize = False,
    form: Form = "",
) -> dict[str, Any]:
    """Create the subject if necessary. An already registered schema keeps its ID and version."""
    _, target = await authorize_subject(registry, caller, "write", subject, body)
    version = await registry.register(target, body, normalize=normalize)
    await caller.audit()
    response = await version_response(registry, version, form)
    return {key: value for key, value in response.items() if key not in {"subject", "deleted"}}


@router.get(VERSION, summary="Get a version")
async def version(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    version: VersionText,
    form: Form = "",
    deleted: Deleted = False,
) -> dict[str, Any]:
    """Return the schema with its ID, references and metadata."""
    stored = await _version(registry, caller, subject, version, deleted=deleted)
    return await version_response(registry, stored, form)


@router.get(
    f"{VERSION}/schema",
    summary="Get the schema text of a version",
    response_class=PlainTextResponse,
)
async def schema(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    version: VersionText,
    form: Form = "",
    deleted: Deleted = False,
) -> Response:
    """Return only the schema, without a JSON wrapper."""
    stored = await _version(registry, caller, subject, version, deleted=deleted)
    return Response((await version_response(registry, stored, form))["schema"], media_type=JSON)


@router.get(f"{VERSION}/referencedby", summary="List the schemas that reference a version")
async def referenced_by(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    version: VersionText,
    deleted: Deleted = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[int]:
    """Return the IDs of the referencing schemas."""
    state, target = await authorize_subject(registry, caller, "describe", subject)
    stored = registry.version(state, target, version, deleted=True)
    referrers = state.referrers(stored)
    ids = sorted({other.id for other in referrers if deleted or not other.deleted})
    return page(ids, offset, limit)


@router.delete(VERSION, summary="Delete a version")
async def delete_version(
    registry: Service,
    caller: CurrentCaller,
    subject: Subject,
    version: VersionText,
    permanent: Permanent = False,
) -> int:
    """Return the number of the deleted version."""
    _, target = await authorize_subject(registry, caller, "delete", subject)
    number = await registry.delete_version(target, version, permanent=permanent)
    await caller.audit()
    return number
