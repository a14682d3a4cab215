"""Schemas by their ids, and what clients ask of a registry first."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any
from uuid import UUID

from fastapi import APIRouter, Path, Query, Request
from fastapi.responses import PlainTextResponse, Response

from headrace import __version__
from headrace.registry import names, settings
from headrace.registry.errors import no_schema
from headrace.registry.formats import TYPES
from headrace.registry.routes import (
    IS_TRUE,
    Deleted,
    Form,
    Limit,
    Offset,
    Service,
    Who,
    context_of,
    page,
    shown,
)

if TYPE_CHECKING:
    from headrace.registry.access import Caller
    from headrace.registry.service import Registry
    from headrace.registry.state import State, Version

router = APIRouter(tags=["schemas"])
Id = Annotated[int, Path(description="The schema's id.", le=2**31 - 1)]
Guid = Annotated[UUID, Path(description="What records carry in their headers.")]
Under = Annotated[str | None, Query(description="The subject that it is looked for under.")]
LatestOnly = Annotated[bool, IS_TRUE, Query(description="Only the latest version of each subject.")]
MaxId = Annotated[bool, IS_TRUE, Query(description="With the highest id of the context.")]
ContextName = Annotated[str, Path(description="The context, such as .old.")]
Namespace = Annotated[str, Path(description="The cluster; -: this one.")]
TopicName = Annotated[str, Path(description="The topic.")]
# A list of all schemas has no more, whoever asks.
LISTED_MAX = 1_000


@router.post("/", include_in_schema=False)
@router.get("/", summary="Whether there is a registry")
async def root() -> dict[str, Any]:
    """An empty object."""
    return {}


@router.get("/status/ready", summary="Whether the registry serves")
async def ready(registry: Service) -> dict[str, Any]:
    """As soon as it has read all schemas."""
    await registry.state()
    return {}


@router.get("/schemas/types", summary="Formats")
async def types() -> list[str]:
    """In which schemas may be written."""
    return list(TYPES)


@router.get("/schemas", summary="All schemas")
async def schemas(
    request: Request,
    registry: Service,
    who: Who,
    subjectPrefix: Annotated[
        str, Query(description="The beginning of their subjects; `:*:` means all contexts.")
    ] = "",
    deleted: Deleted = False,
    latestOnly: LatestOnly = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[dict[str, Any]]:
    """At most 1,000 at a time."""
    state = await registry.state()
    prefix = names.join(context_of(request), subjectPrefix) or ""
    matching = [name for name in sorted(state.subjects) if names.matches(name, prefix)]
    visible = await who.among("describe", matching)
    found: list[Version] = []
    for name in matching:
        if name in visible:
            versions = state.versions(name, deleted=deleted)
            found += versions[-1:] if latestOnly else versions
    wanted = LISTED_MAX if limit <= 0 else min(limit, LISTED_MAX)
    return [await shown(registry, version) for version in page(found, offset, wanted)]


async def _holders(
    request: Request, registry: Registry, who: Caller, id_: int, subject: str | None
) -> tuple[State, list[Version]]:
    """Versions that are the schema, those first that the caller means. Raises RegistryError."""
    target = names.join(context_of(request), subject or "")

    def find(state: State) -> list[Version]:
        return state.holders_for(
            settings.target(state, target) if subject else target, id_, anywhere=True
        )

    if subject and not any(version.subject == target for version in find(registry.log.state)):
        # The subject may just have got this id in another context.
        await registry.log.refresh()
    return await who.holders(registry, id_, find)


@router.get("/schemas/ids/{id}", summary="A schema")
async def by_id(
    request: Request,
    registry: Service,
    who: Who,
    id: Id,
    subject: Under = None,
    form: Form = "",
    fetchMaxId: MaxId = False,
) -> dict[str, Any]:
    """Also one that was deleted, but not for good."""
    state, found = await _holders(request, registry, who, id, subject)
    answer = await shown(registry, found[0], form)
    # clients compare the whole answer with the schema that they registered
    skipped = {"id", "guid", "subject", "version", "deleted"}
    answer = {key: value for key, value in answer.items() if key not in skipped}
    if fetchMaxId:
        answer["maxId"] = state.contexts[names.split(found[0].subject)[0]].last_id
    return answer


@router.get("/schemas/ids/{id}/schema", summary="A schema's text", response_class=PlainTextResponse)
async def text_by_id(
    request: Request,
    registry: Service,
    who: Who,
    id: Id,
    subject: Under = None,
    form: Form = "",
) -> Response:
    """Alone."""
    _, found = await _holders(request, registry, who, id, subject)
    answer = await shown(registry, found[0], form)
    return Response(answer["schema"], media_type="application/json")


async def _where(
    request: Request, registry: Registry, who: Caller, id_: int, subject: str | None, deleted: bool
) -> list[Version]:
    state = await registry.state()
    target = names.join(context_of(request), subject or "")
    found = state.holders_for(target, id_, anywhere=True)
    if not found:
        raise no_schema(id_)
    visible = await who.among("describe", (version.subject for version in found))
    return [
        version
        for version in sorted(found, key=lambda version: (version.subject, version.number))
        if (deleted or not version.deleted)
        and version.subject in visible
        and names.split(target)[1] in {"", names.split(version.subject)[1]}
    ]


@router.get("/schemas/ids/{id}/subjects", summary="Subjects that have a schema")
async def subjects_of(
    request: Request,
    registry: Service,
    who: Who,
    id: Id,
    subject: Under = None,
    deleted: Deleted = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[str]:
    """Their names."""
    found = await _where(request, registry, who, id, subject, deleted)
    return page(dict.fromkeys(version.subject for version in found), offset, limit)


@router.get("/schemas/ids/{id}/versions", summary="Versions that are a schema")
async def versions_of(
    request: Request,
    registry: Service,
    who: Who,
    id: Id,
    subject: Under = None,
    deleted: Deleted = False,
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[dict[str, Any]]:
    """With their subjects."""
    found = await _where(request, registry, who, id, subject, deleted)
    lines = ({"subject": version.subject, "version": version.number} for version in found)
    return page(lines, offset, limit)


@router.get("/schemas/guids/{guid}", summary="A schema by its guid")
async def by_guid(registry: Service, who: Who, guid: Guid, form: Form = "") -> dict[str, Any]:
    """Guids are the same in all contexts and clusters."""
    for is_read in (False, True):
        state = await registry.state() if is_read else registry.log.state
        found = [version for _, version in state.by_guid(guid.bytes)]
        if found:
            await who.check("read", found[0].subject)
            answer = await shown(registry, found[0], form)
            skipped = {"subject", "version", "deleted", "id"}
            return {key: value for key, value in answer.items() if key not in skipped}
    raise no_schema(guid)


@router.get("/schemas/guids/{guid}/ids", summary="A guid's ids")
async def ids_of(registry: Service, who: Who, guid: Guid) -> list[dict[str, Any]]:
    """One in each context that has the schema."""
    await who.check("describe")
    found = list((await registry.state()).by_guid(guid.bytes))
    if not found:
        raise no_schema(guid)
    return [{"context": context, "id": version.id} for context, version in found]


@router.get("/contexts", summary="Contexts")
async def contexts(
    registry: Service,
    who: Who,
    contextPrefix: Annotated[str, Query(description="Their beginning.")] = "",
    offset: Offset = 0,
    limit: Limit = -1,
) -> list[str]:
    """That have something in them, and the default one."""
    await who.check("describe")
    state = await registry.state()
    return page((c for c in sorted(state.contexts) if c.startswith(contextPrefix)), offset, limit)


@router.delete("/contexts/{context:quoted}", summary="Delete a context", status_code=204)
async def delete_context(registry: Service, who: Who, context: ContextName) -> None:
    """It must be empty."""
    await who.check("delete")
    name = context.strip(":")
    await registry.delete_context(name if name.startswith(".") else f".{name}")
    await who.note()


@router.get("/v1/metadata/id", summary="Which cluster this is")
async def cluster(request: Request) -> dict[str, Any]:
    """For tools that compare registries."""
    return {"id": request.app.state.engine.status()["cluster_uuid"] or "", "scope": {"path": []}}


@router.get("/v1/metadata/version", summary="Which version serves")
async def served() -> dict[str, Any]:
    """Of Headrace."""
    return {"version": __version__, "commitId": ""}


@router.get(
    "/associations/resources/{namespace:quoted}/{name:quoted}", summary="Subjects of a topic"
)
async def associations(namespace: Namespace, name: TopicName) -> list[Any]:  # noqa: ARG001
    """None: clients then take the names that they always took."""
    return []
