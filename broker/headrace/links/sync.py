"""Copies topics and access from a link's source. Runs on the active controller."""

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
from headrace.cluster.nodes import Nodes
from headrace.errors import EngineError
from headrace.links import losses
from headrace.links.access import AccessSync, follows_source
from headrace.links.ledger import Ledger
from headrace.links.models import LinkProblem  # noqa: TC001 - pydantic reads it at run time
from headrace.links.peer_services import GROUPS_SERVICE
from headrace.links.problems import Problems
from headrace.links.remote import Remote
from headrace.links.topics import TopicSync

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import GroupSyncReport, LinkView
    from headrace.bridge.peers import Peers

log = logging.getLogger(__name__)

# A large link is synced less often, so that it uses at most a tenth of the event loop.
IDLE_FACTOR, IDLE_MAX_S = 10, 60.0
GROUPS_TIMEOUT_S = 25.0
OFFSETS_FAILED = "offsets_not_synced"
OMISSIONS_MAX, RESOURCES_MAX = 20, 100


class SyncReport(BaseModel):
    problems: list[LinkProblem] = []
    # None until this node has reached the source.
    synced_ms_ago: int | None = None
    source_partitions: dict[str, int] = {}
    # By `TOPIC-PARTITION`, where the source has records beyond a switch or failover.
    source_ends: dict[str, int] = {}
    # The linked topics of each group that has members at the source.
    active_groups: dict[str, list[str]] = {}
    # The principals that have ACLs only in this cluster.
    local_principals: list[str] = []

    def add_groups(self, reports: Iterable[GroupSyncReport]) -> None:
        """Add what the group coordinators of each node have reported."""
        problems = Problems()
        for report in reports:
            self.active_groups |= report["active"]
            for cause, groups in report["errors"].items():
                problems.error(OFFSETS_FAILED, f"cannot copy committed offsets: {cause}", *groups)
        if all(problem.code != "source_unavailable" for problem in self.problems):
            self.problems += problems.to_list()


class LinkSync:
    def __init__(self, engine: EngineApi, peers: Peers, name: str) -> None:
        self._peers = peers
        self._nodes = Nodes(engine)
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
        report = (await self._run(offsets_only=offsets_only)).model_copy(deep=True)
        if report.source_partitions:
            request = {"name": self._name}
            reports = await self._peers.broadcast(
                GROUPS_SERVICE, request, GROUPS_TIMEOUT_S, include_self=True
            )
            live = {broker["id"] for broker in await self._nodes.brokers() if broker["is_alive"]}
            for node in live - reports.keys():
                cause = f"node {node} did not respond"
                reports[node] = {"active": {}, "errors": {cause: []}}
            report.add_groups(reports.values())
        return report.model_dump()

    def error_counts(self) -> dict[str, int]:
        counts = {"source_unavailable": 0}
        for problem in self._report.problems:
            if problem.severity == "error":
                counts[problem.code] = counts.get(problem.code, 0) + (len(problem.resources) or 1)
        return counts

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
                elif any(topic["state"] in losses.FAILED_OVER for topic in link["topics"]):
                    await self._inspect_old_primary(link, report, problems)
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
        source = await self._remote.source_metadata()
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
            await self._copy_access(link, report, problems)
        with self._step(problems, "source_unavailable", "cannot read the source's end offsets"):
            report.source_ends = await losses.find_stranded(
                link, self._remote, source, intact, problems
            )
        if not offsets_only and follows_source(link):
            await self._store_omissions(link, problems)
        self._synced_at = time.monotonic()

    async def _inspect_old_primary(
        self, link: LinkView, report: SyncReport, problems: Problems
    ) -> None:
        with contextlib.suppress(EngineError):
            source = await self._remote.source_metadata()
            await losses.find_unmirrored(link, self._remote, source, problems)
            intact = self._topics.intact(link, source)
            report.source_ends = await losses.find_stranded(
                link, self._remote, source, intact, problems
            )

    async def _copy_access(self, link: LinkView, report: SyncReport, problems: Problems) -> None:
        ledger = Ledger(self._links, self._name)
        if link["sync_acls"]:
            with self._step(problems, "acls_not_synced", "cannot copy ACLs"):
                report.local_principals = await self._access.copy_acls(ledger, problems)
        if link["sync_quotas"]:
            with self._step(problems, "quotas_not_synced", "cannot copy quotas"):
                await self._access.copy_quotas(ledger, problems)
        if not {"acls_not_synced", "quotas_not_synced"} & {p.code for p in problems.to_list()}:
            await ledger.release()

    async def _store_omissions(self, link: LinkView, problems: Problems) -> None:
        """Keep the errors for a failover, by which time the source no longer reveals them."""
        errors = [problem for problem in problems.to_list() if problem.severity == "error"]
        omissions = [
            p.model_copy(
                update={"resources": sorted(p.resources)[:RESOURCES_MAX]}
            ).model_dump_json()
            for p in errors[:OMISSIONS_MAX]
        ]
        if sorted(omissions) != link["omissions"]:
            # If the source has failed during this sync, the earlier errors remain.
            await self._remote.cluster()
            await self._links.set_omissions(self._name, sorted(omissions))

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
