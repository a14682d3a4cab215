//! A shard's periodic work: ticks, leader balancing, state checkpoints and store maintenance.

use std::collections::BTreeSet;

use headrace_env::Moment;
use headrace_log::{CheckpointJob, HardState, LogStart, Removable};
use headrace_raft::Role;

use super::replica::Replica;
use super::state::StatesFile;
use super::Shard;
use crate::image::{ClusterConfig, NodeId, ReplicaGroupId};
use crate::partition::in_sync::{node_of, peer_of};

/// Interval between leader balancing checks.
const BALANCE_INTERVAL_MS: i64 = 500;
/// Interval between membership checks.
const MEMBERS_INTERVAL_MS: i64 = 200;
/// Maximum leadership transfers per shard and check, so that balancing is gradual.
const MAX_TRANSFERS: usize = 8;
/// Maximum leadership transfers per shard and tick while draining.
const MAX_TRANSFERS_DRAINING: usize = 256;
/// How long a preferred leader must have been in sync before it gets leadership back.
const MIN_IN_SYNC_MS: i64 = 3_000;

/// Delay before the first time-based retention check, as in Apache Kafka.
const FIRST_AGE_CHECK_MS: i64 = 30_000;

/// The schedule of time-based retention checks.
#[derive(Debug)]
pub(super) struct AgeChecks {
    pub interval_ms: i64,
    /// The time of the last check, or of startup.
    since_ms: Option<i64>,
    has_run: bool,
}

impl Default for AgeChecks {
    /// Uses the property's default until the shard is configured.
    fn default() -> Self {
        let interval_ms = ClusterConfig::default().log_retention_check_interval_ms;
        AgeChecks { interval_ms, since_ms: None, has_run: false }
    }
}

impl AgeChecks {
    /// Returns whether a check is due, and restarts the interval if so.
    fn due(&mut self, now_ms: i64) -> bool {
        let wait_ms =
            if self.has_run { self.interval_ms } else { self.interval_ms.min(FIRST_AGE_CHECK_MS) };
        let since_ms = *self.since_ms.get_or_insert(now_ms);
        let due = now_ms.saturating_sub(since_ms) >= wait_ms;
        if due {
            self.since_ms = Some(now_ms);
        }
        self.has_run |= due;
        due
    }
}

impl Shard {
    /// Advances time by one tick.
    pub fn tick(&mut self, now: Moment) {
        self.now = now;
        let now_ms = now.monotonic_ms;
        if self.poisoned.is_some() {
            return;
        }
        self.tick_heartbeats(now_ms);
        for group in self.quiescence.active() {
            let busy = self.guarded(group, |replica, _| Ok(tick(replica, now_ms)));
            if busy == Some(true) {
                self.dirty.push(group);
            }
        }
        if now_ms >= self.next_members_ms {
            self.next_members_ms = now_ms + MEMBERS_INTERVAL_MS;
            self.change_members(now_ms);
        }
        if self.draining.contains(&self.config.node) {
            self.transfer_leaderships(now_ms, MAX_TRANSFERS_DRAINING);
        } else if now_ms >= self.next_balance_ms {
            self.next_balance_ms = now_ms + BALANCE_INTERVAL_MS;
            if self.config.leader_balancing {
                self.transfer_leaderships(now_ms, MAX_TRANSFERS);
            }
        }
    }

    /// Starts up to `max` leadership transfers for draining or balancing.
    fn transfer_leaderships(&mut self, now_ms: i64, max: usize) {
        let local_id = self.config.node;
        let reason = match self.draining.contains(&local_id) {
            true => "this node is starting, stopping, in maintenance mode or low on disk space",
            false => "preferred leader",
        };
        let transfer = |(&group, replica): (&ReplicaGroupId, &Replica)| {
            // The cheapest check comes first, because usually no group needs a transfer.
            let to = successor(replica, local_id, &self.draining, now_ms)?;
            (replica.status().established && !replica.raft.transferring()).then_some((group, to))
        };
        let transfers: Vec<_> = self.replicas.iter().filter_map(transfer).take(max).collect();
        for (group, to) in transfers {
            self.begin_transfer(group, to, reason);
        }
    }

