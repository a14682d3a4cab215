//! The permanently lost offsets that no operator has acknowledged yet.
//!
//! Gossip only says that a node has such reports. The details are requested from that node.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP};

/// The half-open offset ranges that each group has lost.
pub type Ranges = BTreeMap<ReplicaGroupId, Vec<(i64, i64)>>;

#[derive(Default)]
pub(crate) struct Losses {
    local: Mutex<Ranges>,
    /// The peers that have unacknowledged losses, and whether those include metadata.
    peers: Mutex<BTreeMap<NodeId, bool>>,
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

    pub fn has_lost_metadata(&self) -> bool {
        lock(&self.local).contains_key(&CONTROLLER_GROUP)
    }

    /// Whether this node has had entries of the controller's log that the cluster lacks.
    pub fn has_had_other_metadata(&self) -> bool {
        let local = lock(&self.local);
        local.get(&CONTROLLER_GROUP).is_some_and(|lost| lost.iter().any(|(from, upto)| from < upto))
    }

    /// Whether this node or a peer that `is_member` has lost entries of the controller's log.
    pub fn any_has_lost_metadata(&self, is_member: impl Fn(NodeId) -> bool) -> bool {
        self.has_lost_metadata()
            || lock(&self.peers).iter().any(|(&node, &has)| has && is_member(node))
    }

    pub fn set_peer(&self, node: NodeId, has_losses: bool, has_lost_metadata: bool) {
        match has_losses {
            true => lock(&self.peers).insert(node, has_lost_metadata),
            false => lock(&self.peers).remove(&node),
        };
    }

    pub fn peers(&self) -> Vec<NodeId> {
        lock(&self.peers).keys().copied().collect()
    }
}
