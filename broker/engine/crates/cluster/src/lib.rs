//! Nodes and partitions: replicates every topic using one Raft group per partition.
//!
//! Start at [`Node`]. Each replica belongs to one [`shard`], a thread that owns its Raft state and
//! log without locks. [`controller`] holds the cluster metadata, `rpc` connects nodes, and
//! `runtime` runs the threads. See README.md for an overview.

pub mod clocks;
mod config;
mod error;
pub mod holds;
pub mod identity;
mod metrics;
mod node;
mod partition;
mod queue;
pub mod remote;
mod rpc;
mod runtime;
pub mod shard;
mod verify;

pub use config::NodeConfig;
pub use controller::{ControllerCommand, ControllerReply};
pub use error::{ControllerError, ForwardError, NotReady, PartitionError, StartError};
pub use headrace_controller::{self as controller, image, MAX_REPLICATED_BATCH_BYTES};
pub use headrace_log::FileRange;
pub use headrace_raft::recovery_number;
pub use headrace_recovery as recovery;
pub use headrace_rpc::transport::RpcTls;
pub use image::{HostPort, Image, Listener, NodeId, ReplicaGroupId};
pub use metrics::Metrics;
pub use node::{
    ClusterUsage, ForwardHandler, Identity, Node, NodeUsage, ReplicaStatus, ReplicaUsage,
};
pub use partition::reply::{AppendReplies, AppendReply};
pub use partition::{
    AbortedTxn, AbortedTxns, Acks, AppendOptions, Appended, Isolation, LeaderInfo, LeadershipEvent,
    Offsets, PartitionConfig, PeerProgress, ProducerChecks, ProducerInfo, Progress, RecoverableLog,
    TimestampedOffset,
};
pub use shard::{AppendSubmission, PartitionHandle, ReadResult};
pub use verify::report::{
    Difference, DifferenceKind, NotCompared, Verification, VerificationStatus,
};

/// The RPC encodings, exported for the fuzz targets only.
#[doc(hidden)]
pub mod rpc_codec {
    pub use crate::rpc::gossip::Gossip;
    pub use crate::rpc::heartbeat;
    pub use crate::rpc::messages::{Request, Response};
    pub use headrace_rpc::frame::{kind, read_frame, write_frame, MAX_FRAME_BYTES, PREFACE};
    pub use headrace_rpc::hello::{receive as receive_hello, Hello};
}
