"""Copies everything but records from a link's source. Runs on the active controller."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from typing import TYPE_CHECKING, Any

from pydantic import BaseModel

from headrace.cluster.errors import RequestError
from headrace.cluster.kafka import Kafka
from headrace.cluster.links import Links
from headrace.errors import EngineError
from headrace.links.access import AccessSync, follows_source
from headrace.links.models import LinkProblem  # noqa: TC001 - pydantic reads it at run time
from headrace.links.offsets import NEVER_COPIED, OffsetSync
from headrace.links.problems import Problems
from headrace.links.remote import Remote
from headrace.links.topics import TopicSync
from headrace.words import counted

if TYPE_CHECKING:
    from collections.abc import Iterator

    from headrace.bridge.client import EngineApi
    from headrace.bridge.models import LinkView
    from headrace.links.remote import SourceMetadata

log = logging.getLogger(__name__)

# A large link is synced less often, so that it uses at most a tenth of the event loop.
IDLE_FACTOR, IDLE_MAX_S = 10, 60.0


class SyncReport(BaseModel):
    problems: list[LinkProblem] = []
    # None until this node has reached the source.
    synced_ms_ago: int | None = None
    source_partitions: dict[str, int] = {}
    # The linked topics of each group that has members at the source.
    active_groups: dict[str, list[str]] = {}


class LinkSync:
    def __init__(self, engine: EngineApi, name: str) -> None:
        self._name = name
        self._links = Links(engine)
        self._kafka = Kafka.as_node(engine)
        self._remote = Remote(self._links, name)
        self._topics = TopicSync(self._kafka, self._remote)
        self._access = AccessSync(self._kafka, self._remote, name)
        self._lock = asyncio.Lock()
        self._task: asyncio.Task[SyncReport] | None = None
        self._report = SyncReport()
        self._synced_at: float | None = None
        self._idle_until = 0.0

    def start(self) -> None:
        """Sync in the background, unless a sync is running or was recently expensive."""
        if not self._lock.locked() and time.monotonic() >= self._idle_until:
            self._task = asyncio.create_task(self._run())

    def cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def run_now(self, *, offsets_only: bool) -> dict[str, Any]:
        self._access.retry_rejected()
        return (await self._run(offsets_only=offsets_only)).model_dump()

    def report(self) -> dict[str, Any]:
        if self._synced_at is not None:
            self._report.synced_ms_ago = int((time.monotonic() - self._synced_at) * 1000)
        return self._report.model_dump()

    async def _run(self, *, offsets_only: bool = False) -> SyncReport:
        async with self._lock:
            cpu_before_s = time.thread_time()
            report, problems = SyncReport(), Problems()
            with self._step(problems, "source_unavailable", "cannot read from the source"):
                link = await self._links.get(self._name)
                if offsets_only or not link["paused"]:
                    await self._sync(link, report, problems, offsets_only=offsets_only)
            report.problems = problems.to_list()
            if not offsets_only:
                self._log_changes(report.problems)
                self._report = report
            idle_s = IDLE_FACTOR * (time.thread_time() - cpu_before_s)
            self._idle_until = time.monotonic() + min(idle_s, IDLE_MAX_S)
            return report

    async def _sync(
        self, link: LinkView, report: SyncReport, problems: Problems, *, offsets_only: bool
    ) -> None:
        source = await self._remote.metadata()
        if link["source_cluster_id"] not in {None, source.cluster_id}:
            message = "the source's address now belongs to another cluster; nothing is copied"
            problems.error("source_unavailable", message)
            return
        if not offsets_only:
            with self._step(problems, "topics_not_synced", "cannot copy topics"):
                await self._topics.run(link, source, problems)
            link = await self._links.get(self._name)
        intact = self._topics.intact(link, source)
        report.source_partitions = {name: len(source.topics[name].leaders) for name in intact}
        if not offsets_only and follows_source(link):
            if link["sync_acls"]:
                with self._step(problems, "acls_not_synced", "cannot copy ACLs"):
                    await self._access.copy_acls(problems)
            if link["sync_quotas"]:
                with self._step(problems, "quotas_not_synced", "cannot copy quotas"):
                    await self._access.copy_quotas(problems)
        topics = intact & {t["name"] for t in link["topics"] if t["state"] not in NEVER_COPIED}
        if topics:
            with self._step(problems, "offsets_not_synced", "cannot copy committed offsets"):
                offsets = OffsetSync(self._kafka, self._remote, self._name, problems)
                report.active_groups = await offsets.run(source.brokers, topics)
        with self._step(problems, "source_unavailable", "cannot read the source's end offsets"):
            await self._find_stranded(link, source, intact, problems)
        self._synced_at = time.monotonic()

    async def _find_stranded(
        self, link: LinkView, source: SourceMetadata, intact: set[str], problems: Problems
    ) -> None:
        """Report the records that the source has beyond the offsets at which the link let go."""
        ends = {
            topic["name"]: topic["ends"]
            for topic in link["topics"]
            if topic["state"] in {"switched", "failed_over"} and topic["name"] in intact
            # Empty if records were copied back after the switch.
            if topic["ends"]
        }
        for tp, end in sorted((await self._remote.end_offsets(source, ends)).items()):
            if (excess := end - ends[tp.topic].get(str(tp.partition), 0)) > 0:
                message = (
                    "the source has records that this cluster lacks, beyond the offset of the "
                )
                message += "switch or failover; stop their producers and copy them by hand"
                resource = f"{tp.topic}-{tp.partition} ({counted(excess, 'record')})"
                problems.warning("records_left_at_source", message, resource)

    @contextlib.contextmanager
    def _step(self, problems: Problems, code: str, failure: str) -> Iterator[None]:
        """Turn a failure into a problem, so that the other steps still run."""
        try:
            yield
        except (EngineError, RequestError) as error:
            problems.error(code, f"{failure}: {error}")
        except Exception:
            log.exception("link sync failed: link=%s", self._name)
            problems.error(code, f"{failure}: internal error; see the active controller's log")

    def _log_changes(self, problems: list[LinkProblem]) -> None:
        before = {p.code for p in self._report.problems if p.severity == "error"}
        errors = {p.code: p.message for p in problems if p.severity == "error"}
        for code in errors.keys() - before:
            log.warning("link problem: link=%s code=%s error=%r", self._name, code, errors[code])
        for code in before - errors.keys():
            log.info("link problem cleared: link=%s code=%s", self._name, code)
