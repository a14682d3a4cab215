//! Repairs mid-log corruption, detected by a read or a scrub, as `policy.rs` decides.

use std::ops::Range;

use headrace_log::{Gap, LogEntry, RepairJob, RepairStatus, Unreadable};
use headrace_raft::LostLog;
use headrace_wire::batch::BatchHeader;

use super::replica::Replica;
use super::{catching_panics, Shard, ShardEvent};
use crate::error::PartitionError;
use crate::image::ReplicaGroupId;
use crate::policy::{self, Cause, Decision, ForGaps, ForPrefix, LogHealth, Peers};

/// How long to wait for the missing entries before retrying.
const FETCH_TIMEOUT_MS: i64 = 5_000;

/// A segment that waits for entries, or for its next attempt.
#[derive(Debug)]
pub(super) struct PendingRepair {
    job: Box<RepairJob>,
    /// The requested entries.
    gaps: Vec<Gap>,
    since_ms: i64,
}

fn indexes(gaps: &[Gap]) -> Vec<Range<u64>> {
    gaps.iter().map(|gap| gap.indexes.clone()).collect()
}

impl Shard {
    /// Starts checking a segment, if one is due and no check is running.
    pub(super) fn begin_repair(&mut self, now_ms: i64) {
        let timed_out = |pending: &PendingRepair| now_ms - pending.since_ms >= FETCH_TIMEOUT_MS;
        if let Some(pending) = self.pending_repair.take_if(|pending| timed_out(pending)) {
            self.store.borrow_mut().repair_failed(&pending.job);
        }
        if self.repair.is_none() {
            self.repair = self.store.borrow_mut().take_repair(now_ms);
        }
    }

    pub(super) fn repair_done(&mut self, job: Box<RepairJob>) {
        let group = job.log_id();
        let done = self.store.borrow_mut().repair_done(job);
        self.report_losses(group);
        let handled = match done {
            Ok(RepairStatus::Done) => Ok(()),
            Ok(RepairStatus::NeedsEntries(job, unreadable)) => self.handle_gaps(job, unreadable),
            Err(error) => Err(error.to_string()),
        };
        handled.unwrap_or_else(|reason| self.poison(reason));
    }

    /// Counts a decision of the damage policy, and returns it.
    pub(super) fn count<D: Decision>(&self, group: ReplicaGroupId, decision: D) -> D {
        decision.action().inspect(|action| self.metrics.record_damage_action(group, action));
        decision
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
        let written = self.store.borrow_mut().acknowledge_losses(group);
        written.map_err(|error| PartitionError::Storage(error.to_string()))?;
        self.events.push(ShardEvent::Losses { group, ranges: Vec::new() });
        Ok(())
    }

    fn handle_gaps(
        &mut self,
        mut job: Box<RepairJob>,
        unreadable: Unreadable,
    ) -> Result<(), String> {
        let (group, Unreadable { mut gaps, is_io_error }) = (job.log_id(), unreadable);
        let since_ms = self.now.monotonic_ms;
        // Entries that nothing needs any more are not worth fetching.
        for Gap { indexes, offsets } in gaps.iter().rev() {
            if self.decide_prefix(group, indexes.end, offsets.end, false) == ForPrefix::Trim {
                self.count(group, ForPrefix::Trim);
                self.trim_log(group, indexes.end - 1, offsets.end)?;
                break;
            }
        }
        let first = self.store.borrow().start(group).index + 1;
        gaps.retain(|gap| gap.indexes.end > first);
        let Some(oldest) = gaps.first_mut() else {
            job.fill(Vec::new(), first);
            self.repair = Some(*job);
            return Ok(());
        };
        oldest.indexes.start = oldest.indexes.start.max(first);
        let replica = self.replicas.get(&group);
        let peers = replica.map_or(Peers::Unknown, |replica| self.peers_of(replica));
        let cause = if is_io_error { Cause::IoError } else { Cause::Corruption };
        let has_machine = replica.is_some_and(|replica| replica.machine.is_some());
        match self.count(group, policy::for_gaps(peers, cause, has_machine)) {
            ForGaps::GiveUp => {
                job.give_up(replica.map(|r| r.app.borrow().abort_markers()).unwrap_or_default());
                self.repair = Some(*job);
                return Ok(());
            }
            ForGaps::Wait => gaps.clear(),
            ForGaps::Fetch => {
                self.step_down_if_tail_unreadable(group, &gaps);
                self.events.push(ShardEvent::RepairNeeded { group, gaps: indexes(&gaps) });
            }
        }
        self.pending_repair = Some(PendingRepair { job, gaps, since_ms });
        Ok(())
    }

    /// A replica is alone only if both its log and the metadata say so. The goal omits replicas
    /// that are being removed, but an incomplete log is open only while others are assigned.
    fn peers_of(&self, replica: &Replica) -> Peers {
        let alone = [self.config.node];
        let is_assigned_alone =
            replica.settings.goal.as_ref().is_none_or(|goal| goal.nodes == alone);
        match replica.has_members(&alone) && is_assigned_alone && !replica.lost_log {
            true => Peers::None,
            false => Peers::Some,
        }
    }

    /// Decides about the entries before `index`, whose records end at `offset`.
    fn decide_prefix(
        &self,
        group: ReplicaGroupId,
        index: u64,
        offset: i64,
        is_stalled: bool,
    ) -> ForPrefix {
        let Some(replica) = self.replicas.get(&group) else { return ForPrefix::Wait };
        // A state machine's snapshot replaces all of its applied entries.
        let is_deleted =
            replica.machine.is_some() || offset <= replica.app.borrow().unneeded_before();
        policy::for_prefix(index <= replica.positions.applied + 1, is_deleted, is_stalled)
    }

