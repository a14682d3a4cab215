"""Links to source clusters, and the state of their mirror topics."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, TypedDict

from headrace.errors import NotFoundError

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from headrace.bridge import models
    from headrace.bridge.client import EngineApi

    # The name and the details of each changed resource.
    Changes = Iterable[tuple[str, Mapping[str, Any]]]

Action = Literal["switch", "switch_without_reverse", "failover", "switch_back", "end_reverse"]
# The states in which this cluster owns a topic and no transition is under way.
OWNED = frozenset({"reversed", "switched", "failed_over"})

# A comparison reads a whole partition in both clusters.
COMPARISON_TIMEOUT_S = 3600.0


class NewMirror(TypedDict):
    name: str
    source_id: str
    partitions: int
    replication_factor: int
    configs: dict[str, str]


@dataclass(frozen=True)
class Links:
    """Methods raise EngineError. No result contains credentials."""

    _engine: EngineApi

    async def all(self) -> list[models.LinkView]:
        return await self._engine.call("links")

    async def get(self, name: str) -> models.LinkView:
        for link in await self.all():
            if link["name"] == name:
                return link
        message = f"link '{name}' not found; list links with: headrace link list"
        raise NotFoundError("not_found", message)

    async def put(self, name: str, settings: Mapping[str, Any], *, create: bool) -> bool:
        """Connect to the source, then create or update a link. Return whether it changed."""
        result = await self._engine.call("link_put", {**settings, "name": name, "create": create})
        return result.get("changed", True)

    async def delete(self, name: str) -> None:
        await self._engine.call("link_delete", {"name": name})

    async def set_paused(self, name: str, *, paused: bool) -> None:
        """Pause or resume a link. Resuming also clears the errors of its topics."""
        await self._engine.call("link_pause", {"name": name, "paused": paused})

    async def add_topics(self, name: str, topics: Iterable[NewMirror]) -> dict[str, str]:
        """Create mirror topics or add partitions to them. Return the errors by topic."""
        results = await self._engine.call("link_add_topics", {"name": name, "topics": list(topics)})
        return {result["name"]: result["error"] for result in results if result["error"]}

    async def resync(self, name: str, topics: Iterable[NewMirror]) -> None:
        """Replace mirror topics with empty ones."""
        await self._engine.call("link_resync", {"name": name, "topics": list(topics)})

    async def groups(
        self, name: str, *, sync: bool, returning: Iterable[str] = ()
    ) -> models.GroupSyncReport:
        """Return how the last sync of this node's groups went, or a new one.

        That one also hands the idle groups of `returning` topics over to the source.
        """
        arguments = {"name": name, "sync": sync, "returning": list(returning)}
        return await self._engine.call("link_groups", arguments)

    async def local_access(
        self, name: str, keys: list[str], *, is_complete: bool = False
    ) -> list[str]:
        """Return the keys that this cluster owns, of those in which the clusters differ.

        If the list `is_complete`, all other access of returned topics goes back to the source.
        """
        arguments = {"name": name, "keys": keys, "is_complete": is_complete}
        return await self._engine.call("link_local_access", arguments)

    async def set_omissions(self, name: str, omissions: list[str]) -> None:
        await self._engine.call("link_omissions", {"name": name, "omissions": omissions})

    async def plan_rejoin(
        self, takeovers: list[Any], servers: Iterable[tuple[str, int]], security: Mapping[str, Any]
    ) -> list[tuple[dict[str, Any], int]]:
        """Return another cluster's takeovers as they apply here, with the partition counts."""
        arguments = {"topics": takeovers, "servers": list(map(list, servers)), "security": security}
        return await self._engine.call("link_plan_rejoin", arguments, COMPARISON_TIMEOUT_S)

    async def rejoin(self, name: str, takeovers: list[Any], copied: list[str]) -> None:
        await self._engine.call(
            "link_rejoin", {"name": name, "topics": takeovers, "copied": copied}
        )

    async def unmirrored(
        self, topic: str, partition: int, fork: Mapping[str, Any] | None, offset: int
    ) -> dict[str, Any]:
        """Return a page of the records beyond a fork or, without one, of the deleted keys."""
        arguments = {"topic": topic, "partition": partition, "fork": fork, "offset": offset}
        return await self._engine.call("link_unmirrored", arguments, COMPARISON_TIMEOUT_S)

    async def begin_transition(self, name: str, topics: list[str], action: Action) -> None:
        arguments = {"name": name, "topics": topics, "action": action}
        await self._engine.call("link_transition", arguments)

    async def record_copied(self, name: str, keys: Iterable[str]) -> None:
        """Replace the keys of the ACLs and quotas that the link has copied."""
        await self._engine.call("link_record", {"name": name, "copied": sorted(keys)})

    async def audit(self, name: str, request: str, kind: str, changes: Changes) -> None:
        """Attribute changes to a link. `request` starts with an HTTP method, as in other events."""
        if resources := [{"type": kind, "name": key, "data": data} for key, data in changes]:
            event = {"principal": f"Link:{name}", "host": "127.0.0.1", "request": request}
            await self._engine.call("audit", {**event, "refusal": None, "resources": resources})

    async def led_partitions(self) -> list[models.LinkPartitionStatus]:
        """Return the status of the linked partitions that this node leads."""
        return await self._engine.call("link_status")

    async def call_source(
        self,
        name: str,
        api: str,
        request: dict[str, Any],
        *,
        broker: int | None = None,
    ) -> dict[str, Any]:
        """Send a Kafka request to `broker` of the source, or to any.

        Error codes in the response are left for the caller to check.
        """
        arguments = {"name": name, "api": api, "request": request, "broker": broker}
        return await self._engine.call("link_call", arguments)
