//! Limits the partitions that a node copies at once. Those with the lowest rank go first.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use headrace_cluster::ReplicaGroupId;
use tokio::sync::{oneshot, Notify, OwnedSemaphorePermit, Semaphore};

use crate::service::lock;

pub(super) type Slot = OwnedSemaphorePermit;

#[derive(Default)]
pub(super) struct Slots {
    waiting: Mutex<BTreeMap<(u64, ReplicaGroupId), oneshot::Sender<Slot>>>,
    arrived: Notify,
}

impl Slots {
    /// Hands out `count` slots, for as long as it runs.
    pub async fn assign(&self, count: usize) {
        let free = Arc::new(Semaphore::new(count));
        while let Ok(slot) = free.clone().acquire_owned().await {
            let next = lock(&self.waiting).pop_first();
            match next {
                // If that copy was cancelled, the slot is free again.
                Some((_, sender)) => drop(sender.send(slot)),
                None => self.arrived.notified().await,
            }
        }
    }

    pub async fn acquire(&self, rank: u64, group: ReplicaGroupId) -> Option<Slot> {
        let (sender, slot) = oneshot::channel();
        lock(&self.waiting).insert((rank, group), sender);
        self.arrived.notify_one();
        slot.await.ok()
    }

    /// Returns whether a copy of this rank should give up its slot.
    pub fn is_outranked(&self, rank: u64) -> bool {
        lock(&self.waiting).first_key_value().is_some_and(|((first, _), _)| *first < rank)
    }
}
