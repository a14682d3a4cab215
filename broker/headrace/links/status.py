"""Combine the controller's view of a link with what its partition leaders report."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Any

from headrace.links import losses
from headrace.links.models import Link, LinkPartition, LinkStatus, LinkTopic
from headrace.links.problems import Problems
from headrace.links.sync import SyncReport
from headrace.source.client_config import Address

if TYPE_CHECKING:
    from headrace.bridge.generated.models import LinkView, MirrorTopicView

# In the other states, leaders have nothing to copy.
COPYING = {"mirroring", "switching", "reversed", "returning"}
UNFINISHED = {"rejoining", "diverged"}


def summarize(link: LinkView) -> Link:
    return Link.model_validate(
        {
            **link,
            "servers": [str(Address(s["host"], s["port"])) for s in link["servers"]],
            "topic_states": Counter(topic["state"] for topic in link["topics"]),
            "failed_topics": sum(bool(topic["error"]) for topic in link["topics"]),
        }
    )


def aggregate(link: LinkView, responses: dict[int, dict[str, Any]]) -> LinkStatus:
    """Build the status from each node's response to `agent.STATUS_SERVICE`."""
    partitions: dict[str, dict[int, LinkPartition]] = defaultdict(dict)
    sync = SyncReport()
    for node, response in responses.items():
        if response["sync"]:
            sync = SyncReport.model_validate(response["sync"])
        for entry in response["partitions"]:
            partition = LinkPartition.model_validate({**entry, "leader_id": node})
            other = partitions[entry["topic"]].get(partition.partition)
            # A deposed leader may not have noticed yet.
            if other is None or partition.end > other.end:
                partitions[entry["topic"]][partition.partition] = partition
    topics = [_topic(topic, partitions[topic["name"]]) for topic in link["topics"]]
    if not link["paused"]:
        sync.add_groups(
            response["groups"] for response in responses.values() if "groups" in response
        )
    found = Problems()
    for topic in topics:
        _check(link, topic, found)
    cut_off = {topic.name for topic in topics if topic.state == "reversed" and topic.error}
    for group, used in sync.active_groups.items():
        if cut_off.intersection(used):
            message = "these groups get no new records at the source; move them to this cluster"
            found.error("groups_stranded", message, group)
    problems = sync.problems + found.to_list()
    promoted = [topic for topic in link["topics"] if topic["state"] in losses.FAILED_OVER]
    if promoted:
        codes = {problem.code for problem in problems}
        problems += [p for p in losses.omissions(link, promoted) if p.code not in codes]
    problems.sort(key=lambda problem: problem.severity)
    has_errors = any(problem.severity == "error" for problem in problems)
    return LinkStatus(
        **dict(summarize(link)),
        health="paused" if link["paused"] else "degraded" if has_errors else "healthy",
        lag=sum(topic.lag for topic in topics),
        lag_ms=max((topic.lag_ms for topic in topics), default=0),
        synced_ms_ago=sync.synced_ms_ago,
        problems=problems,
        topics=topics,
        lag_known=all(topic.lag_known for topic in topics),
        moved_groups=link["moved_groups"],
        source_groups=sorted(sync.active_groups),
        retired_topics=link["retired"],
        failover=[
            loss for topic in promoted for loss in losses.of_topic(topic, None, sync.source_ends)
        ],
    )


def unreported(topic: LinkTopic) -> list[int]:
    """Return the partitions for which no leader responded."""
    return sorted({*range(topic.partition_count)} - {p.partition for p in topic.partitions})


def _topic(topic: MirrorTopicView, by_index: dict[int, LinkPartition]) -> LinkTopic:
    partitions = [by_index[index] for index in sorted(by_index)]
    copying = partitions if topic["state"] in COPYING else []
    return LinkTopic.model_validate(
        {
            **topic,
            "partition_count": topic["partitions"],
            "partitions": partitions,
            "lag": sum(p.lag for p in copying),
            "lag_known": topic["state"] not in COPYING | UNFINISHED
            or sum(p.lag_known for p in copying) == topic["partitions"],
            "lag_ms": max((p.lag_ms for p in copying), default=0),
            "pause_ms": max(
                (p.pause_ms for p in partitions if p.pause_ms is not None), default=None
            ),
        }
    )


def _check(link: LinkView, topic: LinkTopic, problems: Problems) -> None:
    if topic.error:
        problems.error("topic_stopped", topic.error, topic.name)
    if topic.state in UNFINISHED:
        message = (
            f"read-only and not mirrored until you repeat: headrace link failback {link['name']}"
        )
        problems.error("failback_unfinished", message, topic.name)
    if topic.notice:
        problems.warning("switch_rolled_back", topic.notice, topic.name)
    for partition in topic.partitions:
        if partition.skipped:
            message = "the source deleted records before they were mirrored"
            problems.warning("records_skipped", message, f"{topic.name}-{partition.partition}")
    if topic.error or link["paused"] or topic.state not in COPYING:
        return
    for partition in topic.partitions:
        if partition.error:
            resource = f"{topic.name}-{partition.partition}"
            problems.error("partition_failing", partition.error, resource)
    for index in unreported(topic):
        message = "no leader in this cluster has reported; check: headrace cluster health"
        problems.error("partition_offline", message, f"{topic.name}-{index}")
