//! What this node's requests and background tasks share about linked groups.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use headrace_cluster::controller::names::CONSUMER_OFFSETS;
use headrace_cluster::controller::ownership::groups::Offsets;
use headrace_cluster::{PartitionHandle, ReplicaGroupId};
use headrace_coordinators::GroupCoordinators;
use headrace_wire::Str;
use uuid::Uuid;

use crate::lock;
use crate::registry::Registry;

/// The local and the source's offsets after the last copy, by topic.
pub(super) type Copies = BTreeMap<Uuid, (Offsets, Offsets)>;

/// Orders a group's copies and commits.
#[derive(Default)]
pub(super) struct Slot {
    /// Locked throughout an exchange.
    pub copies: Arc<tokio::sync::Mutex<Copies>>,
    /// Commits share it. A change of the local offsets or their owner holds it alone.
    pub gate: Arc<tokio::sync::RwLock<()>>,
    /// Counts completed commits.
    pub commits: AtomicU64,
}

/// This node's leadership of a group's partition of `__consumer_offsets`.
pub(super) struct Leadership {
    pub handle: PartitionHandle,
    pub epoch: i32,
}

impl Leadership {
    pub fn is_current(&self) -> bool {
        let offsets = self.handle.offsets();
        offsets.is_leader && offsets.epoch == self.epoch
    }
}

pub(super) struct Shared {
    pub registry: Arc<Registry>,
    pub coordinators: GroupCoordinators,
    slots: Mutex<BTreeMap<Str, Arc<Slot>>>,
    /// The leader epochs since whose start this node has caught up with the controller.
    informed: Mutex<BTreeMap<ReplicaGroupId, i32>>,
}

impl Shared {
    pub fn new(registry: Arc<Registry>, coordinators: GroupCoordinators) -> Shared {
        Shared { registry, coordinators, slots: Mutex::default(), informed: Mutex::default() }
    }

    pub fn slot(&self, group: &Str) -> Arc<Slot> {
        Arc::clone(lock(&self.slots).entry(group.detach()).or_default())
    }

    /// Forgets the idle groups that have not moved here, or that another node coordinates.
    pub fn prune(&self) {
        let image = self.registry.deps.node.image();
        lock(&self.slots).retain(|group, slot| {
            let has_moved = image.links().values().any(|link| link.groups.contains_key(&**group));
            Arc::strong_count(slot) > 1 || (has_moved && self.leadership(group).is_some())
        });
    }

    pub fn replica_group(&self, group: &str) -> Option<ReplicaGroupId> {
        let index = self.coordinators.partition_of(group)?;
        Some(self.registry.deps.node.image().partition(CONSUMER_OFFSETS, index)?.group)
    }

    pub fn leadership(&self, group: &str) -> Option<Leadership> {
        let handle = self.registry.deps.node.partition(self.replica_group(group)?)?;
        Some(Leadership { epoch: handle.offsets().epoch, handle }).filter(Leadership::is_current)
    }

    /// Returns once this node knows every claim that an earlier coordinator of the group acted on.
    pub async fn informed_leadership(&self, group: &str) -> Option<Leadership> {
        let leadership = self.leadership(group)?;
        let (partition, epoch) = (leadership.handle.group(), leadership.epoch);
        if lock(&self.informed).get(&partition) != Some(&epoch) {
            self.registry.reporter.send(None).await;
            lock(&self.informed).insert(partition, epoch);
        }
        Some(leadership).filter(Leadership::is_current)
    }
}
