"""Request and response bodies of the admin API. They also validate the engine's results."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field

from headrace.web.numbers import NUMBER

if TYPE_CHECKING:
    from headrace.bridge.generated import models as engine

HEALTH_REASONS = Literal[
    "nodes_down",
    "nodes_out_of_service",
    "no_elected_controller",
    "leaderless_partitions",
    "under_replicated_partitions",
]
# Pydantic and JSON Schema disagree on whether these two characters are whitespace.
NOT_BLANK = r"[\S\x85\uFEFF]"


class ResponseModel(BaseModel):
    """An empty response, and the base of all others."""

    model_config = ConfigDict(extra="ignore", frozen=True)


class RequestModel(BaseModel):
    """The base of request bodies and queries, which rejects unknown fields."""

    model_config = ConfigDict(extra="forbid")


def leader_or_minus_one(node_id: int | None) -> int:
    """Return the leader ID in Redpanda's format, where -1 means no leader."""
    return -1 if node_id is None else node_id


class ErrorBody(ResponseModel):
    code: str = Field(description="Machine-readable error code.", examples=["not_found"])
    message: str = Field(description="Human-readable error message.")


class Ready(ResponseModel):
    """The node's readiness."""

    status: Literal["ready", "starting", "stopping", "out_of_service"]
    reason: str | None = Field(default=None, description="Why the node is out of service.")


class Live(ResponseModel):
    """The node's liveness."""

    status: Literal["live", "lost"]
    reason: str | None = Field(default=None, description="Why the node must be restarted.")


class CaughtUp(ResponseModel):
    """Whether the node's replicas have caught up since startup."""

    status: Literal["caught_up", "behind"]
    reason: str | None = Field(default=None, description="Why the node has not caught up.")


class Address(ResponseModel):
    address: str
    port: int


class KafkaListener(Address):
    """An advertised Kafka listener."""

    name: str


class MaintenanceStatus(ResponseModel):
    """The progress of draining leadership from a node in maintenance mode."""

    draining: bool
    finished: bool = Field(
        default=False, description="All transferable leaderships have been transferred."
    )
    errors: bool = Field(default=False, description="Always false; failed transfers are retried.")
    partitions: int = Field(
        default=0, description="Replicated partitions that the node does not lead."
    )
    eligible: int = Field(default=0, description="Replicated partitions that the node still leads.")
    transferring: int = Field(default=0, description="Same as `eligible`.")
    failed: int = 0

    @classmethod
    def of(cls, node_id: int, partitions: list[engine.PartitionState]) -> MaintenanceStatus:
        replicated = [p for p in partitions if node_id in p["replicas"] and len(p["replicas"]) > 1]
        remaining = sum(p["leader_id"] == node_id for p in replicated)
        return cls(
            draining=True,
            finished=remaining == 0,
            partitions=len(replicated) - remaining,
            eligible=remaining,
            transferring=remaining,
        )


class Broker(ResponseModel):
    """A registered node."""

    node_id: int
    node_uuid: str = Field(description="UUID of the node's data directory.")
    is_alive: bool = Field(description="Whether the node has responded recently.")
    membership_status: Literal["active", "draining"] = Field(
        description="`draining` while the node is being decommissioned."
    )
    maintenance_status: MaintenanceStatus
    rack: str | None
    internal_rpc_address: str
    internal_rpc_port: int
    kafka: list[KafkaListener]
    admin: Address
    version: str
    config_hash: str = Field(description="Hash of the running configuration.")
    num_cores: int = Field(
        default=1, description="Always 1; partitions are assigned to threads automatically."
    )
    disk_space: list[dict[str, int | str]] = Field(
        default=[], description="Always empty; see `GET /metrics` on each node."
    )
    recovery_mode_enabled: Literal[False] = False
    in_fips_mode: Literal["disabled"] = "disabled"
    started_at: datetime = Field(description="When the process started.")

    @classmethod
    def from_engine(cls, raw: engine.Broker, partitions: list[engine.PartitionState]) -> Broker:
        maintenance = MaintenanceStatus(draining=False)
        if raw["maintenance"]:
            maintenance = MaintenanceStatus.of(raw["id"], partitions)
        return cls(
            node_id=raw["id"],
            node_uuid=raw["uuid"],
            is_alive=raw["is_alive"],
            membership_status="draining" if raw.get("leaving") else "active",
            maintenance_status=maintenance,
            rack=raw["rack"],
            internal_rpc_address=raw["rpc"]["host"],
            internal_rpc_port=raw["rpc"]["port"],
            kafka=[
                KafkaListener(
                    name=listener["name"], address=listener["host"], port=listener["port"]
                )
                for listener in raw["listeners"]
            ],
            admin=Address(address=raw["admin"]["host"], port=raw["admin"]["port"]),
            version=raw["version"],
            config_hash=raw["config_hash"],
            started_at=datetime.fromtimestamp(raw["started_at_ms"] / 1000, UTC),
        )


