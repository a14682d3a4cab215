//! One shard iteration: stages Raft's writes, sends its messages and applies its commits.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use headrace_log::Store;
use headrace_raft::{GroupReady, PeerId, RaftMessage, Status};
use headrace_recovery::Health;

use super::flow::RoundLoad;
use super::leadership::Change;
use super::replica::{Replica, Timing, Unsynced};
use super::{IterationOutput, Outbox, Shard, ShardEvent};
use crate::image::{NodeId, ReplicaGroupId, CONTROLLER_GROUP};
use crate::partition::in_sync::{node_of, peer_of};

/// Maximum Raft readies per group and iteration.
const MAX_READIES: usize = 16;
/// Above this journal backlog, write caching waits for fsync. This bounds both memory use and the
/// data lost in a power failure.
const MAX_CACHED_BYTES: u64 = 32 << 20;

pub(super) struct RoundInFlight {
    seq: u64,
    /// The groups that wait for it.
    groups: Vec<ReplicaGroupId>,
    /// The controller's commit index that it makes durable.
    controller_commit: u64,
    load: RoundLoad,
    started_ms: i64,
}

/// The result of processing one group.
struct Processed {
    /// Messages are waiting for a staged write.
    staged: bool,
    acts_before_sync: bool,
    /// Raft has another ready.
    has_more_work: bool,
    /// Corruption prevents a truncation, and no write is in progress.
    needs_refetch: bool,
    events: [Option<ShardEvent>; 2],
    change: Option<(Change, Arc<str>)>,
}

impl Shard {
    /// Processes all input received since the last iteration.
    pub fn run_iteration(&mut self) -> IterationOutput {
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.sort_unstable();
        dirty.dedup();
        for group in dirty {
            self.process_group(group);
        }
        self.serve_waiting_groups();
        self.changes.report(&self.metrics);
        // Taken first, because a round that finds the journal full would otherwise run it inline.
        let checkpoint = self.store.borrow_mut().take_checkpoint();
        let round = self.take_round();
        self.return_credits();
        if self.poisoned.is_some() {
            self.retry_deferred();
            return IterationOutput {
                checkpoint,
                events: std::mem::take(&mut self.events),
                ..IterationOutput::default()
            };
        }
        let catch_up = self.take_catch_up();
        IterationOutput {
            catch_up,
            frames: self.outbox.take(),
            awaited_windows: self.outbox.awaited_windows(),
            heartbeats: std::mem::take(&mut self.heartbeats),
            round,
            checkpoint,
            files: self.store.borrow_mut().take_file_job(),
            clean: self.clean.take(),
            repair: self.repair.take(),
            events: std::mem::take(&mut self.events),
            has_more_work: !self.dirty.is_empty(),
        }
    }

    /// Writes buffered batches to their segments. Call it once an iteration's round and frames are
    /// on their way. Returns whether there is more to do without waiting for input.
    pub fn write_segments(&mut self) -> bool {
        if self.poisoned.is_some() {
            return false;
        }
        let written = self.store.borrow_mut().write_due_buffers();
        // The next iteration reports a failure.
        written.map_err(|error| self.poison(error.to_string())).unwrap_or(true)
    }

    pub(super) fn process_group(&mut self, group: ReplicaGroupId) {
        let store = self.store.clone();
        let node = self.config.node;
        let time = Timing {
            now: self.now,
            activity_ms: self.activity_ms(),
            lag_ms: self.config.replica_lag_ms,
            silence_ms: self.config.silence_ms(),
        };
        let done =
            self.guarded(group, |replica, outbox| process(replica, &store, outbox, node, &time));
        let Some(done) = done else { return };
        if done.staged {
            self.staged.push(group);
            self.wake.acts_before_sync |= done.acts_before_sync;
        }
        if done.has_more_work {
            self.dirty.push(group);
        }
        self.quiesce_follower(group);
        if let Some((change, partition)) = done.change {
            self.changes.add(change, partition);
        }
        self.events.extend(done.events.into_iter().flatten());
        if done.needs_refetch {
            self.refetch_after_conflict(group, &"an earlier entry is unreadable");
        }
    }

