"""Which topics of a source a link mirrors."""

from collections.abc import Collection, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

LINK_NAME = r"^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$"
TOPIC_PATTERN = r"^[A-Za-z0-9._*?!\[\]-]{1,249}$"
# The state of a cluster's coordinators and services, which is meaningless in another cluster.
INTERNAL_PREFIXES = ("__", "_headrace")
# Other vendors' system topics, which only a pattern that starts with an underscore selects.
SYSTEM_PREFIXES = ("_confluent", "_redpanda")
KSQL = "_confluent-ksql-*"
SKIPPED_MESSAGE = f"ksqlDB's topics are not mirrored; to move it, add --topic '*' --topic '{KSQL}'"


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

    def ambiguous(self, topics: Collection[str]) -> dict[str, str]:
        """Return why to hold back topics that an exclusion matches only as a regular expression."""
        reasons: dict[str, str] = {}
        for pattern in self.exclude:
            if ".*" in pattern and not any(fnmatchcase(topic, pattern) for topic in topics):
                wide, narrow = pattern.replace(".*", "*"), pattern.replace(".*", "[.]*")
                reason = (
                    f"not mirrored, because the exclusion '{pattern}' looks like a regular "
                    f"expression; write '{wide}' to exclude them, or '{narrow}' to mirror them"
                )
                matches = (t for t in topics if fnmatchcase(t, wide) and t not in self.include)
                reasons |= dict.fromkeys(filter(self.matches, matches), reason)
        return reasons

    def skipped(self, topics: Collection[str]) -> list[str]:
        """Return ksqlDB's topics that are left out only because they look like system topics."""
        if self.include and "*" not in self.include:
            return []
        named = Selection([KSQL], self.exclude)
        return sorted(t for t in topics if named.matches(t) and not self.matches(t))


def conflict_message(topic: str) -> str:
    """Explain what to do about a selected topic that already exists in this cluster."""
    if topic == "_schemas":
        return (
            "not mirrored, because this cluster's schema registry already has a log; exclude it, "
            "and copy the schemas with: headrace registry import"
        )
    return (
        "not mirrored, because this cluster has a topic of that name; exclude it, or delete it if "
        "its records are not needed"
    )
