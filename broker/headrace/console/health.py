"""Monitors cluster health and tracks when problems start and end."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from headrace.cluster.links import Links
from headrace.errors import EngineError
from headrace.transforms.status import statuses
from headrace.words import (
    CONTROLLER_NAME,
    describe_loss,
    describe_quorum_risk,
    offline_remedy,
    plural,
    quorum_remedy,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from headrace.bridge.generated.models import Broker, HealthOverview, LostOffsets, NodeUsage
    from headrace.console.history import History
    from headrace.links.service import LinkService
    from headrace.services import NodeServices
    from headrace.transforms.status import TransformStatus

log = logging.getLogger(__name__)

POLL_INTERVAL_S = 2
# Sleep at least this many times as long as a check took.
IDLE_FACTOR = 50
TRANSFORM_POLL_INTERVAL_S = 20.0
LINK_POLL_INTERVAL_S = 10.0
# How long a resolved problem stays on the overview.
RESOLVED_VISIBLE_S = 600
LIST_LIMIT = 5


@dataclass(frozen=True)
class Problem:
    """A condition that needs attention, with a safe next step."""

    key: str
    title: str
    impact: str
    next_step: str
    link: str
    is_critical: bool = True


def problems(health: HealthOverview) -> Iterator[Problem]:
    """Yield the cluster's problems, most severe first."""
    if health["controller_id"] is None:
        yield Problem(
            "controller",
            "No active controller",
            "Topics, users and configuration cannot be changed. Produce and fetch still work.",
            _offline_step(health),
            "/nodes",
        )
    if count := health["leaderless_count"]:
        yield Problem(
            "leaderless",
            f"{count:,} offline {plural('partition', count)}",
            "Partitions without a leader cannot be written or read.",
            _offline_step(health),
            "/topics?only=not_well",
        )
    healing = {node["node_id"]: node["message"] for node in health["healing"]}
    healed = {node["node_id"] for node in health["healing"] if node["state"] == "finished"}
    for node in health["nodes_down"]:
        impact = healing.get(node, "its replicas are offline until it is back")
        yield Problem(
            f"down-{node}",
            f"Node {node} is down",
            f"{impact[0].upper()}{impact[1:]}.",
            "Check its log (journalctl -u headrace) and restart it."
            + ("" if node in healed else " Do not stop other nodes."),
            f"/nodes/{node}",
        )
    for degraded in health["nodes_out_of_service"]:
        yield Problem(
            f"trouble-{degraded['node_id']}",
            f"Node {degraded['node_id']} is degraded",
            degraded["why"],
            "Fix the cause above. After a full disk, the node recovers once space is freed.",
            f"/nodes/{degraded['node_id']}",
        )
    if count := health["under_replicated_count"]:
        yield Problem(
            "behind",
            f"{count:,} under-replicated {plural('partition', count)}",
            "Another failure may stop writes to them.",
            "Restarted nodes catch up automatically. Do not stop other nodes until they have.",
            "/topics?only=not_well",
        )
    for loss in health["lost_offsets"]:
        yield Problem(
            f"lost-{loss['partition']}-{loss['node_id']}",
            describe_loss(loss["partition"], loss["ranges"]),
            _loss_impact(loss),
            f"Note the loss, then run: headrace partition acknowledge-loss {loss['partition']}",
            f"/nodes/{loss['node_id']}",
        )
    yield from _backup_problems(health)
    yield from _warnings(health)


def _backup_problems(health: HealthOverview) -> Iterator[Problem]:
    if any(problem["is_loss"] for problem in health["backup_problems"]):
        yield Problem(
            "bucket-damaged",
            "The bucket has lost records",
            "They are no longer on the disks, so their consumers are stuck.",
            "Put the objects back from the store's versions, or trim the partitions.",
            "/storage",
        )
    elif health["backup_problems"]:
        yield Problem(
            "backup-failing",
            "The backup needs attention",
            "A sweep has failed, or an object must be uploaded again.",
            "Check the cause, and the nodes' permissions in the store.",
            "/storage",
            is_critical=False,
        )


