//! Requests and responses between nodes: JSON, since they are few and small.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::controller::command::NodeRegistration;
use crate::controller::{ControllerCommand, ControllerError, ControllerReply};
use crate::identity::Founder;
use crate::image::{HostPort, NodeId, RaftGroupId};
use crate::node::Load;
use crate::partition::{LogCopy, Progress};

/// The response to a discovery request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct About {
    pub node_uuid: Uuid,
    /// The assigned node ID.
    pub node_id: Option<NodeId>,
    /// The configured node ID.
    pub wanted_id: Option<NodeId>,
    pub cluster_uuid: Option<Uuid>,
    /// Empty until known.
    pub founders: Vec<Founder>,
    pub seeds: Vec<HostPort>,
    pub empty_seed_starts_cluster: bool,
    /// The caller has been decommissioned.
    #[serde(default)]
    pub you_left: bool,
    /// The RPC addresses of the registered nodes.
    #[serde(default)]
    pub members: Vec<HostPort>,
}

/// The response to a successful join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Joined {
    pub node_id: NodeId,
    pub cluster_uuid: Uuid,
    pub founders: Vec<Founder>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    /// Requests the peer's identity and cluster.
    Discover,
    /// Joins the peer's cluster.
    Join(Box<NodeRegistration>),
    /// Submits a command to the controller leader.
    Controller(Box<ControllerCommand>),
    /// Requests a leadership transfer from a group's leader.
    Transfer { group: RaftGroupId, to: Option<NodeId> },
    /// Requests replication progress from a group's leader.
    Progress { group: RaftGroupId },
    /// Fetches entries for log repair. The response is an `ENTRIES` frame.
    Entries { group: RaftGroupId, from: u64, upto: u64 },
    /// Requests the recoverable part of a group's log.
    Copy { group: RaftGroupId },
    /// Forces the peer's replica to become its group's only member.
    GoAlone { group: RaftGroupId, above_term: u64 },
    /// Requests the peer's disk and replica usage.
    Load,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Response {
    About(Box<About>),
    Joined(Box<Joined>),
    /// The command was applied at `index`.
    Applied {
        index: u64,
        reply: Result<ControllerReply, ControllerError>,
    },
    /// A leadership transfer has started.
    Transferring {
        to: NodeId,
    },
    Progress(Progress),
    /// `None` if nothing is recoverable.
    Copy(Option<LogCopy>),
    /// The replica is its group's only member.
    Alone,
    Load(Box<Load>),
    /// The request was not executed. Retry at `leader` or after a delay.
    NotLeader {
        leader: Option<NodeId>,
    },
    /// The request failed, or its outcome is unknown.
    Failed {
        why: String,
    },
}
