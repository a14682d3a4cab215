"""May this node stop now? One at a time does, unless all stop. It is back when it has caught up.

The permission is the one that whoever restarts nodes asks the cluster for (`restart_permit`), in
this node's own name. So a roll of playbooks, a person, and Kubernetes with its rolls, drains and
deletions never take two nodes away together.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from typing import TYPE_CHECKING, Any

from headrace.admin.models import Leave
from headrace.errors import EngineError, RefusedError, UnavailableError

if TYPE_CHECKING:
    from headrace.admin.state import AdminState

log = logging.getLogger(__name__)

# The others may take so long to say that they stop as well. Until then, one that died without a
# word has been missed, too.
LOOK_AROUND_S = 5.0
# Whoever asks does so every second: after this long without a word it has gone away.
WISH_LASTS_S = 15.0
# What leads only here is not handed over: nobody waits longer for that.
HAND_OVER_S = 30.0
ANSWER_WAIT_S = 2.0
NAMED = 5
# A partition without a leader does not tell whether its replica here is in sync. It may have lost
# its majority for good, which must not keep this node out for ever.
LEADERLESS_S = 30.0


class Leaving:
    """What this node knows of its own wish to stop, and of its return."""

    def __init__(self, state: AdminState) -> None:
        """Answers the other nodes, which ask whether this one stops as well."""
        self._state = state
        self._since = self._renewed = -math.inf
        # When the cluster has let this node go.
        self._let_go: float | None = None
        self._all_stop = False
        self._served_since: float | None = None
        self._has_caught_up = False
        state.peers.serve("leave", self._answer)

    @property
    def holder(self) -> str:
        """Who has the permission. An address stays when a node has lost its disk and its id."""
        return f"node at {self._state.settings.rpc_advertised()}"

    async def ask(self, seconds: int) -> Leave:
        """Says whether to stop now; ask again every second until then."""
        now = time.monotonic()
        if now - self._renewed > WISH_LASTS_S:
            self._since, self._let_go, self._all_stop = now, None, False
        self._renewed = now
        if self._state.phase != "ready":
            return Leave(may_stop=True, reason="this node does not serve")
        if self._all_stop or await self._do_all_stop():
            return Leave(may_stop=True, reason="all nodes stop")
        if now - self._since < LOOK_AROUND_S:
            return Leave(may_stop=False, reason="looking whether the other nodes are well")
        return await self._ask_cluster(now, seconds)

    async def _ask_cluster(self, now: float, seconds: int) -> Leave:
        """Takes the permission, then hands over what this node leads."""
        probe = await self._probe()
        suffering = probe["risks"]["rf1_offline"]
        if self._let_go is None:
            if passing := probe["passing_risks"]:
                named = ", ".join(passing[:NAMED])
                return Leave(may_stop=False, reason=f"too few replicas are in sync of {named}")
            try:
                await self._permit(probe["node_id"], seconds)
            except (RefusedError, UnavailableError) as error:
                return Leave(may_stop=False, reason=str(error))
            self._let_go = now
        leads = max(0, probe["leaders"] - len(suffering)) + probe["is_controller"]
        if leads and now - self._let_go < HAND_OVER_S:
            return Leave(may_stop=False, reason="handing over what this node leads")
        lasting = [name for names in probe["risks"].values() for name in names]
        return Leave(may_stop=True, suffering=lasting[:NAMED])

    async def stay(self) -> None:
        """This node does not stop after all."""
        self._renewed = -math.inf
        await self._permit(None, 0)

    async def lacks(self) -> str | None:
        """What this node lacks since its start; None for good once it had all."""
        if self._state.phase != "ready" or self._state.trouble():
            return "this node does not serve"
        if self._has_caught_up:
            return None
        if self._served_since is None:
            self._served_since = time.monotonic()
        probe = await self._probe()
        in_sync, all_ = probe["replicas_in_sync"], probe["replicas"]
        if time.monotonic() - self._served_since > LEADERLESS_S:
            all_ -= probe["replicas_leaderless"]
        if in_sync < all_:
            return f"{in_sync} of {all_} replicas are in sync"
        self._has_caught_up = True
        return None

    async def come_back(self) -> None:
        """Ends this node's permission to stop once it has caught up after its start."""
        while True:
            try:
                if await self.lacks() is None:
                    await self._permit(None, 0)
                    return
            except RefusedError:
                # Another one restarts nodes: this one's permission has ended.
                return
            except EngineError as error:
                log.debug("cannot tell yet whether this node has caught up: %s", error)
            await asyncio.sleep(1)

    async def _probe(self) -> dict[str, Any]:
        asked = {"node_id": self._state.node_id(), "limit": 10_000}
        probe: dict[str, Any] = await self._state.engine.call("restart_probe", asked)
        return probe

    async def _permit(self, node_id: int | None, seconds: int) -> None:
        arguments = {"holder": self.holder, "node_id": node_id, "for_ms": seconds * 1000}
        await self._state.engine.call("permit", arguments)

    async def _do_all_stop(self) -> bool:
        """Whether every other node wants to stop as well; then they all hear that they may."""
        here = self._state.node_id()
        others = {one["id"] for one in await self._state.engine.call("brokers")} - {here}
        for question in ({}, {"all_stop": True}):
            answers = await self._state.peers.broadcast("leave", question, ANSWER_WAIT_S)
            if {node for node, also in answers.items() if also} != others:
                return False
        self._all_stop = True
        return True

    async def _answer(self, question: dict[str, Any]) -> bool:
        wants = time.monotonic() - self._renewed < WISH_LASTS_S
        if wants and question.get("all_stop"):
            self._all_stop = True
        return wants
