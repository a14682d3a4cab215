"""Combines the transform status from all nodes by partition."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from headrace.transforms.catalog import Deployment
    from headrace.transforms.manager import Transforms

# Worst first.
STATES = ("stopped", "failing", "unknown", "paused", "starting", "running")


@dataclass(frozen=True)
class PartitionProgress:
    """One partition of a transform's input."""

    partition: int
    # The partition's leader.
    node: int | None
    state: str
    error: str | None
    # The next offset to process. These three are None if no node reports the partition.
    offset: int | None = None
    lag: int | None = None
    revision: int | None = None


@dataclass(frozen=True)
class TransformStatus:
    deployed: Deployment
    partitions: list[PartitionProgress]
    # The startup error of each node that still runs an earlier revision.
    startup_errors: dict[int, str]

    @property
    def state(self) -> str:
        """The worst state of any partition."""
        return min(
            (partition.state for partition in self.partitions), key=STATES.index, default="running"
        )

    @property
    def halted(self) -> list[PartitionProgress]:
        """The partitions that are stopped or keep failing."""
        return [
            partition for partition in self.partitions if partition.state in {"stopped", "failing"}
        ]

    @property
    def lag(self) -> int:
        """The total lag of the partitions that report one."""
        return sum(partition.lag or 0 for partition in self.partitions)


async def statuses(transforms: Transforms) -> dict[str, TransformStatus]:
    """Return the status of every transform by name."""
    deployments, nodes = await transforms.cluster_status()
    counts = await transforms.partitions() if deployments else {}
    by_name = {}
    for name, deployment in sorted(deployments.items()):
        reports = {
            node: report
            for node, response in nodes.items()
            for report in response["transforms"]
            if report["name"] == name
        }
        active = {
            partition["partition"]: _progress(node, report["revision"], partition)
            for node, report in reports.items()
            for partition in report["partitions"]
        }
        denial = next(
            filter(None, (node.get("barred", {}).get(name) for node in nodes.values())), None
        )
        idle_state = "paused" if deployment.is_paused or denial else "unknown"
        partitions = [
            active.get(number) or PartitionProgress(number, None, idle_state, denial)
            for number in range(counts.get(deployment.revision.definition.input_topic, 0))
        ]
        startup_errors = {
            node: report["refused"] for node, report in reports.items() if report["refused"]
        }
        by_name[name] = TransformStatus(deployment, partitions, startup_errors)
    return by_name


def _progress(node: int, revision: int, processor: dict[str, Any]) -> PartitionProgress:
    return PartitionProgress(
        processor["partition"],
        node,
        processor["state"],
        processor["error"],
        processor["next"],
        processor["lag"],
        revision,
    )
