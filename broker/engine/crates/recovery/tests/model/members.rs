//! Assignments, and the membership changes that follow them. Mirrors the shard's `members.rs`.

use headrace_raft::{recovery_number, ConfState, Membership, PeerId};
use headrace_recovery::{keeps_quorum, Health, Reassignment, Step};

use crate::config::{Config, Safeguard};
use crate::group::Group;
use crate::nodes::{rack, Nodes};
use crate::properties::Event;
use crate::replica::Payload;

pub enum LeaderStep {
    Propose(Payload),
    Transfer(PeerId),
}

impl Group {
    /// A cancellation is a target that equals the original replicas.
    pub fn set_target(&mut self, target: Nodes) {
        let assignment = &mut self.assignment;
        assignment.is_reassigning |= target != assignment.target;
        (assignment.target, assignment.replicas) = (target, assignment.replicas | target);
        assignment.version += 1;
        self.accepted_risks = self.accepted_risks | target.fatal_racks();
    }

    pub fn finish_reassignment(&mut self) {
        let (target, version) = (self.assignment.target, self.assignment.version);
        let has_finalized = |leader: PeerId| self[leader].applied().version == version;
        let leader = self.leaders().find(|&leader| version > 0 && has_finalized(leader));
        if let Some(leader) = leader.filter(|_| self.assignment.is_reassigning) {
            let number = recovery_number(self[leader].term);
            for later in self.recoveries.iter_mut().filter(|r| r.number >= number) {
                later.is_abandoned = later.number > number;
            }
        }
        if leader.is_some() {
            (self.assignment.replicas, self.assignment.is_reassigning) = (target, false);
            self.accepted_risks = target.fatal_racks();
        }
    }

    pub fn update_metadata(&mut self, node: PeerId) {
        let was_assigned = self[node].assignment.replicas.has(node);
        self[node].assignment = self.assignment;
        if was_assigned && !self.assignment.replicas.has(node) {
            self.report_tail(node, u64::MAX, None);
            self[node].discard();
            self.faulty = self.faulty - Nodes::only(node);
        }
    }

    /// Returns the members that respond to `leader`, can vote, and have an entry of its term.
    fn ready(&self, leader: PeerId) -> Nodes {
        let term = self[leader].term;
        self.open().such_that(|node| {
            (self[node].health, self[node].term) == (Health::Whole, term)
                && self[leader].term_at(self[leader].matched(node)) == Some(term)
        })
    }

    pub fn next_reassignment_step(&self, config: &Config, node: PeerId) -> Option<LeaderStep> {
        let leader = &self[node];
        let (applied, assignment) = (leader.applied(), leader.assignment);
        let is_due = assignment.version >= applied.version
            && leader.is_established()
            && !leader.has_pending_change();
        if !is_due {
            return None;
        }
        if applied.voters == assignment.target && applied.learners.is_empty() {
            let finalize = LeaderStep::Propose(Payload::Finalize(assignment.version));
            return (applied.version < assignment.version).then_some(finalize);
        }
        let responding = self.ready(node);
        let ready = match config.has(Safeguard::QuorumGuard) {
            true => responding,
            false => responding | applied.voters,
        };
        let members =
            ConfState { voters: applied.voters.collect(), learners: applied.learners.collect() };
        let reassignment = Reassignment {
            members: &members,
            target: &assignment.target.collect::<Vec<_>>(),
            leader: node,
            is_ready: &|peer| ready.has(peer),
            may_take_over: &|peer| (responding & applied.voters).has(peer),
            shares_rack: &|a, b| rack(a) == rack(b),
        };
        let step = match config.has(Safeguard::LatePromotion) {
            true => reassignment.next_step(),
            false => promote_early(&reassignment),
        };
        match step? {
            Step::Change(change) => keeps_quorum(&members, change, reassignment.is_ready)
                .then_some(LeaderStep::Propose(change.into())),
            Step::TransferLeadership(to) => Some(LeaderStep::Transfer(to)),
        }
    }

    pub fn reassign(&mut self, config: &Config, leader: PeerId) {
        match self.next_reassignment_step(config, leader) {
            Some(LeaderStep::Propose(change)) => {
                self.observe_change(leader, change);
                self.propose(leader, change);
            }
            Some(LeaderStep::Transfer(to)) => {
                let voters = self.supporters(to);
                let has_caught_up = self[leader].matched(to) == self[leader].log.len();
                if has_caught_up && self.budget.elections > 0 && self.wins(to, voters) {
                    self.events.add(Event::Transfer);
                    self.elect(config, to, voters);
                }
            }
            None => {}
        }
    }

    fn observe_change(&mut self, leader: PeerId, change: Payload) {
        let before = self[leader].applied();
        let mut after = before;
        after.apply(change);
        let able = self.open().such_that(|node| self[node].health == Health::Whole);
        self.has_lost_quorum |= after.voters != before.voters && !able.is_majority_of(after.voters);
        self.events.add(match change {
            Payload::AddLearner(_) => Event::LearnerAdded,
            Payload::AddVoter(_) => Event::Promotion,
            Payload::Remove(_) if after.voters == before.voters => Event::LearnerRemoved,
            Payload::Remove(_) => Event::VoterRemoved,
            _ => Event::Finalized,
        });
    }
}

/// Promotes each learner that has caught up, and removes no voter while a learner remains.
fn promote_early(reassignment: &Reassignment<'_>) -> Option<Step> {
    let Reassignment { members, target, is_ready, .. } = reassignment;
    let is_copying = !members.learners.is_empty()
        && members.learners.iter().all(|learner| target.contains(learner))
        && target.iter().all(|&peer| members.contains(peer));
    if !is_copying {
        return reassignment.next_step();
    }
    let learner = members.learners.iter().find(|&&learner| is_ready(learner));
    learner.map(|&learner| Step::Change(Membership::AddVoter(learner)))
}
