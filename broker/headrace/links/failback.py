"""Make this cluster a standby of the one that has taken its topics over."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import LATEST, Kafka, TopicPartition
from headrace.cluster.links import Links
from headrace.cluster.partitions import Partitions
from headrace.errors import DeadlineError, InvalidArgumentError, RefusedError
from headrace.links.models import LinkDivergence, LinkFailback
from headrace.links.remote import parse_servers, read_export
from headrace.links.selection import Selection
from headrace.source.cluster import SourceCluster
from headrace.source.errors import SourceError
from headrace.words import abridged

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.links.models import LinkRejoin

REQUEST_TIMEOUT_S, REJOIN_TIMEOUT_S, POLL_S = 10.0, 30.0, 0.1
# The new link selects what the other cluster's did.
SETTINGS = ("include", "exclude", "sync_acls", "sync_quotas")


async def rejoin(engine: EngineApi, name: str, request: LinkRejoin) -> LinkFailback:
    """Make the topics read-only mirrors. Those that have diverged wait for a resync."""
    links, kafka = Links(engine), Kafka.as_node(engine)
    takeover = await _read_takeover(kafka, request)
    planned = await links.plan_rejoin(takeover["topics"])
    names = [topic["topic"] for topic, _ in planned]
    if planned and not request.dry_run:
        settings = {key: takeover[key] for key in SETTINGS} | {
            "mode": "standby",
            "servers": [server._asdict() for server in parse_servers(request.servers)],
            "security": request.security.model_dump() if request.security else {},
        }
        is_new = all(link["name"] != name for link in await links.all())
        await links.put(name, settings, create=is_new)
        await links.rejoin(name, [topic for topic, _ in planned], takeover["copied"])
        await _wait_until_fenced(links, name)
    indexes = [TopicPartition(t["topic"], index) for t, count in planned for index in range(count)]
    ends = await kafka.offsets(dict.fromkeys(indexes, LATEST))
    result = LinkFailback(topics=names, partitions=[], recopied=[], warnings=[])
    for topic, count in planned:
        partitions = [_divergence(topic, index, ends) for index in range(count)]
        result.partitions += partitions
        differs = any(p.end != p.diverged_at or p.aborted for p in partitions)
        if differs or topic["doubt"] or count > len(topic["forks"]):
            result.recopied.append(topic["topic"])
        if doubt := topic["doubt"]:
            message = "the other cluster may already have some of the saved records"
            result.warnings.append(f"{topic['topic']}: {message}: {doubt.partition(';')[0]}")
    if left := await _left_out(engine, takeover):
        message = "the other cluster has not taken these topics over, so they stay writable here"
        result.warnings.append(f"{abridged(left)}: {message}")
    return result


def _divergence(
    topic: dict[str, Any], index: int, ends: dict[TopicPartition, int]
) -> LinkDivergence:
    fork, name = topic["forks"].get(str(index), {"end": 0, "aborted": []}), topic["topic"]
    end = ends[TopicPartition(name, index)]
    return LinkDivergence(
        topic=name, partition=index, diverged_at=fork["end"], aborted=fork["aborted"], end=end
    )


async def _left_out(engine: EngineApi, takeover: dict[str, Any]) -> list[str]:
    names = {topic["name"] for topic in await Partitions(engine).topics()}
    names -= {topic["topic"] for topic in takeover["topics"]}
    names -= {topic["name"] for link in await Links(engine).all() for topic in link["topics"]}
    return sorted(filter(Selection([], []).matches, names))


async def _read_takeover(kafka: Kafka, request: LinkRejoin) -> dict[str, Any]:
    """Return the other cluster's link to this one, with the topics that it has taken over."""
    own_id = (await kafka.call("Metadata", {"topics": []}))["cluster_id"]
    security = request.security.model_dump() if request.security else None
    try:
        with SourceCluster(parse_servers(request.servers), security, REQUEST_TIMEOUT_S) as other:
            is_same = (await other.bootstrap())["cluster_id"] == own_id
            exported = await read_export(other.send, "takeovers")
    except SourceError as error:
        raise InvalidArgumentError("invalid_argument", str(error)) from None
    links = [link for link in exported or () if link["source_cluster_id"] == own_id]
    if is_same:
        reason = "these servers belong to this cluster; specify the promoted cluster"
    elif exported is None:
        reason = "the other cluster does not reveal its links; it must run this release of "
        reason += "Headrace, and the user needs Describe and DescribeConfigs on the cluster"
    elif not links:
        reason = "the other cluster has no link to this one; run this command on the old primary, "
        reason += "before the link on the promoted cluster is deleted"
    elif not any(link["topics"] for link in links):
        reason = (
            "the other cluster has taken no topic over; fail over or end its reverse copy first"
        )
    else:
        merged = {key: [e for link in links for e in link[key]] for key in ("topics", "copied")}
        return dict(links[0]) | merged
    raise RefusedError("refused", reason)


async def _wait_until_fenced(links: Links, name: str) -> None:
    deadline = time.monotonic() + REJOIN_TIMEOUT_S
    while True:
        topics = (await links.get(name))["topics"]
        if not (pending := [topic["name"] for topic in topics if topic["state"] == "rejoining"]):
            return
        if time.monotonic() > deadline:
            message = f"{abridged(pending)}: now read-only, but a transaction is still open or a "
            raise DeadlineError(
                "timed_out", f"{message}leader is missing; repeat the command later"
            )
        await asyncio.sleep(POLL_S)
