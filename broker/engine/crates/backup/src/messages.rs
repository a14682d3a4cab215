//! Requests between the backup services of nodes, as JSON.

use headrace_cluster::{NodeId, ReplicaGroupId};
use headrace_tier::{Head, ObjectId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Takes the place of a Kafka API key.
pub(crate) const FRAME_KEY: [u8; 2] = (-9i16).to_be_bytes();

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Response: a list of [`CoordinatorHorizon`].
    Horizons,
    /// Response: [`Positions`].
    Positions,
    /// Uploads partitions up to these offsets. If a backup has `vanished`, each first writes a
    /// revision, which replaces a lost manifest. Response: a [`Flushed`] for each led here.
    Upload { targets: Vec<(ReplicaGroupId, i64)>, vanished: Option<ObjectId> },
    /// Response: [`crate::status::NodeStatus`].
    Status,
    /// To the controller. Response: [`FlushProgress`].
    Flush(Option<FlushTicket>),
    /// Writes, reads and lists the object `key`.
    ProbeWrite { url: String, key: String },
    /// Reads the objects that all nodes wrote, and deletes one of its own. Response: whether the
    /// bucket has the manifests of the partitions that the node leads.
    ProbeRead { url: String, keys: Vec<String>, own: String },
    /// To a partition's leader: a read of this offset has met a missing or corrupt object.
    Unreadable { group: ReplicaGroupId, offset: i64 },
    /// To the group's coordinator.
    ImportOffsets { group: String, offsets: Vec<GroupOffset> },
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct CoordinatorHorizon {
    pub group: ReplicaGroupId,
    pub epoch: i32,
    pub loaded_ms: i64,
    pub now_ms: i64,
    pub unsettled_ms: (i64, i64),
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Positions {
    /// The term of each replica on the node.
    pub epochs: Vec<(ReplicaGroupId, i32)>,
    /// The epoch, high watermark and voters of each partition that it leads.
    pub led: Vec<(ReplicaGroupId, i32, i64, Vec<NodeId>)>,
    /// The manifest of each of those whose uploads are paused.
    #[serde(default)]
    pub paused: Vec<(ReplicaGroupId, ObjectId)>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Flushed {
    pub group: ReplicaGroupId,
    pub is_done: bool,
    /// Set if the upload relies on the commits that compaction has seen.
    pub compacted: Option<Head>,
    pub manifest: Option<ObjectId>,
    #[serde(default)]
    pub has_commits: bool,
    pub error: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GroupOffset {
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

/// Identifies a flush while its controller stays in office.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlushTicket {
    pub epoch: i32,
    pub number: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FlushProgress {
    pub is_done: bool,
    pub ticket: Option<FlushTicket>,
    /// What the flush is waiting for.
    pub waiting_for: Option<String>,
}
