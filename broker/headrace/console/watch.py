"""What is wrong with the cluster, and since when."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from headrace.errors import EngineError
from headrace.transforms.status import statuses
from headrace.words import plural

if TYPE_CHECKING:
    from collections.abc import Iterator

    from headrace.admin.state import AdminState
    from headrace.console.history import History
    from headrace.transforms.status import TransformStatus

log = logging.getLogger(__name__)

POLL_INTERVAL_S = 2
LOOK_SHARE = 50
TRANSFORMS_EVERY_S = 20.0
# For how long it is told that something was mended.
MENDED_S = 600
LISTED = 5


@dataclass(frozen=True)
class Problem:
    """Something that wants a hand, and the one safe next step."""

    key: str
    what: str
    harm: str
    step: str
    link: str
    is_bad: bool = True


def problems(health: dict[str, Any]) -> Iterator[Problem]:
    """Worst first."""
    if health["controller_id"] is None:
        yield Problem(
            "controller",
            "No controller is elected",
            "Topics, users and settings cannot be changed; records still flow.",
            "Start the nodes that are down: a majority of the controller's voters must live.",
            "/nodes",
        )
    if count := health["leaderless_count"]:
        yield Problem(
            "leaderless",
            f"{count:,} {plural('partition', count)} without a leader",
            "Nobody can write to them or read from them.",
            "Start the nodes that hold them. If one is lost for good, see the page on recovery.",
            "/topics?only=not_well",
        )
    for node in health["nodes_down"]:
        yield Problem(
            f"down-{node}",
            f"Node {node} is down",
            "Its partitions have fewer copies until it is back.",
            "Look at its log (journalctl -u headrace), start it again, and stop no other node.",
            f"/nodes/{node}",
        )
    for one in health["nodes_out_of_service"]:
        yield Problem(
            f"trouble-{one['node_id']}",
            f"Node {one['node_id']} does not do all that it should",
            one["why"],
            "Follow the advice above; the node serves again by itself where there is room.",
            f"/nodes/{one['node_id']}",
        )
    if count := health["under_replicated_count"]:
        yield Problem(
            "behind",
            f"{count:,} {plural('partition', count)} with too few copies in sync",
            "Another failure may stop writes to them.",
            "Nodes that have just started catch up by themselves. Stop no node meanwhile.",
            "/topics?only=not_well",
        )
    for topic in health["internal_topics_below_target"]:
        yield Problem(
            f"replication-{topic['topic']}",
            f"{topic['topic']} has replication factor {topic['replication_factor']}, "
            f"below its target of {topic['target_replication_factor']}",
            "A node failure can make this internal topic unavailable.",
            "Replicas are added automatically. If this persists, run: headrace cluster rebalance",
            f"/topics/{topic['topic']}",
            is_bad=False,
        )
    if nodes := health["nodes_with_wrong_clock"]:
        yield Problem(
            "clock",
            f"The clock is wrong on node {', '.join(map(str, nodes))}",
            "Records get wrong times there, and nothing is deleted by age.",
            "Install chrony there, or see why it does not reach its servers.",
            "/nodes",
            is_bad=False,
        )
    if nodes := health["nodes_in_maintenance"]:
        yield Problem(
            "maintenance",
            f"Node {', '.join(map(str, nodes))} is in maintenance",
            "It leads nothing.",
            "End its maintenance when the work is done.",
            f"/nodes/{nodes[0]}",
            is_bad=False,
        )


def halted(found: dict[str, TransformStatus], places: set[tuple[str, int]]) -> Iterator[Problem]:
    """Transforms with partitions that do not go on: those of `places`."""
    for name, one in found.items():
        if count := sum(name == which for which, _ in places):
            source = one.deployed.revision.definition.input_topic
            yield Problem(
                f"transform-{name}",
                f"Transform {name} does not go on in {count:,} {plural('partition', count)}",
                f"Records of {source} wait there, and nothing is made of them.",
                "See which record it is: deploy better code, or go on behind it.",
                f"/transforms/{name}",
            )


class Watch:
    """Looks all the time, so that a page knows since when."""

    def __init__(self, state: AdminState, history: History) -> None:
        """Has seen nothing yet."""
        self._state = state
        self._history = history
        self.health: dict[str, Any] | None = None
        # Since when (Unix seconds), by a problem's key; and when it ended.
        self.since: dict[str, float] = {}
        self.mended: dict[str, tuple[Problem, float]] = {}
        self.now: list[Problem] = []
        # What each node carries, as of the last look.
        self._loads: list[dict[str, Any]] = []
        # When each node started.
        self._started: dict[int, int] = {}
        # All nodes are asked about them: not at each look.
        self._halted: list[Problem] = []
        self._halted_places: set[tuple[str, int]] = set()
        self._halted_at = -TRANSFORMS_EVERY_S

    async def follow(self) -> None:
        """Until it is cancelled."""
        while True:
            begun = time.monotonic()
            try:
                await self._look_at_transforms()
                await self.look()
            except EngineError as error:
                log.debug("the console cannot look at the cluster: %s", error)
            # With very many partitions a look takes longer: it shall never take much of the node.
            taken = time.monotonic() - begun
            await asyncio.sleep(max(POLL_INTERVAL_S, LOOK_SHARE * taken))

    async def _look_at_transforms(self) -> None:
        transforms = self._state.transforms
        if transforms.is_idle:
            self._halted, self._halted_places = [], set()
        elif time.monotonic() - self._halted_at >= TRANSFORMS_EVERY_S:
            self._halted_at = time.monotonic()
            with contextlib.suppress(EngineError):
                found = await statuses(transforms)
                places = {(name, at.partition) for name, one in found.items() for at in one.halted}
                # While leaders move some fail for a moment: it counts when seen twice.
                self._halted = list(halted(found, places & self._halted_places))
                self._halted_places = places

    async def nodes(self) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
        """All nodes, and what each carries: of some seconds ago, so that no page counts anew."""
        brokers = await self._state.engine.call("brokers")
        known = {broker["id"] for broker in brokers}
        if known - {load["node_id"] for load in self._loads}:
            await self.look()
        return brokers, [load for load in self._loads if load["node_id"] in known]

    async def look(self) -> None:
        """Compares the cluster with what was known."""
        self.health = await self._state.engine.call("health_overview", {"limit": LISTED})
        now, found = time.time(), [*problems(self.health), *self._halted]
        keys = {problem.key for problem in found}
        for problem in self.now:
            if problem.key not in keys:
                self.mended[problem.key] = (problem, now)
                self.since.pop(problem.key, None)
                self._history.marks.append((now, f"{problem.what}: over"))
        self.mended = {
            key: (problem, at)
            for key, (problem, at) in self.mended.items()
            if now - at < MENDED_S and key not in keys
        }
        for problem in found:
            if self.since.setdefault(problem.key, now) == now:
                self._history.marks.append((now, problem.what))
        self.now = found
        self._loads = await self._state.engine.call("balance")
        for broker in await self._state.engine.call("brokers"):
            started = broker["started_at_ms"]
            if self._started.setdefault(broker["id"], started) != started:
                self._started[broker["id"]] = started
                self._history.marks.append((started / 1000, f"Node {broker['id']} started"))