class Risks(ResponseModel):
    """Partitions affected if the node stopped now. Long lists are truncated."""

    rf1_offline: list[str] = Field(description="Partitions whose only replica is on this node.")
    unavailable: list[str] = Field(description="Partitions that would lose their quorum.")
    full_acks_produce_unavailable: list[str] = Field(
        description="Partitions that would fall below min.insync.replicas."
    )


class RestartProbe(ResponseModel):
    """Whether a node can be stopped safely, and whether its replicas are in sync."""

    node_id: int
    safe: bool = Field(description="Whether the node can stop without affecting any partition.")
    risk_count: int = Field(description="Total number of partitions at risk.")
    risks: Risks
    replicas: int = Field(description="Replicas on the node, including the controller replica.")
    replicas_in_sync: int
    in_sync_percent: float = Field(description="Wait for 100 before restarting the next node.")
    not_in_sync: list[str]
    leaders: int = Field(description="Partitions that the node leads.")
    is_controller: bool = Field(description="Whether the node is the active controller.")

    @classmethod
    def from_engine(cls, raw: engine.RestartProbe) -> RestartProbe:
        total = raw["replicas"]
        percent = 100.0 * raw["replicas_in_sync"] / total if total else 100.0
        return cls.model_validate({**raw, "in_sync_percent": percent})


class Reassignment(ResponseModel):
    """An ongoing partition reassignment."""

    topic: str
    partition_id: int
    from_: list[int] = Field(alias="from", description="Nodes that lose a replica.")
    to: list[int] = Field(description="Nodes that gain a replica.")
    size_bytes: int = Field(description="Size of the partition's log.")
    left_bytes: int = Field(description="Bytes remaining to be copied.")
    waiting_for: str | None = Field(default=None, description="What blocks it, if anything.")


class DecommissioningNode(ResponseModel):
    """A node that is being decommissioned."""

    node_id: int
    replicas: int = Field(description="Replicas remaining on the node.")
    left_bytes: int = Field(description="Total size of the remaining replicas.")
    leaderless: int = Field(
        description="Replicas that cannot be reassigned until their partition has a leader."
    )
    waiting_for: str | None = Field(default=None, description="What blocks it, if anything.")


class Reassignments(ResponseModel):
    """Ongoing reassignments and decommissions."""

    moves: list[Reassignment]
    left_bytes: int
    leaving: list[DecommissioningNode]
    balancer: bool = Field(description="Whether the partition balancer is enabled.")


class Decommission(ResponseModel):
    """The progress of decommissioning a node."""

    finished: Literal[False] = False
    replicas_left: int
    left_bytes: int
    leaderless: int
    partitions: list[Reassignment] = Field(description="Ongoing reassignments away from the node.")

    @classmethod
    def of(cls, leaving: DecommissioningNode, moves: list[Reassignment]) -> Decommission:
        return cls(
            replicas_left=leaving.replicas,
            left_bytes=leaving.left_bytes,
            leaderless=leaving.leaderless,
            partitions=[move for move in moves if leaving.node_id in move.from_],
        )


class Permit(ResponseModel):
    """The restart permit."""

    holder: str
    node_id: int | None = Field(description="The node that the holder may stop.")
    until: datetime = Field(description="When the permit expires unless it is renewed.")

    @classmethod
    def from_engine(cls, raw: engine.RestartPermit | None) -> Permit | None:
        if raw is None:
            return None
        until = datetime.fromtimestamp(raw["until_ms"] / 1000, UTC)
        return cls(holder=raw["holder"], node_id=raw["node_id"], until=until)


