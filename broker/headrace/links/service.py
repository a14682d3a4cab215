"""Link operations. They run with the node's privileges, so authorize the user first."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import Kafka
from headrace.cluster.links import OWNED, Links
from headrace.cluster.nodes import Nodes
from headrace.errors import (
    DeadlineError,
    EngineError,
    InvalidArgumentError,
    NotFoundError,
    RefusedError,
    UnavailableError,
)
from headrace.links import checks, failback, losses
from headrace.links.losses import FAILED_OVER
from headrace.links.models import (
    LinkDeletion,
    LinkFailover,
    LinkRecords,
    LinkTransition,
    LinkUpdate,
)
from headrace.links.peer_services import GROUPS_SERVICE, STATUS_SERVICE, SYNC_SERVICE
from headrace.links.problems import Problems, describe
from headrace.links.remote import Remote, batches, parse_servers
from headrace.links.status import UNFINISHED, aggregate, summarize, unreported
from headrace.links.sync import GROUPS_TIMEOUT_S, OFFSETS_FAILED, SyncReport
from headrace.links.topics import TopicSync
from headrace.retry import attempts_async
from headrace.words import abridged

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import Fork, LinkView, MirrorTopicView
    from headrace.bridge.peers import Peers
    from headrace.cluster.links import Action
    from headrace.links.models import (
        Link,
        LinkFailback,
        LinkRecordsQuery,
        LinkRejoin,
        LinkResync,
        LinkSpec,
        LinkStatus,
        LinkSwitch,
        LinkTopic,
        LinkTopics,
        TopicState,
    )

STATUS_TIMEOUT_S = 3.0
SYNC_TIMEOUT_S = 30.0
TRANSITION_TIMEOUT_S = 20.0
# How long new leaders may take to be elected and to report.
LEADER_TIMEOUT_S = 5.0
# How long a failover waits for a source that may still report its end offsets.
SETTLE_TIMEOUT_S = 2.0
STATE_POLL_S, STATUS_POLL_S = 0.05, 0.25
CAUSES_SHOWN = 20
IN_TRANSITION = {"switching", "returning", "failing_over"}
FINISHED = {*FAILED_OVER, "switched"}
OUTCOMES: dict[Action, TopicState] = {
    "switch": "reversed",
    "switch_without_reverse": "switched",
    "switch_back": "mirroring",
    "end_reverse": "switched",
}


class LinkService:
    """Methods raise EngineError."""

    def __init__(self, engine: EngineApi, peers: Peers) -> None:
        self._engine = engine
        self._links = Links(engine)
        self._nodes = Nodes(engine)
        self._peers = peers

    async def list_links(self) -> list[Link]:
        return [summarize(link) for link in await self._links.all()]

    async def status(self, name: str) -> LinkStatus:
        link = await self._links.get(name)
        responses = await self._peers.broadcast(
            STATUS_SERVICE, {"name": name}, STATUS_TIMEOUT_S, include_self=True
        )
        return aggregate(link, responses)

    async def create(self, name: str, spec: LinkSpec) -> LinkStatus:
        await self._put(name, spec, create=True)
        await self._try_sync(name)
        async for _ in attempts_async(LEADER_TIMEOUT_S, STATUS_POLL_S):
            status = await self.status(name)
            if not any(map(unreported, status.topics)):
                break
        return status

    async def update(self, name: str, spec: LinkSpec) -> LinkUpdate:
        before = await self._links.get(name)
        link = summarize(before)
        if link.mechanism and spec.security is None and set(spec.servers) - set(link.servers):
            # Otherwise, whoever may change a link could have its password sent to any server.
            message = "stored credentials are not sent to new servers; provide them again "
            raise InvalidArgumentError("invalid_argument", f"{message}(--client-config)")
        if changed := await self._put(name, spec, create=False):
            await self._try_sync(name)
        added = {topic["name"] for topic in (await self._links.get(name))["topics"]}
        added -= {topic["name"] for topic in before["topics"]}
        return LinkUpdate(changed=changed, added_topics=sorted(added))

    async def _put(self, name: str, spec: LinkSpec, *, create: bool) -> bool:
        servers = parse_servers(spec.servers)
        settings = spec.model_dump() | {"servers": [server._asdict() for server in servers]}
        if create and spec.security is None:
            settings["security"] = {"tls": None, "sasl": None}
        return await self._links.put(name, settings, create=create)

    async def pause(self, name: str) -> Link:
        await self._links.get(name)
        await self._links.set_paused(name, paused=True)
        return summarize(await self._links.get(name))

    async def resume(self, name: str) -> Link:
        await self._links.get(name)
        await self._links.set_paused(name, paused=False)
        return summarize(await self._links.get(name))

    async def delete(self, name: str) -> LinkDeletion:
        topics = (await self._links.get(name))["topics"]
        if mirrors := [topic["name"] for topic in topics if topic["state"] not in OWNED]:
            raise RefusedError(
                "refused",
                f"link '{name}' still mirrors {abridged(mirrors)}; switch or fail over these "
                "topics, or pause the link and delete them",
            )
        warnings = []
        if switched := [topic["name"] for topic in topics if topic["state"] != "failed_over"]:
            sync = await self._try_sync(name, offsets_only=True)
            if sync is None:
                warnings.append("committed offsets were not copied a last time: the sync timed out")
            else:
                warnings += map(describe, sync.problems)
                warnings += checks.stranded_groups(switched, sync)
        await self._links.delete(name)
        return LinkDeletion(warnings=warnings)

    async def switch(self, name: str, request: LinkSwitch) -> LinkTransition:
        _require_active(await self._links.get(name))
        sync = await self._sync(name)
        names = _select(await self._links.get(name), request.topics, "mirroring")
        if await self._check_switch(name, names, sync, force=request.force):
            sync = await self._sync(name)
            await self._check_switch(name, names, sync, force=request.force)
        warnings = checks.warnings(await self._topics(name, names), sync, reverse=request.reverse)
        action: Action = "switch" if request.reverse else "switch_without_reverse"
        return await self._transition(name, names, action, warnings, dry_run=request.dry_run)

    async def _check_switch(
        self, name: str, names: list[str], sync: SyncReport, *, force: bool
    ) -> bool:
        """Raise RefusedError unless the topics can switch. Return whether that took waiting."""
        waited = False
        async for _ in attempts_async(checks.QUIET_MS / 1000 + LEADER_TIMEOUT_S, STATUS_POLL_S):
            topics = await self._topics(name, names)
            causes = checks.sync_failures(topics, sync, force=force) + checks.failures(topics)
            unready = checks.unready(topics, force=force)
            if causes or not unready:
                break
            waited = True
        forceable = [] if force else checks.high_lag(topics) + checks.recent_writers(topics)
        hint = "--force ignores lag and writers" if forceable and not causes else ""
        _refuse(f"cannot switch link '{name}'", (causes or unready) + forceable, hint)
        return waited

    async def switch_back(self, name: str, request: LinkTopics) -> LinkTransition:
        link = await self._links.get(name)
        _require_active(link)
        names = _select(link, request.topics, "reversed")
        sync = await self._sync(name, offsets_only=True)
        topics = await self._topics(name, names)
        causes = checks.failures(topics) + checks.unready(topics, force=True)
        others = [topic.name for topic in topics if not topic.error]
        hint = f"select the topics that can return with --topic: {abridged(others)}"
        hint = hint if 0 < len(others) < len(names) else ""
        _refuse(f"cannot switch link '{name}' back", causes + checks.high_lag(topics), hint)
        warnings = [describe(problem) for problem in sync.problems if problem.severity == "error"]
        if not request.dry_run:
            # Writes are then held only for the groups that are running.
            early = {"name": name, "returning": names}
            await self._peers.broadcast(GROUPS_SERVICE, early, GROUPS_TIMEOUT_S, include_self=True)
        result = await self._transition(
            name, names, "switch_back", warnings, dry_run=request.dry_run
        )
        if not request.dry_run and (after := await self._try_sync(name)):
            result.warnings += [describe(p) for p in after.problems if p.code == "access_differs"]
            if principals := after.local_principals:
                message = "the source lacks ACLs that they have here; a link does not create them"
                result.warnings.append(f"{abridged(principals)}: {message}")
        return result

    async def end_reverse(self, name: str, request: LinkTopics) -> LinkTransition:
        link = await self._links.get(name)
        names = _select(link, request.topics, "reversed")
        sync = await self._try_sync(name, offsets_only=True)
        warnings = checks.stranded_groups(names, sync) if sync else []
        return await self._transition(name, names, "end_reverse", warnings, dry_run=request.dry_run)

    async def _transition(
        self, name: str, names: list[str], action: Action, warnings: list[str], *, dry_run: bool
    ) -> LinkTransition:
        state = OUTCOMES[action]
        result = LinkTransition(topics=names, state=state, pause_ms=None, warnings=warnings)
        if dry_run:
            return result
        await self._links.begin_transition(name, names, action)
        topics = await self._await_transition(name, names)
        if pending := [topic["name"] for topic in topics if topic["state"] in IN_TRANSITION]:
            message = f"the switch of {abridged(pending)} has not finished; follow it with: "
            raise DeadlineError("timed_out", f"{message}headrace link status {name}")
        done = [topic["name"] for topic in topics if topic["state"] == state]
        _refuse(
            "the switch was rolled back",
            [f"{t['name']}: {t['notice'] or t['error']}" for t in topics if t["state"] != state],
            f"the other topics were switched: {abridged(done)}" if done else "",
        )
        if action != "end_reverse":
            # Picks up the commits that the source accepted since the checks.
            await self._try_sync(name, offsets_only=True)
            pauses = [topic.pause_ms for topic in await self._topics(name, names)]
            result.pause_ms = max((pause for pause in pauses if pause is not None), default=None)
        return result

    async def failover(self, name: str, request: LinkTopics) -> LinkFailover:
        link = await self._links.get(name)
        # Naming its topics abandons an unfinished failback.
        also = UNFINISHED if request.topics else set()
        left = [t["name"] for t in link["topics"] if t["state"] in UNFINISHED - also]
        hint = failback.ABANDON.format(name=name)
        warnings = [f"{abridged(left)}: in a failback; {hint}"] * bool(left)
        states = {topic["name"]: topic["state"] for topic in link["topics"]}
        if "mirroring" not in states.values():
            _refuse("no topic is mirroring", warnings)
        selected = {states.get(topic) for topic in request.topics or states}
        if selected & FAILED_OVER and selected <= FINISHED:
            if link["paused"] or not set(states.values()) <= FINISHED:
                hint = f"show the report with: headrace link status {name}"
                raise RefusedError("refused", f"the topics have already failed over; {hint}")
            # An earlier command was interrupted before it paused the link.
            also = FAILED_OVER
        names = _select(link, request.topics, "mirroring", "switching", *also)
        status = await self.status(name)
        before = {topic.name: topic for topic in status.topics if topic.name in names}
        codes = {OFFSETS_FAILED, "records_skipped"}
        warnings += [describe(p) for p in status.problems if p.code in codes]
        topics, paused = await self._views(name, names), False
        if not request.dry_run:
            if new := [topic for topic in names if states[topic] not in FAILED_OVER]:
                await self._links.begin_transition(name, new, "failover")
            topics = await self._await_transition(name, names)
            if pending := [t["name"] for t in topics if t["state"] != "failed_over"]:
                message = f"{abridged(pending)} will be writable once all partitions have a leader"
                warnings.append(message)
            after = {topic["state"] for topic in (await self._links.get(name))["topics"]}
            # If the source returns, it must not create topics here.
            if paused := after <= FINISHED:
                await self._links.set_paused(name, paused=True)
            topics = await self._settled(name, names)
        warnings += losses.warnings(link, topics, list(before.values()))
        with contextlib.suppress(EngineError, TimeoutError):
            async with asyncio.timeout(SETTLE_TIMEOUT_S):
                remote, problems = Remote(self._links, name), Problems()
                await losses.find_unmirrored(link, remote, await remote.source_metadata(), problems)
                warnings += map(describe, problems.to_list())
        lost = [loss for t in topics for loss in losses.of_topic(t, before.get(t["name"]))]
        return LinkFailover(topics=names, partitions=lost, paused=paused, warnings=warnings)

    async def _settled(self, name: str, names: list[str]) -> list[MirrorTopicView]:
        async for _ in attempts_async(SETTLE_TIMEOUT_S, STATE_POLL_S):
            topics = await self._views(name, names)
            if all(fork["is_settled"] for topic in topics for fork in topic["forks"]):
                break
        return topics

    async def resync(self, name: str, request: LinkResync) -> LinkTransition:
        link, names = await self._links.get(name), sorted(set(request.topics))
        _require_active(link)
        if existing := [topic for topic in names if topic not in link["retired"]]:
            _select(link, existing, "mirroring", *["diverged"] * request.discard_diverged)
        remote, problems = Remote(self._links, name), Problems()
        source, failure = (
            await remote.source_metadata(),
            "cannot resync, so the local records are kept",
        )
        _refuse(failure, [f"{n}: not found at the source" for n in names if n not in source.topics])
        topic_sync = TopicSync(Kafka.as_node(self._engine), remote)
        mirrors = await topic_sync.define(link, source, names, {}, problems)
        _refuse(failure, [describe(p) for p in problems.to_list() if p.severity == "error"])
        if not request.dry_run:
            for batch in batches(mirrors):
                await self._links.resync(name, batch, request.fences)
            await self._try_sync(name)
        return LinkTransition(topics=names, state="mirroring", pause_ms=None, warnings=[])

    async def failback(self, name: str, request: LinkRejoin) -> LinkFailback:
        security: Any = request.security.model_dump() if request.security else {}
        plan = await self._links.fail_back(
            name,
            parse_servers(request.servers),
            security,
            restored=request.restored,
            dry_run=request.dry_run,
        )
        return failback.describe(name, plan)

    async def unmirrored(self, query: LinkRecordsQuery) -> LinkRecords:
        fork: Fork | None = (
            None if query.deletions else {"end": query.diverged_at, "aborted": query.aborted}
        )
        page = await self._links.unmirrored(
            query.topic, query.partition, fork, query.offset, query.fence
        )
        return LinkRecords.model_validate(page)

    async def _views(self, name: str, names: list[str]) -> list[MirrorTopicView]:
        selected = set(names)
        return [t for t in (await self._links.get(name))["topics"] if t["name"] in selected]

    async def _await_transition(self, name: str, names: list[str]) -> list[MirrorTopicView]:
        """Return the topics once their transition has ended or timed out."""
        async for _ in attempts_async(TRANSITION_TIMEOUT_S, STATE_POLL_S):
            topics = await self._views(name, names)
            if all(t["state"] not in IN_TRANSITION for t in topics):
                break
        return topics

    async def _topics(self, name: str, names: list[str]) -> list[LinkTopic]:
        selected = set(names)
        return [topic for topic in (await self.status(name)).topics if topic.name in selected]

    async def _sync(self, name: str, *, offsets_only: bool = False) -> SyncReport:
        """Have the active controller sync the link now."""
        request = {"name": name, "offsets_only": offsets_only}
        async for _ in attempts_async(LEADER_TIMEOUT_S, STATUS_POLL_S):
            controller = (await self._nodes.cluster_info())["controller_id"]
            if controller is not None and (
                report := await self._peers.request(
                    controller, SYNC_SERVICE, request, SYNC_TIMEOUT_S
                )
            ):
                return SyncReport.model_validate(report)
        raise UnavailableError("no_leader", f"cannot sync link '{name}': no active controller")

    async def _try_sync(self, name: str, *, offsets_only: bool = False) -> SyncReport | None:
        with contextlib.suppress(EngineError):
            return await self._sync(name, offsets_only=offsets_only)
        return None


def _require_active(link: LinkView) -> None:
    if link["paused"]:
        name = link["name"]
        message = f"link '{name}' is paused; resume it with: headrace link resume {name}"
        raise RefusedError("refused", message)


def _select(link: LinkView, requested: list[str], state: TopicState, *others: str) -> list[str]:
    """Return the requested topics, which must be in one of the states, or else all that are."""
    allowed = {state, *others}
    states = {topic["name"]: topic["state"] for topic in link["topics"]}
    if unknown := [name for name in requested if name not in states]:
        raise NotFoundError("not_found", f"link '{link['name']}' has no topic {abridged(unknown)}")
    if wrong := [f"{n} is {states[n]}" for n in requested if states[n] not in allowed]:
        raise RefusedError("refused", f"topics must be {state}, but {abridged(wrong)}")
    names = sorted(set(requested) or (name for name in states if states[name] in allowed))
    if not names:
        raise RefusedError("refused", f"link '{link['name']}' has no topic that is {state}")
    return names


def _refuse(failure: str, causes: list[str], hint: str = "") -> None:
    """Raise RefusedError with one line for each cause, if there are any."""
    if not causes:
        return
    lines = [f"{failure}:", *(f"  {cause}" for cause in causes[:CAUSES_SHOWN])]
    if len(causes) > CAUSES_SHOWN:
        lines.append(f"  and {len(causes) - CAUSES_SHOWN} more")
    raise RefusedError("refused", "\n".join([*lines, hint] if hint else lines))
