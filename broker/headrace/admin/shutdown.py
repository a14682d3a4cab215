"""Coordinated shutdown: nodes stop one at a time, unless the whole cluster is stopping.

A node acquires the cluster's restart permit in its own name and releases it once it has restarted
and caught up. Playbooks, operators and Kubernetes (rollouts, drains, pod deletions) share that
permit, so they never take two nodes down at once.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from typing import TYPE_CHECKING, Any

from headrace.errors import EngineError, RefusedError, UnavailableError

if TYPE_CHECKING:
    from headrace.admin.models import DrainStatus
    from headrace.admin.state import AdminState
    from headrace.bridge.generated.models import RestartProbe

log = logging.getLogger(__name__)

# Time for peers to report that they are stopping too, and for a crashed peer to be detected.
PEER_DISCOVERY_S = 5.0
# Callers poll every second. A request that is not repeated within this time is abandoned.
REQUEST_TTL_S = 15.0
# Some partitions may have no other eligible leader, so the wait must be bounded.
TRANSFER_TIMEOUT_S = 30.0
PEER_TIMEOUT_S = 2.0
MAX_LISTED = 5
# Replicas of a leaderless partition are never reported as in sync. Its quorum may be lost
# permanently, which must not keep this node from ever being considered caught up.
LEADERLESS_GRACE_S = 30.0


class ShutdownCoordinator:
    def __init__(self, state: AdminState) -> None:
        self._state = state
        self._nodes = state.cluster.nodes
        self._requested_at = self._renewed_at = -math.inf
        self._permitted_at: float | None = None
        self._cluster_stopping = False
        self._served_since: float | None = None
        self._has_caught_up = False
        state.peers.serve("leave", self._handle_peer)

    @property
    def holder(self) -> str:
        """The permit holder's name. Unlike the node ID, the address survives the loss of a disk."""
        return f"node at {self._state.settings.rpc_advertised()}"

    async def request_stop(self, seconds: int) -> DrainStatus:
        """Return whether the node may stop now. Poll every second until it may."""
        from headrace.admin.models import DrainStatus  # noqa: PLC0415 - slow to import

        now = time.monotonic()
        if now - self._renewed_at > REQUEST_TTL_S:
            self._requested_at, self._permitted_at, self._cluster_stopping = now, None, False
        self._renewed_at = now
        if self._state.phase != "ready":
            return DrainStatus(may_stop=True, reason="this node is not serving clients")
        if self._cluster_stopping or await self._are_all_stopping():
            return DrainStatus(may_stop=True, reason="all nodes are stopping")
        if now - self._requested_at < PEER_DISCOVERY_S:
            return DrainStatus(may_stop=False, reason="checking the health of the other nodes")
        return await self._drain(now, seconds)

    async def _drain(self, now: float, seconds: int) -> DrainStatus:
        """Acquire the restart permit, then wait for leadership to be transferred."""
        from headrace.admin.models import DrainStatus  # noqa: PLC0415 - slow to import

        probe = await self._probe()
        risks = probe["risks"]
        single_replica = risks["rf1_offline"]
        if self._permitted_at is None:
            if transient_risks := probe["passing_risks"]:
                partitions = ", ".join(transient_risks[:MAX_LISTED])
                return DrainStatus(may_stop=False, reason=f"too few in-sync replicas: {partitions}")
            try:
                await self._nodes.acquire_restart_permit(self.holder, probe["node_id"], seconds)
            except (RefusedError, UnavailableError) as error:
                return DrainStatus(may_stop=False, reason=str(error))
            self._permitted_at = now
        leaderships = max(0, probe["leaders"] - len(single_replica)) + probe["is_controller"]
        if leaderships and now - self._permitted_at < TRANSFER_TIMEOUT_S:
            return DrainStatus(may_stop=False, reason="transferring leadership")
        at_risk = [*single_replica, *risks["unavailable"], *risks["full_acks_produce_unavailable"]]
        return DrainStatus(may_stop=True, suffering=at_risk[:MAX_LISTED])

    async def cancel_stop(self) -> None:
        self._renewed_at = -math.inf
        await self._nodes.release_restart_permit(self.holder)

    async def catch_up_status(self) -> str | None:
        """Return why the node has not caught up since startup; always None once it has."""
        if self._state.phase != "ready" or self._state.out_of_service_reason():
            return "this node is not serving clients"
        if self._has_caught_up:
            return None
        if self._served_since is None:
            self._served_since = time.monotonic()
        probe = await self._probe()
        in_sync, total = probe["replicas_in_sync"], probe["replicas"]
        if time.monotonic() - self._served_since > LEADERLESS_GRACE_S:
            total -= probe["replicas_leaderless"]
        if in_sync < total:
            return f"{in_sync} of {total} replicas are in sync"
        self._has_caught_up = True
        return None

    async def release_when_caught_up(self) -> None:
        """Release this node's restart permit once its replicas are in sync."""
        while True:
            try:
                if await self.catch_up_status() is None:
                    await self._nodes.release_restart_permit(self.holder)
                    return
            except RefusedError:
                # The permit has already passed to another holder.
                return
            except EngineError as error:
                log.debug("cannot determine yet whether this node has caught up: %s", error)
            await asyncio.sleep(1)

    async def _probe(self) -> RestartProbe:
        return await self._nodes.restart_probe(self._state.node_id(), limit=10_000)

    async def _are_all_stopping(self) -> bool:
        """Return whether all peers are stopping too; if so, notify them that they may proceed."""
        node_id = self._state.node_id()
        peers = {broker["id"] for broker in await self._nodes.brokers()} - {node_id}
        for request in ({}, {"all_stop": True}):
            responses = await self._state.peers.broadcast("leave", request, PEER_TIMEOUT_S)
            if {node for node, is_stopping in responses.items() if is_stopping} != peers:
                return False
        self._cluster_stopping = True
        return True

    async def _handle_peer(self, request: dict[str, Any]) -> bool:
        is_stopping = time.monotonic() - self._renewed_at < REQUEST_TTL_S
        if is_stopping and request.get("all_stop"):
            self._cluster_stopping = True
        return is_stopping
