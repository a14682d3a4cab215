//! An immutable snapshot of the cluster metadata applied on this node.
//!
//! The controller's maps are copy-on-write, so cloning an [`Image`] only increments reference
//! counts. A reader holds one image for a whole request to get a consistent view.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headrace_tier::{Cut, ObjectId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::access::{Acl, Credentials, DelegationTokens, Quotas, Roles, Secret, SessionKey};
use crate::bucket_faults::BucketFaults;
use crate::command::ConfigResource;
use crate::links::{Link, Mirror, MirrorState};
use crate::operations::Operation;
pub use crate::properties::{
    CleanupPolicy, ClusterConfig, SchemaValidation, SubjectNameStrategy, TimestampType, TopicConfig,
};
use crate::properties::{
    Layers, Overrides, CONTROLLER_VOTER, DEFAULT_REPLICATION_FACTOR, GROUP, HEALING_ENABLE,
};

/// A node's ID, which is its Kafka broker ID.
pub type NodeId = i32;
/// A Raft group's ID. 0 is the controller; partitions' IDs are never reused.
pub type ReplicaGroupId = u64;

pub const CONTROLLER_GROUP: ReplicaGroupId = 0;

/// The feature level from which clusters heal, and place by rack and disk space throughout.
pub const HEALING_SINCE_LEVEL: i32 = 4;

/// The feature level from which forced recoveries are recorded and tombstone horizons replicated.
pub const RECOVERIES_SINCE_LEVEL: i32 = 5;

/// The default replication factor, given enough nodes.
const DEFAULT_REPLICAS: i16 = 3;

#[derive(
    Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct HostPort {
    /// Name, IPv4 address, or IPv6 address without brackets.
    pub host: String,
    pub port: u16,
}

impl std::fmt::Display for HostPort {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A Kafka listener. Clients are directed to the listener of the same name on other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Listener {
    /// `internal`, `external`, …
    pub name: String,
    /// The advertised host.
    pub host: String,
    pub port: u16,
}

/// A registered node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeInfo {
    pub id: NodeId,
    /// The UUID of the node's data directory.
    pub uuid: Uuid,
    /// Advertised RPC address.
    pub rpc: HostPort,
    /// Advertised Kafka listeners.
    pub listeners: Vec<Listener>,
    /// Advertised admin API address.
    pub admin: HostPort,
    /// Failure domain.
    pub rack: Option<String>,
    /// Software version at its last start.
    pub version: String,
    /// The highest feature level that the node supports.
    pub feature_level_max: i32,
    /// Hash of the configuration it runs with.
    pub config_hash: String,
    /// Time of the last startup, Unix ms.
    pub started_at_ms: i64,
    /// In maintenance mode, a node is drained of leadership.
    pub maintenance: bool,
    /// The node is being drained of replicas and will then be removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "leaving")]
    pub decommissioning: bool,
    /// Number of shard threads, or 0 if not reported yet.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub shards: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The exclusive permit to restart nodes, one at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestartPermit {
    /// A human-readable name, such as `ann@ops1, rolling restart at 12:30`.
    pub holder: String,
    /// The node that may be stopped. It stays in maintenance mode while the permit names it.
    pub node_id: Option<NodeId>,
    /// Expiry time, Unix ms.
    #[serde(rename = "until_ms")]
    pub expires_ms: i64,
}

impl NodeInfo {
    pub fn listener(&self, name: &str) -> Option<&Listener> {
        self.listeners.iter().find(|l| l.name == name)
    }
}

/// A partition's replica assignment. Its index is its position in [`Topic::partitions`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partition {
    pub group: ReplicaGroupId,
    /// Preferred leader first. During a reassignment, the target replicas followed by those being
    /// removed.
    pub replicas: Vec<NodeId>,
    /// The group's initial members. Empty until the first reassignment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "founders")]
    pub initial_members: Vec<NodeId>,
    /// Replicas that a reassignment adds, including those whose removal was canceled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adding: Vec<NodeId>,
    /// Replicas that a reassignment removes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removing: Vec<NodeId>,
    /// The replicas before the current reassignment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "before")]
    pub original_replicas: Vec<NodeId>,
    /// Grows with each change of the target, and is 0 if there was none.
    #[serde(default)]
    pub target_version: u64,
    /// An operator chose the replicas, so the balancer does not move them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "by_hand")]
    pub manually_assigned: bool,
    /// Oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recoveries: Vec<ForcedRecovery>,
}