    fn take_round(&mut self) -> Option<headrace_log::Round> {
        if self.poisoned.is_some() {
            return None;
        }
        let taken = self.store.borrow_mut().take_round();
        let round = match taken {
            Ok(round) => round?,
            Err(error) => {
                self.poison(error.to_string());
                return None;
            }
        };
        let seq = round.seq();
        let mut groups = std::mem::take(&mut self.staged);
        groups.sort_unstable();
        groups.dedup();
        let controller = self.replicas.get(&CONTROLLER_GROUP);
        self.in_flight.push_back(RoundInFlight {
            seq,
            groups,
            controller_commit: controller.map_or(0, |replica| replica.positions.saved_commit),
            load: std::mem::take(&mut self.flow.staged),
            started_ms: self.now.monotonic_ms,
        });
        self.update_backlog_gauge();
        Some(round)
    }

    /// All shards share one gauge, so each adds its own delta.
    fn update_backlog_gauge(&mut self) {
        let backlog = i64::try_from(self.store.borrow().unsynced_bytes()).unwrap_or(i64::MAX);
        self.metrics.journal_backlog_bytes.inc_by(backlog - self.backlog_bytes);
        self.backlog_bytes = backlog;
    }

    /// A success implies that of all earlier rounds, whose own reports can arrive later.
    pub(super) fn round_done(&mut self, seq: u64, result: Result<(), String>) {
        if let Err(reason) = result {
            self.in_flight.retain(|round| round.seq != seq);
            return self.poison(reason);
        }
        while self.in_flight.front().is_some_and(|round| round.seq <= seq) {
            let Some(round) = self.in_flight.pop_front() else { break };
            self.complete_round(round);
        }
    }

    fn complete_round(&mut self, round: RoundInFlight) {
        let RoundInFlight { seq, groups, controller_commit, load, started_ms } = round;
        self.store.borrow_mut().round_done(seq);
        if let Some(controller) = self.replicas.get(&CONTROLLER_GROUP) {
            controller.shared.durable_commit.fetch_max(controller_commit, Ordering::Relaxed);
        }
        self.metrics.rounds.inc();
        self.account_round(load, started_ms);
        self.update_backlog_gauge();
        for group in groups {
            self.guarded(group, |replica, outbox| {
                while replica.unsynced.front().is_some_and(|u| u.round <= seq) {
                    let Some(unsynced) = replica.unsynced.pop_front() else { break };
                    replica.raft.persisted(unsynced.token);
                    match replica.health != Health::Whole || replica.waits_for_files {
                        true => replica.withheld.extend(unsynced.messages),
                        false => outbox.send(group, unsynced.messages),
                    }
                }
                Ok(())
            });
            self.dirty.push(group);
        }
    }
}

fn process(
    replica: &mut Replica,
    store: &Rc<RefCell<Store>>,
    outbox: &mut Outbox,
    node: NodeId,
    time: &Timing,
) -> Result<Processed, String> {
    let was_leader = replica.leader.is_some();
    propose(replica);
    let is_blocked = !replica.waits_for_files && replica.raft.is_blocked();
    let waits = |replica: &Replica| is_blocked || replica.waits_for_files;
    if !is_blocked {
        replica.prepare_log(&mut store.borrow_mut())?;
        replica.replicate(outbox, time.now.monotonic_ms);
    }
    let mut staged = false;
    let mut readies = 0;
    while readies < MAX_READIES && !waits(replica) {
        let Some(ready) = replica.raft.ready().map_err(|e| e.to_string())? else { break };
        staged |= handle_ready(replica, store, outbox, ready, time)?;
        readies += 1;
    }
    let status = replica.sync_role(peer_of(node), time)?;
    // During a truncation or reset, Raft's indexes refer to entries that the log does not have yet.
    if !waits(replica) {
        replica.advance_positions(&status);
    }
    // Publish before acknowledging, so that a producer can immediately read its own record.
    let event = replica.publish(&status, node);
    replica.acknowledge(&status);
    if !is_blocked {
        replica.update_health(&mut store.borrow_mut()).map_err(|e| e.to_string())?;
    }
    if !waits(replica) {
        outbox.send(replica.group, std::mem::take(&mut replica.withheld));
    }
    Ok(Processed {
        staged,
        acts_before_sync: replica.settings.config.write_caching
            || replica.settings.config.follower_reads,
        has_more_work: !waits(replica) && replica.raft.has_ready(),
        needs_refetch: is_blocked
            && replica.unsynced.is_empty()
            && !store.borrow().has_file_tasks(replica.group),
        events: [replica.raft.take_cache_loss().then(|| replica.cache_loss()), event],
        change: leadership_change(replica, was_leader, &status, node),
    })
}

