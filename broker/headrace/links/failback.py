"""Make this cluster a standby of the one that has taken its topics over."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, Any

from headrace.cluster.kafka import Kafka
from headrace.cluster.links import UNCOMPARED, Links
from headrace.cluster.partitions import Partitions
from headrace.cluster.transport import EARLIEST, LATEST, TopicPartition
from headrace.errors import DeadlineError, InvalidArgumentError, RefusedError
from headrace.links.acls import CLUSTER
from headrace.links.models import LinkDivergence, LinkFailback
from headrace.links.remote import parse_servers, read_export
from headrace.links.selection import Selection
from headrace.links.status import UNFINISHED
from headrace.source.cluster import SourceCluster
from headrace.source.errors import SourceError
from headrace.source.inventory import ANY_ACL, parse_acls
from headrace.words import abridged

if TYPE_CHECKING:
    from headrace.bridge.client import EngineApi
    from headrace.bridge.generated.models import RejoinPlan, Takeover
    from headrace.links.models import LinkRejoin

REQUEST_TIMEOUT_S, REJOIN_TIMEOUT_S, POLL_S = 10.0, 30.0, 0.1
# The new link selects what the other cluster's did.
SETTINGS = ("include", "exclude", "sync_acls", "sync_quotas")
REVIEW = (
    "the first saved records could not be compared, so review them: they may have been mirrored, "
    "and be older than the promoted cluster's values. Keys whose tombstones have expired can "
    "stay alive"
)


async def rejoin(engine: EngineApi, name: str, request: LinkRejoin) -> LinkFailback:
    """Make the topics read-only mirrors. Those that have diverged wait for a resync."""
    links, kafka = Links(engine), Kafka.as_node(engine)
    takeover = await _read_takeover(kafka, request)
    servers = parse_servers(request.servers)
    security: Any = request.security.model_dump() if request.security else {}
    plan = await links.plan_rejoin(
        takeover["topics"], servers, security, restored=bool(request.restored)
    )
    planned, uncompared, restored = plan["topics"], plan["uncompared"], _is_restored(plan, request)
    names = [topic["topic"] for topic, _ in planned]
    caveats = await _caveats(kafka, takeover) if planned else {}
    indexes = [TopicPartition(t["topic"], i) for t, count in planned for i in range(count)]
    starts = await kafka.offsets(dict.fromkeys(indexes, EARLIEST))
    if planned and not request.dry_run:
        settings = {key: takeover[key] for key in SETTINGS} | {
            "mode": "standby",
            "servers": [server._asdict() for server in servers],
            "security": security,
        }
        is_new = all(link["name"] != name for link in await links.all())
        await links.put(name, settings, create=is_new)
        await links.rejoin(name, [topic for topic, _ in planned], takeover["copied"])
        await _wait_until_fenced(links, name)
        # Topics that have not diverged are already mirroring the other cluster's new records.
        fenced = (await links.get(name))["topics"]
        ends = {TopicPartition(t["name"], int(i)): e for t in fenced for i, e in t["ends"].items()}
    else:
        ends = await kafka.offsets(dict.fromkeys(indexes, LATEST))
    result = LinkFailback(
        topics=names,
        uncompared=uncompared,
        restored=restored,
        partitions=[],
        recopied=[],
        warnings=[],
    )
    caveats["this cluster has lost records that were mirrored"] = plan["lost"]
    if restored is not False:
        caveats[REVIEW if restored else UNCOMPARED] = uncompared
    for topic, count in planned:
        partitions = [_divergence(topic, index, ends) for index in range(count)]
        result.partitions += partitions
        differs = any(p.end != p.diverged_at or p.aborted for p in partitions)
        if differs or topic["doubt"] or count > len(topic["forks"]):
            result.recopied.append(topic["topic"])
        if doubt := topic["doubt"]:
            message = "the other cluster's copy was not exact, so review the saved records"
            result.warnings.append(f"{topic['topic']}: {message}: {doubt.partition(';')[0]}")
    caveats["unmirrored records have already expired or been deleted here, and cannot be saved"] = [
        f"{p.topic}-{p.partition} (offsets {first} to {start - 1})"
        for p in result.partitions
        if (first := min([p.diverged_at, *(offset for _, offset in p.aborted)]))
        < (start := starts[TopicPartition(p.topic, p.partition)])
    ]
    own = [t for link in await links.all() if link["name"] == name for t in link["topics"]]
    caveats[f"the other cluster no longer has these topics; {abandon_hint(name)}"] = sorted(
        {topic["name"] for topic in own if topic["state"] in UNFINISHED}.difference(names)
    )
    result.warnings += [f"{abridged(found)}: {cause}" for cause, found in caveats.items() if found]
    return result


def _is_restored(plan: RejoinPlan, request: LinkRejoin) -> bool | None:
    """Return whether this cluster has lost records, or refuse a missing or disproved answer."""
    if plan["uncompared"] and plan["lost"] and request.restored is False:
        reason = "this cluster has lost records that were mirrored; omit --intact"
        raise RefusedError("refused", f"{abridged(plan['lost'])}: {reason}")
    restored = bool(plan["lost"]) or request.restored
    if plan["uncompared"] and restored is None and not request.dry_run:
        raise RefusedError("refused", f"{abridged(plan['uncompared'])}: {UNCOMPARED}")
    return restored


def abandon_hint(name: str) -> str:
    return f"make them writable again with: headrace link failover {name} --topic TOPIC"


def _divergence(topic: Takeover, index: int, ends: dict[TopicPartition, int]) -> LinkDivergence:
    fork, name = topic["forks"].get(str(index), {"end": 0, "aborted": []}), topic["topic"]
    end = ends[TopicPartition(name, index)]
    return LinkDivergence(
        topic=name, partition=index, diverged_at=fork["end"], aborted=fork["aborted"], end=end
    )


async def _caveats(kafka: Kafka, takeover: dict[str, Any]) -> dict[str, list[str]]:
    """Return the topics and principals that need the operator's attention, by cause."""
    names = {topic["name"] for topic in await Partitions(kafka.engine).topics()}
    names -= {topic["topic"] for topic in takeover["topics"]}.union(takeover["mirrored"])
    names -= {topic["name"] for link in await Links(kafka.engine).all() for topic in link["topics"]}
    left, deleted = set(filter(Selection([], []).matches, names)), set(takeover["retired"])
    acls = parse_acls(await kafka.call("DescribeAcls", ANY_ACL.to_filter())) ^ takeover["acls"]
    principals = {acl.principal for acl in acls if acl.resource_type != CLUSTER}
    return {
        "the other cluster has no copy of these topics; they stay writable here and are not "
        "saved, so copy them by hand": sorted(left - deleted),
        "deleted in the other cluster, but still writable here": sorted(left & deleted),
        "their ACLs differ; this cluster gets those of the other, so repeat any change there that "
        "was not copied before the failover": sorted(principals) if takeover["sync_acls"] else [],
    }


async def _read_takeover(kafka: Kafka, request: LinkRejoin) -> dict[str, Any]:
    """Return the other cluster's link to this one, with the topics that it has taken over."""
    own_id = (await kafka.call("Metadata", {"topics": []}))["cluster_id"]
    security = request.security.model_dump() if request.security else None
    try:
        with SourceCluster(parse_servers(request.servers), security, REQUEST_TIMEOUT_S) as other:
            is_same = (await other.bootstrap())["cluster_id"] == own_id
            exported = await read_export(other.send, "takeovers")
            acls = parse_acls(await other.send("DescribeAcls", ANY_ACL.to_filter()))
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
        return _merge(links) | {"acls": acls}
    raise RefusedError("refused", reason)


def _merge(links: list[dict[str, Any]]) -> dict[str, Any]:
    """Combine the links to one cluster. Any of them can exclude a topic."""
    lists = ("topics", "mirrored", "copied", "retired", "include", "exclude")
    merged: dict[str, Any] = {key: [e for link in links for e in link[key]] for key in lists}
    if merged["include"] and not all(link["include"] for link in links):
        merged["include"].append("*")
    return merged | {key: any(link[key] for link in links) for key in ("sync_acls", "sync_quotas")}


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
