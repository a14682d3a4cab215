//! Links and mirror topics, as stored in the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A cluster with a link allocates producer IDs from a random point above this one. Other clusters
/// count from zero or from a point of their own, so their IDs can share a partition.
pub const LINKED_PRODUCER_IDS_FROM: i64 = 1 << 48;

/// The feature level from which the metadata has more than the owners of topics.
pub const OWNERS_SINCE_LEVEL: i32 = 4;

/// Text that is redacted in debug output.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct SecretText(pub String);

impl std::fmt::Debug for SecretText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

/// What clients may do with a link's topics before the switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkMode {
    /// Writes and offset commits are forwarded to the source.
    Migration,
    /// Topics are read-only.
    Standby,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LinkTls {
    /// Empty for the system's trust store.
    pub ca_pem: String,
    /// The client's certificates and key, or empty.
    pub identity_pem: SecretText,
    pub verify_hostname: bool,
}

/// With OAUTHBEARER, `username` and `password` identify the OAuth client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LinkSasl {
    pub mechanism: String,
    pub username: SecretText,
    pub password: SecretText,
    pub token_url: SecretText,
    pub scope: String,
    pub extensions: BTreeMap<String, SecretText>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LinkSecurity {
    pub tls: Option<LinkTls>,
    pub sasl: Option<LinkSasl>,
}

/// The part of a link that operators configure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSettings {
    pub mode: LinkMode,
    /// The hosts and ports of the bootstrap servers.
    pub servers: Vec<(String, u16)>,
    pub security: LinkSecurity,
    /// `None` if the source reports no cluster ID.
    pub source_cluster_id: Option<String>,
    /// Topic patterns. The control plane evaluates these and the remaining fields.
    pub include: Vec<String>,
    pub exclude: Vec<String>,
    pub sync_acls: bool,
    pub sync_quotas: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub settings: Arc<LinkSettings>,
    /// Makes reverse copies of non-idempotent batches idempotent. Unique to this link.
    pub producer_id: i64,
    pub paused: bool,
    /// The ACLs, roles and quotas that the control plane copied, each as `KIND:JSON`.
    pub copied: Vec<String>,
    /// The subjects whose access this cluster owns.
    #[serde(default)]
    pub local_access: BTreeSet<String>,
    /// The groups that have moved to this cluster.
    #[serde(default)]
    pub groups: BTreeMap<Arc<str>, Arc<GroupClaim>>,
    /// The topics that were deleted here after their switch. They are not mirrored again.
    #[serde(default)]
    pub retired: BTreeSet<String>,
    /// What the control plane could not copy when it last reached the source, in its own notation.
    #[serde(default)]
    pub omissions: Vec<String>,
}

impl Link {
    pub fn has_claimed(&self, group: &str, topic_id: Uuid) -> bool {
        self.groups.get(group).is_some_and(|claim| claim.topics.contains(&topic_id))
    }

    /// Returns the groups whose offsets in a topic a switch back must hand over.
    pub fn groups_of(&self, topic_id: Uuid) -> impl Iterator<Item = &Arc<str>> {
        let is_due =
            move |c: &GroupClaim| c.topics.contains(&topic_id) && !c.on_standby.contains(&topic_id);
        self.groups.iter().filter(move |(_, claim)| is_due(claim)).map(|(name, _)| name)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupClaim {
    /// The controller log index of the last claim. A release of an earlier one is ignored.
    pub version: u64,
    /// The topics in which this cluster owns the group's offsets.
    pub topics: BTreeSet<Uuid>,
    /// Those of them that it claimed as a standby's mirrors. The source's group takes precedence.
    pub on_standby: BTreeSet<Uuid>,
}

/// Which cluster owns a mirror topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MirrorState {
    /// The source owns the topic.
    #[default]
    Mirroring,
    /// Writes are held until every partition has caught up with the source.
    Switching,
    /// This cluster owns the topic, and the source follows.
    Reversed,
    /// Writes are held until the source has caught up with every partition.
    Returning,
    /// This cluster owns the topic. Final.
    Switched,
    /// Each partition stops mirroring and aborts its open transactions.
    FailingOver,
    /// Like `Switched`, but without the source's cooperation. Final.
    FailedOver,
    /// The source has taken the topic over. Writes are refused, and open transactions end.
    Rejoining,
    /// The topic has records that its new source lacks, and is read-only until it is resynced.
    Diverged,
}

impl MirrorState {
    pub fn is_owned_by_source(self) -> bool {
        matches!(self, Self::Mirroring | Self::Switching | Self::Rejoining | Self::Diverged)
    }