    /// Runs housekeeping, about once per second. Returns the states file when it is due;
    /// [`super::Input::StatesSaved`] must follow. Time-based expiry requires `clock_is_confirmed`.
    pub fn maintain(&mut self, now: Moment, clock_is_confirmed: bool) -> Option<StatesFile> {
        self.now = now;
        let Moment { wall_ms, monotonic_ms: now_ms } = now;
        if self.poisoned.is_some() {
            return None;
        }
        self.save_commits();
        let trimmed = (self.update_boot_marker().and_then(|()| self.truncate_machine_logs()))
            .and_then(|()| self.prevent_replay_of_ranges());
        if let Err(reason) = trimmed {
            self.poison(reason);
            return None;
        }
        self.update_quiescence(now_ms);
        let activity_ms = self.activity_ms();
        for replica in self.replicas.values_mut() {
            let before_ms = match clock_is_confirmed {
                true => wall_ms.saturating_sub(replica.settings.config.producer_expiration_ms),
                false => i64::MIN,
            };
            let aborts_from =
                replica.shared.offsets().local_start.max(replica.log.ranges_end().offset);
            replica.app.borrow_mut().expire(before_ms, activity_ms, aborts_from);
            if let Some(leader) = &mut replica.leader {
                leader.expire(before_ms, activity_ms, now_ms);
            }
        }
        self.producer_limit.enforce(self.replicas.values_mut(), &self.metrics);
        let by_age = clock_is_confirmed && self.age_checks.due(now_ms);
        self.apply_retention(clock_is_confirmed.then_some(wall_ms), by_age);
        // Never truncate past the saved state from which the log would be replayed.
        let removable = |replica: &Replica| Removable {
            upto_index: replica.positions.removable(),
            deleted_before: replica.app.borrow().unneeded_before(),
            by_age,
        };
        let replicas = &self.replicas;
        let bound = |group: ReplicaGroupId| replicas.get(&group).map(removable).unwrap_or_default();
        let outcome = self.store.borrow_mut().maintain(wall_ms, &bound);
        if let Err(error) = outcome {
            self.poison(error.to_string());
            return None;
        }
        self.refresh_offsets();
        self.begin_repair(now_ms);
        self.report_incomplete_logs(now_ms);
        if clock_is_confirmed {
            self.begin_clean(now);
        }
        self.states_due(now_ms)
    }

    /// Sets whether the times that the shard receives are those of a majority of the nodes.
    pub fn set_time_confirmed(&mut self, is_confirmed: bool) {
        self.time_is_confirmed = is_confirmed;
    }

    /// Returns the timestamp for a producer's activity.
    pub(super) fn activity_ms(&self) -> i64 {
        match self.time_is_confirmed {
            true => self.now.wall_ms,
            false => crate::partition::producers::UNDATED,
        }
    }

    /// Keeps a step of the clock from expiring producers, whose retries would be stored twice.
    pub fn renew_producers(&mut self, wall_ms: i64) {
        for replica in self.replicas.values_mut() {
            replica.leader.iter_mut().for_each(|leader| leader.renew_producers(wall_ms));
            replica.app.borrow_mut().renew_producers(wall_ms);
        }
    }

    /// Journals commit indexes that no other write has persisted.
    fn save_commits(&mut self) {
        // With no write pending, the term and vote are already durable.
        let is_due = |replica: &Replica| {
            replica.positions.committed > replica.positions.saved_commit
                && replica.unsynced.is_empty()
                && !replica.waits_for_files
        };
        let due = self.replicas.values().filter(|replica| is_due(replica));
        let store = self.store.clone();
        for group in due.map(|replica| replica.group).collect::<Vec<_>>() {
            self.guarded(group, |replica, _| {
                // Raft's own commit index may cover entries that are not staged yet.
                let commit = replica.positions.committed;
                let hard = HardState { commit, ..replica.raft.hard_state() };
                replica.stage(&mut store.borrow_mut(), Vec::new(), hard)
            });
        }
    }

    /// Snapshots and truncates state machine logs that have grown too long or closed a segment.
    fn truncate_machine_logs(&mut self) -> Result<(), String> {
        let threshold = self.config.machine_log_entries;
        let is_long = |replica: &Replica| {
            let (first, applied) = (replica.log.first_index(), replica.positions.applied);
            applied + 1 >= first + threshold
                || (first + 1..=applied + 1).contains(&replica.log.active_start().0)
        };
        let machines = self.replicas.iter().filter(|(_, replica)| replica.machine.is_some());
        let long = machines.filter(|(_, replica)| is_long(replica)).map(|(&group, _)| group);
        long.collect::<Vec<_>>().into_iter().try_for_each(|group| self.truncate_machine_log(group))
    }

    fn truncate_machine_log(&mut self, group: ReplicaGroupId) -> Result<(), String> {
        let replica = &self.replicas[&group];
        let index = replica.positions.applied;
        let Some(offset) = replica.log.try_end_offset_at(index) else { return Ok(()) };
        self.trim_log(group, index, offset)
    }

    /// Replaces the applied entries up to `index`, which end at `offset`, with the current state.
    pub(super) fn trim_log(
        &mut self,
        group: ReplicaGroupId,
        index: u64,
        offset: i64,
    ) -> Result<(), String> {
        let Some(replica) = self.replicas.get(&group) else { return Ok(()) };
        let term = replica.log.term_at(index).filter(|_| index > replica.log.start().index);
        let Some(term) = term else { return Ok(()) };
        let start = LogStart { index, term, offset, app: replica.state().encode() };
        self.store.borrow_mut().truncate_prefix(group, start).map_err(|e| e.to_string())
    }

