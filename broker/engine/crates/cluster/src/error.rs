//! The crate's error types.

use std::io;
use std::path::PathBuf;

use crate::controller;
use crate::identity::IdentityError;
use crate::image::NodeId;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionError {
    /// This replica is not serving as leader. Retry at `leader` or after a delay.
    #[error("this node is not the partition leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The offset is not in the log.
    #[error("offset out of range: the log spans offsets {start} to {end}")]
    OutOfRange {
        start: i64,
        /// The offset after the last one that may be read.
        end: i64,
    },
    /// Only [`crate::PartitionHandle::read_remote`] can read the offset.
    #[error("the records are only in the bucket")]
    Evicted,
    /// The ISR is smaller than `min.insync.replicas`. Nothing was appended.
    #[error("too few replicas are in sync")]
    NotEnoughReplicas,
    /// The ISR shrank after the append. The batch may still be committed.
    #[error("too few replicas are in sync to acknowledge an appended batch")]
    NotEnoughReplicasAfterAppend,
    /// The batch may still be committed.
    #[error("the request timed out")]
    TimedOut,
    /// A gap in an idempotent producer's sequence numbers (KIP-98).
    #[error("the producer's sequence number is out of order")]
    OutOfOrderSequence,
    /// Retriable, because the producer's first batch may still arrive.
    #[error("the partition is empty and waits briefly for the producer's first batch")]
    FirstBatchMissing,
    /// A newer instance of the producer has already written (KIP-98).
    #[error("the producer epoch is stale")]
    InvalidProducerEpoch,
    #[error("unknown producer")]
    UnknownProducer,
    /// A non-transactional batch from a producer with an open transaction.
    #[error("the producer has an open transaction, but the batch is not part of it")]
    InvalidTransaction,
    /// The batch would start a transaction that the coordinator has not verified (KIP-890). Verify
    /// it and retry with the guard; see [`crate::ProducerChecks`].
    #[error("the transaction is not verified")]
    Unverified {
        /// The verification guard to pass on retry.
        guard: u64,
    },
    /// The marker comes from a coordinator with a stale epoch.
    #[error("the transaction coordinator has been fenced")]
    CoordinatorFenced,
    /// The caller expects an older leader epoch than this (KIP-320).
    #[error("the leader epoch is stale")]
    FencedEpoch,
    /// The caller expects a newer leader epoch than this (KIP-320).
    #[error("the leader epoch is newer than this replica's")]
    UnknownEpoch,
    /// The log no longer ends where the writer expects it to.
    #[error("the log end offset has changed since it was read")]
    EndMoved,
    /// The batch is too large to replicate.
    #[error("the batch size of {size} bytes exceeds the replication limit of {limit}")]
    BatchTooLarge { size: usize, limit: usize },
    #[error("invalid batch: {0}")]
    InvalidBatch(String),
    /// The local replica has failed. Other replicas may still serve.
    #[error("the replica is out of service on this node: {0}")]
    Fenced(String),
    #[error("storage failed: {0}")]
    Storage(String),
    /// Clears once deletion or retention frees space.
    #[error("this node's disk is nearly full")]
    DiskFull,
    /// A link did not accept the write, or its source did not.
    #[error("{reason}")]
    Rejected { code: headrace_wire::ErrorCode, reason: String },
    /// Retry with backoff.
    #[error("too many appends are in flight")]
    Overloaded,
    #[error("the node is shutting down")]
    ShuttingDown,
}

/// A startup failure, with a message for the operator.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error("{setting}: {reason}")]
    Config {
        /// The setting's name in [`crate::NodeConfig`].
        setting: &'static str,
        reason: String,
    },
    /// The data directory is unusable or belongs to another node or cluster.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Another process has locked the data directory.
    #[error(
        "{path} is in use by another process; stop that process or set a different data_directory"
    )]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// The RPC port cannot be bound.
    #[error("rpc_server: cannot listen on {address}: {source}")]
    Bind { address: String, source: io::Error },
    /// The logs cannot be opened.
    #[error("cannot open the logs in {path}: {reason}")]
    Storage {
        /// The shard's directory.
        path: PathBuf,
        reason: String,
    },
    /// Any other I/O error.
    #[error("{operation}: {source}")]
    Io {
        /// The operation that failed.
        operation: String,
        source: io::Error,
    },
}

impl StartError {
    /// Returns the name of the related [`crate::NodeConfig`] setting.
    pub fn setting(&self) -> &'static str {
        match self {
            StartError::Config { setting, .. } => setting,
            StartError::Bind { .. } => "rpc_listen",
            _ => "data_dir",
        }
    }
}

/// A failed controller request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControllerError {
    /// The state machine rejected the command.
    #[error(transparent)]
    Rejected(#[from] controller::ControllerError),
    #[error("the cluster has no controller")]
    NoLeader,
    /// The command may still be applied.
    #[error("the controller request timed out")]
    TimedOut,
    #[error("the node is shutting down")]
    ShuttingDown,
}

/// A failed request to a peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// The peer did not execute the request.
    #[error("cannot send the request to the node: {0}")]
    NotSent(String),
    /// The peer may have executed the request.
    #[error("no response from the node: {0}")]
    Unknown(String),
}

/// The node did not become ready in time. Holds the reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node is not ready: {0}")]
pub struct NotReady(pub String);