    pub fn is_final(self) -> bool {
        matches!(self, MirrorState::Switched | MirrorState::FailedOver)
    }

    /// Returns whether the topic can become an ordinary one.
    pub fn is_owned_locally(self) -> bool {
        self.is_final() || self == MirrorState::Reversed
    }
}

/// Marks a topic as a link's mirror of the source topic with the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mirror {
    pub link: String,
    /// Nil if the source has no topic IDs.
    pub source_id: Uuid,
    pub state: MirrorState,
    /// The controller log index of the last state change. Reports about older states are ignored.
    pub version: u64,
    /// Whether the last switch was with a reverse copy.
    pub reverse: bool,
    /// The end offsets of the partitions that are ready for the current change of owner.
    pub drained: BTreeMap<i32, i64>,
    /// The end offsets at the last change of owner.
    pub ends: BTreeMap<i32, i64>,
    /// Why copying has stopped until the link is resumed.
    pub error: Option<String>,
    /// Why the last change of owner was canceled.
    pub notice: Option<String>,
    /// False if the owner last changed before [`OWNERS_SINCE_LEVEL`].
    pub records_group_owners: bool,
    pub checkpoints: BTreeMap<i32, Checkpoint>,
    /// The offsets below which partitions have compaction gaps that may have held tombstones.
    pub unverified: BTreeMap<i32, i64>,
    /// Where the logs parted in a failover.
    pub forks: BTreeMap<i32, Fork>,
    /// Why the logs may have differed even before that.
    pub doubt: Option<String>,
    /// Counts failbacks, which shows the later of two clusters' takeovers.
    pub generation: u32,
}

/// What a partition's leader last knew about the source. Times are Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// Both logs are equal up to here.
    pub common_end: i64,
    /// The source's high watermark.
    pub source_end: Option<i64>,
    /// When the source last responded to the copy.
    pub contact_ms: Option<i64>,
    /// Every record that was written before this time has been copied.
    pub complete_ms: Option<i64>,
    /// Both offsets were determined after copying had ended.
    pub is_settled: bool,
}

/// The point at which a partition's two logs part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fork {
    pub end: i64,
    /// The producer ID and first offset of each transaction that the failover aborted.
    pub aborted: Vec<(i64, i64)>,
}

/// What a topic's final owner tells the previous one, so that it can rejoin as a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Takeover {
    pub topic: String,
    /// The topic's ID in the owner's cluster.
    pub topic_id: Uuid,
    /// The ID that it had in the previous owner's.
    pub previous_id: Uuid,
    /// [`Mirror::generation`].
    pub generation: u32,
    pub forks: BTreeMap<i32, Fork>,
    /// Why the logs may differ before the forks, or be equal beyond them.
    pub doubt: Option<String>,
}

impl LinkSettings {
    /// Returns the settings of a link that selects all topics and no access.
    pub fn new(
        mode: LinkMode,
        servers: Vec<(String, u16)>,
        security: LinkSecurity,
    ) -> LinkSettings {
        let (include, exclude, source_cluster_id) = Default::default();
        LinkSettings {
            mode,
            servers,
            security,
            source_cluster_id,
            include,
            exclude,
            sync_acls: false,
            sync_quotas: false,
        }
    }
}

impl Fork {
    /// Returns the first offset whose record the new owner may lack.
    pub fn start(&self) -> i64 {
        self.aborted.iter().map(|(_, first)| *first).fold(self.end, i64::min)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Transition {
    Switch,
    SwitchWithoutReverse,
    SwitchBack,
    EndReverse,
    Failover,
}

/// A message from a partition leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub topic_id: Uuid,
    /// The [`Mirror::version`] that the leader acted on.
    pub version: u64,
    pub event: Event,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// The partition is ready for the change of owner.
    Drained { partition: i32, end: i64 },
    /// The change of owner did not finish in time.
    Canceled(String),
    /// Copying cannot continue without making the logs differ.
    Failed(String),
    /// By partition.
    Checkpoints(Vec<(i32, Checkpoint)>),
    /// The partition is about to mirror compaction gaps below `end`.
    Unverified { partition: i32, end: i64 },
    /// The partition lacks no tombstone below `end`.
    Verified { partition: i32, end: i64 },
    /// The partition has stopped mirroring, and is about to abort its open transactions.
    Forked { partition: i32, fork: Fork },
}