    /// Has the next iteration publish the offsets. For a quiescent group, only the log start offset
    /// can have changed.
    fn refresh_offsets(&mut self) {
        let start_moved = |replica: &&Replica| {
            let local_start = replica.app.borrow().local_start(&replica.log);
            local_start != replica.shared.offsets().local_start
        };
        self.dirty.extend(self.replicas.values().filter(start_moved).map(|replica| replica.group));
        self.dirty.extend(self.quiescence.active());
    }

    fn states_due(&mut self, now_ms: i64) -> Option<StatesFile> {
        if self.saving_states || now_ms < self.next_states_ms {
            return None;
        }
        self.next_states_ms = now_ms + self.config.states_interval_ms;
        let states = self.states()?;
        self.saving_states = true;
        Some(states)
    }

    /// Returns all partition states, or `None` if both files are current. States of closed replicas
    /// are carried over, because a truncated log cannot rebuild them.
    pub(super) fn states(&self) -> Option<StatesFile> {
        let plain = || self.replicas.iter().filter(|(_, r)| r.machine.is_none());
        if !plain().any(|(_, r)| r.app.borrow().index > r.positions.saved_in_both) {
            return None;
        }
        let mut states = self.saved.clone();
        states.extend(plain().map(|(&group, r)| (group, r.state())));
        Some(StatesFile::new(&states))
    }

    pub(super) fn checkpoint_done(&mut self, job: CheckpointJob) {
        let done = self.store.borrow_mut().checkpoint_done(job);
        if let Err(error) = done {
            self.poison(error.to_string());
        }
    }

    pub(super) fn states_saved(&mut self, indices: Vec<(ReplicaGroupId, u64)>) {
        self.saving_states = false;
        for (group, index) in indices {
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.positions.record_saved_state(index);
            }
        }
    }
}

/// Returns whether there is something to process.
fn tick(replica: &mut Replica, now_ms: i64) -> bool {
    replica.raft.tick();
    let status = replica.raft.status();
    let is_new = status.leader.is_none() && status.term == replica.settings.initial_term;
    if now_ms < replica.eager_until_ms && is_new {
        // Peers may not have created their replicas yet, so campaign on every tick.
        replica.raft.campaign();
    }
    let mut changed = false;
    if status.role == Role::Leader {
        if let Some(in_sync) = &mut replica.in_sync {
            changed = in_sync.update(replica.raft.peers(), status.last_index, now_ms);
        }
    }
    changed || replica.throttle_state.is_active() || replica.raft.has_ready()
}

/// Returns the node that should take over leadership, if any.
fn successor(
    replica: &Replica,
    local_id: NodeId,
    draining: &BTreeSet<NodeId>,
    now_ms: i64,
) -> Option<NodeId> {
    if draining.contains(&local_id) {
        return best_successor(replica, local_id, draining, now_ms);
    }
    let preferred = replica.settings.preferred?;
    if preferred == local_id || draining.contains(&preferred) {
        return None;
    }
    let in_sync = replica.in_sync.as_ref()?;
    let is_stable = in_sync.in_sync_for_ms(preferred, now_ms)? >= MIN_IN_SYNC_MS
        && !replica.raft.is_catching_up(peer_of(preferred));
    (is_stable && in_sync.may_take_over(preferred, now_ms)).then_some(preferred)
}

/// Returns the preferred replica if eligible, otherwise the most up-to-date in-sync replica.
pub(super) fn best_successor(
    replica: &Replica,
    local_id: NodeId,
    draining: &BTreeSet<NodeId>,
    now_ms: i64,
) -> Option<NodeId> {
    let in_sync = replica.in_sync.as_ref()?;
    let is_eligible = |node: NodeId| {
        node != local_id && !draining.contains(&node) && in_sync.may_take_over(node, now_ms)
    };
    let is_ready =
        |&node: &NodeId| is_eligible(node) && !replica.raft.is_catching_up(peer_of(node));
    if let Some(preferred) = replica.settings.preferred.filter(is_ready) {
        return Some(preferred);
    }
    replica
        .raft
        .peers()
        .filter(|p| is_eligible(node_of(p.peer)))
        .max_by_key(|p| (p.matched, std::cmp::Reverse(p.peer)))
        .map(|p| node_of(p.peer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_retention_check_is_early_and_later_ones_follow_the_interval() {
        let mut checks = AgeChecks::default();
        let due = |checks: &mut AgeChecks, at_s: i64| checks.due(1_000_000_000 + at_s * 1_000);
        assert!(!due(&mut checks, 0) && !due(&mut checks, 29));
        assert!(due(&mut checks, 30));
        assert!(!due(&mut checks, 31) && !due(&mut checks, 329));
        assert!(due(&mut checks, 331));
        checks.interval_ms = 1_000;
        assert!(due(&mut checks, 332) && due(&mut checks, 333));
    }
}
