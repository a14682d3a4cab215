"""The type, default, bounds, unit and description of every node setting.

The nested keys of listeners and TLS are in `headrace.settings.addresses`.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, Field, model_validator

from headrace.settings.addresses import (
    DEFAULT_KAFKA_PORT,
    DEFAULT_RPC_PORT,
    Address,
    AdminListener,
    ConsoleListener,
    HostPort,
    KafkaListener,
    Kerberos,
    Listener,
    Model,
    ProxyListener,
    RegistryListener,
    TlsFiles,
    TokenLogin,
    absolute,
    check_openid,
    check_security,
    is_wildcard,
    join_host_port,
)
from headrace.settings.cores import usable_cores
from headrace.settings.fields import conflict, prop
from headrace.settings.tuning import TunerSettings

KIB = 1024
MIB = 1024 * KIB
GIB = 1024 * MIB
MINUTE_MS = 60_000
DAY_MS = 24 * 60 * MINUTE_MS
INT32_MAX = 2**31 - 1
INT64_MAX = 2**63 - 1

DEFAULT_ADMIN_PORT = 9644
DEFAULT_REGISTRY_PORT = 8081
DEFAULT_PROXY_PORT = 8082

# More shards have shown no benefit, and each adds a journal file.
SHARDS_BY_DEFAULT_MAX = 64
# The engine's limit on a replicated record batch.
REPLICATED_BATCH_MAX_BYTES = 120 * MIB

# An election must outlast a few lost heartbeats, or a busy network looks like a dead leader.
HEARTBEATS_PER_ELECTION_TIMEOUT = 3

AbsolutePath = Annotated[Path, Field(strict=False), AfterValidator(absolute)]


class NodeSettings(Model):
    """The `headrace` section."""

    # -- identity and placement --
    node_id: int | None = prop(
        None,
        "Kafka broker ID. Leave it empty to have the cluster assign IDs, starting with the seeds "
        "in the order of `seed_servers`. It cannot be changed once the node has data.",
        ge=0,
        le=INT32_MAX - 1,
    )
    data_directory: AbsolutePath = prop(
        Path("/var/lib/headrace/data"),
        "Directory for the journal and the logs, on a local disk. It belongs to one node of one "
        "cluster; a directory from another cluster is rejected.",
    )
    rack: str | None = prop(
        None,
        "Rack or availability zone of this node. The replicas of a partition are spread across "
        "racks, and consumers can fetch from a replica in their own rack.",
        min_length=1,
        max_length=255,
    )
    seed_servers: list[HostPort] = prop(
        list,
        "RPC addresses of the cluster's initial members, in the same order on every node. Empty "
        "means a single-node cluster.",
        max_length=64,
    )
    empty_seed_starts_cluster: bool = prop(
        True,
        "If true, the first seed or a node without seeds bootstraps a cluster on its own. If "
        "false, the cluster forms only when all seeds are connected and agree on the list, so a "
        "wrong address cannot split it. Set it to false for every multi-node cluster.",
    )
    # -- addresses --
    rpc_server: Address = prop(
        Address(address="127.0.0.1", port=DEFAULT_RPC_PORT),
        "Listener for traffic between nodes (Raft).",
    )
    rpc_tls: Literal["off", "accepted", "preferred", "required"] = prop(
        "off",
        "TLS between nodes, using the certificates in `tls`. `accepted` accepts both TLS and "
        "plaintext, `preferred` also connects with TLS, and `required` rejects plaintext. On a "
        "running cluster, advance one step per rolling restart.",
    )
    advertised_rpc_api: Address | None = prop(
        None,
        "Address that other nodes use to reach `rpc_server`. Defaults to the listen address; "
        "required if that is a wildcard such as 0.0.0.0.",
    )
    kafka_api: list[KafkaListener] = prop(
        lambda: [KafkaListener(name="internal", address="127.0.0.1", port=DEFAULT_KAFKA_PORT)],
        "Kafka listeners.",
        min_length=1,
        max_length=16,
    )
    advertised_kafka_api: list[Listener] = prop(
        list,
        "Address advertised to clients for each listener, matched by name. A listener without an "
        "entry advertises its listen address.",
        max_length=16,
    )
    tls: TlsFiles | None = prop(
        None,
        "Certificate for TLS listeners. A renewed certificate is loaded without a restart, and "
        "existing connections stay open.",
    )
    token_login: TokenLogin | None = prop(
        None,
        "Identity provider for token authentication: OAUTHBEARER on Kafka listeners and bearer "
        "tokens on the HTTP APIs.",
    )
    kerberos: Kerberos | None = prop(None, "Kerberos authentication: GSSAPI on Kafka listeners.")
    admin: AdminListener = prop(
        AdminListener(address="127.0.0.1", port=DEFAULT_ADMIN_PORT),
        "Listener for the admin API and metrics. Unless `login` is true it is unauthenticated, "
        "so keep it on a private network.",
    )
    advertised_admin_api: Address | None = prop(
        None,
        "Address that other hosts use to reach the admin API. Defaults to the listen address or, "
        "if that is a wildcard, to the advertised RPC host.",
    )
    schema_registry: RegistryListener | None = prop(
        None,
        "Listener for the Confluent-compatible schema registry, usually on port "
        f"{DEFAULT_REGISTRY_PORT}. Empty disables it. If the port is in use, the node starts "
        "without the registry.",
    )
    http_proxy: ProxyListener | None = prop(
        None,
        f"Listener for the HTTP proxy, usually on port {DEFAULT_PROXY_PORT}. Empty disables it. "
        "If the port is in use, the node starts without the proxy.",
    )
    console: ConsoleListener | None = prop(
        None,
        "Listener for the web console. Empty disables it. If the port is in use, the node starts "
        "without the console.",
    )
    data_transforms_enabled: bool = prop(
        False,
        "Run data transforms on this node, in sandboxed processes. Use the same value on all "
        "nodes. Anyone who can alter the cluster through the admin API can deploy code, so "
        "enable `admin.login` first if others can reach that API.",
    )
    developer_mode: bool = prop(
        False,
        "Skip host tuning and the host checks of `headrace start`. Durability is not affected: "
        "acknowledged records are on disk in either mode. Change it with `headrace mode`.",
    )
    # -- engine --
    shards: int | None = prop(
        None,
        "Number of shards, the threads that own partitions. Defaults to the number of usable "
        f"cores, up to {SHARDS_BY_DEFAULT_MAX}. A data directory keeps the number of shards that "
        "it was created with.",
        ge=1,
        le=256,
    )
    kafka_threads: int | None = prop(
        None,
        "Number of threads that serve Kafka clients, including their TLS, checksums and "
        "decompression. Defaults to the number of usable cores.",
        ge=1,
        le=256,
    )
    rpc_threads: int | None = prop(
        None,
        "Number of threads for traffic between nodes. Defaults to the number of usable cores up to "
        "four, or half of the cores on a larger host.",
        ge=1,
        le=256,
    )
    rpc_data_connections: int = prop(
        4,
        "Maximum number of connections to each other node for replication, and again for catch-up. "
        "Each shard uses one of them. Raise it if one TCP connection cannot fill the link.",
        ge=1,
        le=32,
    )
    replication_buffer_bytes: int = prop(
        128 * MIB,
        "Replicated data that all other nodes together may send before this node has synced it. A "
        "quarter is for catch-up. Raise it for large clusters or long round trips.",
        unit="bytes",
        ge=4 * MIB,
        le=64 * GIB,
    )
    background_min_bytes_per_second: int = prop(
        32 * MIB,
        "Disk bandwidth that catch-up, compaction, repair and scrubbing keep while producers wait "
        "for the disk, in addition to the producers' own rate. At other times they take more.",
        unit="bytes",
        ge=MIB,
        le=64 * GIB,
    )
    scrub_bytes_per_second: int = prop(
        8 * MIB,
        "Rate at which the node reads its closed segments to find corruption. 0 disables it.",
        unit="bytes",
        ge=0,
        le=GIB,
    )
    journal_bytes: int = prop(
        128 * MIB,
        "Maximum size of each preallocated journal file. At startup the node picks a size up to "
        "25% smaller, so that nodes do not checkpoint at the same time. Larger files mean fewer "
        "checkpoints but a longer replay after a crash.",
        unit="bytes",
        ge=MIB,
        le=4 * GIB,
    )
    tail_cache_bytes: int = prop(
        8 * MIB,
        "Size of each shard's cache of recent batches, which serves caught-up consumers. Older "
        "data is read through the page cache.",
        unit="bytes",
        ge=MIB,
        le=64 * GIB,
    )
    write_once_bytes: int = prop(
        96 * 1024,
        "A partition that appends at least this much in one journal round is synced in its segment "
        "instead of being copied to the journal. That halves the bytes written but adds a sync. "
        "The node does so only while the disk's bandwidth is scarce, and raises the threshold if "
        "the disk cannot keep up with the syncs.",
        unit="bytes",
        ge=4096,
        le=4 * GIB,
    )
    write_buffer_bytes: int = prop(
        64 * MIB,
        "Memory limit for small batches that are durable in the journal and wait, for about a "
        "second at most, to be written to their segments together. All shards share it. With 0, "
        "each batch is written at once, which takes more CPU time with many partitions.",
        unit="bytes",
        ge=0,
        le=4 * GIB,
    )
    disk_reserve_bytes: int | None = prop(
        None,
        "Free space to reserve on the volume of `data_directory`. Below it, producers get the "
        "retriable KAFKA_STORAGE_ERROR and leadership moves to nodes with free space; reads, "
        "deletions and retention continue. Below half of it, followers on this node stop "
        "replicating. Defaults to 5% of the volume, at most 1 GiB, plus one journal file per "
        "shard. With 0, nothing is reserved and a full disk stops the node.",
        unit="bytes",
        ge=0,
        le=1024 * GIB,
    )
    raft_election_timeout_ms: int = prop(
        1500,
        "How long a follower waits to hear from the leader before it starts an election. Must be "
        f"at least {HEARTBEATS_PER_ELECTION_TIMEOUT} times `raft_heartbeat_interval_ms`.",
        unit="ms",
        ge=50,
        le=60_000,
    )
    raft_heartbeat_interval_ms: int = prop(
        150, "Interval between a leader's heartbeats.", unit="ms", ge=10, le=10_000
    )
    shutdown_timeout_ms: int = prop(
        30_000,
        "Time allowed for transferring leadership and closing logs during shutdown. No "
        "acknowledged record is lost if it expires.",
        unit="ms",
        ge=1000,
        le=10 * MINUTE_MS,
    )
    # -- tiered storage --
    storage_credentials_file: AbsolutePath | None = prop(
        None,
        "File with the credentials of the cluster's bucket: lines such as `AWS_ACCESS_KEY_ID=...`, "
        "an AWS profile or a Google JSON key. Defaults to `storage-credentials` beside this file. "
        "If it is missing, the node uses its environment or the identity of its instance or pod. "
        "Changes to its content need no restart.",
    )
    storage_cache_bytes: int = prop(
        32 * MIB,
        "Memory for records that consumers read from the bucket.",
        unit="bytes",
        ge=4 * MIB,
        le=64 * GIB,
    )
    # -- Kafka listener limits --
    kafka_request_max_bytes: int = prop(
        100 * MIB,
        "Maximum request size (Kafka's `socket.request.max.bytes`). A larger request closes the "
        "connection before any memory is allocated for it.",
        unit="bytes",
        ge=64 * KIB,
        le=GIB,
    )
    kafka_connections_max: int = prop(
        10_000,
        "Maximum number of client connections across all listeners (Kafka's `max.connections`). "
        "Further connections are closed immediately.",
        ge=1,
        le=1_000_000,
    )
    kafka_connections_max_reauth_ms: int = prop(
        0,
        "Time after which a client must reauthenticate or be disconnected (Kafka's "
        "`connections.max.reauth.ms`). With 0, this is required only when its token expires.",
        unit="ms",
        ge=0,
        le=30 * 24 * 3600 * 1000,
    )
    kafka_fetch_sessions_max: int = prop(
        1_000,
        "Maximum number of cached fetch sessions (Kafka's "
        "`max.incremental.fetch.session.cache.slots`). Consumers without a session send full "
        "fetch requests.",
        ge=0,
        le=1_000_000,
    )
    kafka_sendfile: bool = prop(
        True,
        "Send records that were written or verified in the last ten minutes from the page cache to "
        "plaintext consumers without reading them again. If false, every fetch from a segment "
        "verifies its checksums, which takes more CPU time.",
    )
    kafka_in_flight_max: int = prop(
        64,
        "Maximum number of in-flight requests per connection. At the limit, the broker stops "
        "reading from the connection until it has sent a response.",
        ge=1,
        le=10_000,
    )
    # -- topic defaults, which seed cluster properties (see cluster_keys.py) --
    auto_create_topics_enable: bool = prop(
        False,
        "Create a topic automatically when a client requests one that does not exist. Unlike in "
        "Apache Kafka, this is disabled by default.",
    )
    num_partitions: int = prop(1, "Default number of partitions for new topics.", ge=1, le=100_000)
    default_replication_factor: int | None = prop(
        None,
        "Default replication factor for new topics. Empty means 3, or the number of nodes if "
        "there are fewer.",
        ge=1,
        le=15,
    )
    min_insync_replicas: int = prop(
        1,
        "Minimum number of in-sync replicas for a produce request with acks=all. A majority of "
        "the replicas must have the record on disk regardless of this value.",
        ge=1,
        le=15,
    )
    message_max_bytes: int = prop(
        1_048_588,
        "Maximum size of a record batch. It cannot exceed `kafka_request_max_bytes` or, in a "
        f"multi-node cluster, {REPLICATED_BATCH_MAX_BYTES}.",
        unit="bytes",
        ge=1024,
        le=GIB,
    )
    log_segment_bytes: int = prop(
        GIB, "Size at which a log segment is rolled.", unit="bytes", ge=MIB, le=INT32_MAX
    )
    log_segment_ms: int = prop(
        7 * DAY_MS, "Age at which a log segment is rolled.", unit="ms", ge=1000, le=INT64_MAX
    )
    log_retention_ms: int = prop(
        7 * DAY_MS,
        "Age after which records are deleted, a segment at a time. -1 means unlimited.",
        unit="ms",
        ge=-1,
        le=INT64_MAX,
    )
    log_retention_bytes: int = prop(
        -1,
        "Partition size above which the oldest segments are deleted. -1 means unlimited.",
        unit="bytes",
        ge=-1,
        le=INT64_MAX,
    )
    log_index_interval_bytes: int = prop(
        4 * KIB,
        "Number of log bytes between entries in the offset index.",
        unit="bytes",
        ge=512,
        le=64 * MIB,
    )
    # -- consumer group settings, which also seed cluster properties --
    offsets_topic_num_partitions: int = prop(
        50, "Number of partitions that `__consumer_offsets` is created with.", ge=1, le=1000
    )
    offsets_topic_replication_factor: int | None = prop(
        None,
        "Replication factor that `__consumer_offsets` is created with. Empty means 3, or the "
        "number of seeds if there are fewer.",
        ge=1,
        le=15,
    )
    offsets_retention_minutes: int = prop(
        7 * 24 * 60,
        "How long the committed offsets of an empty group are retained.",
        unit="minutes",
        ge=1,
        le=INT32_MAX,
    )
    group_initial_rebalance_delay_ms: int = prop(
        3000,
        "How long the first rebalance of an empty group waits for more members.",
        unit="ms",
        ge=0,
        le=5 * MINUTE_MS,
    )
    group_min_session_timeout_ms: int = prop(
        6000, "Minimum session timeout that a consumer can request.", unit="ms", ge=1, le=INT32_MAX
    )
    group_max_session_timeout_ms: int = prop(
        30 * MINUTE_MS,
        "Maximum session timeout that a consumer can request.",
        unit="ms",
        ge=1,
        le=INT32_MAX,
    )
    # -- logging --
    log_level: Literal["error", "warn", "info", "debug", "trace"] = prop(
        "info", "Minimum severity of the messages logged to standard error."
    )
    log_format: Literal["text", "json"] = prop(
        "text", "Log as plain text, or as one JSON object per line."
    )

    @model_validator(mode="after")
    def _cross_checks(self) -> NodeSettings:
        """Validate the constraints that involve several settings."""
        if self.raft_election_timeout_ms < (
            HEARTBEATS_PER_ELECTION_TIMEOUT * self.raft_heartbeat_interval_ms
        ):
            raise conflict(
                "raft_election_timeout_ms",
                f"must be at least {HEARTBEATS_PER_ELECTION_TIMEOUT} times "
                f"raft_heartbeat_interval_ms ({self.raft_heartbeat_interval_ms})",
            )
        if self.group_min_session_timeout_ms > self.group_max_session_timeout_ms:
            raise conflict(
                "group_min_session_timeout_ms",
                "must not exceed group_max_session_timeout_ms "
                f"({self.group_max_session_timeout_ms})",
            )
        if self.message_max_bytes > self.kafka_request_max_bytes:
            raise conflict(
                "message_max_bytes",
                f"must not exceed kafka_request_max_bytes ({self.kafka_request_max_bytes}): "
                "a larger batch could not be received",
            )
        if len(self.seed_servers) > 1 and self.message_max_bytes > REPLICATED_BATCH_MAX_BYTES:
            raise conflict(
                "message_max_bytes",
                f"must not exceed {REPLICATED_BATCH_MAX_BYTES} in a multi-node cluster: larger "
                "batches cannot be replicated",
            )
        self._check_seeds()
        self._check_kafka_addresses()
        self._check_other_addresses()
        return self

    def _check_seeds(self) -> None:
        seen: set[tuple[str, int]] = set()
        for index, seed in enumerate(self.seed_servers):
            if (seed.host, seed.port) in seen:
                raise conflict(f"seed_servers[{index}]", f"duplicate seed {seed}")
            if is_wildcard(seed.host):
                raise conflict(
                    f"seed_servers[{index}]", f"{seed.host}: no other node can connect to it"
                )
            seen.add((seed.host, seed.port))
        if not self.seed_servers and not self.empty_seed_starts_cluster:
            raise conflict(
                "empty_seed_starts_cluster",
                "is false while seed_servers is empty: list the seeds "
                "(headrace config bootstrap --self IP --ips IP,IP,IP)",
            )

    def _check_kafka_addresses(self) -> None:
        names = [listener.name for listener in self.kafka_api]
        for index, name in enumerate(names):
            if name in names[:index]:
                raise conflict(f"kafka_api[{index}]", f"duplicate listener name {name!r}")
        advertised: set[str] = set()
        for index, entry in enumerate(self.advertised_kafka_api):
            key = f"advertised_kafka_api[{index}]"
            if entry.name not in names:
                raise conflict(
                    key, f"unknown listener {entry.name!r}; kafka_api defines {', '.join(names)}"
                )
            if entry.name in advertised:
                raise conflict(key, f"duplicate listener name {entry.name!r}")
            if is_wildcard(entry.address):
                raise conflict(key, f"{entry.address}: no client can connect to it")
            advertised.add(entry.name)
        for index, listener in enumerate(self.kafka_api):
            key = f"kafka_api[{index}]"
            check_security(key, listener, self.tls, self.token_login, self.kerberos)
            if is_wildcard(listener.address) and listener.name not in advertised:
                raise conflict(
                    key,
                    f"listens on {listener.address}: add an address for the listener "
                    f"{listener.name!r} to advertised_kafka_api",
                )

    def _check_other_addresses(self) -> None:
        http_listeners = {
            "admin": self.admin,
            "schema_registry": self.schema_registry,
            "http_proxy": self.http_proxy,
            "console": self.console,
        }
        for key, listener in http_listeners.items():
            if listener and listener.tls and self.tls is None:
                raise conflict(f"{key}.tls", "needs a certificate: set tls")
        check_openid(self.console, self.token_login)
        if self.rpc_tls != "off" and (self.tls is None or self.tls.ca is None):
            raise conflict("rpc_tls", "needs certificates: set tls, including tls.ca")
        if is_wildcard((self.advertised_rpc_api or self.rpc_server).address):
            raise conflict(
                "advertised_rpc_api",
                "must be an address that other nodes can connect to, since rpc_server listens on "
                f"{self.rpc_server.address}",
            )
        if self.advertised_admin_api and is_wildcard(self.advertised_admin_api.address):
            raise conflict("advertised_admin_api", "must be an address that others can connect to")
        bound: dict[tuple[str, int], str] = {}
        listening = [
            ("rpc_server", self.rpc_server.address, self.rpc_server.port),
            *((f"kafka_api[{i}]", a.address, a.port) for i, a in enumerate(self.kafka_api)),
            *((key, http.address, http.port) for key, http in http_listeners.items() if http),
        ]
        for key, host, port in listening:
            other = bound.setdefault((host, port), key)
            if other != key:
                raise conflict(key, f"{join_host_port(host, port)} is already used by {other}")

    def rpc_advertised(self) -> HostPort:
        """Return the address that other nodes use for Raft."""
        advertised = self.advertised_rpc_api or self.rpc_server
        return HostPort(host=advertised.address, port=advertised.port)

    def kafka_advertised(self) -> list[Listener]:
        """Return the advertised address of each listener, in the order of `kafka_api`."""
        advertised = {listener.name: listener for listener in self.advertised_kafka_api}
        return [advertised.get(listener.name, listener) for listener in self.kafka_api]

    def admin_advertised(self) -> HostPort:
        """Return the address that other hosts use for the admin API."""
        if self.advertised_admin_api is not None:
            advertised = self.advertised_admin_api
            return HostPort(host=advertised.address, port=advertised.port)
        host = self.admin.address
        if is_wildcard(host):
            host = self.rpc_advertised().host
        return HostPort(host=host, port=self.admin.port)

    def shard_count(self) -> int:
        """Return `shards`, or its default for this host."""
        return self.shards or min(SHARDS_BY_DEFAULT_MAX, usable_cores())


class Settings(Model):
    """The complete configuration file."""

    headrace: NodeSettings = Field(
        default_factory=NodeSettings, description="Node identity, listeners and limits."
    )
    tuner: TunerSettings = Field(
        default_factory=TunerSettings, description="The tuners that run in production mode."
    )
