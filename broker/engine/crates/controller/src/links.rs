//! Links and mirror topics, as stored in the metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A cluster with a link allocates producer IDs from a random point above this one. Other clusters
/// count from zero or from a point of their own, so their IDs can share a partition.
pub const LINKED_PRODUCER_IDS_FROM: i64 = 1 << 48;

/// Text that is redacted in debug output.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkTls {
    /// Empty for the system's trust store.
    pub ca_pem: String,
    /// The client's certificates and key, or empty.
    pub identity_pem: SecretText,
    pub verify_hostname: bool,
}

/// With OAUTHBEARER, `username` and `password` identify the OAuth client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkSasl {
    pub mechanism: String,
    pub username: SecretText,
    pub password: SecretText,
    pub token_url: SecretText,
    pub scope: String,
    pub extensions: BTreeMap<String, SecretText>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The ACLs and quotas that the control plane copied, in its own notation.
    pub copied: Vec<String>,
}

/// Which cluster owns a mirror topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MirrorState {
    /// The source owns the topic.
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
}

impl MirrorState {
    pub fn is_owned_by_source(self) -> bool {
        matches!(self, MirrorState::Mirroring | MirrorState::Switching)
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    pub link: String,
    /// Nil if the source has no topic IDs.
    pub source_id: Uuid,
    pub state: MirrorState,
    /// The controller log index of the last state change. Reports about older states are ignored.
    pub version: u64,
    /// The state that follows `Switching`.
    pub reverse: bool,
    /// The end offsets of the partitions that are ready for the current change of owner.
    pub drained: BTreeMap<i32, i64>,
    /// The end offsets at the last change of owner.
    pub ends: BTreeMap<i32, i64>,
    /// Why copying has stopped until the link is resumed.
    pub error: Option<String>,
    /// Why the last change of owner was canceled.
    pub notice: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
}
