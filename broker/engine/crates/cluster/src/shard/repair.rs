//! Repairs mid-log corruption, detected by a read or a scrub, with entries from another replica.

use std::ops::Range;

use headrace_log::{LogEntry, RepairJob, RepairStatus};
use headrace_raft::{GroupConfig, LostLog, PersistedState, RaftGroup};

use super::positions::Positions;
use super::source::LogSource;
use super::{catching_panics, Shard, ShardEvent};
use crate::image::ReplicaGroupId;
use crate::partition::in_sync::peer_of;

/// How long to wait for the missing entries before retrying.
const FETCH_TIMEOUT_MS: i64 = 5_000;

/// A segment that waits for entries.
#[derive(Debug)]
pub(super) struct PendingRepair {
    job: Box<RepairJob>,
    gaps: Vec<Range<u64>>,
    since_ms: i64,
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
        let done = self.store.borrow_mut().repair_done(job);
        let (mut job, gaps) = match done {
            Ok(RepairStatus::Done) => return,
            Ok(RepairStatus::NeedsEntries(job, gaps)) => (job, gaps),
            Err(error) => return self.poison(error.to_string()),
        };
        let group = job.log_id();
        if let Err(reason) = self.replace_by_snapshot(group, &gaps) {
            return self.poison(reason);
        }
        if self.should_skip_fetch(group, &gaps) {
            job.fill_with_empty();
            self.repair = Some(*job);
            return;
        }
        // Other replicas may no longer have entries before the log start.
        let first = self.first_index(group);
        let gaps: Vec<Range<u64>> = gaps
            .into_iter()
            .map(|gap| gap.start.max(first)..gap.end)
            .filter(|gap| !gap.is_empty())
            .collect();
        self.step_down_if_tail_unreadable(group, &gaps);
        self.events.push(ShardEvent::RepairNeeded { group, gaps: gaps.clone() });
        self.pending_repair = Some(PendingRepair { job, gaps, since_ms: self.now.monotonic_ms });
    }

    /// Returns whether the entries are no longer needed, or no other replica can supply them.
    fn should_skip_fetch(&self, group: ReplicaGroupId, gaps: &[Range<u64>]) -> bool {
        let Some(replica) = self.replicas.get(&group) else { return true };
        let first = replica.log.first_index();
        let local_id = peer_of(self.config.node);
        let members = replica.raft.members();
        let sole_member = members.voters == [local_id] && members.learners.is_empty();
        gaps.iter().all(|gap| gap.end <= first) || (sole_member && replica.machine.is_none())
    }

    /// Steps down if uncommitted entries are unreadable. They may exist nowhere else, and a leader
    /// that cannot replicate them would block the group forever.
    fn step_down_if_tail_unreadable(&mut self, group: ReplicaGroupId, gaps: &[Range<u64>]) {
        let Some(replica) = self.replicas.get_mut(&group) else { return };
        let commit = replica.raft.status().commit;
        if gaps.iter().any(|gap| gap.end > commit + 1) {
            replica.raft.step_down();
            self.touch(group);
        }
    }

    fn first_index(&self, group: ReplicaGroupId) -> u64 {
        self.replicas.get(&group).map_or(0, |replica| replica.log.first_index())
    }

    fn has_machine(&self, group: ReplicaGroupId) -> bool {
        self.replicas.get(&group).is_some_and(|replica| replica.machine.is_some())
    }

    /// Replaces unreadable entries that a state machine has already applied with its snapshot.
    /// Merely skipping them would produce a different state on replay.
    fn replace_by_snapshot(
        &mut self,
        group: ReplicaGroupId,
        gaps: &[Range<u64>],
    ) -> Result<(), String> {
        let applied = self.replicas.get(&group).map_or(0, |replica| replica.app.borrow().index);
        match gaps.iter().all(|gap| gap.end <= applied + 1) {
            true => self.truncate_machine_log(group),
            false => Ok(()),
        }
    }

    /// Cuts a state machine's log before an unreadable entry that the other replicas have replaced
    /// with a snapshot, so that the leader sends it. Does nothing while the replica is busy,
    /// because the repair is retried.
    fn refetch_unapplied(&mut self, group: ReplicaGroupId) -> Result<(), String> {
        self.truncate_machine_log(group)?;
        let Some(replica) = self.replicas.get(&group) else { return Ok(()) };
        let (name, members) = (replica.name.clone(), replica.raft.members().clone());
        let (applied, last) = (replica.positions.applied, replica.log.last_index());
        let is_busy = replica.leader.is_some()
            || !replica.unsynced.is_empty()
            || self.store.borrow().has_file_tasks(group);
        if is_busy || members.voters.len() < 2 || replica.log.start().index < applied {
            return Ok(());
        }
        self.check_unapplied(group, &name, &members)?;
        let store = self.store.borrow();
        let Some(end) = store.damage(group).filter(|_| replica.log.last_index() < last) else {
            return Ok(());
        };
        let end = (!store.is_marked_lost(group)).then_some((end.term, end.index));
        let config = GroupConfig {
            broadcast_commit: true,
            lost_log: Some(LostLog { end }),
            ..self.raft_config(group, name)
        };
        let hard_state = store.hard_state(group);
        let source = LogSource { log: replica.log.clone(), app: replica.app.clone() };
        let durable = PersistedState { hard_state, members, applied };
        let raft = RaftGroup::new(config, durable, Box::new(source)).map_err(|e| e.to_string())?;
        drop(store);
        let replica = self.replicas.get_mut(&group).expect("looked up above");
        let start = replica.log.start().index;
        replica.positions = Positions::open(start, &raft.status(), hard_state.commit, 0);
        (replica.raft, replica.lost_log) = (raft, true);
        replica.withheld.clear();
        self.touch(group);
        Ok(())
    }

    /// Handles entries fetched from another replica.
    pub(super) fn receive_entries(
        &mut self,
        group: ReplicaGroupId,
        gaps: &[Range<u64>],
        entries: Vec<LogEntry>,
    ) {
        // A late response for other gaps would pass for a deletion of these.
        let matches = |p: &mut PendingRepair| p.job.log_id() == group && p.gaps == gaps;
        let Some(mut pending) = self.pending_repair.take_if(matches) else { return };
        let first = entries.first().map(|entry| entry.index);
        if self.has_machine(group) && first != gaps.first().map(|gap| gap.start) {
            self.store.borrow_mut().repair_failed(&pending.job);
            if let Err(reason) = catching_panics(|| self.refetch_unapplied(group)) {
                self.fence(group, reason);
            }
            return;
        }
        // Retention has already deleted the entries before `first` on the other replicas.
        match first {
            Some(first) => pending.job.fill(entries, first),
            None => pending.job.fill_with_empty(),
        }
        self.repair = Some(*pending.job);
    }
}
