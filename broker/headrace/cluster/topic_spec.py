"""The specification of a new topic. The CLI shares it, so it must stay cheap to import."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

CLUSTER_DEFAULT = -1


@dataclass(frozen=True)
class TopicSpec:
    """A topic to create. Lists of pairs preserve duplicates, so that the broker validates them."""

    name: str
    partitions: int = CLUSTER_DEFAULT
    replication_factor: int = CLUSTER_DEFAULT
    configs: Sequence[tuple[str, str | None]] = ()
    # (partition, broker IDs); overrides `partitions` and `replication_factor`.
    assignments: Sequence[tuple[int, Sequence[int]]] = ()
