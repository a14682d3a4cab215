"""The ACLs, roles and quotas that a link has copied, and which cluster owns each.

The link records an entry before it creates it, and only ever changes or deletes what it recorded.
A standby also records the entries that both clusters already have.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Literal, TypeVar

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.bridge.generated.models import LinkView
    from headrace.cluster.links import Links

Kind = Literal["acl", "role", "quota"]
T = TypeVar("T")


class Ledger:
    """Lasts for one sync."""

    def __init__(self, links: Links, name: str) -> None:
        self._links = links
        self._name = name
        self._differing: list[str] = []

    async def record(self, kind: Kind, entries: Iterable[Any]) -> None:
        current = (await self._links.get(self._name))["copied"]
        keys = {key for key in current if not key.startswith(f"{kind}:")}
        keys |= {_key(kind, entry) for entry in entries}
        if keys != set(current):
            await self._links.record_copied(self._name, keys)

    async def owned_here(self, kind: Kind, differing: Iterable[T]) -> set[T]:
        """Return the entries that must stay as they are, although the source's differ."""
        entries = {_key(kind, entry): entry for entry in differing}
        owned = await self._links.local_access(self._name, list(entries)) if entries else []
        self._differing += owned
        return {entries[key] for key in owned}

    async def release(self) -> None:
        """After a switch back, return to the source what has shown no difference."""
        await self._links.local_access(self._name, self._differing, is_complete=True)


def recorded(link: LinkView, kind: Kind) -> list[Any]:
    entries = (key.partition(":") for key in link["copied"])
    return [json.loads(entry) for prefix, _, entry in entries if prefix == kind]


def _key(kind: Kind, entry: Any) -> str:
    return f"{kind}:{json.dumps(entry, separators=(',', ':'))}"
