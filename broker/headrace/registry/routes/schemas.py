"""Routes for schemas by ID or GUID, contexts and server metadata."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any
from uuid import UUID

from fastapi import APIRouter, Path, Query, Request
from fastapi.responses import PlainTextResponse, Response

from headrace import __version__
from headrace.registry import names, settings
from headrace.registry.errors import schema_not_found
from headrace.registry.formats import TYPES
from headrace.registry.routes import (
    IS_TRUE,
    CurrentCaller,
    Deleted,
    Form,
    Limit,
    Offset,
    Service,
    context_of,
    page,
    version_response,
)

if TYPE_CHECKING:
    from headrace.registry.access import Caller
    from headrace.registry.service import Registry
    from headrace.registry.state import State, Version

router = APIRouter(tags=["schemas"])
Id = Annotated[int, Path(description="Schema ID.", le=2**31 - 1)]
Guid = Annotated[UUID, Path(description="Schema GUID, as used in record headers.")]
SubjectHint = Annotated[str | None, Query(description="Subject to look up the ID under.")]
LatestOnly = Annotated[
    bool, IS_TRUE, Query(description="Return only the latest version of each subject.")
]
MaxId = Annotated[bool, IS_TRUE, Query(description="Include the highest schema ID in the context.")]
ContextName = Annotated[str, Path(description="Context name, such as `.old`.")]
Namespace = Annotated[str, Path(description="Cluster ID, or `-` for this cluster.")]
TopicName = Annotated[str, Path(description="Topic name.")]
# The maximum page size of GET /schemas.
PAGE_SIZE_MAX = 1_000


@router.post("/", include_in_schema=False)
@router.get("/", summary="Check that the registry is reachable")
async def root() -> dict[str, Any]:
    """Return an empty object."""
    return {}


@router.get("/status/ready", summary="Check readiness")
async def ready(registry: Service) -> dict[str, Any]:
    """Succeed once the registry has loaded all schemas."""
    await registry.state()
    return {}


@router.get("/schemas/types", summary="List schema types")
async def types() -> list[str]:
    """Return the supported schema formats."""
    return list(TYPES)


@router.get("/schemas", summary="List schemas")
async def schemas(
    request: Request,
    registry: Service,
    caller: CurrentCaller,
    subjectPrefix: Annotated[
        str, Query(description="Subject prefix to filter by. `:*:` matches all contexts.")
    ] = "",
    deleted: Deleted = False,
    latestOnly: LatestOnly = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[dict[str, Any]]:
    """Return at most 1,000 schemas per request."""
    state = await registry.state()
    prefix = names.join(context_of(request), subjectPrefix)
    matching = [name for name in sorted(state.subjects) if names.matches(name, prefix)]
    visible = await caller.filter_allowed("describe", matching)
    selected: list[Version] = []
    for name in matching:
        if name in visible:
            versions = state.versions(name, deleted=deleted)
            selected += versions[-1:] if latestOnly else versions
    page_size = PAGE_SIZE_MAX if limit <= 0 else min(limit, PAGE_SIZE_MAX)
    return [
        await version_response(registry, version) for version in page(selected, offset, page_size)
    ]


async def _readable_versions(
    request: Request, registry: Registry, caller: Caller, id_: int, subject: str | None
) -> tuple[State, list[Version]]:
    """Return the readable versions with this ID, those of `subject` first."""
    target = names.join(context_of(request), subject or "")

    def find(state: State) -> list[Version]:
        return state.resolve_id(
            settings.resolve_alias(state, target) if subject else target, id_, anywhere=True
        )

    if subject and not any(version.subject == target for version in find(registry.log.state)):
        # The ID may have just been registered for this subject in another context.
        await registry.log.refresh()
    return await caller.readable_versions(registry, id_, find)


@router.get("/schemas/ids/{id}", summary="Get a schema by ID")
async def by_id(
    request: Request,
    registry: Service,
    caller: CurrentCaller,
    id: Id,
    subject: SubjectHint = None,
    form: Form = "",
    fetchMaxId: MaxId = False,
) -> dict[str, Any]:
    """Return the schema even if it is soft-deleted."""
    state, versions = await _readable_versions(request, registry, caller, id, subject)
    response = await version_response(registry, versions[0], form)
    # Clients compare the whole response with the schema that they registered.
    skipped = {"id", "guid", "subject", "version", "deleted"}
    response = {key: value for key, value in response.items() if key not in skipped}
    if fetchMaxId:
        response["maxId"] = state.contexts[names.split(versions[0].subject)[0]].last_id
    return response


@router.get(
    "/schemas/ids/{id}/schema",
    summary="Get the schema text by ID",
    response_class=PlainTextResponse,
)
async def text_by_id(
    request: Request,
    registry: Service,
    caller: CurrentCaller,
    id: Id,
    subject: SubjectHint = None,
    form: Form = "",
) -> Response:
    """Return only the schema, without a JSON wrapper."""
    _, versions = await _readable_versions(request, registry, caller, id, subject)
    response = await version_response(registry, versions[0], form)
    return Response(response["schema"], media_type="application/json")


async def _visible_versions(
    request: Request,
    registry: Registry,
    caller: Caller,
    id_: int,
    subject: str | None,
    deleted: bool,
) -> list[Version]:
    state = await registry.state()
    target = names.join(context_of(request), subject or "")
    versions = state.resolve_id(target, id_, anywhere=True)
    if not versions:
        raise schema_not_found(id_)
    visible = await caller.filter_allowed("describe", (version.subject for version in versions))
    return [
        version
        for version in sorted(versions, key=lambda version: (version.subject, version.number))
        if (deleted or not version.deleted)
        and version.subject in visible
        and names.split(target)[1] in {"", names.split(version.subject)[1]}
    ]


@router.get("/schemas/ids/{id}/subjects", summary="List the subjects of a schema")
async def subjects_of(
    request: Request,
    registry: Service,
    caller: CurrentCaller,
    id: Id,
    subject: SubjectHint = None,
    deleted: Deleted = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[str]:
    """Return the subjects that this schema ID is registered under."""
    versions = await _visible_versions(request, registry, caller, id, subject, deleted)
    return page(dict.fromkeys(version.subject for version in versions), offset, limit)


@router.get("/schemas/ids/{id}/versions", summary="List the versions of a schema")
async def versions_of(
    request: Request,
    registry: Service,
    caller: CurrentCaller,
    id: Id,
    subject: SubjectHint = None,
    deleted: Deleted = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[dict[str, Any]]:
    """Return each subject and version that has this schema ID."""
    versions = await _visible_versions(request, registry, caller, id, subject, deleted)
    entries = ({"subject": version.subject, "version": version.number} for version in versions)
    return page(entries, offset, limit)


@router.get("/schemas/guids/{guid}", summary="Get a schema by GUID")
async def by_guid(
    registry: Service, caller: CurrentCaller, guid: Guid, form: Form = ""
) -> dict[str, Any]:
    """Unlike its ID, a schema's GUID is the same in all contexts and clusters."""
    for catch_up in (False, True):
        state = await registry.state() if catch_up else registry.log.state
        versions = [version for _, version in state.by_guid(guid.bytes)]
        if versions:
            await caller.check("read", versions[0].subject)
            response = await version_response(registry, versions[0], form)
            skipped = {"subject", "version", "deleted", "id"}
            return {key: value for key, value in response.items() if key not in skipped}
    raise schema_not_found(guid)