/// What a forced recovery has kept. Other replicas compare their logs with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedRecovery {
    /// The recovery number of the history that it begins.
    pub number: u64,
    /// The term and index of the last entry of the recovered log, and the offset after it.
    pub last_term: u64,
    pub last_index: u64,
    pub end_offset: i64,
    /// The first entry that no running node could read.
    pub first_gap: Option<u64>,
    /// An earlier history has completed a reassignment since, so the group continues that one.
    pub is_abandoned: bool,
}

impl Partition {
    /// Returns a partition that was never reassigned.
    pub fn new(group: ReplicaGroupId, replicas: Vec<NodeId>) -> Partition {
        Partition { group, replicas, ..Partition::default() }
    }

    /// Returns whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Returns the replicas that remain once the current reassignment finishes.
    pub fn target(&self) -> Vec<NodeId> {
        self.replicas.iter().copied().filter(|node| !self.removing.contains(node)).collect()
    }

    /// Returns the target and its version.
    pub fn goal(&self) -> ReplicaGoal {
        ReplicaGoal { nodes: self.target(), version: self.target_version }
    }

    /// Returns the voters that the group was created with.
    pub fn initial_voters(&self) -> &[NodeId] {
        match self.initial_members.is_empty() {
            true => &self.replicas,
            false => &self.initial_members,
        }
    }
}

/// A replica group's target membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaGoal {
    pub nodes: Vec<NodeId>,
    /// [`Partition::target_version`].
    pub version: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Topic {
    pub name: Arc<str>,
    /// Changes if the topic is deleted and recreated.
    pub id: Uuid,
    /// Clients can read internal topics but cannot delete them.
    pub internal: bool,
    /// Its partitions, by index.
    pub partitions: Vec<Partition>,
    /// Properties set on the topic itself.
    pub overrides: BTreeMap<String, String>,
    /// The effective configuration: `overrides` applied on top of [`Image::local_config`].
    #[serde(skip)]
    pub config: TopicConfig,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<Mirror>,
    /// Its link has been deleted, but its logs still have the source's producer IDs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_mirror: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
    /// Its leader epochs begin above this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initial_term: Option<u64>,
}

/// The backup from which a topic is restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreSource {
    pub url: String,
    pub cluster: Uuid,
    pub topic: Uuid,
    /// Whether missing and corrupt objects are left out.
    pub skips_damage: bool,
    /// The restore point, unless the newest records are restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<ObjectId>,
    /// Topics are copied in this order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rank: Option<u64>,
    /// The operation that has created the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub source: RestoreSource,
    /// By partition. Empty once all are restored.
    pub cuts: Arc<[Cut]>,
    pub pending: BTreeSet<i32>,
    /// By partition: the end of the last damaged range, and the number of offsets in all of them.
    pub skipped: BTreeMap<i32, (i64, i64)>,
}

/// The cluster's bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// It contains no credentials.
    pub url: Option<String>,
    /// Uploads of an earlier generation are in another bucket.
    pub generation: u32,
    /// The newest backup that is known to be at `url`, even if a listing omits it.
    pub newest_backup: Option<ObjectId>,
    /// The cluster that this one was restored from.
    pub imported_cluster: Option<Uuid>,
    /// Its restore point, unless the newest records were restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub imported_point: Option<ObjectId>,
    /// Whether the cluster restore has created every topic, and was not canceled.
    pub is_import_finished: bool,
    /// Whether the bucket was set at a feature level that keeps restore points by default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_history: bool,
    #[serde(default, skip_serializing_if = "BucketFaults::is_empty")]
    pub faults: BucketFaults,
}

impl Topic {
    /// Returns the replica count that its first partition has, or is being reassigned to.
    pub fn replication_factor(&self) -> usize {
        self.partitions.first().map_or(0, |partition| partition.target().len())
    }

