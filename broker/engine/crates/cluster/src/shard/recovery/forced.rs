//! Forced recovery of a group that cannot elect a leader. An operator chooses the surviving
//! replica, because Raft cannot determine which log is authoritative.

use headrace_log::{HardState, InspectJob, LogEntry, LogStart};
use headrace_raft::{first_term, recovery_number, ConfState, Membership};

use super::{Failure, StoredState};
use crate::error::PartitionError;
use crate::image::{ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::in_sync::peer_of;
use crate::shard::input::ForcedRecoveryOrder;
use crate::shard::Shard;

impl Shard {
    /// Begins a new history with this replica's whole log. Unreadable entries become offset gaps.
    /// Closes the replica, so [`crate::shard::Input::Open`] must follow.
    pub(in crate::shard) fn force_single_member(
        &mut self,
        group: ReplicaGroupId,
        ForcedRecoveryOrder { initial_members, others }: &ForcedRecoveryOrder,
    ) -> Result<(), PartitionError> {
        if let Some(reason) = &self.poisoned {
            return Err(PartitionError::Storage(reason.clone()));
        }
        self.metrics.record_damage_action(group, "forced_recovery");
        let name = self.name_of(group);
        self.close_replica(group);
        self.perform(group, |shard| {
            let StoredState { state, applied, is_complete } =
                shard.stored_state(group, initial_members)?;
            if !is_complete && group != CONTROLLER_GROUP {
                // No other replica will supply the lost state, so the remaining log is replayed.
                let mut store = shard.store.borrow_mut();
                let start = LogStart { app: state.encode(), ..store.start(group) };
                store.truncate_prefix(group, start)?;
            }
            shard.check_unapplied(group, &name, applied, true)?;
            shard.store.borrow_mut().exclude_superseded(group)?;
            shard.salvage_as_single_member(group, initial_members, others.above_term)?;
            let mut store = shard.store.borrow_mut();
            let end = store.log(group).map_or(0, |log| log.end_offset());
            let known = (others.end_offset > end).then_some((end, others.end_offset));
            for range in known.into_iter().chain(others.is_incomplete.then_some((end, end))) {
                store.record_overruled(group, range)?;
            }
            Ok(store.unmark_lost(group)?)
        })?;
        // A recent snapshot is only in the journal.
        self.next_states_ms = self.now.monotonic_ms;
        tracing::warn!(partition = name, "forced the replica to become the only member");
        Ok(())
    }

    pub(in crate::shard) fn inspect(&self, group: ReplicaGroupId) -> Option<InspectJob> {
        self.store.borrow().inspect(group)
    }

    /// Closes a replica and quarantines its log from `index`. If that is beyond the log, the
    /// entries up to it count as lost, so that they are rescued too.
    pub(in crate::shard) fn cut(
        &mut self,
        group: ReplicaGroupId,
        index: u64,
    ) -> Result<(), PartitionError> {
        self.close_replica(group);
        self.perform(group, |shard| {
            let mut store = shard.store.borrow_mut();
            match store.log(group).is_some_and(|log| index > log.last_index()) {
                true => Ok(store.mark_incomplete(group, index, 0)?),
                false => Ok(store.quarantine_from(group, index)?),
            }
        })
    }

    pub(in crate::shard) fn add_rescued(
        &mut self,
        group: ReplicaGroupId,
        entries: &[LogEntry],
    ) -> Result<(), PartitionError> {
        let stored = self.store.borrow_mut().add_rescued(group, entries);
        stored.map_err(|error| PartitionError::Storage(error.to_string()))
    }

    /// Closes a replica and retains its state for reopening.
    fn close_replica(&mut self, group: ReplicaGroupId) {
        self.fenced.remove(&group);
        let Some(mut replica) = self.take_replica(group) else { return };
        if let Some(leader) = replica.leader.take() {
            leader.step_down(None);
        }
        if replica.machine.is_none() {
            self.saved.insert(group, replica.state());
        }
        replica.shared.fence("the partition is being recovered");
    }

    /// Takes the next recovery number after that of `above_term` and of this log.
    pub(super) fn salvage_as_single_member(
        &mut self,
        group: ReplicaGroupId,
        initial_members: &ConfState,
        above_term: u64,
    ) -> Result<(), Failure> {
        let peer = peer_of(self.config.node);
        let (hard, last_term) =
            (self.store.borrow().hard_state(group), self.log(group)?.last_term());
        let number = recovery_number(hard.term.max(last_term).max(above_term)) + 1;
        if i32::try_from(first_term(number + 1, 0)).is_err() {
            return Err(Failure::Retry("the partition has used all its leader epochs".into()));
        }
        // The salvaged entries get the next term, which no replica of an earlier history may have.
        let hard = HardState { term: first_term(number, peer), vote: 0, ..hard };
        self.store.borrow_mut().stage(group, Vec::new(), Some(hard))?;
        self.salvage(group, initial_members)?;
        let others = self.other_peers(group, initial_members)?;
        let (end, mut store) = (self.log(group)?.end(), self.store.borrow_mut());
        let term = store.hard_state(group).term + 1;
        let changes = [Membership::AddVoter(peer)].into_iter();
        let changes = changes.chain(others.into_keys().map(Membership::Remove));
        let entry = |(index, change): (u64, Membership)| {
            let batch = change.into_batch(end.offset, term);
            Ok(LogEntry { index, term, batch: batch.map_err(|e| Failure::Fence(e.to_string()))? })
        };
        let entries: Result<Vec<_>, Failure> = (end.index + 1..).zip(changes).map(entry).collect();
        let entries = entries?;
        let commit = end.index + entries.len() as u64;
        Ok(store.stage(group, entries, Some(HardState { term, vote: 0, commit }))?)
    }
}
