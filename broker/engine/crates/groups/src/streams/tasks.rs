//! Task sets. A task is one partition of a subtopology; it has one active owner and optional
//! standbys.

use std::collections::{BTreeMap, BTreeSet};

use headrace_wire::CollectOrdered;

/// Partitions by subtopology.
pub(crate) type TaskIds = BTreeMap<String, BTreeSet<i32>>;

/// Like [`TaskIds`], with each task's assignment epoch.
pub(crate) type TaskEpochs = BTreeMap<String, BTreeMap<i32, i32>>;

/// Changelog offsets by subtopology and partition.
pub(crate) type TaskOffsets = BTreeMap<(String, i32), i64>;

/// A member's target or reported tasks.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tasks {
    pub(crate) active: TaskIds,
    pub(crate) standby: TaskIds,
}

/// A member's assigned tasks.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AssignedTasks {
    pub(crate) active: TaskEpochs,
    pub(crate) standby: TaskIds,
}

pub(crate) fn contains_task(ids: &TaskIds, subtopology: &str, partition: i32) -> bool {
    ids.get(subtopology).is_some_and(|partitions| partitions.contains(&partition))
}

/// Iterates over (subtopology, partition) pairs.
pub(crate) fn iter_tasks(ids: &TaskIds) -> impl Iterator<Item = (&str, i32)> {
    ids.iter().flat_map(|(id, partitions)| partitions.iter().map(|p| (id.as_str(), *p)))
}

pub(crate) fn add_task(ids: &mut TaskIds, subtopology: &str, partition: i32) {
    ids.entry(subtopology.to_owned()).or_default().insert(partition);
}

impl AssignedTasks {
    pub(crate) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty()
    }

    pub(crate) fn has_active(&self, subtopology: &str, partition: i32) -> bool {
        self.active.get(subtopology).is_some_and(|epochs| epochs.contains_key(&partition))
    }

    pub(crate) fn add_active(&mut self, subtopology: &str, partition: i32, epoch: i32) {
        self.active.entry(subtopology.to_owned()).or_default().insert(partition, epoch);
    }

    /// Returns the tasks without their epochs.
    pub(crate) fn tasks(&self) -> Tasks {
        let ids = |epochs: &BTreeMap<i32, i32>| epochs.keys().copied().collect();
        let active = self.active.iter().map(|(id, epochs)| (id.clone(), ids(epochs)));
        Tasks { active: active.collect_map(), standby: self.standby.clone() }
    }

    /// Returns whether any task of `owned` is in this set.
    pub(crate) fn overlaps(&self, owned: &Tasks) -> bool {
        iter_tasks(&owned.active).any(|(id, partition)| self.has_active(id, partition))
            || iter_tasks(&owned.standby)
                .any(|(id, partition)| contains_task(&self.standby, id, partition))
    }

    /// Returns whether every task of `owned` is in this set.
    pub(crate) fn covers(&self, owned: &Tasks) -> bool {
        iter_tasks(&owned.active).all(|(id, partition)| self.has_active(id, partition))
            && iter_tasks(&owned.standby)
                .all(|(id, partition)| contains_task(&self.standby, id, partition))
    }
}