/// Returns the leadership change in this iteration, if any.
fn leadership_change(
    replica: &mut Replica,
    was_leader: bool,
    status: &Status,
    node: NodeId,
) -> Option<(Change, Arc<str>)> {
    let leader = status.leader.map(node_of);
    let change = match (was_leader, replica.leader.is_some()) {
        (false, true) => Some(Change::Gained(replica.history.gain_reason(node))),
        (true, false) => Some(Change::Lost(replica.history.loss_reason(leader))),
        _ => None,
    };
    replica.history.observe(leader);
    Some((change?, replica.name.clone()))
}

/// Proposes this iteration's appends to Raft.
fn propose(replica: &mut Replica) {
    let Some(leader) = &mut replica.leader else { return };
    let same_term = u64::try_from(leader.epoch()) == Ok(replica.raft.hard_state().term);
    // The term changed or Raft rejected the proposal, so fail the pending appends.
    if !same_term || leader.propose(&mut replica.raft).is_err() {
        if let Some(leader) = replica.leader.take() {
            leader.step_down(None);
        }
        replica.in_sync = None;
    }
}

/// Returns whether this ready's messages must wait for the next journal round.
fn handle_ready(
    replica: &mut Replica,
    store: &Rc<RefCell<Store>>,
    outbox: &mut Outbox,
    mut ready: GroupReady,
    time: &Timing,
) -> Result<bool, String> {
    let group = replica.group;
    outbox.send(group, std::mem::take(&mut ready.messages_now));
    if ready.must_sync || !ready.committed.is_empty() {
        replica.active_ms = time.now.monotonic_ms;
    }
    if let Some(snapshot) = ready.snapshot.take() {
        replica.install_snapshot(&snapshot)?;
    }
    if ready.must_sync {
        let entries = std::mem::take(&mut ready.entries);
        replica.stage(&mut store.borrow_mut(), entries, ready.hard_state)?;
    }
    replica.apply(std::mem::take(&mut ready.committed), time.activity_ms);
    replica.raft.staged();
    if replica.settings.config.write_caching && write_to_cache(&mut store.borrow_mut(), group)? {
        let cache_acks = replica.raft.cached(&ready.messages_after_persist);
        outbox.send(group, cache_acks);
    }
    Ok(await_sync(replica, outbox, ready, store.borrow().next_round()))
}

/// Returns whether the group's staged writes now survive a process crash, and the backlog is in
/// bounds.
fn write_to_cache(store: &mut Store, group: ReplicaGroupId) -> Result<bool, String> {
    store.write_buffer(group).map_err(|e| e.to_string())?;
    Ok(store.survives_restart(group) && store.unsynced_bytes() <= MAX_CACHED_BYTES)
}

fn await_sync(replica: &mut Replica, outbox: &mut Outbox, ready: GroupReady, round: u64) -> bool {
    let messages: Vec<(PeerId, RaftMessage)> = ready.messages_after_persist;
    if ready.must_sync {
        replica.unsynced.push_back(Unsynced { token: ready.token, messages, round });
        return true;
    }
    // This ready needs no fsync, but its messages may acknowledge an earlier one that is pending.
    if let Some(last) = replica.unsynced.back_mut() {
        last.token = ready.token;
        last.messages.extend(messages);
    } else {
        replica.raft.persisted(ready.token);
        outbox.send(replica.group, messages);
    }
    false
}
