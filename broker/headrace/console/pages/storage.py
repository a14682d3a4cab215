"""Tiered storage: the age of the backup, and the uploads and restores of each topic."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.console.context import PAGE_ROWS, RequestContext, Routes, paginate

if TYPE_CHECKING:
    from starlette.responses import Response

ROUTES = Routes()


@ROUTES.get("/storage")
async def _storage(context: RequestContext) -> Response:
    await context.authorize("describe")
    status = await context.cluster.storage.status(context.user)
    topics = [t for t in status["topics"] if status["url"] or t["restoring_partitions"]]
    waiting = [topic for topic in topics if topic["unsaved_age_ms"] is not None]
    start = context.number("from")
    return context.render(
        "storage.html",
        title="Tiered storage",
        storage=status,
        oldest=max(waiting, key=lambda topic: topic["unsaved_age_ms"] or 0, default=None),
        topics=topics[start : start + PAGE_ROWS],
        page=paginate(len(topics), start),
    )
