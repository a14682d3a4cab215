//! Quiescence: idle replica groups stop ticking and sending heartbeats.
//!
//! Once a group is idle and fully replicated, the leader notifies its followers, which stop their
//! election timers. Shards that share quiescent groups instead exchange a single shard heartbeat
//! per interval.
//!
//! A group wakes on any activity, periodically, and when shard heartbeats stop: the leader's for a
//! follower, or any member's for the leader. A waking follower advances its election timer by the
//! time since the last heartbeat, so failover is no slower. Safety depends only on Raft.
//!
//! Shard heartbeats continue for other groups when one replica fails, and resume soon after a
//! restart. So a closing replica, a lost connection and a replica without a leader also wake the
//! group.

use std::collections::{BTreeMap, BTreeSet};

use headrace_raft::{Body, ConfState, PeerId, RaftMessage, Role};

use super::input::ReplicaSettings;
use super::replica::Replica;
use super::Shard;
use crate::image::{NodeId, ReplicaGroupId};
use crate::partition::in_sync::{node_of, peer_of};

/// Followers stay quiescent longer than their leader, by the maximum duration divided by this.
const FOLLOWER_GRACE_DIVISOR: i64 = 5;
/// Heartbeats that claim more shards are ignored.
const MAX_SHARDS: u64 = 4096;
/// Has no effect on Raft. Earlier releases also wake the group when they receive it.
pub(super) const WAKE_UP: RaftMessage = RaftMessage { term: 0, body: Body::Cached { index: 0 } };

#[derive(Debug)]
struct QuiescentGroup {
    /// The nodes of the other members.
    peers: Vec<NodeId>,
    since_ms: i64,
    until_ms: i64,
}

/// Tracks quiescent groups and peers' shard heartbeats.
#[derive(Debug, Default)]
pub(super) struct Quiescence {
    active: BTreeSet<ReplicaGroupId>,
    quiescent: BTreeMap<ReplicaGroupId, QuiescentGroup>,
    /// The number of quiescent groups shared with each peer.
    shared: BTreeMap<NodeId, usize>,
    /// The last heartbeat time of each peer's shards.
    heartbeats: BTreeMap<NodeId, Vec<i64>>,
    ticks_since_heartbeat: usize,
}

impl Quiescence {
    pub fn add(&mut self, group: ReplicaGroupId) {
        self.active.insert(group);
    }

    pub fn remove(&mut self, group: ReplicaGroupId) {
        self.end(group);
        self.active.remove(&group);
    }

    pub fn active(&self) -> Vec<ReplicaGroupId> {
        self.active.iter().copied().collect()
    }

    pub fn is_quiescent(&self, group: ReplicaGroupId) -> bool {
        self.quiescent.contains_key(&group)
    }

    fn begin(&mut self, group: ReplicaGroupId, state: QuiescentGroup) {
        self.active.remove(&group);
        for &node in &state.peers {
            *self.shared.entry(node).or_insert(0) += 1;
        }
        self.quiescent.insert(group, state);
    }

    fn end(&mut self, group: ReplicaGroupId) -> Option<QuiescentGroup> {
        let state = self.quiescent.remove(&group)?;
        for node in &state.peers {
            if let Some(count) = self.shared.get_mut(node) {
                *count -= 1;
                if *count == 0 {
                    self.shared.remove(node);
                }
            }
        }
        self.active.insert(group);
        Some(state)
    }

    fn record_heartbeat(&mut self, from: NodeId, shard: u64, shards: u64, now_ms: i64) {
        if shard >= shards || shards > MAX_SHARDS {
            return;
        }
        let heartbeats = self.heartbeats.entry(from).or_default();
        heartbeats.resize(shards as usize, 0);
        heartbeats[shard as usize] = now_ms;
    }

    /// Returns when the shard that owns `group` on `node` was last known to be alive.
    fn last_heard_ms(&self, node: NodeId, group: ReplicaGroupId, state: &QuiescentGroup) -> i64 {
        let heartbeats = self.heartbeats.get(&node);
        let heartbeat = heartbeats.and_then(|b| b.get((group % b.len().max(1) as u64) as usize));
        heartbeat.map_or(state.since_ms, |&time_ms| time_ms.max(state.since_ms))
    }
}

impl Shard {
    /// Records a heartbeat from a peer's shard.
    pub(super) fn shard_heartbeat(&mut self, from: NodeId, shard: u64, shards: u64) {
        if from != self.config.node {
            self.quiescence.record_heartbeat(from, shard, shards, self.now.monotonic_ms);
        }
    }

    /// Wakes a group and schedules it for the next iteration.
    pub(super) fn touch(&mut self, group: ReplicaGroupId) {
        self.dirty.push(group);
        self.wake(group);
    }

