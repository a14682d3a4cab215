//! Partition reassignment. The controller records only the target and its completion. The partition
//! leader performs the membership changes (`shard/members.rs`).

use std::sync::Arc;

use headrace_wire::CollectOrdered;

use super::command::{ControllerReply, Reassignment, TopicRef};
use super::error::{reject, ControllerError, ErrorCode};
use super::placement::check_replicas;
use super::State;
use crate::image::{NodeId, Partition, ReplicaGoal, ReplicaGroupId, Topic, HEALING_SINCE_LEVEL};

/// The feature level from which a replica whose removal is canceled is added again.
const READD_SINCE_LEVEL: i32 = 4;

fn without(from: &[NodeId], excluded: &[NodeId]) -> Vec<NodeId> {
    from.iter().copied().filter(|node| !excluded.contains(node)).collect()
}

impl State {
    pub(super) fn alter_reassignments(
        &mut self,
        changes: Vec<Reassignment>,
        allow_factor_change: bool,
        automatic: bool,
    ) -> ControllerReply {
        let results = changes
            .into_iter()
            .map(|change| self.reassign(change, allow_factor_change, automatic).err())
            .collect();
        ControllerReply::Reassignments(results)
    }

    fn reassign(
        &mut self,
        change: Reassignment,
        allow_factor_change: bool,
        automatic: bool,
    ) -> Result<(), ControllerError> {
        let topic = self.require_topic(&TopicRef::Name(change.topic))?;
        let Some(current) = self.image.partition(&topic.name, change.partition) else {
            let (name, index) = (&topic.name, change.partition);
            return reject(
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                format!("topic '{name}' has no partition {index}"),
            );
        };
        let original = match current.is_reassigning() {
            true => current.original_replicas.clone(),
            false => current.replicas.clone(),
        };
        let target = match change.replicas {
            Some(target) => {
                check_replicas(&self.image, &target, current.target().len())?;
                target
            }
            None if current.is_reassigning() => original.clone(),
            None => {
                return reject(
                    ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
                    "no reassignment is in progress for this partition",
                );
            }
        };
        let factor = current.target().len();
        if !allow_factor_change && target.len() != factor {
            return reject(
                ErrorCode::INVALID_REPLICATION_FACTOR,
                format!("the replication factor is changed from {factor} to {}", target.len()),
            );
        }
        // A replica added for an abandoned target is removed like any other.
        let removing = without(&current.replicas, &target);
        // The leader may already have removed a replica that an abandoned target left out.
        let voters = match self.image.feature_level >= READD_SINCE_LEVEL {
            true => without(&current.target(), &current.adding),
            false => original.clone(),
        };
        let adding = without(&target, &voters);
        let moving = !adding.is_empty() || !removing.is_empty();
        // The balancer must be free to restore the racks that a lost node has cost a partition.
        let loses_rack = self.image.feature_level >= HEALING_SINCE_LEVEL
            && self.count_racks(&target) < self.count_racks(&original);
        let next = Partition {
            group: current.group,
            initial_members: current.initial_voters().to_vec(),
            adding,
            replicas: target.iter().chain(&removing).copied().collect(),
            removing,
            original_replicas: if moving { original } else { Vec::new() },
            target_version: self.target_version(),
            recoveries: current.recoveries.clone(),
            manually_assigned: (current.manually_assigned && !loses_rack) || !automatic,
        };
        self.put_partition(topic, change.partition, next);
        Ok(())
    }

    fn count_racks(&self, replicas: &[NodeId]) -> usize {
        let nodes = replicas.iter().filter_map(|&id| self.image.node(id));
        nodes.map(|node| node.rack.as_ref().ok_or(node.id)).collect_set().len()
    }

    pub(super) fn finish_reassignment(
        &mut self,
        group: ReplicaGroupId,
        replicas: &[NodeId],
        version: Option<u64>,
        recovery: u64,
    ) -> Result<ControllerReply, ControllerError> {
        let existing =
            self.image.group(group).map(|(topic, index, p)| (topic.clone(), index, p.clone()));
        let matches_target = |current: &Partition| {
            let version = version.unwrap_or(current.target_version);
            current.is_reassigning()
                && current.goal() == ReplicaGoal { nodes: replicas.to_vec(), version }
        };
        match existing {
            Some((topic, index, mut current)) if matches_target(&current) => {
                for later in current.recoveries.iter_mut().filter(|r| r.number >= recovery) {
                    later.is_abandoned = later.number > recovery;
                }
                let next = Partition {
                    replicas: replicas.to_vec(),
                    adding: Vec::new(),
                    removing: Vec::new(),
                    original_replicas: Vec::new(),
                    ..current
                };
                self.put_partition(topic, index, next);
                Ok(ControllerReply::Done)
            }
            _ => reject(
                ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
                format!("group {group} is not being reassigned to these replicas"),
            ),
        }
    }

    /// Cancels the reassignments that move replicas off this node.
    pub(super) fn keep_replicas_on(&mut self, id: NodeId) {
        let topics: Vec<Arc<Topic>> = self.image.topics().cloned().collect();
        for topic in topics {
            for (partition, p) in (0..).zip(&topic.partitions) {
                if p.removing.contains(&id) && p.original_replicas.contains(&id) {
                    let (name, replicas) = (topic.name.to_string(), None);
                    let cancellation = Reassignment { topic: name, partition, replicas };
                    // Cannot fail, because a reassignment is in progress.
                    let _ = self.reassign(cancellation, true, true);
                }
            }
        }
    }

    /// Clears the manual assignment flag on all partitions.
    pub(super) fn release_partitions(&mut self) -> ControllerReply {
        for topic in Arc::make_mut(&mut self.image.topics).values_mut() {
            if topic.partitions.iter().any(|p| p.manually_assigned) {
                let topic = Arc::make_mut(topic);
                topic.partitions.iter_mut().for_each(|p| p.manually_assigned = false);
            }
        }
        ControllerReply::Done
    }

    /// Releases `topic` first, so that a command with many changes copies it only once.
    pub(super) fn put_partition(&mut self, topic: Arc<Topic>, partition: i32, next: Partition) {
        let name = topic.name.clone();
        drop(topic);
        let topic = Arc::make_mut(&mut self.image.topics).get_mut(&name).map(Arc::make_mut);
        let index = usize::try_from(partition).unwrap_or(usize::MAX);
        if let Some(slot) = topic.and_then(|topic| topic.partitions.get_mut(index)) {
            *slot = next;
        }
    }
}
