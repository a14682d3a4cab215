//! A shard's input queue and its messages.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use headrace_env::Threads;
use headrace_log::{CheckpointJob, CleanJob, FileJob, InspectJob, LogEntry, RepairJob};
use headrace_raft::{ConfState, Membership, RaftMessage};
use headrace_recovery::{LogPosition, Peers};
use headrace_rpc::credits::Credit;
use tokio::sync::oneshot;
use uuid::Uuid;

use super::machine::StateMachine;
use super::outbox::CatchUpJob;
use crate::error::PartitionError;
use crate::image::{ForcedRecovery, NodeId, ReplicaGoal, ReplicaGroupId};
use crate::partition::reply::AppendReply;
use crate::partition::shared::PartitionShared;
use crate::partition::{AppendOptions, PartitionConfig, ProducerInfo, Progress, Survey};
use crate::queue::{queue, CanWait, Receiver, Sender, TrySendError, Wakeup};

/// Queue capacity. The shard can buffer the same number of inputs again.
const MAX_QUEUED: usize = 8 * 1024;
/// Maximum queued bytes of batches and frames.
const MAX_QUEUED_BYTES: usize = 256 << 20;

/// The free space level of the data volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FreeSpace {
    /// All writes are accepted.
    #[default]
    Sufficient,
    /// Client records are rejected. Transaction markers and internal topics are still written.
    Low,
    /// All batches are rejected. Raft metadata and controller commands are still written, so topics
    /// can be deleted or reconfigured.
    Critical,
}

/// The part of the metadata that configures a replica. The node and the shard share one value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSettings {
    /// The preferred leader.
    pub preferred: Option<NodeId>,
    pub log: headrace_log::LogConfig,
    pub config: PartitionConfig,
    /// The target membership.
    pub goal: Option<ReplicaGoal>,
    /// The racks of the replicas that have one, during a reassignment.
    pub racks: BTreeMap<NodeId, String>,
    pub recoveries: Vec<ForcedRecovery>,
    pub tiering: Tiering,
    /// The group's first election follows this term.
    pub initial_term: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tiering {
    /// `local.retention.ms` and `local.retention.bytes`, if uploaded records may be evicted.
    pub local_limits: Option<(i64, i64)>,
    /// The records that are only in the bucket must be deleted.
    pub deletes_remote: bool,
}

/// A replica to be opened.
pub struct NewReplica {
    pub group: ReplicaGroupId,
    /// The display name, such as `kafka/flights/0`.
    pub name: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
    /// The initial members. Used only if the replica has no newer state.
    pub members: ConfState,
    pub settings: Arc<ReplicaSettings>,
    /// `None` for an ordinary partition.
    pub machine: Option<Box<dyn StateMachine>>,
    /// Starts an election immediately if the group is new.
    pub campaign: bool,
    /// The replica is joining an existing group. It neither votes nor campaigns until it has caught
    /// up, because an earlier replica on this node may have acknowledged entries.
    pub joining: bool,
    /// Unknown until the node has registered, because its metadata may be stale.
    pub peers: Peers,
}

/// The outcome of [`Input::Open`].
pub type OpenResult = Result<Arc<PartitionShared>, PartitionError>;