def _offline_step(health: HealthOverview) -> str:
    """Name no partition, because the reader may not be allowed to see its topic."""
    down = sorted({node for entry in health["offline_partitions"] for node in entry["nodes_down"]})
    step = offline_remedy(down, "headrace partition recover --all")
    return step[0].upper() + step[1:]


def _loss_impact(loss: LostOffsets) -> str:
    if loss["partition"] == CONTROLLER_NAME:
        return "Recent topics, users or settings may be missing. No node removes a replica for now."
    if all(start == end for start, end in loss["ranges"]):
        return "A forced recovery gave them up, and their offsets are reused."
    return (
        "They were corrupt, or a recovery gave them up. "
        f"Node {loss['node_id']} keeps what remains of them in .aside files."
    )


def _warnings(health: HealthOverview) -> Iterator[Problem]:
    if CONTROLLER_NAME in health["under_replicated_partitions"] and not health["nodes_down"]:
        yield Problem(
            "controller-behind",
            "A controller replica is out of sync",
            "Another failure may leave the cluster without a controller.",
            "Restarted nodes catch up automatically. Do not stop other nodes until they have.",
            "/nodes",
            is_critical=False,
        )
    for topic in health["internal_topics_below_target"]:
        yield Problem(
            f"replication-{topic['topic']}",
            f"{topic['topic']} has replication factor {topic['replication_factor']}, "
            f"below its target of {topic['target_replication_factor']}",
            "A node failure can make this internal topic unavailable.",
            "Replicas are added automatically. If this persists, run: headrace cluster rebalance",
            f"/topics/{topic['topic']}",
            is_critical=False,
        )
    for risk in health["quorum_risks"]:
        yield Problem(
            f"quorum-{risk['domain']}",
            f"A quorum depends on {risk['domain']}",
            # The reader may not be allowed to see the topics.
            f"Losing {describe_quorum_risk({**risk, 'topics': []})}.",
            f"Replicas spread automatically. If this persists, {quorum_remedy(risk)}",
            "/partitions",
            is_critical=False,
        )
    if nodes := health["nodes_with_wrong_clock"]:
        yield Problem(
            "clock",
            f"Clock skew on node {', '.join(map(str, nodes))}",
            "Record timestamps are wrong there, and time-based retention is suspended.",
            "Install chrony on the node, or check that it can reach its time servers.",
            "/nodes",
            is_critical=False,
        )
    if nodes := health["nodes_in_maintenance"]:
        yield Problem(
            "maintenance",
            f"Node {', '.join(map(str, nodes))} is in maintenance mode",
            "It does not lead any partitions.",
            "Exit maintenance mode when the work is done.",
            f"/nodes/{nodes[0]}",
            is_critical=False,
        )


def transform_problems(
    transforms: dict[str, TransformStatus], failed: set[tuple[str, int]]
) -> Iterator[Problem]:
    """Yield a problem for each transform that has partitions in `failed`."""
    for name, status in transforms.items():
        if count := sum(name == transform for transform, _ in failed):
            source = status.deployed.revision.definition.input_topic
            yield Problem(
                f"transform-{name}",
                f"Transform {name} has stopped on {count:,} {plural('partition', count)}",
                f"Records of {source} in those partitions are not being processed.",
                "Inspect the failed record, then deploy a fix or skip the record.",
                f"/transforms/{name}",
            )


def link_service(state: NodeServices) -> LinkService:
    from headrace.links.service import LinkService  # noqa: PLC0415 - most clusters have no link

    return LinkService(state.engine, state.peers)


def link_problem(name: str) -> Problem:
    return Problem(
        f"link-{name}",
        f"Link {name} is degraded",
        "Some records, topics or committed offsets are not being copied.",
        "Open the link for the error and the affected topics.",
        f"/links/{name}",
    )