    /// Whether the next committed entry to apply is unreadable. This may read from the disk.
    fn is_stalled(&self, group: ReplicaGroupId) -> bool {
        self.replicas.get(&group).is_some_and(|replica| {
            let next = replica.positions.applied + 1;
            next <= replica.raft.status().commit && replica.log.entries(next, next + 1, 1).is_err()
        })
    }

    /// Steps down if uncommitted entries are unreadable. They may exist nowhere else, and a leader
    /// that cannot replicate them would block the group forever.
    fn step_down_if_tail_unreadable(&mut self, group: ReplicaGroupId, gaps: &[Gap]) {
        let Some(replica) = self.replicas.get_mut(&group) else { return };
        let commit = replica.raft.status().commit;
        if gaps.iter().any(|gap| gap.indexes.end > commit + 1) {
            replica.raft.step_down();
            self.touch(group);
        }
    }

    /// Handles entries fetched from another replica.
    pub(super) fn receive_entries(
        &mut self,
        group: ReplicaGroupId,
        gaps: &[Range<u64>],
        entries: Vec<LogEntry>,
        is_partial: bool,
    ) {
        // A late response for other gaps would pass for a deletion of these.
        let matches = |p: &mut PendingRepair| p.job.log_id() == group && indexes(&p.gaps) == gaps;
        let Some(mut pending) = self.pending_repair.take_if(matches) else { return };
        let last = pending.gaps.last().map(|gap| (gap.indexes.end, gap.offsets.end));
        // The source has deleted everything before this index and offset.
        let supplied_from = match entries.first() {
            Some(entry) => {
                BatchHeader::parse(&entry.batch).ok().map(|h| (entry.index, h.base_offset))
            }
            None => last,
        };
        if let Some((index, offset)) = supplied_from.filter(|(index, _)| *index > gaps[0].start) {
            let decision = self.decide_prefix(group, index, offset, self.is_stalled(group));
            // A replica that has not answered matters only if the omitted entries are needed.
            if is_partial && decision != ForPrefix::Trim {
                tracing::warn!(group, ?gaps, "cannot repair log until all other replicas respond");
                self.pending_repair = Some(pending);
                return;
            }
            let outcome = match self.count(group, decision) {
                ForPrefix::Trim => self.trim_log(group, index - 1, offset),
                ForPrefix::Refetch => {
                    let refetching = catching_panics(|| self.refetch_unapplied(group));
                    refetching.unwrap_or_else(|reason| self.fence(group, reason));
                    return self.store.borrow_mut().repair_failed(&pending.job);
                }
                ForPrefix::Wait => return self.store.borrow_mut().repair_failed(&pending.job),
            };
            if let Err(reason) = outcome {
                return self.poison(reason);
            }
        }
        pending.job.fill(entries, self.store.borrow().start(group).index + 1);
        self.repair = Some(*pending.job);
    }

    /// Cuts the log before an entry that cannot be read and applied, so that the leader sends it or
    /// a snapshot. Does nothing while the replica is busy, because the repair is retried.
    fn refetch_unapplied(&mut self, group: ReplicaGroupId) -> Result<(), String> {
        if self.idle_follower(group).is_none_or(|replica| replica.raft.members().voters.len() < 2) {
            return Ok(());
        }
        let replica = &self.replicas[&group];
        let (applied, last) = (replica.positions.applied, replica.log.last_index());
        self.check_unapplied(group, &replica.name, applied, false)?;
        match replica.log.last_index() < last {
            true => self.refetch_quarantined(group),
            false => Ok(()),
        }
    }

    /// Cuts the log before the corruption that has prevented its truncation at a conflict. The
    /// unreadable entries cannot be repaired, because the leader has replaced some of them.
    pub(super) fn refetch_after_conflict(
        &mut self,
        group: ReplicaGroupId,
        error: &dyn std::fmt::Display,
    ) -> Result<(), String> {
        // A busy replica repeats the truncation, and so returns here.
        let Some(replica) = self.idle_follower(group) else { return Ok(()) };
        let Some(index) = replica.raft.conflict_index() else { return Ok(()) };
        let partition = replica.name.clone();
        tracing::error!(%partition, %error, "cannot truncate the log; refetching from the leader");
        self.count(group, policy::at_open(Peers::Some, LogHealth::Damaged, true));
        let quarantined = self.store.borrow_mut().quarantine_from(group, index - 1);
        quarantined.map_err(|e| e.to_string())?;
        self.refetch_quarantined(group)
    }

    /// Makes a replica step down, and returns it if its log can be cut now.
    pub(super) fn idle_follower(&mut self, group: ReplicaGroupId) -> Option<&Replica> {
        self.replicas.get_mut(&group)?.raft.step_down();
        self.touch(group);
        let replica = &self.replicas[&group];
        let is_busy = replica.leader.is_some()
            || !replica.unsynced.is_empty()
            || self.store.borrow().has_file_tasks(group);
        (!is_busy).then_some(replica)
    }

    pub(super) fn refetch_quarantined(&mut self, group: ReplicaGroupId) -> Result<(), String> {
        let store = self.store.borrow();
        let end = store.damage(group).filter(|_| !store.is_marked_lost(group));
        drop(store);
        self.restart_raft(group, Some(LostLog { end: end.map(|end| (end.term, end.index)) }))
    }
}