@router.get("/schemas/guids/{guid}/ids", summary="List the IDs of a GUID")
async def ids_of(registry: Service, caller: CurrentCaller, guid: Guid) -> list[dict[str, Any]]:
    """Return the schema's ID in each context that contains it."""
    await caller.check("describe")
    versions = list((await registry.state()).by_guid(guid.bytes))
    if not versions:
        raise schema_not_found(guid)
    return [{"context": context, "id": version.id} for context, version in versions]


@router.get("/contexts", summary="List contexts")
async def contexts(
    registry: Service,
    caller: CurrentCaller,
    contextPrefix: Annotated[str, Query(description="Context prefix to filter by.")] = "",
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[str]:
    """Return all contexts in use, including the default context."""
    await caller.check("describe")
    state = await registry.state()
    return page((c for c in sorted(state.contexts) if c.startswith(contextPrefix)), offset, limit)


@router.delete("/contexts/{context:quoted}", summary="Delete a context", status_code=204)
async def delete_context(registry: Service, caller: CurrentCaller, context: ContextName) -> None:
    """The context must have no subjects."""
    await caller.check("delete")
    name = context.strip(":")
    await registry.delete_context(name if name.startswith(".") else f".{name}")
    await caller.audit()


@router.get("/v1/metadata/id", summary="Get the cluster ID")
async def cluster(request: Request) -> dict[str, Any]:
    """Tools use this ID to distinguish registries."""
    return {"id": request.app.state.engine.status()["cluster_uuid"] or "", "scope": {"path": []}}


@router.get("/v1/metadata/version", summary="Get the server version")
async def served() -> dict[str, Any]:
    """Return the Headrace version of this node."""
    return {"version": __version__, "commitId": ""}


@router.get(
    "/associations/resources/{namespace:quoted}/{name:quoted}",
    summary="List the subjects associated with a topic",
)
async def associations(namespace: Namespace, name: TopicName) -> list[Any]:  # noqa: ARG001
    """Always return an empty list, so that clients fall back to their subject name strategy."""
    return []