    /// Returns the restore while clients must not use the topic's logs.
    pub fn active_restore(&self) -> Option<&Restore> {
        self.restore.as_ref().filter(|restore| !restore.pending.is_empty())
    }

    /// Returns whether the topic may have records that a failback has yet to save.
    pub fn awaits_failback(&self) -> bool {
        let states = [MirrorState::Rejoining, MirrorState::Diverged];
        self.mirror.as_ref().is_some_and(|mirror| states.contains(&mirror.state))
    }

    /// Returns whether retention and compaction must wait for a restore or a failback.
    pub fn is_cleanup_suspended(&self) -> bool {
        self.active_restore().is_some() || self.awaits_failback()
    }

    /// Returns whether local retention applies once the cluster has a bucket.
    pub fn is_tiered(&self) -> bool {
        self.config.is_tiered && !self.internal
    }

    /// Returns the mirror while only its link may change the topic's logs.
    pub fn active_mirror(&self) -> Option<&Mirror> {
        self.mirror.as_ref().filter(|mirror| !mirror.state.is_owned_locally())
    }
}

/// The topic-partition that a group replicates.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupOwner {
    pub topic: Arc<str>,
    pub partition: i32,
}

/// The metadata at one applied index. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Image {
    pub(crate) version: u64,
    pub(crate) cluster_uuid: Option<Uuid>,
    pub(crate) feature_level: i32,
    pub(crate) nodes: Arc<BTreeMap<NodeId, Arc<NodeInfo>>>,
    pub(crate) topics: Arc<BTreeMap<Arc<str>, Arc<Topic>>>,
    pub(crate) ids: Arc<BTreeMap<Uuid, Arc<str>>>,
    pub(crate) groups: Arc<BTreeMap<ReplicaGroupId, GroupOwner>>,
    pub(crate) cluster: Arc<ClusterConfig>,
    pub(crate) local_config: Arc<ClusterConfig>,
    pub(crate) node_configs: Arc<BTreeMap<NodeId, Overrides>>,
    pub(crate) group_configs: Arc<BTreeMap<String, Overrides>>,
    pub(crate) client_metrics: Arc<BTreeMap<String, Overrides>>,
    pub(crate) acls: Arc<BTreeSet<Acl>>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) scram: Arc<Credentials>,
    pub(crate) roles: Arc<Roles>,
    pub(crate) tokens: Arc<DelegationTokens>,
    pub(crate) next_group: ReplicaGroupId,
    pub(crate) next_producer_id: i64,
    /// The recovery number of the controller's own history.
    pub(crate) recovery_number: u64,
    /// Length of the seed list at bootstrap.
    pub(crate) seed_nodes: i32,
    /// Whether the default replication factor follows the node count. Fixed at bootstrap.
    pub(crate) replicated_by_default: bool,
    /// The default of `partition.healing.enable`. Fixed at bootstrap.
    pub(crate) heals_by_default: bool,
    pub(crate) low_on_space: Arc<Vec<NodeId>>,
    /// Data directory UUIDs of decommissioned nodes.
    pub(crate) decommissioned: Arc<BTreeSet<Uuid>>,
    pub(crate) permit: Option<Arc<RestartPermit>>,
    pub(crate) session_keys: Arc<Vec<SessionKey>>,
    pub(crate) decoy_key: Option<Secret>,
    pub(crate) links: Arc<BTreeMap<String, Arc<Link>>>,
    pub(crate) low_producer_ids: i64,
    /// The last allocated schema ID, by context.
    pub(crate) schema_ids: Arc<BTreeMap<String, i32>>,
    pub(crate) storage: Arc<Storage>,
    pub(crate) operations: Arc<Vec<Operation>>,
}

impl Image {
    pub(crate) fn put_node(&mut self, node: NodeInfo) {
        Arc::make_mut(&mut self.nodes).insert(node.id, Arc::new(node));
    }

    pub(crate) fn put_topic(&mut self, topic: Topic) {
        Arc::make_mut(&mut self.topics).insert(topic.name.clone(), Arc::new(topic));
    }

