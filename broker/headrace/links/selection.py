"""Which topics of a source a link mirrors."""

from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

LINK_NAME = r"^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$"
TOPIC_PATTERN = r"^[A-Za-z0-9._*?!\[\]-]{1,249}$"
# The state of a cluster's coordinators and services, which is meaningless in another cluster.
INTERNAL_PREFIXES = ("__", "_headrace")
# Other vendors' system topics, which only a pattern that starts with an underscore selects.
SYSTEM_PREFIXES = ("_confluent", "_redpanda")


class Selection(NamedTuple):
    include: Sequence[str]
    exclude: Sequence[str]

    def matches(self, topic: str) -> bool:
        if topic.startswith(INTERNAL_PREFIXES) or any(fnmatchcase(topic, p) for p in self.exclude):
            return False
        is_system = topic.startswith(SYSTEM_PREFIXES)
        return any(
            fnmatchcase(topic, pattern) and (pattern.startswith("_") or not is_system)
            for pattern in self.include or ["*"]
        )


def conflict_message(topic: str) -> str:
    """Explain what to do about a selected topic that already exists in this cluster."""
    if topic == "_schemas":
        return (
            "not mirrored, because this cluster's schema registry already has a log; exclude it, "
            "and copy the schemas with: headrace registry import"
        )
    return "not mirrored, because this cluster has a topic of that name; delete it, or exclude it"
