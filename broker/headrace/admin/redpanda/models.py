"""Response bodies in Redpanda's format."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal

from pydantic import Field

from headrace.admin.models import (
    Address,
    Broker,
    KafkaListener,
    ResponseModel,
    Risks,
    leader_or_minus_one,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from headrace.bridge.generated import models as engine


class RedpandaError(ResponseModel):
    code: int = Field(description="The HTTP status.")
    message: str = Field(description="Human-readable error message.")


class ReplicaLocation(ResponseModel):
    """The location of a replica."""

    node_id: int = Field(ge=0, le=2**31 - 1)
    core: int = Field(
        default=0, description="Ignored; partitions are assigned to threads automatically."
    )

    @classmethod
    def all(cls, nodes: Iterable[int]) -> list[ReplicaLocation]:
        return [cls(node_id=node) for node in nodes]


class RedpandaPartition(ResponseModel):
    """A partition with its replicas as objects."""

    ns: str
    topic: str
    partition_id: int
    status: Literal["done"] | None = Field(
        default=None, description="Present only for the controller partition."
    )
    leader_id: int = Field(description="-1 if the partition is leaderless.")
    raft_group_id: int
    replicas: list[ReplicaLocation]
    disabled: Literal[False] = False

    @classmethod
    def from_engine(cls, raw: engine.PartitionState, ns: str) -> RedpandaPartition:
        return cls(
            ns=ns,
            topic=raw["topic"],
            partition_id=raw["partition_id"],
            leader_id=leader_or_minus_one(raw["leader_id"]),
            raft_group_id=raw["group"],
            replicas=ReplicaLocation.all(raw["replicas"]),
        )


class LocalSummary(ResponseModel):
    """Partitions with a replica on this node."""

    count: int
    leaderless: int
    under_replicated: int = Field(description="Under-replicated partitions that this node leads.")


class PartitionName(ResponseModel):
    ns: str
    topic: str
    partition: int


class MajorityLost(ResponseModel):
    """A partition that has no quorum without the dead nodes."""

    ntp: PartitionName
    replicas: list[ReplicaLocation]
    dead_nodes: list[int] = Field(description="Dead nodes that host a replica.")


class NodeConfig(ResponseModel):
    """This node's ID, rack and advertised addresses."""

    node_id: int
    rack: str | None
    advertised_rpc_api: Address
    advertised_kafka_api: list[KafkaListener]


class BrokerUuid(ResponseModel):
    """The UUID of a node's data directory."""

    node_id: int
    uuid: str


class ClusterView(ResponseModel):
    """This node's view of the cluster membership."""

    version: int = Field(description="Index of the last applied controller entry.")
    brokers: list[Broker]


class RestartRisks(Risks):
    """Partitions affected if this node stopped now. Long lists are truncated."""

    acks1_data_loss: list[str] = Field(
        description="Partitions whose leader is the only in-sync replica; acks=1 records may "
        "be lost."
    )


class PreRestart(ResponseModel):
    """The risks of stopping this node now."""

    risks: RestartRisks


class PostRestart(ResponseModel):
    """The node's progress in catching up after a restart."""

    load_reclaimed_pc: int = Field(description="Percentage of replicas that are in sync.")


class ConfigStatus(ResponseModel):
    """The version of the cluster configuration that a node has applied."""

    node_id: int
    config_version: int = Field(
        description="Comparable to the version from `PUT /v1/cluster_config`."
    )
    restart: Literal[False] = Field(
        default=False, description="Always false; changes need no restart."
    )
    invalid: list[str] = Field(default=[], description="Always empty; invalid values are rejected.")
    unknown: list[str] = Field(default=[], description="Always empty; unknown keys are rejected.")


class BalancerStatus(ResponseModel):
    status: Literal["off", "ready", "in_progress"]
    current_reassignments_count: int = Field(description="Number of ongoing reassignments.")


class Reconfiguration(ResponseModel):
    """An ongoing partition reassignment."""

    ns: Literal["kafka"] = "kafka"
    topic: str
    partition: int
    previous_replicas: list[ReplicaLocation] = Field(description="Replicas being removed.")
    current_replicas: list[ReplicaLocation] = Field(description="Replicas being added.")
    partition_size: int
    bytes_left_to_move: int
    bytes_moved: int

    @classmethod
    def from_engine(cls, raw: engine.ReassignmentProgress) -> Reconfiguration:
        total_bytes = raw["size_bytes"] * len(raw["to"])
        return cls(
            topic=raw["topic"],
            partition=raw["partition_id"],
            previous_replicas=ReplicaLocation.all(raw["from"]),
            current_replicas=ReplicaLocation.all(raw["to"]),
            partition_size=raw["size_bytes"],
            bytes_left_to_move=raw["left_bytes"],
            bytes_moved=max(total_bytes - raw["left_bytes"], 0),
        )


class Features(ResponseModel):
    """Feature levels of the cluster and of this node."""

    cluster_version: int = Field(description="The cluster's feature level.")
    node_latest_version: int = Field(description="The highest level that this node supports.")
    features: list[dict[str, Any]] = Field(
        default=[], description="Always empty; a level enables all of its features."
    )


class License(ResponseModel):
    """Headrace needs no license key."""

    loaded: Literal[False] = False


class Enterprise(ResponseModel):
    """Every feature is free."""

    license_status: Literal["not_present"] = "not_present"
    violation: Literal[False] = False
    features: list[dict[str, Any]] = Field(default=[], description="Always empty.")
