//! Observes replicas for [`headrace_recovery::decide`], and performs its actions.
//!
//! | File | Observes |
//! |---|---|
//! | `startup` | A stored log and state, before the replica opens |
//! | `gaps` | Unreadable entries of a running replica |
//! | `history` | A leader whose log does not continue this one |
//! | `election` | A group that cannot elect a leader |
//! | `forced` | Nothing: it carries out `headrace partition recover` |

mod election;
mod forced;
mod gaps;
mod history;
mod startup;

use headrace_log::{Store, StoreError, UNKNOWN_TERM};
use headrace_recovery::{decide, Action, EntryId, Health, Observation};

pub(super) use gaps::PendingRepair;
pub(super) use startup::StoredState;

use super::replica::Replica;
use super::{catching_panics, Shard, ShardEvent};
use crate::error::PartitionError;
use crate::image::ReplicaGroupId;

/// Why an action failed, and so what follows.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// Nothing has changed, and the same observation is made again later.
    #[error("{0}")]
    Retry(String),
    /// The replica's log or state is inconsistent.
    #[error("{0}")]
    Fence(String),
    /// A write failed, and all replicas share the journal.
    #[error("{0}")]
    StopShard(String),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        match error {
            StoreError::NoSpace { .. } | StoreError::Io { action: "read", .. } => {
                Failure::Retry(error.to_string())
            }
            StoreError::Io { .. } | StoreError::Poisoned => Failure::StopShard(error.to_string()),
            _ => Failure::Fence(error.to_string()),
        }
    }
}

/// Derives a log's health from its marker files.
fn stored_health(store: &Store, group: ReplicaGroupId) -> Health {
    match store.damage(group) {
        _ if store.is_marked_lost(group) => Health::Lost,
        Some(end) if end.term == UNKNOWN_TERM => Health::Damaged { end: None },
        Some(end) => Health::Damaged { end: Some(EntryId { term: end.term, index: end.index }) },
        None => Health::Whole,
    }
}

impl Replica {
    /// Brings the health in line with Raft's progress.
    pub(super) fn update_health(&mut self, store: &mut Store) -> Result<(), StoreError> {
        let is_doubted = self.health != Health::Whole && self.raft.in_doubt();
        let is_complete = !self.raft.lost_log() && !is_doubted;
        match decide(self.health, Observation::Progress { is_complete }) {
            Action::StopVoting => {
                let partition = &*self.name;
                tracing::error!(partition, "the log is stale; refetching from the leader");
                self.health = Health::Lost;
                store.begin_mark_lost(self.group);
            }
            Action::MarkRecovered if !self.waits_for_files => {
                tracing::info!(partition = &*self.name, "log fully recovered");
                (self.health, self.waits_for_files) = (Health::Whole, true);
                store.begin_mark_recovered(self.group)?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl Shard {
    /// Returns the action for an observation, and counts it.
    fn decide(&self, group: ReplicaGroupId, observation: Observation<'_>) -> Action {
        self.count(group, decide(self.health(group), observation))
    }

    fn count(&self, group: ReplicaGroupId, action: Action) -> Action {
        action.label().inspect(|label| self.metrics.record_damage_action(group, label));
        action
    }

    fn health(&self, group: ReplicaGroupId) -> Health {
        let stored = || stored_health(&self.store.borrow(), group);
        self.replicas.get(&group).map_or_else(stored, |replica| replica.health)
    }

    /// Performs an action, and draws the consequence of its failure or panic.
    pub(super) fn perform(
        &mut self,
        group: ReplicaGroupId,
        action: impl FnOnce(&mut Shard) -> Result<(), Failure>,
    ) -> Result<(), PartitionError> {
        let outcome = catching_panics(|| Ok(action(self))).map_err(Failure::Fence);
        let Err(failure) = outcome.and_then(|result| result) else { return Ok(()) };
        let error = PartitionError::Storage(failure.to_string());
        match failure {
            Failure::Retry(why) => tracing::warn!(group, why, "cannot recover a replica yet"),
            Failure::Fence(reason) => self.fence(group, reason),
            Failure::StopShard(reason) => self.poison(reason),
        }
        Err(error)
    }

    /// Makes a replica step down, and returns it if its log can be cut now.
    fn idle_follower(&mut self, group: ReplicaGroupId) -> Option<&Replica> {
        self.replicas.get_mut(&group)?.raft.step_down();
        self.touch(group);
        let replica = &self.replicas[&group];
        let is_busy = replica.leader.is_some()
            || !replica.unsynced.is_empty()
            || self.store.borrow().has_file_tasks(group);
        (!is_busy).then_some(replica)
    }

    /// Continues with a log that has just been cut.
    fn refetch_quarantined(&mut self, group: ReplicaGroupId) -> Result<(), Failure> {
        let health = stored_health(&self.store.borrow(), group);
        self.restart_raft(group, health).map_err(Failure::Fence)
    }

    /// Tells the node about a replica's lost offsets, if it has any.
    pub(super) fn report_losses(&mut self, group: ReplicaGroupId) {
        let ranges = self.store.borrow().unacknowledged_losses(group);
        self.events.extend((!ranges.is_empty()).then_some(ShardEvent::Losses { group, ranges }));
    }

    pub(super) fn acknowledge_losses(
        &mut self,
        group: ReplicaGroupId,
    ) -> Result<(), PartitionError> {
        self.perform(group, |shard| Ok(shard.store.borrow_mut().acknowledge_losses(group)?))?;
        self.events.push(ShardEvent::Losses { group, ranges: Vec::new() });
        Ok(())
    }
}
