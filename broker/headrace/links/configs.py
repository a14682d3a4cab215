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
_NAMES_BROKERS = "it names brokers or racks of the source"
_CONTROLS_BUCKET = "it applies to the source's bucket"
# Each cluster keeps its own value of these, for the given reason.
CLUSTER_SPECIFIC = {
    "follower.replication.throttled.replicas": _NAMES_BROKERS,
    "leader.replication.throttled.replicas": _NAMES_BROKERS,
    "redpanda.leaders.preference": _NAMES_BROKERS,
    # Here, they would stop the mirror's backup or delete its records.
    "remote.log.copy.disable": _CONTROLS_BUCKET,
    "remote.log.delete.on.disable": _CONTROLS_BUCKET,
}
# The values that turn tiering on. A link never turns it off, because that deletes records.
ENABLES_TIERING = {"remote.storage.enable": "true", "redpanda.storage.mode": "tiered"}
# A mirror can be tiered although its source is not, so a link never removes these.
TIERING = frozenset({*ENABLES_TIERING, "local.retention.bytes", "local.retention.ms"})
RENAMED = "message.timestamp.difference.max.ms"


def mirror_overrides(source: Mapping[str, Config], properties: Mapping[str, str]) -> dict[str, str]:
    """Return the overrides that make a topic behave like the source's, given our properties."""
    overrides = {}
    # Redpanda also tiers compacted topics.
    is_compacted = "cleanup.policy" in source and "compact" in str(source["cleanup.policy"].value)
    for key, (value, is_override) in with_current_names(dict(source)).items():
        if value is None or key == RENAMED or key in CLUSTER_SPECIFIC:
            continue
        if key in ENABLES_TIERING and (is_compacted or not is_same(value, ENABLES_TIERING[key])):
            continue
        # Kafka treats every negative limit as -1.
        normalized = "-1" if key in RETENTION and value.startswith("-") else value
        if is_override or (
            key in INHERITED and not is_same(normalized, properties.get(INHERITED[key]))
        ):
            overrides[key] = normalized
    return overrides


def cluster_specific(source: Mapping[str, Config]) -> dict[str, str]:
    """Return the overrides that each cluster keeps to itself, with the reasons."""
    return {
        key: CLUSTER_SPECIFIC[key]
        for key, (value, is_override) in source.items()
        if key in CLUSTER_SPECIFIC and is_override and value and value != "false"
    }
