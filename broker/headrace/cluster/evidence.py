"""Collects what the cluster knows about a consumer group, as far as the caller may see it."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from headrace.cluster.errors import NO_GROUP, RequestError
from headrace.cluster.group_offsets import GroupOffsets
from headrace.cluster.groups import Groups
from headrace.cluster.lag import ConsumerLag
from headrace.cluster.lag_monitor import PEER_SERVICE, Progress
from headrace.cluster.transactions import Transactions
from headrace.cluster.transport import TopicPartition

if TYPE_CHECKING:
    from headrace.bridge.peers import Peers
    from headrace.cluster.groups import GroupDescription, GroupMember
    from headrace.cluster.kafka import Kafka
    from headrace.cluster.lag import PartitionLag
    from headrace.cluster.transactions import Transaction

PEER_TIMEOUT_S = 2.0


class Throttle(NamedTuple):
    node: int
    client_id: str
    quota: str
    limit: int


@dataclass
class Evidence:
    group: str
    state: str
    members: list[GroupMember]
    lags: list[PartitionLag]
    # Assigned partitions without a committed offset, measured from the start of their logs.
    uncommitted: list[PartitionLag] = field(default_factory=list)
    observed_s: float = 0.0
    progress: dict[TopicPartition, Progress] = field(default_factory=dict)
    rebalance_ages_s: list[float] = field(default_factory=list)
    throttles: list[Throttle] = field(default_factory=list)
    # What members report about themselves (KIP-714), by client ID and host.
    client_metrics: dict[tuple[str, str], list[dict[str, float]]] = field(default_factory=dict)
    # The last stable offset of each partition whose next record is in an open transaction.
    blocked: dict[TopicPartition, int] = field(default_factory=dict)
    transactions: list[Transaction] = field(default_factory=list)
    # The replicas of each unavailable partition.
    offline: dict[TopicPartition, list[int]] = field(default_factory=dict)
    # Nothing but its lag is known about a share group.
    is_share: bool = False


async def collect(
    kafka: Kafka, peers: Peers, group: str, description: GroupDescription | None = None
) -> Evidence:
    """Return the evidence. Raises RequestError if the group cannot be described."""
    description = description or await _describe(Groups(kafka), group)
    state, members = description.state, description.members
    if description.type == "share":
        lags = await GroupOffsets(kafka).lag(description)
        return Evidence(group, state, members, lags, is_share=True)
    committed = await Groups(kafka).committed_offsets(group)
    assigned = {tp: 0 for member in members for tp in member.assignment}
    lags = (await ConsumerLag(kafka).of_offsets({group: assigned | committed}))[group]
    evidence = Evidence(group, state, members, [p for p in lags if p.tp in committed])
    evidence.uncommitted = [p for p in lags if p.tp not in committed and p.lag is not None]
    evidence.offline = await _replicas(kafka, {p.tp for p in lags if p.lag is None})
    lagging = {p.tp: p.position for p in lags if p.lag}
    stable = await ConsumerLag(kafka).of_offsets({group: lagging}, read_committed=True)
    # A group that has committed beyond the last stable offset does not wait for transactions.
    evidence.blocked = {
        p.tp: p.end
        for p in stable[group]
        if p.end is not None and p.committed <= p.end and not p.lag
    }
    if evidence.blocked:
        with contextlib.suppress(RequestError):
            evidence.transactions, _ = await Transactions(kafka).describe_all()
    request = {"group": group}
    _add_activity(
        evidence, await peers.broadcast(PEER_SERVICE, request, PEER_TIMEOUT_S, include_self=True)
    )
    return evidence


async def _describe(groups: Groups, group: str) -> GroupDescription:
    if description := await groups.find(group):
        return description
    raise RequestError(
        NO_GROUP, f"consumer group '{group}' not found; list groups with: headrace group list"
    )


async def _replicas(
    kafka: Kafka, partitions: set[TopicPartition]
) -> dict[TopicPartition, list[int]]:
    """Return the replicas of those partitions that exist and that the caller can describe."""
    if not partitions:
        return {}
    metadata = await kafka.metadata({tp.topic for tp in partitions})
    return {
        tp: partition["replica_nodes"]
        for topic in metadata["topics"]
        for partition in topic["partitions"]
        if (tp := TopicPartition(topic["name"], partition["partition_index"])) in partitions
    }


def _add_activity(evidence: Evidence, by_node: dict[int, Any]) -> None:
    clients = {(m.client_id, m.client_host.removeprefix("/")) for m in evidence.members}
    users = {user for activity in by_node.values() for user in activity["users"]}
    for node, activity in sorted(by_node.items()):
        evidence.rebalance_ages_s += activity["rebalance_ages_s"]
        evidence.throttles += [
            Throttle(node, client["client_id"], client["quota"], client["limit"])
            for client in activity["throttled"]
            if (client["client_id"], client["host"]) in clients
            and (not users or client["user"] in users)
        ]
        for client in activity["clients"]:
            key = client["client_id"], client["host"]
            is_consumer = "poll_idle_ratio" in client["metrics"]
            if is_consumer and key in clients and (not users or client["user"] in users):
                evidence.client_metrics.setdefault(key, []).append(client["metrics"])
        is_current = activity["is_empty"] == (evidence.state == "Empty")
        if is_current and activity["observed_s"] > evidence.observed_s:
            evidence.observed_s = activity["observed_s"]
            evidence.progress = {
                TopicPartition(*tp): Progress(*values) for tp, values in activity["progress"]
            }
