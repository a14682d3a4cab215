//! Replica group membership changes and replication progress.
//!
//! When the members match the goal, the leader records the goal's version in the log. Leaders
//! ignore goals older than the recorded version, so a leader with stale metadata cannot undo a
//! completed reassignment.

use std::collections::BTreeSet;

use headrace_raft::{ConfState, Membership, PeerId, Role};
use headrace_recovery::{self as recovery, keeps_quorum, Reassignment};

use super::replica::Replica;
use super::{Shard, ShardConfig};
use crate::error::PartitionError;
use crate::image::{NodeId, ReplicaGroupId};
use crate::partition::in_sync::{node_of, peer_of};
use crate::partition::{PeerProgress, Progress};

/// The goal version recorded by intermediate membership changes.
const NO_GOAL: u64 = 0;

/// One step toward the target membership.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Change(Membership),
    /// The members match the goal. This no-op entry durably records that all earlier changes are
    /// committed, so no future leader needs a removed member's vote.
    Finalize,
    /// This replica must transfer leadership before it can be removed.
    TransferLeadership(NodeId),
    /// This replica is about to be the only one, and a damaged journal would take its snapshot.
    SaveState,
}

/// What a leader needs to judge its members.
struct Readiness<'a> {
    config: &'a ShardConfig,
    draining: &'a BTreeSet<NodeId>,
    now_ms: i64,
}

impl Readiness<'_> {
    /// Whether a member responds, has caught up and can vote. A voter that is giving up its
    /// leaderships is about to stop, or its disk is full.
    fn is_ready(&self, replica: &Replica, peer: PeerId) -> bool {
        let Some(in_sync) = &replica.in_sync else { return false };
        let Some(status) = replica.raft.peers().find(|p| p.peer == peer) else { return false };
        let within = |at: Option<i64>, limit_ms| at.is_some_and(|at| self.now_ms - at <= limit_ms);
        let (last_contact_ms, caught_up_ms) = in_sync.times_ms(peer);
        node_of(peer) == self.config.node
            || (within(last_contact_ms, self.config.lease_ms())
                && within(caught_up_ms, self.config.replica_lag_ms)
                && !status.recovering
                && !(status.voter && self.draining.contains(&node_of(peer))))
    }
}

fn step_of(replica: &Replica, readiness: &Readiness<'_>) -> Option<Step> {
    let goal = replica.settings.goal.as_ref()?;
    let in_sync = replica.in_sync.as_ref()?;
    let logged_version = replica.app.borrow().goal_version;
    if goal.version < logged_version || replica.has_target_members() {
        return None;
    }
    if !replica.status().established || replica.raft.transferring() {
        return None;
    }
    if replica.has_members(&goal.nodes) {
        return Some(Step::Finalize);
    }
    let (members, rack) =
        (replica.raft.members(), |peer| replica.settings.racks.get(&node_of(peer)));
    let reassignment = Reassignment {
        members,
        target: &goal.nodes.iter().copied().map(peer_of).collect::<Vec<_>>(),
        leader: peer_of(readiness.config.node),
        is_ready: &|peer| readiness.is_ready(replica, peer),
        may_take_over: &|peer| in_sync.may_take_over(node_of(peer), readiness.now_ms),
        shares_rack: &|a, b| rack(a).is_some() && rack(a) == rack(b),
    };
    let change = match reassignment.next_step()? {
        recovery::Step::Change(change) => change,
        recovery::Step::TransferLeadership(to) => {
            return Some(Step::TransferLeadership(node_of(to)))
        }
    };
    let leaves_one_voter = matches!(change, Membership::Remove(peer)
        if members.voters.len() == 2 && members.voters.contains(&peer));
    if leaves_one_voter && replica.machine.is_none() && !replica.positions.is_start_saved() {
        return Some(Step::SaveState);
    }
    // The other voter may have the only intact copy of a corrupt batch.
    (!leaves_one_voter || !replica.log.has_untried_repairs()).then_some(Step::Change(change))
}

fn log_proposal(group: ReplicaGroupId, change: Membership, goal: u64) {
    let node = node_of(change.peer());
    let change = match change {
        _ if goal != NO_GOAL => "finalize",
        Membership::AddLearner(_) => "add_learner",
        Membership::AddVoter(_) => "add_voter",
        Membership::Remove(_) => "remove",
    };
    tracing::debug!(
        name: "membership_proposed",
        target: "decisions",
        { group, change, node },
        "proposed a membership change"
    );
}

