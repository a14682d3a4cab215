"""Links to source clusters, and the state of their mirror topics."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, TypedDict

from headrace.errors import NotFoundError

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated import models

    # The name and the details of each changed resource.
    Changes = Iterable[tuple[str, Mapping[str, Any]]]

Action = Literal["switch", "switch_without_reverse", "failover", "switch_back", "end_reverse"]
# The states in which this cluster owns a topic and no transition is under way.
OWNED = frozenset({"reversed", "switched", "failed_over"})
UNCOMPARED = (
    "the logs cannot show whether the last offsets were mirrored; pass --restored if this cluster "
    "has lost records, as after a restore from a snapshot, and otherwise --intact"
)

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
        return await self._engine.links()

    async def get(self, name: str) -> models.LinkView:
        for link in await self.all():
            if link["name"] == name:
                return link
        message = f"link '{name}' not found; list links with: headrace link list"
        raise NotFoundError("not_found", message)

    async def put(self, name: str, settings: Mapping[str, Any], *, create: bool) -> bool:
        """Connect to the source, then create or update a link. Return whether it changed."""
        arguments = {**settings, "name": name}
        return await self._engine.link_put(**arguments, create=create)

    async def delete(self, name: str) -> None:
        await self._engine.link_delete(name=name)

    async def set_paused(self, name: str, *, paused: bool) -> None:
        """Pause or resume a link. Resuming also clears the errors of its topics."""
        await self._engine.link_pause(name=name, paused=paused)

    async def add_topics(self, name: str, topics: Iterable[NewMirror]) -> dict[str, str]:
        """Create mirror topics or add partitions to them. Return the errors by topic."""
        return await self._engine.link_add_topics(name=name, topics=list(topics))

    async def resync(
        self, name: str, topics: Iterable[NewMirror], fences: Mapping[str, str] | None = None
    ) -> None:
        """Replace mirror topics with empty ones, unless they have lost their `fences`."""
        await self._engine.link_resync(name=name, topics=list(topics), fences=dict(fences or {}))

    async def groups(
        self, name: str, *, sync: bool, returning: Iterable[str] = ()
    ) -> models.GroupSyncReport:
        """Return how the last sync of this node's groups went, or a new one.

        That one also hands the idle groups of `returning` topics over to the source.
        """
        return await self._engine.link_groups(name=name, sync=sync, returning=list(returning))

    async def local_access(
        self, name: str, keys: list[str], *, is_complete: bool = False
    ) -> list[str]:
        """Return the keys that this cluster owns, of those in which the clusters differ.

        If the list `is_complete`, all other access of returned topics goes back to the source.
        """
        return await self._engine.link_local_access(name=name, keys=keys, is_complete=is_complete)

    async def set_omissions(self, name: str, omissions: list[str]) -> None:
        await self._engine.link_set_omissions(name=name, omissions=omissions)

    async def source_access(self, name: str) -> models.ExportedAccess | None:
        """Return the roles and registry ACLs of a Headrace source that reveals them."""
        return await self._engine.link_source_access(name=name)

    async def source_links(self, name: str) -> list[models.ExportedLink]:
        """Return the links of a Headrace source that reveals them."""
        return await self._engine.link_source_links(name=name) or []

    async def own_access(self) -> models.ExportedAccess:
        return await self._engine.link_own_access()

    async def fail_back(
        self,
        name: str,
        servers: Iterable[tuple[str, int]],
        security: models.LinkSecurity,
        *,
        restored: bool | None,
        dry_run: bool,
    ) -> models.FailbackPlan:
        """Compare the logs and, unless this is a dry run, make the topics read-only mirrors."""
        return await self._engine.link_fail_back(
            name=name,
            servers=list(servers),
            security=security,
            restored=restored,
            dry_run=dry_run,
            timeout_s=COMPARISON_TIMEOUT_S,
        )

    async def unmirrored(
        self,
        topic: str,
        partition: int,
        fork: models.Fork | None,
        offset: int,
        fence: str | None = None,
    ) -> models.UnmirroredPage:
        """Return a page of the records beyond a fork or, without one, of the deleted keys."""
        return await self._engine.link_unmirrored(
            topic=topic,
            partition=partition,
            fork=fork,
            offset=offset,
            fence=fence,
            timeout_s=COMPARISON_TIMEOUT_S,
        )

    async def begin_transition(self, name: str, topics: list[str], action: Action) -> None:
        await self._engine.link_transition(name=name, topics=topics, action=action)

    async def record_copied(self, name: str, keys: Iterable[str]) -> None:
        """Replace the keys of the ACLs and quotas that the link has copied."""
        await self._engine.link_set_copied(name=name, copied=sorted(keys))

    async def audit(self, name: str, request: str, kind: str, changes: Changes) -> None:
        """Attribute changes to a link. `request` starts with an HTTP method, as in other events."""
        resources: list[models.AuditResource] = [
            {"type": kind, "name": key, "data": data} for key, data in changes
        ]
        if resources:
            await self._engine.audit(
                principal=f"Link:{name}",
                host="127.0.0.1",
                request=request,
                refusal=None,
                resources=resources,
            )

    async def led_partitions(self) -> list[models.LinkPartitionStatus]:
        """Return the status of the linked partitions that this node leads."""
        return await self._engine.link_status()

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
        return await self._engine.link_call(name=name, api=api, request=request, broker=broker)
