//! The permanently lost offsets that no operator has acknowledged yet.
//!
//! Gossip only says that a node has such reports. The details are requested from that node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use crate::image::{NodeId, ReplicaGroupId};

/// The half-open offset ranges that each group has lost.
pub type Ranges = BTreeMap<ReplicaGroupId, Vec<(i64, i64)>>;

#[derive(Default)]
pub(crate) struct Losses {
    local: Mutex<Ranges>,
    /// The peers that have unacknowledged losses.
    peers: Mutex<BTreeSet<NodeId>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|e| e.into_inner())
}

impl Losses {
    pub fn set_local(&self, group: ReplicaGroupId, ranges: Vec<(i64, i64)>) {
        match ranges.is_empty() {
            true => lock(&self.local).remove(&group),
            false => lock(&self.local).insert(group, ranges),
        };
    }

    pub fn local(&self) -> Ranges {
        lock(&self.local).clone()
    }

    pub fn local_count(&self) -> usize {
        lock(&self.local).len()
    }

    pub fn set_peer(&self, node: NodeId, has_losses: bool) {
        match has_losses {
            true => lock(&self.peers).insert(node),
            false => lock(&self.peers).remove(&node),
        };
    }

    pub fn peers(&self) -> Vec<NodeId> {
        lock(&self.peers).iter().copied().collect()
    }
}
