"""The shapes of the admin API's answers.

The engine's JSON (broker/engine/crates/pybridge/src/ops) is read by these models, so a field that
it lacks is an error here and not a surprise for a client.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Annotated, Any, Literal

from pydantic import BaseModel, ConfigDict, Field

from headrace.web.numbers import NUMBER

HEALTH_REASONS = Literal[
    "nodes_down",
    "nodes_out_of_service",
    "no_elected_controller",
    "leaderless_partitions",
    "under_replicated_partitions",
]


class Answer(BaseModel):
    """What all answers share."""

    model_config = ConfigDict(extra="ignore", frozen=True)


def leader_or_minus_one(node_id: int | None) -> int:
    """A leader as Redpanda's tools read it; -1: there is none."""
    return -1 if node_id is None else node_id


class ErrorBody(Answer):
    """Every error's shape."""

    code: str = Field(description="Kind of error, for programs.", examples=["not_found"])
    message: str = Field(description="What is wrong, for people.")


class Ready(Answer):
    """Whether the node serves."""

    status: Literal["ready", "starting", "stopping", "out_of_service"]
    reason: str | None = Field(default=None, description="Why it is out of service, if it is.")


class Live(Answer):
    """Whether the process is worth keeping."""

    status: Literal["live", "lost"]
    reason: str | None = Field(default=None, description="Why it has to be started again.")


class CaughtUp(Answer):
    """Whether the node has all that it should."""

    status: Literal["caught_up", "behind"]
    reason: str | None = Field(default=None, description="What it lacks.")


class Address(Answer):
    """A host and a port."""

    address: str
    port: int


class KafkaListener(Address):
    """A Kafka listener as clients reach it."""

    name: str


class MaintenanceStatus(Answer):
    """Whether leadership is kept away from the node."""

    draining: bool
    finished: bool = Field(default=False, description="It leads nothing that others could lead.")
    errors: bool = Field(default=False, description="Always false: what fails is tried again.")
    partitions: int = Field(default=0, description="Partitions that others lead by now.")
    eligible: int = Field(default=0, description="Partitions that it leads and others could.")
    transferring: int = Field(default=0, description="The same: all are on their way.")
    failed: int = 0

    @classmethod
    def of(cls, node_id: int, partitions: list[dict[str, Any]]) -> MaintenanceStatus:
        """How far a node is that shall lead nothing."""
        shared = [p for p in partitions if node_id in p["replicas"] and len(p["replicas"]) > 1]
        left = sum(p["leader_id"] == node_id for p in shared)
        return cls(
            draining=True,
            finished=left == 0,
            partitions=len(shared) - left,
            eligible=left,
            transferring=left,
        )


class Broker(Answer):
    """A registered node."""

    node_id: int
    node_uuid: str = Field(description="Name of the node's data folder.")
    is_alive: bool = Field(description="It was heard of lately.")
    membership_status: Literal["active", "draining"] = Field(
        description="`draining`: its replicas go elsewhere, then it leaves the cluster."
    )
    maintenance_status: MaintenanceStatus
    rack: str | None
    internal_rpc_address: str
    internal_rpc_port: int
    kafka: list[KafkaListener]
    admin: Address
    version: str
    config_hash: str = Field(description="Hash of the configuration that the process runs with.")
    num_cores: int = Field(
        default=1, description="Always 1: a node spreads partitions over its threads by itself."
    )
    disk_space: list[dict[str, int | str]] = Field(
        default=[], description="Always empty: `GET /metrics` has each node's."
    )
    recovery_mode_enabled: Literal[False] = False
    in_fips_mode: Literal["disabled"] = "disabled"
    started_at: datetime = Field(description="When the process started.")

    @classmethod
    def from_engine(cls, raw: dict[str, Any]) -> Broker:
        """Reads the engine's form of a node."""
        return cls(
            node_id=raw["id"],
            node_uuid=raw["uuid"],
            is_alive=raw["is_alive"],
            membership_status="draining" if raw.get("leaving") else "active",
            maintenance_status=MaintenanceStatus(draining=raw["maintenance"]),
            rack=raw["rack"],
            internal_rpc_address=raw["rpc"]["host"],
            internal_rpc_port=raw["rpc"]["port"],
            kafka=[
                KafkaListener(name=one["name"], address=one["host"], port=one["port"])
                for one in raw["listeners"]
            ],
            admin=Address(address=raw["admin"]["host"], port=raw["admin"]["port"]),
            version=raw["version"],
            config_hash=raw["config_hash"],
            started_at=datetime.fromtimestamp(raw["started_at_ms"] / 1000, UTC),
        )


