"""Cluster membership, health, maintenance mode and the restart permit."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from headrace.errors import RefusedError

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated import models


MAX_RISKS_CHECKED = 100_000
MAX_RISKS_LISTED = 5


@dataclass(frozen=True)
class Nodes:
    _engine: EngineApi

    async def cluster_info(self) -> models.ClusterInfo:
        return await self._engine.cluster_info()

    async def brokers(self) -> list[models.Broker]:
        return await self._engine.brokers()

    async def health(self, limit: int = 128) -> models.HealthOverview:
        """Return the cluster's health, with at most `limit` partitions per list."""
        return await self._engine.health_overview(limit=limit)

    async def loads(self) -> list[models.NodeUsage]:
        return await self._engine.node_usage()

    async def counters(self) -> str:
        """Return this node's counters in Prometheus text format, without per-topic series."""
        return await self._engine.counters()

    async def restart_probe(self, node_id: int, limit: int) -> models.RestartProbe:
        """Return the risks of stopping a node, with at most `limit` partitions per list."""
        return await self._engine.restart_probe(node_id=node_id, limit=limit)

    async def set_maintenance(self, node_id: int, *, enabled: bool) -> None:
        await self._engine.set_maintenance(node_id=node_id, enabled=enabled)

    async def decommission(self, node_id: int) -> None:
        await self._engine.set_decommissioning(node_id=node_id, enabled=True)

    async def recommission(self, node_id: int) -> None:
        await self._engine.set_decommissioning(node_id=node_id, enabled=False)

    async def finalize_upgrade(self) -> int:
        """Raise the feature level to the highest that all nodes support, and return it."""
        return await self._engine.finalize_upgrade()

    async def restart_permit(self) -> models.RestartPermit | None:
        return (await self._engine.reassignment_status())["permit"]

    async def acquire_restart_permit(self, holder: str, node_id: int | None, seconds: int) -> None:
        """Acquire or renew the permit, and put `node_id` into maintenance mode."""
        await self._engine.set_restart_permit(
            holder=holder, node_id=node_id, duration_ms=seconds * 1000
        )

    async def release_restart_permit(self, holder: str) -> None:
        await self.acquire_restart_permit(holder, None, 0)

    async def check_safe_to_stop(
        self, holder: str, node_id: int, accepted_topics: set[str]
    ) -> None:
        """Raise RefusedError if stopping the node would affect topics other than the accepted.

        A holder that is renewing its permit for this node has already passed the check.
        """
        permit = await self.restart_permit()
        if permit and (permit["holder"], permit["node_id"]) == (holder, node_id):
            return
        risks = (await self.restart_probe(node_id, MAX_RISKS_CHECKED))["risks"]
        names = risks["unavailable"] + risks["full_acks_produce_unavailable"] + risks["rf1_offline"]
        if at_risk := [name for name in names if name.split("/")[1] not in accepted_topics]:
            listed = ", ".join(at_risk[:MAX_RISKS_LISTED])
            if len(at_risk) > MAX_RISKS_LISTED:
                listed += f" and {len(at_risk) - MAX_RISKS_LISTED} more"
            message = f"stopping node {node_id} would make these partitions unavailable: {listed}"
            raise RefusedError("refused", message)