class HealthMonitor:
    """Polls in the background, so that pages can show how long a problem has lasted."""

    def __init__(self, state: NodeServices, history: History) -> None:
        self._state = state
        self._history = history
        self.health: HealthOverview | None = None
        # Start and end times in Unix seconds, by problem key.
        self.since: dict[str, float] = {}
        self.resolved: dict[str, tuple[Problem, float]] = {}
        self.problems: list[Problem] = []
        # Each node's load at the last check.
        self._loads: list[NodeUsage] = []
        # Each node's start time, to detect restarts.
        self._started: dict[int, int] = {}
        # Transform status is polled less often because it requires a request to every node.
        self._transform_problems: list[Problem] = []
        self._failed_partitions: set[tuple[str, int]] = set()
        self._transforms_checked_at = -TRANSFORM_POLL_INTERVAL_S
        self._link_problems: list[Problem] = []
        self._degraded_links: set[str] = set()
        self._links_checked_at = -LINK_POLL_INTERVAL_S

    async def run(self) -> None:
        """Poll until canceled."""
        while True:
            started_at = time.monotonic()
            try:
                await self._check_transforms()
                await self._check_links()
                await self.refresh()
            except EngineError as error:
                log.debug("console health check failed: error=%s", error)
            # Checks are slow on clusters with many partitions, so bound their share of the CPU.
            elapsed_s = time.monotonic() - started_at
            await asyncio.sleep(max(POLL_INTERVAL_S, IDLE_FACTOR * elapsed_s))

    async def _check_transforms(self) -> None:
        transforms = self._state.transforms
        if transforms.is_idle:
            self._transform_problems, self._failed_partitions = [], set()
        elif time.monotonic() - self._transforms_checked_at >= TRANSFORM_POLL_INTERVAL_S:
            self._transforms_checked_at = time.monotonic()
            with contextlib.suppress(EngineError):
                by_name = await statuses(transforms)
                failed = {
                    (name, processor.partition)
                    for name, status in by_name.items()
                    for processor in status.halted
                }
                # Leader changes cause brief failures, so report only those seen twice in a row.
                self._transform_problems = list(
                    transform_problems(by_name, failed & self._failed_partitions)
                )
                self._failed_partitions = failed

    async def _check_links(self) -> None:
        if time.monotonic() - self._links_checked_at < LINK_POLL_INTERVAL_S:
            return
        self._links_checked_at = time.monotonic()
        with contextlib.suppress(EngineError):
            degraded = set()
            for link in await Links(self._state.engine).all():
                status = await link_service(self._state).status(link["name"])
                if status.health == "degraded":
                    degraded.add(status.name)
            # As with transforms, report only what is seen twice in a row.
            self._link_problems = list(map(link_problem, sorted(degraded & self._degraded_links)))
            self._degraded_links = degraded

    async def nodes(self) -> tuple[list[Broker], list[NodeUsage]]:
        """Return the nodes and their cached loads, which are expensive to compute."""
        brokers = await self._state.cluster.nodes.brokers()
        node_ids = {broker["id"] for broker in brokers}
        if self.health is None or node_ids - {load["node_id"] for load in self._loads}:
            await self.refresh()
        return brokers, [load for load in self._loads if load["node_id"] in node_ids]

    async def refresh(self) -> None:
        self.health = await self._state.cluster.nodes.health(LIST_LIMIT)
        now = time.time()
        current = [*problems(self.health), *self._transform_problems, *self._link_problems]
        keys = {problem.key for problem in current}
        for problem in self.problems:
            if problem.key not in keys:
                self.resolved[problem.key] = (problem, now)
                self.since.pop(problem.key, None)
                self._history.events.append((now, f"Resolved: {problem.title}"))
        self.resolved = {
            key: (problem, resolved_at)
            for key, (problem, resolved_at) in self.resolved.items()
            if now - resolved_at < RESOLVED_VISIBLE_S and key not in keys
        }
        for problem in current:
            if self.since.setdefault(problem.key, now) == now:
                self._history.events.append((now, problem.title))
        self.problems = current
        self._loads = await self._state.cluster.nodes.loads()
        for broker in await self._state.cluster.nodes.brokers():
            started = broker["started_at_ms"]
            if self._started.setdefault(broker["id"], started) != started:
                self._started[broker["id"]] = started
                self._history.events.append((started / 1000, f"Node {broker['id']} started"))