impl Shard {
    /// Takes the next step of every reassignment whose group this node leads.
    pub(super) fn change_members(&mut self, now_ms: i64) {
        let local_id = self.config.node;
        let readiness = Readiness { config: &self.config, draining: &self.draining, now_ms };
        let step = |(&group, replica): (&ReplicaGroupId, &Replica)| {
            Some((group, step_of(replica, &readiness)?))
        };
        let steps: Vec<(ReplicaGroupId, Step)> = self.replicas.iter().filter_map(step).collect();
        for (group, step) in steps {
            let Some(replica) = self.replicas.get(&group) else { continue };
            let goal = replica.settings.goal.as_ref().map_or(0, |goal| goal.version);
            match step {
                Step::Change(change) => match self.prevent_replay(group) {
                    Ok(true) => self.propose_membership(group, change, NO_GOAL),
                    Ok(false) => {}
                    Err(reason) => return self.poison(reason),
                },
                Step::Finalize => {
                    self.propose_membership(group, Membership::AddVoter(peer_of(local_id)), goal)
                }
                Step::TransferLeadership(to) => self.begin_transfer(group, to, "reassignment"),
                Step::SaveState => self.next_states_ms = now_ms,
            }
        }
    }

    /// Starts a log with fillers or ranges after its first entry, so that new replicas get a
    /// snapshot. They would otherwise miss membership changes and transaction markers.
    /// Returns false if a read error requires another attempt.
    pub(super) fn prevent_replay(&mut self, group: ReplicaGroupId) -> Result<bool, String> {
        let Some(replica) = self.replicas.get(&group) else { return Ok(true) };
        let is_needed = replica.machine.is_none()
            && replica.log.start().index == 0
            && (self.store.borrow().was_salvaged(group) || replica.log.ranges_end().index > 0);
        match is_needed.then(|| replica.log.try_end_offset_at(1)) {
            Some(Some(0)) => self.trim_log(group, 1, 0).map(|()| true),
            Some(None) => Ok(false),
            _ => Ok(true),
        }
    }

    /// Every change of a partition's or the controller's members passes through here.
    pub(super) fn propose_membership(
        &mut self,
        group: ReplicaGroupId,
        change: Membership,
        goal: u64,
    ) {
        let Some(replica) = self.replicas.get(&group) else { return };
        let (config, draining, now_ms) = (&self.config, &self.draining, self.now.monotonic_ms);
        let is_ready = |peer| Readiness { config, draining, now_ms }.is_ready(replica, peer);
        if !keeps_quorum(replica.raft.members(), change, &is_ready) {
            return;
        }
        self.guarded(group, |replica, _| {
            // Queued appends must precede this entry.
            if let Some(leader) = &mut replica.leader {
                if leader.propose(&mut replica.raft).is_ok() {
                    // Fails during another change or after a step-down. The caller retries.
                    if replica.raft.propose_membership(change, goal).is_ok() {
                        log_proposal(group, change, goal);
                    }
                }
            }
            Ok(())
        });
        self.touch(group);
    }

    /// Returns a group's members as of the last applied entry. For tests.
    pub fn members(&self, group: ReplicaGroupId) -> Option<ConfState> {
        Some(self.replicas.get(&group)?.raft.members().clone())
    }

    /// Returns the leader epoch and ISR size that this leader last published. For tests.
    pub fn published_isr(&self, group: ReplicaGroupId) -> Option<(i32, usize)> {
        let published = self.replicas.get(&group)?.shared.view();
        published.serving.then_some((published.epoch, published.in_sync.len()))
    }

    pub(super) fn progress(&self, group: ReplicaGroupId) -> Result<Progress, PartitionError> {
        let replica = self.replicas.get(&group).ok_or_else(|| self.unavailable_error(group))?;
        let status = replica.raft.status();
        let in_sync = match &replica.in_sync {
            Some(in_sync) if status.role == Role::Leader => in_sync,
            _ => return Err(PartitionError::NotLeader { leader: status.leader.map(node_of) }),
        };
        let log = &replica.log;
        let mut members: Vec<PeerProgress> = replica
            .raft
            .peers()
            .map(|peer| {
                let node = node_of(peer.peer);
                let (last_contact_ms, caught_up_ms) = match node == self.config.node {
                    true => (Some(self.now.monotonic_ms), Some(self.now.monotonic_ms)),
                    false => in_sync.times_ms(peer.peer),
                };
                let to_wall =
                    |time_ms: Option<i64>| time_ms.map(|time_ms| self.now.wall_at(time_ms));
                let (last_contact_ms, caught_up_ms) =
                    (to_wall(last_contact_ms), to_wall(caught_up_ms));
                let log_end = log.end_offset_at(peer.matched.min(status.last_index));
                PeerProgress { node, voter: peer.voter, log_end, last_contact_ms, caught_up_ms }
            })
            .collect();
        members.sort_unstable_by_key(|member| member.node);
        Ok(Progress {
            leader: self.config.node,
            epoch: i32::try_from(status.term).unwrap_or(i32::MAX),
            high_watermark: log.end_offset_at(status.commit),
            members,
        })
    }
}
