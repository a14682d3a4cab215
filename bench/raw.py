"""Parameters and helpers that the raw-protocol workloads share."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from confluent_kafka.admin import AdminClient

import loads
from systems import LEADERS_SECONDS, Side
from workloads import Metrics

if TYPE_CHECKING:
    from pathlib import Path

LARGE_BATCH, SMALL_BATCH = 128 << 10, 1 << 10
POLL_SECONDS = 0.02
# A workload yields (side, repetition, metrics), so that a failure keeps the earlier results.
Results = Generator[tuple[Side, int, Metrics], None, None]


@dataclass(frozen=True)
class RawPlan:
    """A workload's parameters. Those with defaults are the options for --raw."""

    directory: Path
    sides: list[Side]
    repeat: int
    seconds: float
    log: Callable[[str], None]
    megabytes: int = 800
    warm_up_seconds: int = 150
    link_mb_s: int = 50
    round_trip_ms: int = 2
    backlog_mb: int = 400
    segments: int = 200


def volume(megabytes: float, batch_bytes: int, partitions: int) -> dict[str, int]:
    """Return the client options that spread `megabytes` over the partitions."""
    return {"bytes": batch_bytes, "batches": math.ceil(megabytes * 1e6 / batch_bytes / partitions)}


def wait_for(
    description: str, condition: Callable[[], object], seconds: float = LEADERS_SECONDS
) -> None:
    """Poll until `condition` is true, retrying if it raises RuntimeError."""
    deadline, cause = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except RuntimeError as error:
            cause = f": {error}"
        time.sleep(POLL_SECONDS)
    raise RuntimeError(f"timed out waiting for {description}{cause}")


def admin_client(bootstrap: str) -> AdminClient:
    return AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})


def wait_for_writes(bootstrap: str, topic: str) -> None:
    """Wait until every partition has acknowledged a batch."""
    wait_for("a write", lambda: loads.raw(bootstrap, topic, bytes=SMALL_BATCH, batches=1))


def wait_for_leaders(bootstrap: str, topic: str) -> None:
    """Wait until the preferred leaders accept writes, because a leader change fails a load."""
    admin = admin_client(bootstrap)

    def are_preferred() -> bool:
        metadata = admin.list_topics(timeout=30).topics.get(topic)
        return metadata is not None and all(
            p.leader == p.replicas[0] for p in metadata.partitions.values()
        )

    wait_for(f"the preferred leaders of {topic}", are_preferred)
    wait_for_writes(bootstrap, topic)
