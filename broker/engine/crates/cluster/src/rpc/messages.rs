//! Requests and responses between nodes: JSON, since they are few and small.

use headrace_recovery::LogPosition;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::controller::command::NodeRegistration;
use crate::controller::healing::NodeHealing;
use crate::controller::health::MissingTopic;
use crate::controller::{json, ControllerCommand, ControllerError, ControllerReply};
use crate::identity::InitialMember;
use crate::image::{HostPort, NodeId, ReplicaGroupId};
use crate::partition::{Progress, RecoverableLog, Survey};
use crate::verify::messages::{Query, Reply};

/// The response to a discovery request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscoveryInfo {
    pub node_uuid: Uuid,
    /// The assigned node ID.
    pub node_id: Option<NodeId>,
    /// The configured node ID.
    #[serde(rename = "wanted_id")]
    pub configured_id: Option<NodeId>,
    pub cluster_uuid: Option<Uuid>,
    /// Empty until known.
    #[serde(rename = "founders")]
    pub initial_members: Vec<InitialMember>,
    pub seeds: Vec<HostPort>,
    pub empty_seed_starts_cluster: bool,
    /// The caller has been decommissioned.
    #[serde(default)]
    #[serde(rename = "you_left")]
    pub caller_decommissioned: bool,
    /// The address of another running process with the caller's identity.
    #[serde(default)]
    pub caller_duplicates: Option<HostPort>,
    /// The RPC addresses of the registered nodes.
    #[serde(default)]
    pub members: Vec<HostPort>,
}

/// The response to a successful join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    pub node_id: NodeId,
    pub cluster_uuid: Uuid,
    #[serde(rename = "founders")]
    pub initial_members: Vec<InitialMember>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Requests the peer's identity and cluster.
    Discover,
    /// Joins the peer's cluster.
    Join(#[serde(with = "json")] Box<NodeRegistration>),
    /// Submits a command to the controller leader.
    Controller(#[serde(with = "json")] Box<ControllerCommand>),
    /// Requests a leadership transfer from a group's leader.
    Transfer { group: ReplicaGroupId, to: Option<NodeId> },
    /// Requests replication progress from a group's leader.
    Progress { group: ReplicaGroupId },
    /// Fetches entries for log repair. The response is an `ENTRIES` frame.
    Entries {
        group: ReplicaGroupId,
        from: u64,
        upto: u64,
        /// The caller may lack the tombstones below this offset.
        #[serde(default)]
        horizon: i64,
    },
    /// Like `Entries`, but also reads past corruption and from quarantined files.
    Rescue {
        group: ReplicaGroupId,
        indexes: std::ops::Range<u64>,
        terms: std::collections::BTreeSet<u64>,
        #[serde(default)]
        horizon: i64,
    },
    /// Requests a partition's members and producers, for a replica that has lost them.
    State { group: ReplicaGroupId },
    /// Requests the offset up to which the peer's replica is compacted.
    CompactedOffset { group: ReplicaGroupId },
    /// Requests the peer's unacknowledged losses.
    Losses,
    /// Requests the topics that the peer has recently refused to create automatically.
    MissingTopics,
    /// Makes the peer stop reporting a group's losses.
    AcknowledgeLosses { group: ReplicaGroupId },
    /// Requests where the peer's replica ends.
    LogPosition { group: ReplicaGroupId },
    /// Queries the peer's replica for the verification `id`.
    Verify { id: Uuid, group: ReplicaGroupId, query: Query },
    /// Ends the verification `id`. `differs` is `None` if it was inconclusive.
    FinishVerification { id: Uuid, group: ReplicaGroupId, differs: Option<bool> },
    /// Requests the recoverable part of a group's log.
    #[serde(rename = "copy")]
    InspectLog { group: ReplicaGroupId },
    /// Forces the peer's replica to become its group's only member.
    #[serde(rename = "go_alone")]
    ForceSingleMember {
        group: ReplicaGroupId,
        #[serde(flatten)]
        others: Survey,
    },
    /// Requests the peer's disk and replica usage.
    #[serde(rename = "load")]
    Usage,
    /// Requests what the controller does about the nodes that are down.
    Healing,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    #[serde(rename = "about")]
    Discovery(Box<DiscoveryInfo>),
    Joined(Box<Joined>),
    /// The command was applied at `index`.
    Applied {
        index: u64,
        #[serde(with = "json")]
        reply: Result<ControllerReply, ControllerError>,
    },
    /// A leadership transfer has started.
    Transferring {
        to: NodeId,
    },
    Progress(Progress),
    /// `None` if the peer has no open replica.
    State(Option<Vec<u8>>),
    LogPosition(Option<LogPosition>),
    /// `None` if the peer has no open replica.
    CompactedOffset(Option<i64>),
    /// Each group's lost offset ranges.
    Losses(Vec<(ReplicaGroupId, Vec<(i64, i64)>)>),
    MissingTopics(Vec<MissingTopic>),
    Acknowledged,
    /// The error says why the peer's replica cannot be compared.
    Verify(Result<Reply, String>),
    /// `None` if nothing is recoverable.
    #[serde(rename = "copy")]
    RecoverableLog(Option<RecoverableLog>),
    /// The replica is its group's only member.
    #[serde(rename = "alone")]
    SingleMember,
    #[serde(rename = "load")]
    Usage(Box<NodeUsage>),
    Healing(Vec<NodeHealing>),
    /// The request was not executed. Retry at `leader` or after a delay.
    NotLeader {
        leader: Option<NodeId>,
    },
    /// The request failed, or its outcome is unknown.
    Failed {
        #[serde(rename = "why")]
        reason: String,
    },
}

/// A node's disk and replica usage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUsage {
    /// Disk capacity.
    pub disk_bytes: u64,
    #[serde(default)]
    pub free_bytes: u64,
    /// The free space below which the node rejects writes. Older releases omit it.
    #[serde(default)]
    pub reserve_bytes: u64,
    pub replicas: Vec<ReplicaUsage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaUsage {
    #[serde(rename = "g")]
    pub group: ReplicaGroupId,
    #[serde(rename = "b")]
    pub bytes: u64,
    /// Log end offset minus log start offset.
    #[serde(rename = "r")]
    pub records: i64,
    /// Log end offset.
    #[serde(rename = "e")]
    pub end: i64,
}
