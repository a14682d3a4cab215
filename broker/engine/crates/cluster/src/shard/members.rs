//! Replica group membership changes and replication progress.
//!
//! When the members match the goal, the leader records the goal's version in the log. Leaders
//! ignore goals older than the recorded version, so a leader with stale metadata cannot undo a
//! completed reassignment.

use std::collections::BTreeSet;

use headrace_raft::{ConfState, Membership, PeerId, Role};

use super::replica::Replica;
use super::Shard;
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

/// Returns the next step. New replicas are learners until they catch up. Voters are removed only
/// after all new replicas vote, starting with those that lag.
fn next_step(
    members: &ConfState,
    goal: &[NodeId],
    local_id: NodeId,
    in_sync: &[NodeId],
    is_caught_up: impl Fn(PeerId) -> bool,
) -> Option<Step> {
    let change = |change: Membership| Some(Step::Change(change));
    let target: BTreeSet<PeerId> = goal.iter().map(|&node| peer_of(node)).collect();
    if let Some(&peer) = members.learners.iter().find(|peer| !target.contains(peer)) {
        return change(Membership::Remove(peer));
    }
    if let Some(&peer) = target.iter().find(|&&peer| !members.contains(peer)) {
        return change(Membership::AddLearner(peer));
    }
    if let Some(&peer) = members.learners.iter().find(|&&peer| is_caught_up(peer)) {
        return change(Membership::AddVoter(peer));
    }
    if !members.learners.is_empty() {
        return None;
    }
    let leaving = members.voters.iter().filter(|peer| !target.contains(peer));
    let others = leaving.clone().filter(|&&peer| peer != peer_of(local_id));
    if let Some(&peer) = others.min_by_key(|&&peer| (in_sync.contains(&node_of(peer)), peer)) {
        return change(Membership::Remove(peer));
    }
    let successor = goal.iter().find(|node| in_sync.contains(node));
    leaving.count().checked_sub(1).and(successor).map(|&node| Step::TransferLeadership(node))
}

fn step_of(replica: &Replica, local_id: NodeId, now_ms: i64, lag_ms: i64) -> Option<Step> {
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
    let is_recent =
        |time_ms: Option<i64>| time_ms.is_some_and(|time_ms| now_ms - time_ms <= lag_ms);
    let is_caught_up = |peer| {
        let (last_contact_ms, caught_up_ms) = in_sync.times_ms(peer);
        is_recent(last_contact_ms) && is_recent(caught_up_ms)
    };
    let members = replica.raft.members();
    let is_state_at_risk = replica.machine.is_none() && !replica.positions.is_start_saved();
    let is_only_other_voter = |peer| members.voters.len() == 2 && members.voters.contains(&peer);
    match next_step(members, &goal.nodes, local_id, in_sync.nodes(), is_caught_up)? {
        Step::Change(Membership::Remove(peer)) if is_state_at_risk && is_only_other_voter(peer) => {
            Some(Step::SaveState)
        }
        // That voter may have the only intact copy of a corrupt batch.
        Step::Change(Membership::Remove(peer))
            if is_only_other_voter(peer) && replica.log.has_untried_repairs() =>
        {
            None
        }
        Step::TransferLeadership(first) if !in_sync.may_take_over(first, now_ms) => {
            let other = goal.nodes.iter().find(|&&node| in_sync.may_take_over(node, now_ms));
            other.map(|&node| Step::TransferLeadership(node))
        }
        step => Some(step),
    }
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
        let (local_id, lag_ms) = (self.config.node, self.config.replica_lag_ms);
        let step = |(&group, replica): (&ReplicaGroupId, &Replica)| {
            Some((group, step_of(replica, local_id, now_ms, lag_ms)?))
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

    /// Starts a log with fillers after its first entry, so that new replicas get a snapshot. They
    /// would otherwise miss the membership changes and transaction markers that were lost.
    /// Returns false if a read error requires another attempt.
    fn prevent_replay(&mut self, group: ReplicaGroupId) -> Result<bool, String> {
        let Some(replica) = self.replicas.get(&group) else { return Ok(true) };
        let is_needed = replica.machine.is_none()
            && replica.log.start().index == 0
            && self.store.borrow().was_salvaged(group);
        match is_needed.then(|| replica.log.try_end_offset_at(1)) {
            Some(Some(0)) => self.trim_log(group, 1, 0).map(|()| true),
            Some(None) => Ok(false),
            _ => Ok(true),
        }
    }

    pub(super) fn propose_membership(
        &mut self,
        group: ReplicaGroupId,
        change: Membership,
        goal: u64,
    ) {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn members(voters: &[NodeId], learners: &[NodeId]) -> ConfState {
        let peers = |nodes: &[NodeId]| nodes.iter().map(|&node| peer_of(node)).collect();
        ConfState { voters: peers(voters), learners: peers(learners) }
    }

    /// Returns node 0's next step, given the ISR and the learners that have caught up.
    fn step(
        (voters, learners): (&[NodeId], &[NodeId]),
        goal: &[NodeId],
        in_sync: &[NodeId],
        caught_up: &[NodeId],
    ) -> Option<Step> {
        let is_caught_up = |peer| caught_up.contains(&node_of(peer));
        next_step(&members(voters, learners), goal, 0, in_sync, is_caught_up)
    }

    #[test]
    fn learners_are_promoted_before_voters_are_removed() {
        use Membership::*;
        let change = |change| Some(Step::Change(change));
        let all = &[0, 1, 2, 3, 4][..];
        let (add, vote, remove) = (
            |node| change(AddLearner(peer_of(node))),
            |node| change(AddVoter(peer_of(node))),
            |node| change(Remove(peer_of(node))),
        );
        let old: (&[NodeId], &[NodeId]) = (&[0, 1, 2], &[]);
        assert_eq!(step(old, &[0, 3, 4], all, &[]), add(3));
        assert_eq!(step((&[0, 1, 2], &[3]), &[0, 3, 4], all, &[3]), add(4));
        assert_eq!(step((&[0, 1, 2], &[3, 4]), &[0, 3, 4], all, &[4]), vote(4));
        assert_eq!(step((&[0, 1, 2, 4], &[3]), &[0, 3, 4], all, &[]), None, "3 lags");
        assert_eq!(step((&[0, 1, 2, 3, 4], &[]), &[0, 3, 4], &[0, 1, 3, 4], &[]), remove(2));
        assert_eq!(step((&[0, 1, 3, 4], &[]), &[0, 3, 4], all, &[]), remove(1));
        assert_eq!(step((&[0, 3, 4], &[]), &[0, 3, 4], all, &[]), None, "done");
    }

    #[test]
    fn removed_leader_transfers_first_and_canceled_learner_is_removed() {
        let current: (&[NodeId], &[NodeId]) = (&[0, 1], &[]);
        assert_eq!(step(current, &[1], &[0, 1], &[]), Some(Step::TransferLeadership(1)));
        assert_eq!(step(current, &[1], &[0], &[]), None, "no successor is in sync");
        let removal = Membership::Remove(peer_of(5));
        assert_eq!(step((&[0, 1], &[5]), &[0, 1], &[0, 1], &[]), Some(Step::Change(removal)));
    }
}