    /// Wakes the groups that rely on the shard heartbeats of `node`, which may be restarting.
    pub(super) fn wake_groups_of(&mut self, node: NodeId) {
        for group in self.groups_relying_on(|peer, _, _| peer == node) {
            // If only the connection failed, a leader has to resume its heartbeats.
            self.outbox.send(group, vec![(peer_of(node), WAKE_UP)]);
            self.wake_for_idle_period(group);
        }
    }

    /// Keeps a group active long enough for its members to exchange heartbeats.
    pub(super) fn wake_for_idle_period(&mut self, group: ReplicaGroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else { return };
        (replica.active_ms, replica.quiesce_offer) = (self.now.monotonic_ms, None);
        if self.is_quiescent(group) {
            self.touch(group);
        }
    }

    /// Wakes the other members before this replica closes or loses its role.
    pub(super) fn wake_peers(&mut self, group: ReplicaGroupId) {
        let Some(replica) = self.replicas.get(&group).filter(|r| r.has_quiesced) else { return };
        let voters = replica.raft.members().voters.iter();
        let peers = voters.filter(|&&peer| node_of(peer) != self.config.node);
        self.outbox.send(group, peers.map(|&peer| (peer, WAKE_UP)).collect());
    }

    /// Wakes the groups of replicas that have no leader and cannot campaign. A leader may have
    /// quiesced on a response that this node sent before it restarted.
    pub(super) fn wake_absent_leaders(&mut self) {
        let local_id = peer_of(self.config.node);
        for replica in self.replicas.values().filter(|replica| replica.machine.is_none()) {
            let is_voter = replica.raft.members().voters.contains(&local_id);
            if (replica.raft.lost_log() || !is_voter) && replica.raft.status().leader.is_none() {
                self.outbox.send(replica.group, wake_ups(&replica.settings, self.config.node));
            }
        }
    }

    fn wake(&mut self, group: ReplicaGroupId) {
        let Some(state) = self.quiescence.end(group) else { return };
        let Some(replica) = self.replicas.get_mut(&group) else { return };
        let last_contact = |node| self.quiescence.last_heard_ms(node, group, &state);
        let tick_ms = self.config.tick_ms.max(1) as usize;
        let now_ms = self.now.monotonic_ms;
        let ticks_since = |at_ms| usize::try_from(now_ms - at_ms).unwrap_or(0) / tick_ms;
        if let Some(in_sync) = &mut replica.in_sync {
            let mut times: Vec<i64> = state.peers.iter().map(|&node| last_contact(node)).collect();
            // A quiescent group is fully replicated, so the idle time is not lag.
            let last_index = replica.raft.status().last_index;
            for (&node, &at_ms) in state.peers.iter().zip(&times) {
                in_sync.record_caught_up(peer_of(node), last_index, at_ms);
            }
            // Find the last time at which a majority, including this node, was in contact.
            times.sort_unstable_by(|a, b| b.cmp(a));
            let majority = times.len().div_ceil(2);
            if let Some(&at_ms) = majority.checked_sub(1).and_then(|last| times.get(last)) {
                replica.raft.add_skipped_ticks(ticks_since(at_ms));
            }
            return;
        }
        let leader = replica.raft.status().leader.map(node_of);
        let ticks = leader.map_or(0, |node| ticks_since(last_contact(node)));
        let ticks = ticks.min(self.config.election_ticks);
        self.guarded(group, |replica, _| {
            (0..ticks).for_each(|_| replica.raft.tick());
            Ok(())
        });
    }

    /// Sends shard heartbeats when due and wakes groups whose peers have timed out. Runs every
    /// tick.
    pub(super) fn tick_heartbeats(&mut self, now_ms: i64) {
        self.quiescence.ticks_since_heartbeat += 1;
        if self.quiescence.ticks_since_heartbeat < self.config.heartbeat_ticks {
            return;
        }
        self.quiescence.ticks_since_heartbeat = 0;
        self.heartbeats.extend(self.quiescence.shared.keys());
        let silence_ms = self.config.election_ms();
        let silent = |node: &NodeId| {
            let heartbeats = self.quiescence.heartbeats.get(node);
            heartbeats.is_none_or(|b| b.iter().any(|time_ms| now_ms - time_ms > silence_ms))
        };
        if !self.quiescence.shared.keys().any(silent) {
            return;
        }
        let has_timed_out = |node, group, state: &QuiescentGroup| {
            now_ms - self.quiescence.last_heard_ms(node, group, state) > silence_ms
        };
        for group in self.groups_relying_on(has_timed_out) {
            self.touch(group);
        }
    }

