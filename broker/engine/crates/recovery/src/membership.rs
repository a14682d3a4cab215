//! The steps of a reassignment, and the guard that every membership change passes.

use headrace_raft::{ConfState, Membership, PeerId};

/// The fewest voters that survive the loss of one.
const SAFE_VOTERS: usize = 3;

/// Whether a majority of the voters after `change` is ready: running, caught up and able to vote.
/// A group that fails this could not even undo the change.
pub fn keeps_quorum(
    members: &ConfState,
    change: Membership,
    is_ready: &dyn Fn(PeerId) -> bool,
) -> bool {
    let (peer, will_vote) = (change.peer(), matches!(change, Membership::AddVoter(_)));
    if members.voters.contains(&peer) == will_vote {
        return true;
    }
    let others = members.voters.iter().copied().filter(|&voter| voter != peer);
    let voters: Vec<PeerId> = others.chain(will_vote.then_some(peer)).collect();
    2 * voters.iter().filter(|&&voter| is_ready(voter)).count() > voters.len()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Change(Membership),
    /// The leader is the next voter to leave.
    TransferLeadership(PeerId),
}

/// A leader's view of a group whose members differ from its target.
pub struct Reassignment<'a> {
    pub members: &'a ConfState,
    /// The preferred leader comes first.
    pub target: &'a [PeerId],
    pub leader: PeerId,
    /// See [`keeps_quorum`].
    pub is_ready: &'a dyn Fn(PeerId) -> bool,
    /// Whether leadership can be transferred to a voter now.
    pub may_take_over: &'a dyn Fn(PeerId) -> bool,
    pub shares_rack: &'a dyn Fn(PeerId, PeerId) -> bool,
}

impl Reassignment<'_> {
    /// Returns the next step that keeps the quorum, if there is one.
    ///
    /// New replicas are learners until all of them have caught up. Promotions and removals then
    /// alternate, so that no membership between the old and the new one outlasts a few round trips.
    pub fn next_step(&self) -> Option<Step> {
        let ConfState { voters, learners } = self.members;
        if let Some(&peer) = learners.iter().find(|peer| !self.target.contains(peer)) {
            return Some(Step::Change(Membership::Remove(peer)));
        }
        if let Some(&peer) = self.target.iter().find(|&&peer| !self.members.contains(peer)) {
            return Some(Step::Change(Membership::AddLearner(peer)));
        }
        let has_copied = learners.iter().all(|&learner| (self.is_ready)(learner));
        let has_surplus = voters.len() > self.target.len().max(SAFE_VOTERS);
        // An even number of voters tolerates no more failures than one fewer, so a learner that
        // fails after another one's promotion does not delay the removal.
        let is_removal_due =
            learners.is_empty() || (has_surplus && (has_copied || voters.len() % 2 == 0));
        let promotion = learners.first().filter(|_| has_copied);
        let promotion = promotion.and_then(|&peer| self.guarded(Membership::AddVoter(peer)));
        is_removal_due.then(|| self.removal()).flatten().or(promotion)
    }

    /// Removes a voter that is not ready first, then one that doubles a rack, and the leader last.
    fn removal(&self) -> Option<Step> {
        let voters = || self.members.voters.iter().copied();
        let mut leaving: Vec<PeerId> =
            voters().filter(|peer| !self.target.contains(peer)).collect();
        leaving.sort_by_key(|&peer| {
            let doubles_rack =
                voters().any(|other| other != peer && (self.shares_rack)(peer, other));
            ((self.is_ready)(peer), !doubles_rack, peer == self.leader)
        });
        leaving.into_iter().find_map(|peer| {
            let removal = self.guarded(Membership::Remove(peer))?;
            if peer != self.leader {
                return Some(removal);
            }
            let successor = self.target.iter().find(|&&peer| (self.may_take_over)(peer));
            successor.map(|&peer| Step::TransferLeadership(peer))
        })
    }

    fn guarded(&self, change: Membership) -> Option<Step> {
        keeps_quorum(self.members, change, self.is_ready).then_some(Step::Change(change))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the voters after each step, until none is left. Peer 1 leads at first. Peers whose
    /// IDs differ by three share a rack.
    fn path(voters: &[PeerId], target: &[PeerId], unready: &[PeerId]) -> Vec<Vec<PeerId>> {
        let mut members = ConfState { voters: voters.to_vec(), learners: Vec::new() };
        let (mut leader, mut path) = (1, Vec::new());
        loop {
            let is_ready = |peer| !unready.contains(&peer);
            let reassignment = Reassignment {
                members: &members,
                target,
                leader,
                is_ready: &is_ready,
                may_take_over: &|peer| members.voters.contains(&peer) && is_ready(peer),
                shares_rack: &|a, b| a % 3 == b % 3,
            };
            match reassignment.next_step() {
                None => return path,
                Some(Step::TransferLeadership(to)) => leader = to,
                Some(Step::Change(Membership::AddLearner(peer))) => members.learners.push(peer),
                Some(Step::Change(change)) => {
                    members.learners.retain(|&peer| peer != change.peer());
                    members.voters.retain(|&peer| peer != change.peer());
                    if let Membership::AddVoter(peer) = change {
                        members.voters.push(peer);
                    }
                    path.push(members.voters.clone());
                }
            }
        }
    }

    #[test]
    fn each_promotion_is_followed_by_the_removal_in_its_rack() {
        let expected = [&[1, 2, 3, 4][..], &[2, 3, 4], &[2, 3, 4, 5], &[3, 4, 5]];
        assert_eq!(path(&[1, 2, 3], &[3, 4, 5], &[]), expected);
    }

    #[test]
    fn no_learner_is_promoted_before_all_have_caught_up() {
        assert!(path(&[1, 2, 3], &[3, 4, 5], &[5]).is_empty());
        assert!(path(&[1], &[1, 2, 3], &[3]).is_empty());
    }

    #[test]
    fn a_reduction_waits_for_its_remaining_voters() {
        assert!(path(&[1, 2, 3], &[1, 3], &[3]).is_empty());
        assert!(path(&[1, 2, 3], &[3], &[3]).is_empty());
        assert_eq!(path(&[1, 2, 3], &[1], &[3]), [&[1, 2][..], &[1]]);
        assert_eq!(path(&[1, 2], &[2], &[]), [[2]]);
    }

    #[test]
    fn a_voter_that_is_down_leaves_first() {
        assert_eq!(path(&[1, 2, 3], &[1, 4, 5], &[3])[1], [1, 2, 4]);
    }
}
