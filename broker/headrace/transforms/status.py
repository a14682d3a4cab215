"""How transforms get on: what each node tells, put together by partition."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from headrace.transforms.catalog import Deployed
    from headrace.transforms.manager import Transforms

# Worst first.
STATES = ("stopped", "failing", "unknown", "paused", "starting", "running")


@dataclass(frozen=True)
class PartitionProgress:
    """One partition of a transform's input."""

    partition: int
    # Who leads it, one of STATES, and why it does not go on.
    node: int | None
    state: str
    error: str | None
    # The next record, and how many wait, where somebody knows.
    offset: int | None = None
    lag: int | None = None
    revision: int | None = None


@dataclass(frozen=True)
class TransformStatus:
    """A transform, and how it gets on."""

    deployed: Deployed
    lanes: list[PartitionProgress]
    # Nodes that still run another revision, and why this one does not start there.
    refused: dict[int, str]

    @property
    def state(self) -> str:
        """The worst of its partitions."""
        return min((lane.state for lane in self.lanes), key=STATES.index, default="running")

    @property
    def halted(self) -> list[PartitionProgress]:
        """Partitions that do not go on by themselves, or try in vain."""
        return [lane for lane in self.lanes if lane.state in {"stopped", "failing"}]

    @property
    def lag(self) -> int:
        """Records that wait, as far as somebody counts them."""
        return sum(lane.lag or 0 for lane in self.lanes)


async def statuses(transforms: Transforms) -> dict[str, TransformStatus]:
    """All transforms of the cluster, by name."""
    known, nodes = await transforms.stand()
    counts = await transforms.partitions() if known else {}
    found = {}
    for name, one in sorted(known.items()):
        told = {
            node: each
            for node, answer in nodes.items()
            for each in answer["transforms"]
            if each["name"] == name
        }
        at_work = {
            lane["partition"]: _lane(node, each["revision"], lane)
            for node, each in told.items()
            for lane in each["partitions"]
        }
        barred = next(filter(None, (a.get("barred", {}).get(name) for a in nodes.values())), None)
        idle = "paused" if one.is_paused or barred else "unknown"
        lanes = [
            at_work.get(number) or PartitionProgress(number, None, idle, barred)
            for number in range(counts.get(one.revision.definition.input_topic, 0))
        ]
        refused = {node: each["refused"] for node, each in told.items() if each["refused"]}
        found[name] = TransformStatus(one, lanes, refused)
    return found


def _lane(node: int, revision: int, told: dict[str, Any]) -> PartitionProgress:
    return PartitionProgress(
        told["partition"], node, told["state"], told["error"], told["next"], told["lag"], revision
    )