/// A message to a shard.
pub enum Input {
    /// Appends a batch.
    Append { group: ReplicaGroupId, batch: Bytes, options: AppendOptions, reply: AppendReply },
    /// Raft messages from a peer, in order.
    Peer {
        from: NodeId,
        messages: Vec<(ReplicaGroupId, RaftMessage)>,
        /// The size of their frame, if it is from a release without flow control.
        bytes: usize,
        /// Set if they came on a data connection.
        credit: Option<Arc<Credit>>,
    },
    /// One of [`super::IterationOutput::awaited_windows`] has opened.
    WindowOpened,
    /// A heartbeat from a peer's shard, on behalf of its quiescent groups.
    ShardHeartbeat {
        from: NodeId,
        /// The sender's shard index.
        shard: u64,
        /// The sender's shard count.
        shards: u64,
    },
    /// The connection to a node broke.
    Unreachable { node: NodeId },
    /// Opens a replica, or applies its settings if it is already open.
    Open {
        replica: Box<NewReplica>,
        /// Runs on the shard thread, before the replica reports any leadership.
        on_open: Box<dyn FnOnce(OpenResult) + Send>,
    },
    /// Closes a replica and deletes its files.
    Remove {
        group: ReplicaGroupId,
        removal: Removal,
        /// Records that these have given up are quarantined instead of deleted.
        recoveries: Vec<ForcedRecovery>,
        reply: oneshot::Sender<Result<(), PartitionError>>,
    },
    /// A topic's configuration or placement changed.
    Configure { group: ReplicaGroupId, settings: Arc<ReplicaSettings> },
    /// Transfers leadership to `to`, or to the best candidate.
    Transfer {
        group: ReplicaGroupId,
        to: Option<NodeId>,
        /// Receives the chosen target.
        reply: oneshot::Sender<Result<NodeId, PartitionError>>,
    },
    /// Returns replication progress. Leader only.
    Progress { group: ReplicaGroupId, reply: oneshot::Sender<Result<Progress, PartitionError>> },
    /// Changes membership, if this replica is leader, no other change is in progress and the group
    /// keeps its quorum.
    Membership { group: ReplicaGroupId, change: Membership },
    /// The nodes that must not hold leadership.
    Draining(BTreeSet<NodeId>),
    /// The current free space level.
    FreeSpace(FreeSpace),
    /// Updates the housekeeping settings.
    Housekeeping {
        /// `log.cleaner.backoff.ms`.
        cleaner_backoff_ms: i64,
        /// `log.retention.check.interval.ms`.
        retention_check_ms: i64,
        /// `auto.leader.rebalance.enable`.
        leader_balancing: bool,
    },
    /// Sets `producer.state.max.entries`, and the number of shards that share it.
    ProducerLimit { limit: usize, shards: usize },
    /// Lists a partition's producers.
    Producers {
        group: ReplicaGroupId,
        reply: oneshot::Sender<Result<Vec<ProducerInfo>, PartitionError>>,
    },
    /// Confirms that the replica is still the leader in `epoch`.
    Confirm {
        group: ReplicaGroupId,
        epoch: i32,
        reply: oneshot::Sender<Result<(), PartitionError>>,
    },
    /// Starts a transaction verification. Leader only.
    Verify {
        group: ReplicaGroupId,
        producer_id: i64,
        producer_epoch: i16,
        /// Receives the guard, or `None` if the transaction is already open.
        reply: oneshot::Sender<Result<Option<u64>, PartitionError>>,
    },
    /// Deletes records. Leader only.
    DeleteRecords {
        group: ReplicaGroupId,
        /// Exclusive. -1 deletes all committed records.
        before_offset: i64,
        /// Receives the new log start offset.
        reply: oneshot::Sender<Result<i64, PartitionError>>,
    },
    /// Proposes an encoded tier change, if this replica is the leader in `epoch`.
    Tier {
        group: ReplicaGroupId,
        epoch: i32,
        change: Bytes,
        reply: oneshot::Sender<Result<i64, PartitionError>>,
    },
    /// Proposes a tombstone horizon, if this replica is the leader.
    Horizon { group: ReplicaGroupId, offset: i64 },
    /// A journal round's write and fsync finished.
    RoundDone { seq: u64, result: Result<(), String> },
    /// A checkpoint finished.
    CheckpointDone(Box<CheckpointJob>),
    /// Files were truncated or removed.
    FilesDone(FileJob),
    /// Entries for lagging followers were read.
    CatchUpDone(CatchUpJob),
    /// A compaction step finished.
    CleanDone(Box<CleanJob>),
    /// A segment scrub or repair finished.
    RepairDone(Box<RepairJob>),
    /// Entries fetched from another replica for log repair.
    Entries {
        group: ReplicaGroupId,
        /// The indexes that were requested.
        gaps: Vec<Range<u64>>,
        /// In index order, without the oldest ones if their source has deleted those.
        entries: Vec<LogEntry>,
        /// Whether another replica may still have those oldest entries.
        is_partial: bool,
    },
    /// Returns a partition's members and producers, encoded for [`Input::State`].
    ReadState { group: ReplicaGroupId, reply: oneshot::Sender<Option<Bytes>> },
    /// Another replica's state, for a replica that has lost its own.
    State { group: ReplicaGroupId, state: Bytes },
    /// Stops reporting a replica's lost offsets.
    AcknowledgeLosses { group: ReplicaGroupId, reply: oneshot::Sender<Result<(), PartitionError>> },
    /// Returns where an open replica's log ends, for [`Input::CompareLogs`].
    LogPosition { group: ReplicaGroupId, reply: oneshot::Sender<Option<LogPosition>> },
    /// Supplies an incomplete replica with the positions of all others.
    CompareLogs { group: ReplicaGroupId, assignment: ReplicaGoal, others: Vec<LogPosition> },
    /// Entries of another replica, for a damaged log that is about to be salvaged.
    Rescued {
        group: ReplicaGroupId,
        entries: Vec<LogEntry>,
        reply: oneshot::Sender<Result<(), PartitionError>>,
    },
    /// Before a forced recovery, closes a replica and makes the entry at `index` count as lost.
    Quarantine {
        group: ReplicaGroupId,
        index: u64,
        reply: oneshot::Sender<Result<(), PartitionError>>,
    },
    /// Prepares a scan for the recoverable part of a log.
    InspectLog {
        group: ReplicaGroupId,
        /// Receives `None` if the log does not exist.
        reply: oneshot::Sender<Option<InspectJob>>,
    },
    /// Forces a replica to become its group's only member.
    ForceSingleMember {
        group: ReplicaGroupId,
        order: ForcedRecoveryOrder,
        /// Completes once the replica can be reopened.
        reply: oneshot::Sender<Result<(), PartitionError>>,
    },
    /// The states file was written for these groups and indices.
    StatesSaved(Vec<(ReplicaGroupId, u64)>),
    /// Closes the store and stops the shard.
    Stop { reply: oneshot::Sender<()> },
}

