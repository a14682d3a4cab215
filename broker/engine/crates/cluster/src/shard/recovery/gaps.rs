//! Repairs corruption in the middle of a log, which a read or a scrub has found.

use std::ops::Range;

use headrace_log::{Gap, LogEntry, RepairJob, RepairStatus, Unreadable};
use headrace_recovery::{decide, Action, Cause, Health, Observation, Peers};
use headrace_wire::batch::BatchHeader;

use super::Failure;
use crate::image::ReplicaGroupId;
use crate::shard::replica::Replica;
use crate::shard::{Shard, ShardEvent};

/// How long to wait for the missing entries before retrying.
const FETCH_TIMEOUT_MS: i64 = 5_000;

/// A segment that waits for entries, or for its next attempt.
#[derive(Debug)]
pub(in crate::shard) struct PendingRepair {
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
    pub(in crate::shard) fn begin_repair(&mut self, now_ms: i64) {
        let timed_out = |pending: &PendingRepair| now_ms - pending.since_ms >= FETCH_TIMEOUT_MS;
        if let Some(pending) = self.pending_repair.take_if(|pending| timed_out(pending)) {
            self.store.borrow_mut().repair_failed(&pending.job);
        }
        if self.repair.is_none() {
            self.repair = self.store.borrow_mut().take_repair(now_ms);
        }
    }

    pub(in crate::shard) fn repair_done(&mut self, job: Box<RepairJob>) {
        let group = job.log_id();
        let done = self.store.borrow_mut().repair_done(job);
        self.report_losses(group);
        drop(self.perform(group, |shard| match done? {
            RepairStatus::Done => Ok(()),
            RepairStatus::NeedsEntries(job, unreadable) => shard.handle_gaps(job, unreadable),
        }));
    }

    fn handle_gaps(
        &mut self,
        mut job: Box<RepairJob>,
        unreadable: Unreadable,
    ) -> Result<(), Failure> {
        let (group, Unreadable { mut gaps, is_io_error }) = (job.log_id(), unreadable);
        let since_ms = self.now.monotonic_ms;
        // Entries that nothing needs any more are not worth fetching.
        for Gap { indexes, offsets } in gaps.iter().rev() {
            if self.decide_prefix(group, indexes.end, offsets.end) == Action::TrimPrefix {
                self.count(group, Action::TrimPrefix);
                self.trim_log(group, indexes.end - 1, offsets.end).map_err(Failure::StopShard)?;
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
        match self.decide(group, Observation::Gaps { peers, cause, has_machine }) {
            Action::WriteFillers => {
                job.give_up(replica.map(|r| r.app.borrow().abort_markers()).unwrap_or_default());
                self.repair = Some(*job);
                return Ok(());
            }
            Action::FetchEntries => {
                self.step_down_if_tail_unreadable(group, &gaps);
                self.events.push(ShardEvent::RepairNeeded { group, gaps: indexes(&gaps) });
            }
            _ => gaps.clear(),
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
        match replica.has_members(&alone) && is_assigned_alone && replica.health == Health::Whole {
            true => Peers::None,
            false => Peers::Some,
        }
    }

    /// Decides about the entries before `index`, whose records end at `offset`.
    fn decide_prefix(&self, group: ReplicaGroupId, index: u64, offset: i64) -> Action {
        let Some(replica) = self.replicas.get(&group) else { return Action::RetryEntries };
        // A state machine's snapshot replaces all of its applied entries.
        let is_deleted =
            replica.machine.is_some() || offset <= replica.app.borrow().unneeded_before();
        let is_applied = index <= replica.positions.applied + 1;
        decide(replica.health, Observation::OldGaps { is_applied, is_deleted })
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
    pub(in crate::shard) fn receive_entries(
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
            let decision = self.decide_prefix(group, index, offset);
            // A replica that has not answered matters only if the omitted entries are needed.
            if is_partial && decision != Action::TrimPrefix {
                tracing::warn!(group, ?gaps, "cannot repair log until all other replicas respond");
                self.pending_repair = Some(pending);
                return;
            }
            let performed = self.perform(group, |shard| match decision {
                Action::TrimPrefix => {
                    shard.count(group, decision);
                    shard.trim_log(group, index - 1, offset).map_err(Failure::StopShard)
                }
                Action::RefetchLog => shard.refetch_unapplied(group),
                _ => Ok(()),
            });
            if decision != Action::TrimPrefix || performed.is_err() {
                return self.store.borrow_mut().repair_failed(&pending.job);
            }
        }
        pending.job.fill(entries, self.store.borrow().start(group).index + 1);
        self.repair = Some(*pending.job);
    }

    /// Cuts the log before an entry that cannot be read and applied, so that the leader sends it or
    /// a snapshot. If there is none, or the replica is busy, the repair is retried later.
    fn refetch_unapplied(&mut self, group: ReplicaGroupId) -> Result<(), Failure> {
        if self.idle_follower(group).is_none_or(|replica| replica.raft.members().voters.len() < 2) {
            return Ok(());
        }
        let replica = &self.replicas[&group];
        let (applied, last) = (replica.positions.applied, replica.log.last_index());
        self.check_unapplied(group, &replica.name, applied, false)?;
        if replica.log.last_index() == last {
            return Ok(());
        }
        self.count(group, Action::RefetchLog);
        self.refetch_quarantined(group)
    }

    /// Cuts the log before the corruption that has prevented its truncation at a conflict. The
    /// unreadable entries cannot be repaired, because the leader has replaced some of them.
    pub(in crate::shard) fn refetch_after_conflict(
        &mut self,
        group: ReplicaGroupId,
        error: &dyn std::fmt::Display,
    ) {
        // A busy replica repeats the truncation, and so returns here.
        let Some(replica) = self.idle_follower(group) else { return };
        let Some(index) = replica.raft.conflict_index() else { return };
        let partition = replica.name.clone();
        if self.decide(group, Observation::TruncationBlocked) == Action::RefetchLog {
            tracing::error!(%partition, %error, "cannot truncate the log; refetching it");
            drop(self.perform(group, |shard| {
                shard.store.borrow_mut().quarantine_from(group, index - 1)?;
                shard.refetch_quarantined(group)
            }));
        }
    }
}
