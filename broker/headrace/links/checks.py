"""The checks that precede a switch."""

from __future__ import annotations

from typing import TYPE_CHECKING

from headrace.links.problems import describe
from headrace.links.status import unreported
from headrace.words import abridged, counted

if TYPE_CHECKING:
    from headrace.links.models import LinkTopic
    from headrace.links.sync import SyncReport

# A producer that wrote to the source this recently is probably still running there.
QUIET_MS = 10_000
# The engine rolls a switch back unless the partitions catch up within five seconds.
LAG_MAX_MS = 2_000
# Without a complete sync, partitions or committed offsets may be missing here.
BLOCKING = {"source_unavailable", "topics_not_synced"}
FORCEABLE = {"offsets_not_synced"}


def failures(topics: list[LinkTopic]) -> list[str]:
    """Return the errors that stop a switch in either direction."""
    causes = []
    for topic in topics:
        errors = [topic.error] if topic.error else [p.error for p in topic.partitions if p.error]
        causes += [f"{topic.name}: {error}" for error in dict.fromkeys(errors)]
    return causes


def unready(topics: list[LinkTopic], *, force: bool) -> list[str]:
    """Return the causes that pass once new leaders have watched the source for long enough."""
    causes = []
    for topic in topics:
        if missing := unreported(topic):
            causes.append(f"{topic.name}: {counted(len(missing), 'partition')} without a leader")
        elif any(p.verifying for p in topic.partitions):
            causes.append(f"{topic.name}: its compacted records are still being verified")
        elif not force and any(p.observed_ms < QUIET_MS for p in topic.partitions):
            causes.append(f"{topic.name}: a leader changed, so writers at the source are unknown")
    return causes


def sync_failures(topics: list[LinkTopic], sync: SyncReport, *, force: bool) -> list[str]:
    blocking = BLOCKING if force else BLOCKING | FORCEABLE
    names = {topic.name for topic in topics}
    causes = [
        describe(problem)
        for problem in sync.problems
        if problem.code in blocking
        or (problem.code == "topic_not_synced" and names.intersection(problem.resources))
    ]
    for topic in () if causes else topics:
        count = sync.source_partitions.get(topic.name)
        if count is None and not topic.error:
            causes.append(f"{topic.name}: it was deleted or recreated at the source")
        elif count is not None and count > topic.partition_count:
            causes.append(f"{topic.name}: has {topic.partition_count} of {count} partitions")
    return causes


def high_lag(topics: list[LinkTopic]) -> list[str]:
    return [
        f"{topic.name}: the lag is {counted(topic.lag, 'record')} and {topic.lag_ms // 1000} s; "
        "wait until it has caught up"
        for topic in topics
        if not topic.error and any(p.lag and p.lag_ms > LAG_MAX_MS for p in topic.partitions)
    ]


def recent_writers(topics: list[LinkTopic]) -> list[str]:
    causes = []
    for topic in topics:
        recent = [w for p in topic.partitions for w in p.writers if w.idle_ms < QUIET_MS]
        if ids := sorted({writer.producer_id for writer in recent}):
            names = ["not idempotent" if i < 0 else f"producer ID {i}" for i in ids]
            causes.append(
                f"{topic.name}: written directly at the source in the last {QUIET_MS // 1000} s "
                f"({abridged(names)}); move or stop these producers"
            )
    return causes


def warnings(topics: list[LinkTopic], sync: SyncReport, *, reverse: bool) -> list[str]:
    messages = [describe(problem) for problem in sync.problems if problem.severity == "error"]
    if not reverse:
        return messages + stranded_groups([topic.name for topic in topics], sync)
    names = [t.name for t in topics if any(p.has_transactions for p in t.partitions)]
    cause = f"the first transaction stops the reverse copy of {abridged(names)}, and then"
    return messages + [f"{cause} {effect}" for effect in stranded_groups(names, sync)]


def stranded_groups(topics: list[str], sync: SyncReport) -> list[str]:
    names = set(topics)
    groups = sorted(group for group, used in sync.active_groups.items() if names.intersection(used))
    if not groups:
        return []
    return [f"groups with members at the source get no new records there: {abridged(groups)}"]