class DrainStatus(ResponseModel):
    """Whether this node may stop now."""

    may_stop: bool
    reason: str | None = Field(
        default=None, description="Why the node must wait, or why it need not."
    )
    suffering: list[str] = Field(
        default=[],
        description="Partitions with too few replicas to stay available while the node is "
        "down (truncated).",
    )


class DrainRequest(RequestModel):
    """A request to stop this node."""

    seconds: Annotated[int, NUMBER] = Field(
        default=900,
        ge=1,
        le=86400,
        description="How long other nodes wait for this node to return.",
    )


class ReplicationFactor(RequestModel):
    """A topic's new replication factor."""

    replication_factor: Annotated[int, NUMBER] = Field(
        ge=1, le=32767, description="Replicas per partition."
    )
    dry_run: bool = Field(default=False, strict=True, description="Only return the plan.")


class PlannedReassignment(ResponseModel):
    """The new replicas of a partition."""

    partition: int = Field(description="Partition number.")
    before: list[int] = Field(description="The current replicas.")
    replicas: list[int] = Field(description="The new replicas.")


class PermitRequest(RequestModel):
    """A request for the restart permit."""

    holder: str = Field(
        min_length=1,
        max_length=200,
        pattern=NOT_BLANK,
        description="Name of the holder; requests with the same name share the permit.",
    )
    node_id: Annotated[int, Field(ge=0, le=2**31 - 1), NUMBER] | None = Field(
        default=None, description="The node to stop next."
    )
    seconds: Annotated[int, NUMBER] = Field(
        default=600, ge=1, le=86400, description="How long the permit is valid."
    )
    accepted_topics: list[str] = Field(
        default=[],
        max_length=10_000,
        description="Topics that may become unavailable during the restart.",
    )


class Partition(ResponseModel):
    """A partition, its leader and its replicas."""

    ns: Literal["kafka"]
    topic: str
    partition_id: int
    group: int = Field(description="ID of the partition's replica group.")
    leader_id: int | None = Field(description="Null if the partition is leaderless.")
    leader_epoch: int | None
    replicas: list[int] = Field(description="Replica node IDs, preferred leader first.")
    in_sync: list[int] = Field(description="Node IDs of the live in-sync replicas.")
    under_replicated: bool
    internal: bool
    raft_group_id: int = Field(description="Redpanda's name for `group`.")
    leader: int = Field(description="Same as `leader_id`, but -1 if the partition is leaderless.")
    core: Literal[0] = 0
    materialized: Literal[False] = False
    disabled: Literal[False] = False

    @classmethod
    def from_engine(cls, raw: engine.PartitionState) -> Partition:
        leader = leader_or_minus_one(raw["leader_id"])
        return cls.model_validate({**raw, "raft_group_id": raw["group"], "leader": leader})


class Replica(ResponseModel):
    """A replica on this node."""

    topic: str | None = Field(description="Null for the controller replica.")
    partition_id: int
    group: int
    leader_id: int | None
    log_start_offset: int
    high_watermark: int
    log_end_offset: int
    size_bytes: int
    fenced: str | None = Field(
        description="Why the replica is out of service; null if it is healthy."
    )


class TransferResult(ResponseModel):
    """The leader after a transfer."""

    leader_id: int


class InternalTopicBelowTarget(ResponseModel):
    """An internal topic with fewer replicas than its configuration and the cluster allow."""

    topic: str
    replication_factor: int
    target_replication_factor: int


class OutOfServiceNode(ResponseModel):
    """A node that is running but out of service."""

    node_id: int
    why: str = Field(description="The problem and how to fix it.")


class MissingTopic(ResponseModel):
    """A topic that a client has asked to create automatically, although that is disabled."""

    topic: str
    client_id: str


class BackupProblem(ResponseModel):
    """Something that is wrong with the cluster's bucket."""

    partition: str | None = Field(description="Null for the metadata and deleted topics.")
    problem: str
    is_loss: bool = Field(description="Whether remote-only records cannot be read.")


