//! The replicas on this node: those that are open, and those that were only found on disk.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard};

use arc_swap::ArcSwap;
use rustc_hash::FxHashMap;

use crate::image::ReplicaGroupId;
use crate::shard::{PartitionHandle, ReplicaSettings};

/// A replica that is open on this node.
pub(crate) struct HostedReplica {
    pub handle: PartitionHandle,
    /// The settings last sent to its shard.
    pub settings: Arc<ReplicaSettings>,
}

#[derive(Default)]
pub(crate) struct Replicas {
    hosted: RwLock<HashMap<ReplicaGroupId, HostedReplica>>,
    /// The same handles for requests, which take no lock. A change copies only one of the maps.
    handles: [ArcSwap<FxHashMap<ReplicaGroupId, PartitionHandle>>; 32],
    stored: Mutex<BTreeSet<ReplicaGroupId>>,
}

impl Replicas {
    pub fn hosted(&self) -> RwLockReadGuard<'_, HashMap<ReplicaGroupId, HostedReplica>> {
        self.hosted.read().unwrap_or_else(|e| e.into_inner())
    }

    /// Returns the groups found on disk whose metadata is not known yet.
    pub fn stored(&self) -> MutexGuard<'_, BTreeSet<ReplicaGroupId>> {
        self.stored.lock().unwrap_or_else(|e| e.into_inner())
    }

    pub fn get(&self, group: ReplicaGroupId) -> Option<PartitionHandle> {
        self.handles[group as usize % self.handles.len()].load().get(&group).cloned()
    }

    /// Inserts or removes a replica, and returns the previous one.
    fn replace(&self, group: ReplicaGroupId, new: Option<HostedReplica>) -> Option<HostedReplica> {
        self.stored().remove(&group);
        let mut hosted = self.hosted.write().unwrap_or_else(|e| e.into_inner());
        let stripe = &self.handles[group as usize % self.handles.len()];
        let (previous, mut handles) = (hosted.remove(&group), FxHashMap::clone(&stripe.load()));
        handles.remove(&group);
        if let Some(replica) = new {
            handles.insert(group, replica.handle.clone());
            hosted.insert(group, replica);
        }
        stripe.store(Arc::new(handles));
        previous
    }

    /// Returns the open replicas, sorted by group.
    pub fn handles(&self) -> Vec<PartitionHandle> {
        let mut handles: Vec<_> = self.hosted().values().map(|r| r.handle.clone()).collect();
        handles.sort_unstable_by_key(PartitionHandle::group);
        handles
    }

    pub fn insert(&self, replica: HostedReplica) {
        self.replace(replica.handle.group(), Some(replica));
    }

    pub fn set_settings(&self, group: ReplicaGroupId, settings: Arc<ReplicaSettings>) {
        if let Some(replica) =
            self.hosted.write().unwrap_or_else(|e| e.into_inner()).get_mut(&group)
        {
            replica.settings = settings;
        }
    }

    /// Forgets a replica and returns its handle, if it was open.
    pub fn remove(&self, group: ReplicaGroupId) -> Option<PartitionHandle> {
        Some(self.replace(group, None)?.handle)
    }
}
