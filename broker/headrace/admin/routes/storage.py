"""Tiered storage: the cluster's bucket, flushes and restores."""

from typing import TYPE_CHECKING, Annotated, cast

from fastapi import APIRouter, Body, Depends, Query, Request

from headrace.admin.auth import authenticated_user, require_superuser
from headrace.admin.dependencies import State
from headrace.admin.errors import CONFLICT, NOT_FOUND
from headrace.admin.storage_models import (
    FlushProgress,
    FlushStep,
    History,
    RestoreReport,
    RestoreRequest,
    StorageChange,
    StorageCheck,
    StorageStatus,
    Url,
    Uuid,
    VerifyProgress,
    VerifyStep,
)
from headrace.bridge import audit

if TYPE_CHECKING:
    from headrace.bridge.generated import models

router = APIRouter(prefix="/v1/storage", tags=["storage"])

# Whoever chooses the bucket receives every record, and a restore can add users and ACLs.
SUPERUSER = [Depends(require_superuser)]


@router.get("")
async def storage_status(request: Request, state: State) -> StorageStatus:
    """Get the bucket, the age of the backup, and the uploads and restores of each topic."""
    status = await state.cluster.storage.status(authenticated_user(request))
    return StorageStatus.model_validate(status)


@router.put("", responses=CONFLICT, dependencies=SUPERUSER)
async def set_storage(body: StorageChange, state: State) -> StorageCheck:
    """Probe a bucket from every live node, and start backing up all topics to it.

    Requires a superuser.
    """
    if body.dry_run:
        audit.discard()
    return _audited(await state.cluster.storage.set_bucket(body.url, dry_run=body.dry_run))


@router.delete("", responses=CONFLICT, dependencies=SUPERUSER)
async def unset_storage(state: State) -> StorageCheck:
    """Stop using the bucket, and leave its objects there.

    Requires a superuser. Refused while a topic is tiered.
    """
    return _audited(await state.cluster.storage.set_bucket(None))


def _audited(check: "models.StorageCheck") -> StorageCheck:
    """Only a URL that the engine has accepted is known to contain no secret."""
    urls = {"url": check["url"], "previous_url": check["previous_url"]}
    audit.add_resource("cluster", "kafka-cluster", urls)
    return StorageCheck.model_validate(check)


@router.post("/flush", responses=CONFLICT)
async def flush_storage(
    body: Annotated[FlushStep, Body(default_factory=FlushStep)], request: Request, state: State
) -> FlushProgress:
    """Upload everything that is committed, and wait for up to three seconds.

    Until `is_done` is true, repeat the request with the `ticket` of the response.
    """
    if body.ticket:
        audit.discard()
    ticket = cast("models.FlushTicket | None", body.model_dump()["ticket"])
    progress = await state.cluster.storage.flush(authenticated_user(request), ticket)
    return FlushProgress.model_validate(progress)


@router.get("/history", responses=NOT_FOUND | CONFLICT, dependencies=SUPERUSER)
async def storage_history(
    state: State,
    url: Annotated[Url | None, Query(description="Default: this cluster's bucket.")] = None,
    cluster_uuid: Annotated[
        Uuid | None, Query(description="Needed if several clusters have backups there.")
    ] = None,
) -> History:
    """List the restore points of this cluster, or of the one that wrote to `url`.

    Requires a superuser.
    """
    return History.model_validate(await state.cluster.storage.history(url, cluster_uuid))


@router.post("/verify", responses=NOT_FOUND | CONFLICT, dependencies=SUPERUSER)
async def verify_storage(body: VerifyStep, state: State) -> VerifyProgress:
    """Download and check the records of a backup, for about five seconds.

    Requires a superuser. Until `cursor` is null, repeat the request with that of the response.
    """
    if body.cursor:
        audit.discard()
    backup: models.BackupChoice = {"url": body.url, "cluster_uuid": body.cluster_uuid}
    progress = await state.cluster.storage.verify(backup, body.at_ms, body.topics, body.cursor)
    return VerifyProgress.model_validate(progress)


@router.post("/restore", responses=NOT_FOUND | CONFLICT, dependencies=SUPERUSER)
async def restore_from_storage(body: RestoreRequest, state: State) -> RestoreReport:
    """Start restoring a topic or a whole cluster from a bucket.

    Requires a superuser. Planning can take minutes. Follow the copy in `/v1/operations`. The
    restore continues if the request is interrupted, and repeating the request is safe.
    """
    if body.dry_run:
        audit.discard()
    if body.topic:
        audit.add_resource("topic", body.topic.new_name or body.topic.name, body.topic.model_dump())
    report = await state.cluster.storage.restore(
        body.url,
        body.cluster_uuid,
        cast("models.TopicChoice | None", body.model_dump()["topic"]),
        body.configs,
        skip_damaged=body.skip_damaged,
        dry_run=body.dry_run,
        at_ms=body.at_ms,
        selection=cast("models.TopicSelection", body.selection.model_dump()),
    )
    details = {"url": report["url"], "configs": body.configs, "topics": len(report["topics"])}
    details |= {"skip_damaged": body.skip_damaged, "at_ms": body.at_ms}
    audit.add_resource("backup", report["cluster_uuid"], details)
    return RestoreReport.model_validate(report)
