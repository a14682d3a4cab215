"""Compare configuration values across Kafka versions."""

from headrace.source.inventory import Config

# Java's maximum values, which both mean "no limit".
NO_LIMIT = {str(2**31 - 1), str(2**63 - 1)}


def with_current_names(configs: dict[str, Config]) -> dict[str, Config]:
    """Before Kafka 3.6, one key limited timestamps in both directions (KIP-937)."""
    implied = {
        f"{prefix}message.timestamp.{direction}.max.ms": configs[key]
        for prefix in ("", "log.")
        if (key := f"{prefix}message.timestamp.difference.max.ms") in configs
        for direction in ("before", "after")
    }
    return implied | configs


def is_same(theirs: str | None, ours: str | None) -> bool:
    if theirs is None or ours is None:
        return theirs == ours
    if {theirs, ours} <= NO_LIMIT:
        return True
    return theirs.replace(" ", "").lower() == ours.replace(" ", "").lower()