class LostOffsets(ResponseModel):
    """Records that a partition has permanently lost, because no replica had an intact copy."""

    partition: str
    node_id: int = Field(description="The node that reports it, and has any quarantined files.")
    ranges: list[tuple[int, int]] = Field(
        description="The first lost offset of each range, and the offset after its last. An empty "
        "range means any records from that offset onward that only unreachable replicas had."
    )


class OfflinePartition(ResponseModel):
    """A partition or the controller without a leader."""

    partition: str
    nodes_down: list[int] = Field(description="Its nodes that are down. Start them if you can.")
    command: str = Field(description="Shows its replicas, and how to recover from one of them.")


class QuorumRisk(ResponseModel):
    """A rack or node that holds at least half of a replica group that could be spread."""

    domain: str = Field(description="Such as `rack a` or `node 3`.")
    controller: bool
    partition_count: int
    topics: list[str]


class NodeHealing(ResponseModel):
    """What happens to the replicas of a node that is down."""

    node_id: int
    state: Literal["disabled", "waiting", "paused", "rebuilding", "finished"]
    replicas: int = Field(description="Replicas that are still assigned to the node.")
    message: str


class HealthOverview(ResponseModel):
    """Cluster health. Each list has at most `limit` partitions."""

    is_healthy: bool
    unhealthy_reasons: list[HEALTH_REASONS]
    controller_id: int | None
    all_nodes: list[int]
    nodes_down: list[int]
    nodes_out_of_service: list[OutOfServiceNode]
    nodes_in_maintenance: list[int]
    nodes_with_wrong_clock: list[int] = Field(
        description="Nodes whose clock disagrees with the majority; they suspend time-based "
        "retention."
    )
    internal_topics_below_target: list[InternalTopicBelowTarget] = Field(
        default=[], description="A warning that does not affect `is_healthy`."
    )
    quorum_risks: list[QuorumRisk] = Field(default=[], description="Likewise a warning.")
    healing: list[NodeHealing] = Field(default=[], description="Empty without a controller.")
    lost_offsets: list[LostOffsets] = Field(
        default=[], description="Listed until acknowledged. Does not affect `is_healthy`."
    )
    backup_problems: list[BackupProblem] = Field(
        default=[], description="Losses come first. Does not affect `is_healthy`."
    )
    missing_topics: list[MissingTopic] = Field(
        default=[], description="Those of the last 15 minutes. Does not affect `is_healthy`."
    )
    leaderless_count: int
    leaderless_partitions: list[str]
    offline_partitions: list[OfflinePartition] = Field(
        default=[], description="The controller if it has no leader, then the same partitions."
    )
    under_replicated_count: int
    under_replicated_partitions: list[str]
    partitions: int = Field(description="Total number of partitions.")
    security_alerts: list[str] = Field(
        default=[],
        description="Unprotected listeners and expiring certificates on this node, with remedies.",
    )
    nodes_in_recovery_mode: list[int] = Field(default=[], description="Always empty.")
    bytes_in_cloud_storage: Literal[0] = 0


class ClusterUuid(ResponseModel):
    cluster_uuid: str


class ClusterInfo(ResponseModel):
    """The identity of the cluster and of this node."""

    cluster_uuid: str | None
    node_id: int | None
    node_uuid: str | None
    controller_id: int | None
    controller_voters: list[int]
    feature_level: int
    metadata_version: int = Field(description="Index of the last applied controller entry.")
    ready: bool


class Topic(ResponseModel):
    name: str
    topic_id: str
    internal: bool
    partitions: int
    replication_factor: int


class ConfigEntry(ResponseModel):
    """A property and its effective value."""

    name: str
    value: str
    source: Literal["topic", "node", "cluster", "node_file", "default"]
    doc: str


class TopicDetail(Topic):
    """A topic with its configuration."""

    configs: list[ConfigEntry]


class ClusterConfigChange(RequestModel):
    """Cluster properties to set or reset, applied atomically."""

    upsert: dict[str, str | int | float | bool] = Field(default_factory=dict, max_length=256)
    remove: list[str] = Field(default_factory=list, max_length=256)


class ClusterConfigResult(ResponseModel):
    """The metadata version after the change."""

    config_version: int
