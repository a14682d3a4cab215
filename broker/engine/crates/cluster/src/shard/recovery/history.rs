//! Replicas whose log the leader's does not continue: a forced recovery has overruled it, its node
//! or another one was restored from an older copy, or it has missed tombstones that are gone.

use headrace_log::{LogReader, UNKNOWN_TERM};
use headrace_raft::{recovery_number, Body, RaftMessage};
use headrace_recovery::{decide, Action, EntryId, Health, Observation};

use super::Failure;
use crate::error::PartitionError;
use crate::image::{ForcedRecovery, ReplicaGroupId};
use crate::shard::input::Removal;
use crate::shard::replica::Replica;
use crate::shard::{Shard, ShardEvent};

impl Shard {
    /// Returns whether Raft may process `message`. A leader repeats what is dropped here.
    pub(in crate::shard) fn admits(
        &mut self,
        group: ReplicaGroupId,
        message: &RaftMessage,
    ) -> bool {
        let has_entries = matches!(message.body, Body::Append { .. } | Body::Snapshot { .. });
        let is_fenced =
            recovery_number(message.term) == 0 || self.fence_history(group, message.term);
        // Other messages only make the replica adopt the later term.
        !has_entries || (is_fenced && !self.starts_over(group, message))
    }

    /// Returns whether the replica durably belongs to the history of `term`, or does not vote.
    fn fence_history(&mut self, group: ReplicaGroupId, term: u64) -> bool {
        let Some(replica) = self.replicas.get(&group) else { return true };
        let (health, last_term) = (replica.health, self.last_term(group, &replica.log));
        if decide(health, Observation::Message { last_term, term }) == Action::Continue {
            return recovery_number(last_term) >= recovery_number(term)
                || !self.store.borrow().has_file_tasks(group);
        }
        if let Some(replica) = self.idle_follower(group) {
            let partition = &*replica.name;
            tracing::warn!(partition, "a forced recovery has overruled this replica");
            self.count(group, Action::StopVoting);
            self.store.borrow_mut().begin_mark_lost(group);
            let restart = |shard: &mut Shard| shard.restart_raft(group, Health::Lost);
            drop(self.perform(group, |shard| restart(shard).map_err(Failure::Fence)));
        }
        false
    }

    /// Returns the highest term that a log is known to have reached.
    fn last_term(&self, group: ReplicaGroupId, log: &LogReader) -> u64 {
        let damage = self.store.borrow().damage(group).filter(|end| end.term != UNKNOWN_TERM);
        log.last_term().max(damage.map_or(0, |end| end.term))
    }

    /// Returns whether an append or a snapshot shows that the log cannot be continued.
    fn starts_over(&mut self, group: ReplicaGroupId, message: &RaftMessage) -> bool {
        let Some(replica) = self.replicas.get_mut(&group) else { return false };
        let divergence = replica.raft.divergence(message).filter(|&index| {
            // Raft itself replaces uncommitted entries that have no records, but no log start.
            index <= replica.raft.status().commit.max(replica.log.first_index())
                || replica.log.try_end_offset_at(index - 1) != Some(replica.log.end_offset())
        });
        let diverges = divergence.is_some() || replica.is_state_unconfirmed(message.term);
        let observation = match (diverges, &message.body) {
            (true, _) => Observation::Divergence,
            (false, _) if replica.raft.lacks_state_for(message) => Observation::UncoveredRanges,
            (false, &Body::Append { horizon: horizon @ 1.., .. }) => {
                Observation::Horizon { reached: replica.reached(message, horizon), horizon }
            }
            _ => return false,
        };
        let (action, first) = (decide(replica.health, observation), replica.log.first_index());
        if action == Action::Continue {
            return false;
        }
        if let Some(replica) = self.idle_follower(group) {
            let (partition, mut recoveries) = (&*replica.name, replica.settings.recoveries.clone());
            tracing::warn!(partition, ?observation, "copying the leader's log again");
            recoveries.retain(|recovery| recovery.number <= recovery_number(message.term));
            self.count(group, action);
            drop(self.perform(group, |shard| {
                if action == Action::RefetchLog {
                    shard.store.borrow_mut().quarantine_from(group, first)?;
                    return shard.refetch_quarantined(group);
                }
                shard.keep_tail(group, &recoveries, divergence)?;
                shard.remove(group, true)?;
                shard.events.push(ShardEvent::Discarded { group });
                Ok(())
            }));
        }
        true
    }