class Risks(Answer):
    """Partitions that would suffer if the node were stopped now; long lists are cut."""

    rf1_offline: list[str] = Field(description="One replica, which is on this node.")
    unavailable: list[str] = Field(description="No majority would be in sync.")
    full_acks_produce_unavailable: list[str] = Field(
        description="Fewer than min.insync.replicas would be in sync."
    )


class RestartProbe(Answer):
    """May this node be stopped now (`safe`), and is it whole again (`in_sync_percent` 100)?"""

    node_id: int
    safe: bool = Field(description="Nothing is at risk.")
    risk_count: int = Field(description="Partitions at risk, in all.")
    risks: Risks
    replicas: int = Field(description="Replicas on the node, the controller's included.")
    replicas_in_sync: int
    in_sync_percent: float = Field(description="100 before the next node's turn.")
    not_in_sync: list[str]
    leaders: int = Field(description="Partitions that the node leads.")
    is_controller: bool = Field(description="It leads the controller's group.")

    @classmethod
    def from_engine(cls, raw: dict[str, Any]) -> RestartProbe:
        """Adds the percentage."""
        total = raw["replicas"]
        percent = 100.0 * raw["replicas_in_sync"] / total if total else 100.0
        return cls(**raw, in_sync_percent=percent)


class Move(Answer):
    """A partition on its way to other nodes."""

    topic: str
    partition_id: int
    from_: list[int] = Field(alias="from", description="Nodes that lose a replica.")
    to: list[int] = Field(description="Nodes that get one.")
    size_bytes: int = Field(description="The size of its log.")
    left_bytes: int = Field(description="What is still to be copied.")


class LeavingNode(Answer):
    """A node on its way out of the cluster."""

    node_id: int
    replicas: int = Field(description="Replicas that it still has.")
    left_bytes: int = Field(description="Their size.")
    leaderless: int = Field(
        description="Those whose partitions have no leader: they wait until one is elected."
    )


class Moves(Answer):
    """What moves, and why."""

    moves: list[Move]
    left_bytes: int
    leaving: list[LeavingNode]
    balancer: bool = Field(description="Partitions move by themselves.")


class Decommission(Answer):
    """How far a node is on its way out."""

    finished: Literal[False] = False
    replicas_left: int
    left_bytes: int
    leaderless: int
    partitions: list[Move] = Field(description="Those that move now.")

    @classmethod
    def from_engine(cls, leaving: dict[str, Any], moves: list[dict[str, Any]]) -> Decommission:
        """A node that leaves, with the moves that take something from it."""
        return cls(
            replicas_left=leaving["replicas"],
            left_bytes=leaving["left_bytes"],
            leaderless=leaving["leaderless"],
            partitions=[Move(**one) for one in moves if leaving["node_id"] in one["from"]],
        )


class Permit(Answer):
    """Who may restart nodes now."""

    holder: str
    node_id: int | None = Field(description="The node that may be down now.")
    until: datetime = Field(description="When it ends unless it is asked for again.")

    @classmethod
    def from_engine(cls, raw: dict[str, Any] | None) -> Permit | None:
        """Reads the engine's form."""
        if raw is None:
            return None
        until = datetime.fromtimestamp(raw["until_ms"] / 1000, UTC)
        return cls(holder=raw["holder"], node_id=raw["node_id"], until=until)


class Leave(Answer):
    """May this node stop now?"""

    may_stop: bool
    reason: str | None = Field(default=None, description="Why not yet, or why at once.")
    suffering: list[str] = Field(
        default=[],
        description="The first partitions that suffer however long one waits: they have too few "
        "replicas.",
    )


class LeaveWish(BaseModel):
    """This node is to stop."""

    model_config = ConfigDict(extra="forbid")

    seconds: Annotated[int, NUMBER] = Field(
        default=900, ge=1, le=86400, description="How long the others wait for its return."
    )


class PermitWish(BaseModel):
    """Somebody wants to restart nodes."""

    model_config = ConfigDict(extra="forbid")

    holder: str = Field(
        min_length=1,
        max_length=200,
        pattern=r"\S",
        description="Who, for people; the same text is the same one.",
    )
    node_id: Annotated[int, Field(ge=0, le=2**31 - 1), NUMBER] | None = Field(
        default=None, description="The next node."
    )
    seconds: Annotated[int, NUMBER] = Field(
        default=600, ge=1, le=86400, description="How long it holds."
    )
    accepted_topics: list[str] = Field(
        default=[], max_length=10_000, description="Topics that may suffer meanwhile."
    )


