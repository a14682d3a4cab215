"""What a failover or a final switch leaves at the source."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from headrace.links.models import LinkLoss, LinkProblem
from headrace.links.problems import describe
from headrace.links.selection import Selection
from headrace.words import abridged, counted

if TYPE_CHECKING:
    from headrace.bridge.generated.models import LinkView, MirrorTopicView
    from headrace.links.models import LinkTopic
    from headrace.links.problems import Problems
    from headrace.links.remote import Remote, SourceMetadata

FAILED_OVER = {"failing_over", "failed_over"}


def of_topic(
    topic: MirrorTopicView,
    status: LinkTopic | None = None,
    source_ends: dict[str, int] | None = None,
) -> list[LinkLoss]:
    """Use what the failover has stored, or else what the leaders reported in `status`."""
    forks = {fork["partition"]: fork for fork in topic["forks"]}
    reported = {partition.partition: partition for partition in status.partitions} if status else {}
    is_comparable = not (topic["error"] or topic["doubt"])
    losses = []
    for index in range(
        len(topic["ends"]) if topic["state"] == "failed_over" else topic["partitions"]
    ):
        loss = LinkLoss(topic=topic["name"], partition=index)
        if partition := reported.get(index):
            loss.end, loss.source_end = partition.end, partition.source_end
            loss.contact_ms, loss.lag_ms = partition.contact_ms, partition.lag_ms
        if fork := forks.get(index):
            loss.end, loss.aborted_transactions = fork["end"], fork["aborted"]
            loss.exact = fork["is_settled"] and is_comparable
        if fork and fork["source_end"] is not None:
            loss.source_end, loss.contact_ms = fork["source_end"], fork["contact_ms"]
        # Nothing fences the old primary, so its logs can still grow.
        loss.source_end = (source_ends or {}).get(f"{topic['name']}-{index}", loss.source_end)
        if is_comparable and loss.end is not None and loss.source_end is not None:
            # After a restart, the mirror can be ahead of the stored offset.
            loss.source_end = loss.source_end if loss.exact else max(loss.source_end, loss.end)
            missing = max(0, loss.source_end - loss.end)
            loss.records = missing if missing or loss.exact else None
        if loss.lag_ms is not None and loss.contact_ms is not None:
            loss.lag_ms = max(loss.lag_ms, int(time.time() * 1000) - loss.contact_ms)
        losses.append(loss)
    return losses


def omissions(link: LinkView, topics: list[MirrorTopicView]) -> list[LinkProblem]:
    """Return what is missing apart from the last records."""
    problems = [LinkProblem.model_validate_json(entry) for entry in link["omissions"]]
    for topic in topics:
        if error := topic["error"] or topic["doubt"]:
            cause = error.partition(";")[0]
            message = f"it had stopped, so it may differ from the source at any offset: {cause}"
        elif topic["unverified"]:
            message = "it was not verified after a compaction gap, so it may keep deleted keys"
        else:
            continue
        fields = {"code": "mirror_differs", "message": message, "resources": [topic["name"]]}
        problems.append(LinkProblem.model_validate({"severity": "warning", **fields}))
    return problems


def warnings(link: LinkView, topics: list[MirrorTopicView], before: list[LinkTopic]) -> list[str]:
    messages = [describe(problem) for problem in omissions(link, topics)]
    if names := [t.name for t in before if any(p.has_transactions for p in t.partitions)]:
        messages.append(
            f"{abridged(names)}: exactly-once does not survive a failover; transactions can be "
            "partial, and their input can be processed again"
        )
    return messages


async def find_unmirrored(
    link: LinkView, remote: Remote, source: SourceMetadata, problems: Problems
) -> None:
    """Report the source's topics and partitions that the link never began to mirror."""
    counts = {topic["name"]: len(topic["forks"]) or topic["partitions"] for topic in link["topics"]}
    names = {*filter(Selection(link["include"], link["exclude"]).matches, source.topics), *counts}
    names &= source.topics.keys() - set(link["retired"])
    names = {name for name in names if len(source.topics[name].leaders) > counts.get(name, 0)}
    message = "these topics or partitions exist at the source, but were never mirrored"
    for name in sorted(await _owned_by_source(remote, names)):
        added = f"{name} (from partition {counts[name]})" if name in counts else name
        problems.warning("not_mirrored", message, added)


async def find_stranded(
    link: LinkView, remote: Remote, source: SourceMetadata, intact: set[str], problems: Problems
) -> dict[str, int]:
    """Report the source's records beyond the forks, and return the ends of those partitions."""
    ends = {
        topic["name"]: {fork["partition"]: fork["end"] for fork in topic["forks"]}
        for topic in link["topics"]
        if topic["name"] in intact and topic["forks"] and topic["state"] != "failing_over"
        if not any(fork["is_lower_bound"] for fork in topic["forks"])
    }
    message = "the source has records that this cluster lacks, beyond the offset of the switch or "
    message += "failover; stop their producers, then fail back or copy them by hand"
    names = await _owned_by_source(remote, set(ends))
    stranded = {}
    for tp, end in sorted((await remote.end_offsets(source, names)).items()):
        if (excess := end - ends[tp.topic].get(tp.partition, 0)) > 0:
            resource = f"{tp.topic}-{tp.partition} ({counted(excess, 'record')})"
            problems.warning("records_left_at_source", message, resource)
            stranded[f"{tp.topic}-{tp.partition}"] = end
    return stranded


async def _owned_by_source(remote: Remote, names: set[str]) -> set[str]:
    """After a failback, the source's new topics and records are this cluster's own."""
    return names and names - {t for link in await remote.links() for t in link["mirrored"]}
