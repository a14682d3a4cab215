"""Links, which mirror topics from another cluster."""

from typing import Annotated, TypeVar

from fastapi import APIRouter, Body, HTTPException, Path, Request

from headrace.admin.auth import authenticated_user
from headrace.admin.dependencies import State
from headrace.admin.errors import CONFLICT, NOT_FOUND
from headrace.bridge import audit
from headrace.links.models import (
    Link,
    LinkDeletion,
    LinkFailback,
    LinkFailover,
    LinkRecords,
    LinkRecordsQuery,
    LinkRejoin,
    LinkResync,
    LinkSpec,
    LinkStatus,
    LinkSwitch,
    LinkTopics,
    LinkTransition,
    LinkUpdate,
    NewLink,
)
from headrace.links.selection import LINK_NAME

router = APIRouter(prefix="/v1/links", tags=["links"])

Result = TypeVar("Result", LinkTransition, LinkFailover, LinkFailback)
Name = Annotated[str, Path(description="The link's name.", pattern=LINK_NAME)]
Topics = Annotated[LinkTopics, Body(default_factory=LinkTopics)]
Switch = Annotated[LinkSwitch, Body(default_factory=LinkSwitch)]


def _audit(
    name: str, request: LinkSpec | LinkTopics | LinkResync | LinkRejoin | None = None
) -> None:
    if getattr(request, "dry_run", False):
        audit.discard()
    fields = (
        request.model_dump(exclude={"security", "name", "dry_run", "fences"}) if request else None
    )
    if fields and isinstance(request, LinkSpec):
        fields["has_security"] = request.security is not None
    audit.add_resource("link", name, fields)


def _audit_topics(result: Result) -> Result:
    for topic in result.topics:
        audit.add_resource("topic", topic)
    return result


@router.get("")
async def list_links(state: State) -> list[Link]:
    """List links."""
    return await state.links.service.list_links()


@router.post("", status_code=201, responses=CONFLICT)
async def create_link(body: NewLink, state: State) -> LinkStatus:
    """Create a link and start mirroring.

    Fails if this cluster cannot connect to the source.
    """
    _audit(body.name, body)
    return await state.links.service.create(body.name, body)


@router.get("/{name}", responses=NOT_FOUND)
async def link_status(name: Name, state: State) -> LinkStatus:
    """Get a link with its lag and problems, collected from all nodes."""
    return await state.links.service.status(name)


@router.put("/{name}", responses=NOT_FOUND | CONFLICT)
async def update_link(name: Name, body: LinkSpec, state: State) -> LinkUpdate:
    """Replace a link's settings.

    Topics that no longer match stay mirrored until they are deleted or switched. A link that
    authenticates with SASL accepts new servers only together with `security`.
    """
    _audit(name, body)
    return await state.links.service.update(name, body)


@router.delete("/{name}", responses=NOT_FOUND | CONFLICT)
async def delete_link(name: Name, state: State) -> LinkDeletion:
    """Delete a link whose topics have all been switched or failed over.

    Committed offsets are copied a last time. Topics, ACLs and quotas are kept.
    """
    _audit(name)
    return await state.links.service.delete(name)


@router.post("/{name}/pause", responses=NOT_FOUND)
async def pause_link(name: Name, state: State) -> Link:
    """Pause a link. Writes to its mirror topics fail with a retriable error."""
    _audit(name)
    return await state.links.service.pause(name)


@router.post("/{name}/resume", responses=NOT_FOUND)
async def resume_link(name: Name, state: State) -> Link:
    """Resume a link, and retry the topics that an error has stopped."""
    _audit(name)
    return await state.links.service.resume(name)


@router.post("/{name}/switch", responses=NOT_FOUND | CONFLICT)
async def switch_link(name: Name, body: Switch, state: State) -> LinkTransition:
    """Make this cluster the owner of mirror topics, and wait for the outcome.

    Refused if a topic has errors, high lag, missing partitions or recent writers at the source.
    """
    _audit(name, body)
    return _audit_topics(await state.links.service.switch(name, body))


@router.post("/{name}/switch_back", responses=NOT_FOUND | CONFLICT)
async def switch_link_back(name: Name, body: Topics, state: State) -> LinkTransition:
    """Make the source the owner of reversed topics again, and wait for the outcome."""
    _audit(name, body)
    return _audit_topics(await state.links.service.switch_back(name, body))


@router.post("/{name}/end_reverse", responses=NOT_FOUND | CONFLICT)
async def end_reverse(name: Name, body: Topics, state: State) -> LinkTransition:
    """Stop copying switched topics back to the source. This cannot be undone."""
    _audit(name, body)
    return _audit_topics(await state.links.service.end_reverse(name, body))


@router.post("/{name}/failover", responses=NOT_FOUND | CONFLICT)
async def fail_over(name: Name, body: Topics, state: State) -> LinkFailover:
    """Make mirror topics writable without waiting for the source. This cannot be undone.

    Open transactions are aborted. The response lists the records that had not been mirrored.
    """
    _audit(name, body)
    return _audit_topics(await state.links.service.failover(name, body))


@router.post("/{name}/resync", responses=NOT_FOUND | CONFLICT)
async def resync(name: Name, body: LinkResync, state: State) -> LinkTransition:
    """Delete the local records of mirror topics, and mirror them anew."""
    _audit(name, body)
    return _audit_topics(await state.links.service.resync(name, body))


@router.post("/{name}/failback", responses=CONFLICT)
async def fail_back(name: Name, body: LinkRejoin, state: State) -> LinkFailback:
    """Make the topics that another cluster has taken over read-only mirrors of it.

    Creates the link if necessary, and deletes nothing. Retention and compaction pause in the
    diverged topics. Save their records with `unmirrored`, and then `resync` them.
    """
    _audit(name, body)
    return _audit_topics(await state.links.service.failback(name, body))


@router.post("/{name}/unmirrored", responses=NOT_FOUND | CONFLICT)
async def read_unmirrored(
    name: Name, body: LinkRecordsQuery, request: Request, state: State
) -> LinkRecords:
    """Get a page of the committed records that the promoted cluster lacks.

    Also requires READ on the topic.
    """
    _audit(name)
    audit.add_resource("topic", body.topic)
    user = authenticated_user(request)
    if user and not await state.cluster.access.is_allowed(user, "read", "topic", body.topic):
        raise HTTPException(403, f"{user.principal} is not allowed to read topic {body.topic}")
    if body.partition >= len(await state.cluster.partitions.states(body.topic)):
        raise HTTPException(404, f"partition {body.topic}-{body.partition} not found")
    return await state.links.service.unmirrored(body)