class Partition(Answer):
    """A partition, its leader and its replicas."""

    ns: Literal["kafka"]
    topic: str
    partition_id: int
    group: int = Field(description="Its Raft group.")
    leader_id: int | None = Field(description="Null: it has no live leader.")
    leader_epoch: int | None
    replicas: list[int] = Field(description="Nodes that hold it, preferred leader first.")
    in_sync: list[int] = Field(description="Those that live and are caught up.")
    under_replicated: bool
    internal: bool
    raft_group_id: int = Field(description="`group`, as Redpanda calls it.")
    leader: int = Field(description="`leader_id`; -1: it has no live leader.")
    core: Literal[0] = 0
    materialized: Literal[False] = False
    disabled: Literal[False] = False

    @classmethod
    def from_engine(cls, raw: dict[str, Any]) -> Partition:
        """Adds what Redpanda's tools look for."""
        leader = leader_or_minus_one(raw["leader_id"])
        return cls(**raw, raft_group_id=raw["group"], leader=leader)


class Replica(Answer):
    """What this node itself holds of a partition."""

    topic: str | None = Field(description="Null: the controller's group.")
    partition_id: int
    group: int
    leader_id: int | None
    log_start_offset: int
    high_watermark: int
    log_end_offset: int
    size_bytes: int
    fenced: str | None = Field(description="Why the replica is out of service; null: it serves.")


class Copy(Answer):
    """What one node has left of a partition."""

    node_id: int
    log_start: int | None = Field(default=None, description="Null: nothing is left.")
    log_end: int | None = Field(default=None, description="Where it would go on.")
    missing: list[tuple[int, int]] = Field(
        default=[], description="Offsets between the two that are gone: first, and first after."
    )
    newest_ms: int | None = Field(
        default=None, description="The largest timestamp of its records, Unix ms; -1: none."
    )
    term: int | None = Field(default=None, description="The highest Raft term that it has seen.")
    error: str | None = Field(description="Why nothing can be said; null: all is said.")


class Copies(Answer):
    """What is left of a partition."""

    leader_id: int | None = Field(description="Null: nobody leads it.")
    copies: list[Copy]


class Recovered(Answer):
    """A partition that goes on with one copy."""

    leader_id: int
    replicas: list[int] = Field(description="Nodes that hold it from now on.")
    copy_: Copy = Field(alias="copy", description="What it goes on with.")


class TransferResult(Answer):
    """Who leads now."""

    leader_id: int


class InternalTopicBelowTarget(Answer):
    """An internal topic with fewer replicas than its configuration and the cluster allow."""

    topic: str
    replication_factor: int
    target_replication_factor: int


class NodeTrouble(Answer):
    """A node that lives and does not do all that it should."""

    node_id: int
    why: str = Field(description="What is wrong, and what helps.")


class HealthOverview(Answer):
    """Whether all is well, and if not, why. Lists name at most `limit` partitions."""

    is_healthy: bool
    unhealthy_reasons: list[HEALTH_REASONS]
    controller_id: int | None
    all_nodes: list[int]
    nodes_down: list[int]
    nodes_out_of_service: list[NodeTrouble]
    nodes_in_maintenance: list[int]
    nodes_with_wrong_clock: list[int] = Field(
        description="Most others' clocks contradict theirs, so they delete nothing by age."
    )
    internal_topics_below_target: list[InternalTopicBelowTarget] = Field(
        default=[], description="A warning that does not affect `is_healthy`."
    )
    leaderless_count: int
    leaderless_partitions: list[str]
    under_replicated_count: int
    under_replicated_partitions: list[str]
    partitions: int = Field(description="Partitions in all.")
    security_alerts: list[str] = Field(
        default=[],
        description="What this node leaves open to other machines, with what closes it, and "
        "certificates that end soon.",
    )
    nodes_in_recovery_mode: list[int] = Field(default=[], description="There is no such mode.")
    bytes_in_cloud_storage: Literal[0] = 0


class ClusterUuid(Answer):
    """The cluster's name."""

    cluster_uuid: str


class ClusterInfo(Answer):
    """The cluster and this node's place in it."""

    cluster_uuid: str | None
    node_id: int | None
    node_uuid: str | None
    controller_id: int | None
    controller_voters: list[int]
    feature_level: int
    metadata_version: int = Field(description="Index of the last applied controller entry.")
    ready: bool


class Topic(Answer):
    """A topic."""

    name: str
    topic_id: str
    internal: bool
    partitions: int
    replication_factor: int


class ConfigEntry(Answer):
    """A property in force."""

    name: str
    value: str
    source: Literal["topic", "node", "cluster", "node_file", "default"]
    doc: str


class TopicDetail(Topic):
    """A topic with its configuration."""

    configs: list[ConfigEntry]


class ClusterConfigChange(BaseModel):
    """Cluster properties to set and to take back; all or none take effect."""

    model_config = ConfigDict(extra="forbid")

    upsert: dict[str, str | int | float | bool] = Field(default_factory=dict, max_length=256)
    remove: list[str] = Field(default_factory=list, max_length=256)


class ClusterConfigResult(Answer):
    """How far the metadata has come with the change."""

    config_version: int
