"""Result types of the bridge operations."""

from typing import NotRequired, TypedDict


class HostPort(TypedDict):
    host: str
    port: int


class Listener(TypedDict):
    name: str
    host: str
    port: int


class Broker(TypedDict):
    is_alive: bool
    id: int
    uuid: str
    rpc: HostPort
    listeners: list[Listener]
    admin: HostPort
    rack: str | None
    version: str
    feature_level_max: int
    config_hash: str
    started_at_ms: int
    maintenance: bool
    leaving: NotRequired[bool]
    shards: NotRequired[int]


class ClusterInfo(TypedDict):
    cluster_uuid: str | None
    node_id: int | None
    node_uuid: str | None
    controller_id: int | None
    controller_voters: list[int]
    feature_level: int
    metadata_version: int
    ready: bool


class UnhealthyNode(TypedDict):
    node_id: int
    why: str


class HealthOverview(TypedDict):
    is_healthy: bool
    unhealthy_reasons: list[str]
    controller_id: int | None
    all_nodes: list[int]
    nodes_down: list[int]
    nodes_out_of_service: list[UnhealthyNode]
    nodes_in_maintenance: list[int]
    nodes_with_wrong_clock: list[int]
    leaderless_count: int
    leaderless_partitions: list[str]
    under_replicated_count: int
    partitions: int
    internal_topics_below_target: list[dict[str, object]]
    under_replicated_partitions: list[str]


class RestartRisks(TypedDict):
    rf1_offline: list[str]
    unavailable: list[str]
    full_acks_produce_unavailable: list[str]


class RestartProbe(TypedDict):
    node_id: int
    safe: bool
    risk_count: int
    risks: RestartRisks
    passing_risks: list[str]
    replicas: int
    replicas_in_sync: int
    not_in_sync: list[str]
    replicas_leaderless: int
    leaders: int
    is_controller: bool


class RestartPermit(TypedDict):
    holder: str
    node_id: int | None
    until_ms: int


class NodeUsage(TypedDict):
    node_id: int
    leaders: int
    preferred: int
    replicas: int
    behind: int
    bytes: int
    bytes_per_second: int
    disk_bytes: int | None
    free_bytes: int | None


class PartitionState(TypedDict):
    ns: str
    topic: str
    partition_id: int
    group: int
    leader_id: int | None
    leader_epoch: int | None
    replicas: list[int]
    in_sync: list[int]
    under_replicated: bool
    internal: bool


class Replica(TypedDict):
    group: int
    topic: str | None
    partition_id: int


class ConfigProperty(TypedDict):
    name: str
    value: str
    source: str
    doc: str


class TopicSummary(TypedDict):
    name: str
    topic_id: str
    internal: bool
    partitions: int
    replication_factor: int


class TopicDetail(TypedDict):
    name: str
    configs: list[ConfigProperty]


class TopicRow(TypedDict):
    name: str
    internal: bool
    partitions: int
    replication_factor: int
    leaderless: int
    under_replicated: int
    settings: int
    stored_bytes: int
    bytes_per_second: int


class TopicsPage(TypedDict):
    own: int
    not_well: int
    internal: int
    found: int
    topics: list[TopicRow]
    silent: list[int]


class PartitionMapColumn(TypedDict):
    topic: str
    partition: int
    partitions: int
    not_well: int
    amounts: list[int]


class PartitionMap(TypedDict):
    nodes: list[int]
    columns: list[PartitionMapColumn]


class Assignment(TypedDict):
    topic: str
    partition: int
    replicas: list[int]


class PlannedReassignment(TypedDict):
    topic: str
    partition: int
    replicas: list[int]
    before: list[int]
    bytes: int


class ReassignmentProgress(TypedDict):
    topic: str
    partition_id: int
    to: list[int]
    size_bytes: int
    left_bytes: int


class DecommissionProgress(TypedDict):
    node_id: int
    replicas: int
    left_bytes: int
    leaderless: int


class ReassignmentStatus(TypedDict):
    moves: list[ReassignmentProgress]
    left_bytes: int
    leaving: list[DecommissionProgress]
    permit: RestartPermit | None
    balancer: bool


class Acl(TypedDict):
    principal: str
    host: str
    permission: str
    operation: str
    resource_type: str
    resource: str
    pattern: str


class AccessDecision(TypedDict):
    allowed: bool
    authorization: str
    because: str
    rule: Acl | None


class AccessStatus(TypedDict):
    authorization: str
    rules: int
    certificate_expires: int | None


class UserSummary(TypedDict):
    name: str
    mechanisms: list[str]


class Quota(TypedDict):
    entity: dict[str, str | None]
    values: dict[str, float | None]
