//! Schedules log compaction and determines how far each log may be compacted.

use std::sync::atomic::Ordering;
use std::sync::Arc;

use headrace_env::Moment;
use headrace_log::{CleanJob, Cleanable};
use headrace_raft::RaftMessage;
use headrace_wire::batch::BatchHeader;

use super::replica::Replica;
use super::{FreeSpace, Shard};
use crate::image::ReplicaGroupId;

/// The backoff may end this much early, instead of waiting for the next housekeeping pass.
const BACKOFF_SLACK_MS: i64 = 500;

/// The compaction backoff. It is zero until configured.
#[derive(Debug, Default)]
pub(super) struct Cleaner {
    /// Delay after a check that found nothing to compact.
    pub backoff_ms: i64,
    /// The time of the last check, if it found nothing.
    idle_since_ms: Option<i64>,
}

impl Cleaner {
    fn is_backing_off(&self, now_ms: i64) -> bool {
        self.idle_since_ms.is_some_and(|since_ms| {
            let wait_ms = self.backoff_ms.saturating_sub(BACKOFF_SLACK_MS);
            now_ms.saturating_sub(since_ms) < wait_ms
        })
    }
}

impl Shard {
    /// Starts compacting the dirtiest log, unless a pass is running or the cleaner is backing off.
    pub(super) fn begin_clean(&mut self, now: Moment) {
        // Compaction needs free space for the replacement segments.
        if self.clean.is_some()
            || self.free_space != FreeSpace::Sufficient
            || self.cleaner.is_backing_off(now.monotonic_ms)
        {
            return;
        }
        // Replicas with a state machine have snapshots instead. A tombstone must not be removed
        // while an older record of its key may be in the bucket alone.
        let replicas = &self.replicas;
        let plain = |group: ReplicaGroupId| {
            replicas.get(&group).filter(|replica| {
                let offsets = replica.shared.offsets();
                replica.machine.is_none() && offsets.log_start == offsets.local_start
            })
        };
        let bound = |group: ReplicaGroupId| plain(group).map(cleanable);
        self.clean = self.store.borrow_mut().take_clean(now.wall_ms, &bound);
        self.cleaner.idle_since_ms = self.clean.is_none().then_some(now.monotonic_ms);
    }

    /// Proposes that the tombstones below `offset` may expire. The node repeats a failed attempt.
    pub(super) fn propose_horizon(&mut self, group: ReplicaGroupId, offset: i64) {
        self.touch(group);
        self.guarded(group, |replica, _| {
            if let Some(leader) = &mut replica.leader {
                // Queued appends must precede this entry.
                let raft = &mut replica.raft;
                let _ = leader.propose(raft).and_then(|()| raft.propose_horizon(offset));
            }
            Ok(())
        });
    }

    /// Stages the entries of an append up to its last range, which Raft cannot hold.
    pub(super) fn stage_ranges(&mut self, group: ReplicaGroupId, message: &RaftMessage) {
        // They follow the entries of earlier messages.
        self.process_group(group);
        let store = self.store.clone();
        self.guarded(group, |replica, _| {
            if replica.waits_for_files {
                return Ok(());
            }
            let hard = replica.raft.hard_state();
            let stage = |entries| {
                tracing::debug!(target: "decisions", { group, action = "copy_ranges" }, "copying");
                store.borrow_mut().stage(group, entries, Some(hard)).map_err(|e| e.to_string())
            };
            replica.raft.stage_ranges(message, stage).map_err(|e| e.to_string())
        });
    }

    /// Starts each log with ranges after its first entry, so that new replicas get a snapshot.
    pub(super) fn prevent_replay_of_ranges(&mut self) -> Result<(), String> {
        let is_due = |replica: &&Replica| {
            replica.log.first_index() == 1
                && replica.log.ranges_end().index > 0
                && replica.positions.applied > 0
        };
        let due: Vec<_> = self.replicas.values().filter(is_due).map(|r| r.group).collect();
        due.into_iter().try_for_each(|group| self.prevent_replay(group).map(drop))
    }

    pub(super) fn clean_done(&mut self, job: CleanJob) {
        let done = self.store.borrow_mut().clean_done(job);
        match done {
            Ok(next) => {
                self.clean = next;
                // Checks made during the pass could not find work, so they must not start a
                // backoff.
                self.cleaner.idle_since_ms = None;
            }
            Err(error) => self.poison(error.to_string()),
        }
    }
}

/// Limits compaction to records that are committed, stable and covered by the saved replica state.
fn cleanable(replica: &Replica) -> Cleanable {
    let aborted = replica.shared.aborted().clone();
    let is_aborted =
        move |header: &BatchHeader| aborted.contains(header.producer_id, header.base_offset);
    Cleanable {
        upto_index: replica.positions.removable(),
        upto_offset: replica.shared.offsets().last_stable,
        tombstones_from: replica.shared.tombstones_from.load(Ordering::Acquire),
        is_aborted: Arc::new(is_aborted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleaner_backs_off_when_idle() {
        let is_backing_off = |backoff_ms, idle_since_ms, now_ms| {
            Cleaner { backoff_ms, idle_since_ms }.is_backing_off(now_ms)
        };
        assert!(!is_backing_off(15_000, None, 7), "not idle");
        assert!(is_backing_off(15_000, Some(100_000), 101_000));
        assert!(is_backing_off(15_000, Some(100_000), 114_000));
        assert!(!is_backing_off(15_000, Some(100_000), 114_990), "within the slack");
        assert!(!is_backing_off(0, Some(100_000), 100_000));
        assert!(!is_backing_off(1_000, Some(100_000), 100_999), "a 1 s backoff skips no pass");
        assert!(is_backing_off(i64::MAX, Some(0), i64::MAX - 1_000));
    }
}