    /// Returns the quiescent groups whose leader or, on the leader, any follower `is_suspect`.
    fn groups_relying_on(
        &self,
        is_suspect: impl Fn(NodeId, ReplicaGroupId, &QuiescentGroup) -> bool,
    ) -> Vec<ReplicaGroupId> {
        let local_id = self.config.node;
        let is_affected = |group: ReplicaGroupId, state: &QuiescentGroup| {
            let leader = self.replicas.get(&group).and_then(|r| r.raft.status().leader);
            let leader = leader.map(node_of);
            state
                .peers
                .iter()
                .filter(|&&node| leader == Some(local_id) || leader == Some(node))
                .any(|&node| is_suspect(node, group, state))
        };
        let quiescent = self.quiescence.quiescent.iter();
        quiescent
            .filter(|(&group, state)| is_affected(group, state))
            .map(|(&group, _)| group)
            .collect()
    }

    /// Quiesces idle leaders and wakes groups that have reached the maximum duration.
    pub(super) fn update_quiescence(&mut self, now_ms: i64) {
        let expired: Vec<ReplicaGroupId> = self
            .quiescence
            .quiescent
            .iter()
            .filter(|(_, state)| now_ms >= state.until_ms)
            .map(|(&group, _)| group)
            .collect();
        for group in expired {
            self.wake_for_idle_period(group);
        }
        let (idle_ms, lease_ms) = (self.config.idle_ms, self.config.lease_ms());
        let local_id = peer_of(self.config.node);
        for group in self.quiescence.active() {
            let idle = |r: &Replica| leader_can_quiesce(r, idle_ms, lease_ms, now_ms);
            if !self.replicas.get(&group).is_some_and(idle) {
                continue;
            }
            let notified = self.guarded(group, |replica, outbox| {
                let status = replica.raft.status();
                let body = Body::Quiesce { commit: status.commit };
                let members = replica.raft.members().voters.clone();
                let peers = members.into_iter().filter(|&peer| peer != local_id);
                let messages =
                    peers.map(|peer| (peer, RaftMessage { term: status.term, body: body.clone() }));
                outbox.send(group, messages.collect());
                Ok(())
            });
            if notified.is_some() {
                self.quiesce(group, now_ms, 0);
            }
        }
    }

    /// Quiesces a follower at its leader's request, if it has no pending work.
    pub(super) fn quiesce_follower(&mut self, group: ReplicaGroupId) {
        let Some(replica) = self.replicas.get_mut(&group) else { return };
        let Some((term, commit)) = replica.quiesce_offer.take() else { return };
        let status = replica.raft.status();
        if status.role == Role::Follower
            && (status.term, status.last_index) == (term, commit)
            && replica.can_quiesce()
        {
            let grace_ms = self.config.max_quiescence_ms / FOLLOWER_GRACE_DIVISOR;
            self.quiesce(group, self.now.monotonic_ms, grace_ms);
        }
    }

    fn quiesce(&mut self, group: ReplicaGroupId, now_ms: i64, grace_ms: i64) {
        let Some(replica) = self.replicas.get_mut(&group) else { return };
        if self.quiescence.is_quiescent(group) {
            return;
        }
        replica.has_quiesced = true;
        let local_id = self.config.node;
        let voters = replica.raft.members().voters.clone();
        let peers = voters.into_iter().map(node_of).filter(|&node| node != local_id).collect();
        // Stagger the wakeups.
        let spread_ms = (group % 64) as i64 * self.config.max_quiescence_ms / 128;
        let until_ms = now_ms + self.config.max_quiescence_ms + spread_ms + grace_ms;
        self.quiescence.begin(group, QuiescentGroup { peers, since_ms: now_ms, until_ms });
        self.metrics.group_quiescences.inc();
    }

    pub fn is_quiescent(&self, group: ReplicaGroupId) -> bool {
        self.quiescence.is_quiescent(group)
    }
}

/// Addresses the assigned nodes, because the members in a log may be outdated or unreadable.
pub(super) fn wake_ups(settings: &ReplicaSettings, local_id: NodeId) -> Vec<(PeerId, RaftMessage)> {
    let nodes = settings.goal.iter().flat_map(|goal| &goal.nodes);
    nodes.filter(|&&node| node != local_id).map(|&node| (peer_of(node), WAKE_UP)).collect()
}

fn leader_can_quiesce(replica: &Replica, idle_ms: i64, lease_ms: i64, now_ms: i64) -> bool {
    let ConfState { voters, learners } = replica.raft.members();
    // Publish the full ISR first, or a returning follower would go unreported until the next
    // wakeup.
    let isr_published = replica.shared.view().in_sync.len() == voters.len();
    replica.machine.is_none()
        && isr_published
        && now_ms - replica.active_ms >= idle_ms
        && learners.is_empty()
        && replica.status().established
        && replica.in_sync.as_ref().is_some_and(|s| s.all_responded(voters, lease_ms, now_ms))
        && replica.leader.as_ref().is_some_and(|l| l.is_idle())
        && replica.can_quiesce()
}
