"""Which settings a mirror topic gets. `headrace link plan` applies the same rules."""

from collections.abc import Mapping

from headrace.source.configs import is_same, with_current_names
from headrace.source.inventory import Config

# Copied even if the source's topic only inherits them. The values are our cluster properties.
INHERITED = {
    "cleanup.policy": "log.cleanup.policy",
    "compression.type": "compression.type",
    "delete.retention.ms": "log.cleaner.delete.retention.ms",
    "max.compaction.lag.ms": "log.cleaner.max.compaction.lag.ms",
    "max.message.bytes": "message.max.bytes",
    "message.timestamp.after.max.ms": "log.message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms": "log.message.timestamp.before.max.ms",
    "message.timestamp.type": "log.message.timestamp.type",
    "min.cleanable.dirty.ratio": "log.cleaner.min.cleanable.ratio",
    "min.compaction.lag.ms": "log.cleaner.min.compaction.lag.ms",
    "retention.bytes": "log.retention.bytes",
    "retention.ms": "log.retention.ms",
    "segment.bytes": "log.segment.bytes",
    "segment.ms": "log.roll.ms",
}
# A mirror without the source's value of one of these could delete records earlier.
RETENTION = frozenset(
    {
        "cleanup.policy",
        "delete.retention.ms",
        "min.compaction.lag.ms",
        "retention.bytes",
        "retention.ms",
    }
)
# These name brokers or racks, so each cluster keeps its own.
CLUSTER_SPECIFIC = frozenset(
    {
        "follower.replication.throttled.replicas",
        "leader.replication.throttled.replicas",
        "redpanda.leaders.preference",
    }
)
CLUSTER_SPECIFIC_REASON = "it names brokers or racks of the source"
RENAMED = "message.timestamp.difference.max.ms"


def mirror_overrides(source: Mapping[str, Config], properties: Mapping[str, str]) -> dict[str, str]:
    """Return the overrides that make a topic behave like the source's, given our properties."""
    overrides = {}
    for key, (value, is_override) in with_current_names(dict(source)).items():
        if value is None or key == RENAMED or key in CLUSTER_SPECIFIC:
            continue
        # Kafka treats every negative limit as -1.
        normalized = "-1" if key in RETENTION and value.startswith("-") else value
        if is_override or (
            key in INHERITED and not is_same(normalized, properties.get(INHERITED[key]))
        ):
            overrides[key] = normalized
    return overrides


def cluster_specific(source: Mapping[str, Config]) -> list[str]:
    """Return the overrides that `mirror_overrides` leaves out."""
    return [k for k, c in source.items() if k in CLUSTER_SPECIFIC and c.is_override and c.value]