    /// Removes a replica that the metadata no longer assigns to this node.
    pub(in crate::shard) fn retire(
        &mut self,
        group: ReplicaGroupId,
        Removal { moved, is_overruled }: Removal,
        recoveries: &[ForcedRecovery],
    ) -> Result<(), PartitionError> {
        // Without a record of the log's own history, any of its records may exist nowhere else.
        let log = self.store.borrow().log(group).map(|log| log.reader());
        let is_unknown = |log: &LogReader| !moved || recovery_number(log.last_term()) > 0;
        let whole = log.filter(|log| is_overruled && is_unknown(log)).map(|log| log.first_index());
        self.perform(group, |shard| {
            shard.keep_tail(group, recoveries, whole)?;
            Ok(shard.remove(group, moved || is_overruled)?)
        })
    }

    /// Before a log is discarded, reports and quarantines its records that the group has lost.
    /// `divergence` serves only if none of the `recoveries` has overruled the log, because a
    /// salvage changes the terms of entries that it keeps.
    fn keep_tail(
        &mut self,
        group: ReplicaGroupId,
        recoveries: &[ForcedRecovery],
        divergence: Option<u64>,
    ) -> Result<(), Failure> {
        let Some(log) = self.store.borrow().log(group).map(|log| log.reader()) else {
            return Ok(());
        };
        let number = recovery_number(self.last_term(group, &log));
        let missed = || recoveries.iter().filter(|r| r.number > number && !r.is_abandoned);
        let abandoned = recoveries.iter().find(|r| r.number == number && r.is_abandoned);
        let first_beyond = |recovery: &ForcedRecovery| {
            let last = EntryId { term: recovery.last_term, index: recovery.last_index };
            last.first_beyond(log.first_index()..=log.last_index(), |index| log.term_at(index))
        };
        let tail = match missed().next() {
            Some(_) => missed().filter_map(first_beyond).min(),
            None => divergence.or(abandoned.map(|recovery| recovery.last_index + 1)),
        };
        let tail_offset = tail.map(|index| log.try_end_offset_at(index - 1).unwrap_or(0));
        let from = missed().map(|recovery| recovery.end_offset).chain(tail_offset).min();
        let mut store = self.store.borrow_mut();
        let upto = log.end_offset().max(store.damage(group).map_or(0, |end| end.offset));
        let lost = from.filter(|&from| from < upto);
        if let Some(from) = lost {
            let (partition, dir) = (self.name_of(group), self.config.dir.display());
            tracing::error!(partition, from, upto, %dir, "quarantining lost records");
            store.record_overruled(group, (from, upto))?;
        }
        let gaps = missed().filter_map(|recovery| recovery.first_gap);
        if let Some(index) = gaps.chain(lost.and(tail)).min() {
            store.set_aside(group, index)?;
        }
        drop(store);
        self.report_losses(group);
        Ok(())
    }

    pub(super) fn name_of(&self, group: ReplicaGroupId) -> String {
        self.replicas.get(&group).map_or_else(|| format!("group {group}"), |r| r.name.to_string())
    }
}

impl Replica {
    /// Whether the state reflects entries that the log lacks, and that the history of `term` may
    /// have replaced. The replica would skip their replacements.
    fn is_state_unconfirmed(&self, term: u64) -> bool {
        let state = self.app.borrow();
        state.index > self.log.last_index() && recovery_number(state.term) < recovery_number(term)
    }

    /// Returns the offset below which this log reflects all deletions.
    fn reached(&mut self, append: &RaftMessage, horizon: i64) -> i64 {
        let log = &self.log;
        if log.end_offset() == log.start_offset() {
            // A copy that begins now has none of the values that are deleted below the horizon.
            self.copied_horizon = horizon;
        }
        let replaced = self.raft.first_replaced(append);
        let end = replaced.and_then(|index| log.try_end_offset_at(index - 1));
        let end = end.unwrap_or(log.end_offset());
        // The horizon did not wait for a log that was outside the group, or for an older copy. If
        // one of its tombstones turned out to be corrupt, no other replica would have it. Applying
        // a horizon implies having passed this check, even if a repair or a restart came later.
        let compacted = log.compacted_offset().max(self.app.borrow().horizon);
        end.min(compacted).max(self.copied_horizon)
    }
}
