//! What a replica shows to other threads.

use std::sync::atomic::{AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use headrace_log::LogReader;
use headrace_raft::ConfState;
use tokio::sync::watch;

use super::aborted::AbortedTxns;
use super::types::Offsets;
use crate::image::{NodeId, RaftGroupId};

const NOBODY: i32 = -1;
/// No version of a goal.
const NOTHING: u64 = u64::MAX;

/// Written by the shard that owns the replica, read by everyone.
pub struct PartitionShared {
    pub group: RaftGroupId,
    pub name: Arc<str>,
    offsets: watch::Sender<Offsets>,
    pub reader: LogReader,
    aborted: Arc<AbortedTxns>,
    leader: AtomicI32,
    fenced: ArcSwapOption<String>,
    members: ArcSwap<ConfState>,
    reached: AtomicU64,
    /// Every member has the records below this offset. Written by `node/tombstones.rs`.
    pub replicated_offset: AtomicI64,
}

impl std::fmt::Debug for PartitionShared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PartitionShared({}, {:?})", self.group, *self.offsets.borrow())
    }
}

impl PartitionShared {
    pub fn new(
        group: RaftGroupId,
        name: Arc<str>,
        reader: LogReader,
        aborted: Arc<AbortedTxns>,
    ) -> Self {
        PartitionShared {
            group,
            name,
            offsets: watch::Sender::new(Offsets::default()),
            reader,
            aborted,
            leader: AtomicI32::new(NOBODY),
            fenced: ArcSwapOption::empty(),
            members: ArcSwap::default(),
            reached: AtomicU64::new(NOTHING),
            replicated_offset: AtomicI64::new(0),
        }
    }

    pub fn offsets(&self) -> Offsets {
        *self.offsets.borrow()
    }

    /// Shows new offsets and wakes those who wait for them.
    pub fn publish(&self, offsets: Offsets) {
        self.offsets.send_if_modified(|old| {
            let changed = *old != offsets;
            *old = offsets;
            changed
        });
    }

    /// Wakes whenever the offsets change.
    pub fn offsets_changed(&self) -> watch::Receiver<Offsets> {
        self.offsets.subscribe()
    }

    pub fn aborted(&self) -> &Arc<AbortedTxns> {
        &self.aborted
    }

    pub fn members(&self) -> Arc<ConfState> {
        self.members.load_full()
    }

    pub fn set_members(&self, members: ConfState) {
        self.members.store(Arc::new(members));
    }

    pub fn set_reached(&self, goal_version: Option<u64>) {
        self.reached.store(goal_version.unwrap_or(NOTHING), Ordering::Release);
    }

    /// The version of the goal that the group has reached, on its leader.
    pub fn reached(&self) -> Option<u64> {
        Some(self.reached.load(Ordering::Acquire)).filter(|&version| version != NOTHING)
    }

    pub fn set_leader(&self, leader: Option<NodeId>) {
        self.leader.store(leader.unwrap_or(NOBODY), Ordering::Release);
    }

    pub fn leader(&self) -> Option<NodeId> {
        Some(self.leader.load(Ordering::Acquire)).filter(|&id| id != NOBODY)
    }

    pub fn fence(&self, why: &str) {
        self.fenced.store(Some(Arc::new(why.to_string())));
        self.offsets.send_modify(|o| o.is_leader = false);
    }

    pub fn fenced(&self) -> Option<String> {
        self.fenced.load().as_deref().cloned()
    }
}
