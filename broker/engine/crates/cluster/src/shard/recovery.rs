//! Forced recovery of a group that has permanently lost its majority. An operator chooses the
//! surviving replica, because Raft cannot determine which log is authoritative.

use headrace_log::{HardState, InspectJob, LogEntry, LogStart};
use headrace_raft::{ConfState, Membership};

use super::startup::StoredState;
use super::{catching_panics, Shard};
use crate::error::PartitionError;
use crate::image::{ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::in_sync::peer_of;
use crate::policy::TERMS_AHEAD;

impl Shard {
    /// Makes this replica the only member of its group and commits its whole log. Unreadable
    /// entries become offset gaps. Closes the replica, so [`super::Input::Open`] must follow.
    pub(super) fn force_single_member(
        &mut self,
        group: ReplicaGroupId,
        initial_members: &ConfState,
        above_term: u64,
    ) -> Result<(), PartitionError> {
        if let Some(reason) = &self.poisoned {
            return Err(PartitionError::Storage(reason.clone()));
        }
        let name = match self.replicas.get(&group) {
            Some(replica) => replica.name.to_string(),
            None => format!("group {group}"),
        };
        self.close_replica(group);
        let forced = catching_panics(|| {
            let StoredState { state, applied, is_complete } =
                self.stored_state(group, initial_members)?;
            if !is_complete && group != CONTROLLER_GROUP {
                // No other replica will supply the lost state, so the remaining log is replayed.
                let mut store = self.store.borrow_mut();
                let start = LogStart { app: state.encode(), ..store.start(group) };
                store.truncate_prefix(group, start).map_err(|e| e.to_string())?;
            }
            self.check_unapplied(group, &name, applied, true)?;
            self.store.borrow_mut().exclude_superseded(group).map_err(|e| e.to_string())?;
            self.salvage_as_single_member(group, initial_members, above_term)?;
            self.store.borrow_mut().unmark_lost(group).map_err(|e| e.to_string())
        });
        forced.map_err(PartitionError::Storage)?;
        // A recent snapshot is only in the journal.
        self.next_states_ms = self.now.monotonic_ms;
        tracing::warn!(partition = name, "forced the replica to become the only member");
        Ok(())
    }

    pub(super) fn inspect(&self, group: ReplicaGroupId) -> Option<InspectJob> {
        self.store.borrow().inspect(group)
    }

    /// Closes a replica and quarantines its log from `index`.
    pub(super) fn cut(&mut self, group: ReplicaGroupId, index: u64) -> Result<(), PartitionError> {
        self.close_replica(group);
        let quarantined = self.store.borrow_mut().quarantine_from(group, index);
        quarantined.map_err(|error| PartitionError::Storage(error.to_string()))
    }

    pub(super) fn add_rescued(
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

    pub(super) fn salvage_as_single_member(
        &mut self,
        group: ReplicaGroupId,
        initial_members: &ConfState,
        above_term: u64,
    ) -> Result<(), String> {
        self.salvage(group, initial_members)?;
        let others = self.other_peers(group, initial_members)?;
        let mut store = self.store.borrow_mut();
        let hard = store.hard_state(group);
        let end = store.log(group).ok_or("log not found")?.end();
        let term = hard.term.max(end.term).max(above_term) + TERMS_AHEAD;
        let add_self = Membership::AddVoter(peer_of(self.config.node));
        let changes = [add_self].into_iter().chain(others.into_keys().map(Membership::Remove));
        let entry = |(index, change): (u64, Membership)| {
            let batch = change.into_batch(end.offset, term).map_err(|e| e.to_string())?;
            Ok::<_, String>(LogEntry { index, term, batch })
        };
        let entries = (end.index + 1..).zip(changes).map(entry).collect::<Result<Vec<_>, _>>()?;
        let commit = end.index + entries.len() as u64;
        let hard = HardState { term, vote: 0, commit };
        store.stage(group, entries, Some(hard)).map_err(|e| e.to_string())
    }
}