    /// Returns the index of the last applied controller entry.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns `None` until bootstrap completes.
    pub fn cluster_uuid(&self) -> Option<Uuid> {
        self.cluster_uuid
    }

    pub fn feature_level(&self) -> i32 {
        self.feature_level
    }

    /// Returns all nodes, by ID.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Arc<NodeInfo>> {
        self.nodes.values()
    }

    pub fn node(&self, id: NodeId) -> Option<&Arc<NodeInfo>> {
        self.nodes.get(&id)
    }

    /// Returns whether the node with this data directory was decommissioned.
    pub fn is_decommissioned(&self, node_uuid: Uuid) -> bool {
        self.decommissioned.contains(&node_uuid)
    }

    /// Returns the restart permit, which may have expired.
    pub fn permit(&self) -> Option<&RestartPermit> {
        self.permit.as_deref()
    }

    /// Returns the nodes that new partitions avoid for lack of disk space.
    pub fn low_on_space(&self) -> &[NodeId] {
        &self.low_on_space
    }

    pub fn is_healing_enabled(&self) -> bool {
        self.cluster.overrides.get(HEALING_ENABLE).map_or(self.heals_by_default, |v| v == "true")
    }

    /// Returns the number of replicas assigned to a node.
    pub fn replica_count(&self, id: NodeId) -> usize {
        self.partitions().filter(|p| p.replicas.contains(&id)).count()
    }

    /// Returns the node's `controller.voter` override, or `None` for automatic selection.
    pub fn voter_override(&self, id: NodeId) -> Option<bool> {
        self.node_configs.get(&id)?.get(CONTROLLER_VOTER)?.parse().ok()
    }

    /// Looks up a node by its data directory UUID.
    pub fn node_by_uuid(&self, uuid: Uuid) -> Option<&Arc<NodeInfo>> {
        self.nodes.values().find(|n| n.uuid == uuid)
    }

    /// Returns all topics, by name.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topics.get(self.ids.get(&id)?)
    }

    /// Returns the partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics().flat_map(|topic| &topic.partitions)
    }

    pub fn partition(&self, topic: &str, partition: i32) -> Option<&Partition> {
        self.topic(topic)?.partitions.get(usize::try_from(partition).ok()?)
    }

    /// Returns the partition that a group replicates.
    pub fn group(&self, group: ReplicaGroupId) -> Option<(&Arc<Topic>, i32, &Partition)> {
        let owner = self.groups.get(&group)?;
        let topic = self.topics.get(&owner.topic)?;
        let partition = topic.partitions.get(usize::try_from(owner.partition).ok()?)?;
        Some((topic, owner.partition, partition))
    }

    /// Returns all partitions' groups with their owners, by group ID.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&ReplicaGroupId, &GroupOwner)> {
        self.groups.iter()
    }

    /// Returns the cluster-wide configuration, without node overrides. Use [`Image::local_config`]
    /// for node-local behavior.
    pub fn cluster(&self) -> &Arc<ClusterConfig> {
        &self.cluster
    }

    /// Caps a replication factor at the node count. Unregistered seeds are included, so that a
    /// bootstrapping cluster waits for them instead of creating unreplicated topics.
    pub fn capped_factor(&self, factor: i16) -> i16 {
        let registered = i32::try_from(self.nodes.len()).unwrap_or(i32::MAX);
        let nodes = registered.max(self.seed_nodes);
        factor.min(i16::try_from(nodes).unwrap_or(i16::MAX))
    }

    /// Returns whether the default of this cluster property follows the number of nodes.
    pub fn default_follows_node_count(&self, key: &str) -> bool {
        self.replicated_by_default && key == DEFAULT_REPLICATION_FACTOR
    }

    /// Returns the default replication factor derived from the node count, or `None` if the
    /// property is set or the cluster uses the fixed default.
    pub fn automatic_replication_factor(&self) -> Option<i16> {
        let set = self.cluster.overrides.contains_key(DEFAULT_REPLICATION_FACTOR);
        let follows = !set && self.default_follows_node_count(DEFAULT_REPLICATION_FACTOR);
        follows.then(|| self.capped_factor(DEFAULT_REPLICAS))
    }

    /// Returns this node's effective configuration, including its overrides (KIP-226).
    pub fn local_config(&self) -> &Arc<ClusterConfig> {
        &self.local_config
    }

    /// Returns the cluster's overrides and, optionally, a node's.
    pub fn layers(&self, node: Option<NodeId>) -> Layers<'_> {
        let mut cluster = Layers::cluster(&self.cluster.overrides);
        if self.default_follows_node_count(DEFAULT_REPLICATION_FACTOR) {
            cluster.replicas = self.capped_factor(DEFAULT_REPLICAS);
        }
        let explicit = node.and_then(|id| self.node_configs.get(&id));
        Layers { node: explicit.unwrap_or(cluster.node), heals: self.heals_by_default, ..cluster }
    }

    /// Returns a resource's overrides, if any.
    pub fn overrides(&self, resource: &ConfigResource) -> Option<&Overrides> {
        match resource {
            ConfigResource::Topic(name) => self.topic(name).map(|topic| &topic.overrides),
            ConfigResource::Cluster => Some(&self.cluster.overrides),
            ConfigResource::Node(id) => self.node_configs.get(id),
            ConfigResource::Group(name) => self.group_config(name),
            ConfigResource::ClientMetrics(name) => self.client_metrics.get(name),
        }
    }

    /// Returns the overrides of a consumer, share or streams group.
    pub fn group_config(&self, group: &str) -> Option<&Overrides> {
        self.group_configs.get(group)
    }

    /// Returns a group property's effective value: group, node, cluster, then default.
    pub fn group_property(&self, group: &str, key: &str) -> Option<&str> {
        let property = GROUP.iter().find(|p| p.name == key)?;
        let explicit = self.group_config(group).and_then(|set| set.get(key));
        let inherited = || self.local_config.overrides.get(property.broker_key?);
        Some(explicit.or_else(inherited).map_or(property.default, String::as_str))
    }

    /// Returns the groups that have overrides.
    pub fn configured_groups(&self) -> impl Iterator<Item = &str> {
        self.group_configs.keys().map(String::as_str)
    }

    /// Returns the client-metrics subscriptions (KIP-714), by name.
    pub fn client_metrics(&self) -> &BTreeMap<String, Overrides> {
        &self.client_metrics
    }

    pub fn acls(&self) -> &Arc<BTreeSet<Acl>> {
        &self.acls
    }

    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Users' SCRAM credentials, by name and mechanism.
    pub fn scram(&self) -> &Credentials {
        &self.scram
    }

    pub fn roles(&self) -> &Arc<Roles> {
        &self.roles
    }

    /// Delegation tokens, by ID; some may have expired.
    pub fn delegation_tokens(&self) -> &DelegationTokens {
        &self.tokens
    }

    /// Returns the secret from which the SCRAM salts of unknown users are derived.
    pub fn decoy_key(&self) -> Option<&Secret> {
        self.decoy_key.as_ref()
    }

    /// Returns the console's session signing keys, newest first.
    pub fn session_keys(&self) -> &[SessionKey] {
        &self.session_keys
    }

    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    pub fn links(&self) -> &BTreeMap<String, Arc<Link>> {
        &self.links
    }

    /// Returns a link's topics, by name.
    pub fn mirrors<'a>(
        &'a self,
        link: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<Topic>, &'a Mirror)> {
        let mirrors = self.topics().filter_map(|topic| Some((topic, topic.mirror.as_ref()?)));
        mirrors.filter(move |(_, mirror)| mirror.link == link)
    }

    /// Returns the producer IDs that were allocated before the first link or a restore. Another
    /// cluster may have allocated the same ones.
    pub fn low_producer_ids(&self) -> std::ops::Range<i64> {
        0..self.low_producer_ids
    }

    /// Returns the group ID that the next partition gets.
    pub fn next_group(&self) -> ReplicaGroupId {
        self.next_group
    }

    /// Returns the lowest unallocated producer ID.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }
}