impl Input {
    fn bytes(&self) -> usize {
        match self {
            Input::Append { batch, .. } => batch.len(),
            Input::Peer { bytes, .. } => *bytes,
            _ => 0,
        }
    }
}

/// The sending end of a shard's queue.
#[derive(Clone, Debug)]
pub struct ShardSender {
    queue: Sender<Input>,
    bytes: Arc<AtomicUsize>,
}

/// The receiving end.
#[derive(Debug)]
pub struct ShardReceiver {
    queue: Receiver<Input>,
    bytes: Arc<AtomicUsize>,
}

/// Creates a shard's input queue.
pub fn shard_queue() -> (ShardSender, ShardReceiver) {
    let (sender, receiver) = queue(MAX_QUEUED);
    let bytes = Arc::new(AtomicUsize::new(0));
    let sender = ShardSender { queue: sender, bytes: bytes.clone() };
    (sender, ShardReceiver { queue: receiver, bytes })
}

impl ShardSender {
    /// Queues an input without blocking.
    ///
    /// # Errors
    /// `Overloaded` if the queue is full, `ShuttingDown` if the shard has stopped.
    pub fn try_send(&self, input: Input) -> Result<(), PartitionError> {
        self.offer(input).map_err(|(error, _)| error)
    }

    /// Like [`Self::try_send`], but returns the input on failure.
    ///
    /// # Errors
    /// `Overloaded` or `ShuttingDown`.
    pub fn offer(&self, input: Input) -> Result<(), (PartitionError, Box<Input>)> {
        self.enqueue(input).map(drop)
    }

    /// Like [`Self::offer`], but an idle shard wakes only when the result is dropped.
    pub(super) fn enqueue(
        &self,
        input: Input,
    ) -> Result<Option<Wakeup<Input>>, (PartitionError, Box<Input>)> {
        let bytes = input.bytes();
        if bytes > 0 && self.bytes.fetch_add(bytes, Ordering::Relaxed) > MAX_QUEUED_BYTES {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
            return Err((PartitionError::Overloaded, Box::new(input)));
        }
        // Clients that fill the queue must not keep out the acknowledgments that they wait for.
        let is_from_peer = matches!(input, Input::Peer { .. } | Input::ShardHeartbeat { .. });
        self.queue.try_send(input, if is_from_peer { MAX_QUEUED } else { 0 }).map_err(|error| {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
            match error {
                TrySendError::Full(input) => (PartitionError::Overloaded, Box::new(input)),
                TrySendError::Closed(input) => (PartitionError::ShuttingDown, Box::new(input)),
            }
        })
    }

    /// Queues an input, blocking while the queue is full.
    ///
    /// # Errors
    /// `ShuttingDown` if the shard has stopped.
    pub fn send_blocking(&self, input: Input) -> Result<(), PartitionError> {
        self.bytes.fetch_add(input.bytes(), Ordering::Relaxed);
        self.queue.send(input).map_err(|_| PartitionError::ShuttingDown)
    }

    /// Queues a job's result ahead of all requests. Never blocks.
    pub(crate) fn send_result(&self, input: Input) -> Result<(), PartitionError> {
        self.queue.send_urgent(input).map_err(|_| PartitionError::ShuttingDown)
    }
}

impl std::task::Wake for ShardSender {
    fn wake(self: Arc<Self>) {
        let _ = self.send_result(Input::WindowOpened);
    }
}

impl ShardReceiver {
    pub(crate) fn set_can_wait(&mut self, can_wait: CanWait<Input>) {
        self.queue.can_wait = can_wait;
    }

    /// Returns the next input, or `None` at `deadline`.
    pub async fn recv(&mut self, threads: &Threads, deadline: Instant) -> Option<Input> {
        let input = self.queue.recv(threads, Some(deadline)).await?;
        Some(self.account(input))
    }

    /// Returns the next input without blocking.
    pub fn try_recv(&mut self) -> Option<Input> {
        let input = self.queue.try_recv()?;
        Some(self.account(input))
    }

    fn account(&self, input: Input) -> Input {
        self.bytes.fetch_sub(input.bytes(), Ordering::Relaxed);
        input
    }
}

/// Makes a replica the only member of its group.
#[derive(Clone, Debug)]
pub struct ForcedRecoveryOrder {
    pub initial_members: ConfState,
    pub others: Survey,
}

/// Why a replica is removed.
#[derive(Clone, Copy, Debug)]
pub struct Removal {
    /// It was reassigned, so its log is emptied but its term and vote are kept.
    pub moved: bool,
    /// A forced recovery has undone metadata of this node. That may have included the replica's
    /// topic, or another recovery of its partition.
    pub is_overruled: bool,
}

impl Removal {
    pub const MOVED: Removal = Removal { moved: true, is_overruled: false };
    pub const DELETED: Removal = Removal { moved: false, is_overruled: false };
}
