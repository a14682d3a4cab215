//! The invariants, in the order of README.md, and the decisions that a search must reach.

use std::hash::{Hash, Hasher};

use headrace_raft::PeerId;
use headrace_recovery::{decide, Action, Health, Observation};
use stateright::Property;

use crate::config::Config;
use crate::group::{Acknowledged, Group, Step};
use crate::nodes::Nodes;
use crate::replica::{Applied, Assignment, Replica};

pub const NO_LOSS: &str = "committed records survive unless a node is restored or recovered";
pub const NO_SILENT_LOSS: &str = "committed records survive, or their loss is reported";
pub const KEEPS_QUORUM: &str = "no membership change leaves the group without a running majority";
pub const RECOVERY_WINS: &str = "an overruled history never wins after word of the recovery";
pub const NO_REVIVED_KEY: &str = "a deleted key is never revived";
pub const NO_RACK_RISK: &str = "no intermediate membership depends on one rack for long";
pub const AVAILABLE: &str = "three replicas with one faulty node need no operator";
pub const PAIR_AVAILABLE: &str =
    "two settled, running replicas with one damaged log need no operator";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    LearnerAdded,
    LearnerRemoved,
    Promotion,
    VoterRemoved,
    Transfer,
    Finalized,
    ChangeWaits,
    VoteForLongest,
    WaitForOperator,
    Overruled,
    Divergence,
    BelowHorizon,
    StaleCopy,
    Recovered,
    LossReported,
}

/// What the last step did. States that differ only in this are the same state.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub struct Events(u16);

impl Events {
    pub fn add(&mut self, event: Event) {
        self.0 |= 1 << event as u16;
    }

    fn has(self, event: Event) -> bool {
        self.0 & 1 << event as u16 != 0
    }
}

impl PartialEq for Events {
    fn eq(&self, _: &Events) -> bool {
        true
    }
}

impl Hash for Events {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

pub fn all(config: &Config) -> Vec<Property<Config>> {
    let mut properties = vec![
        Property::always(NO_LOSS, has_no_loss),
        Property::always(NO_SILENT_LOSS, has_no_silent_loss),
        Property::always(KEEPS_QUORUM, |_, group: &Group| !group.has_lost_quorum),
        Property::always(RECOVERY_WINS, follows_recoveries),
        Property::always(NO_REVIVED_KEY, |config: &Config, group: &Group| {
            !config.is_compacted || !group.replicas.iter().any(|replica| replica.has_revived_key())
        }),
        Property::always(NO_RACK_RISK, has_no_rack_risk),
        Property::always(AVAILABLE, is_available),
        Property::always(PAIR_AVAILABLE, is_pair_available),
    ];
    properties.extend(config.reaches.iter().map(|&event| reaches(event)));
    properties
}

/// A property is a function pointer, so it cannot capture the event.
fn reaches(event: Event) -> Property<Config> {
    macro_rules! one_of {
        ($($name:ident)*) => {
            match event {
                Event::ChangeWaits => Property::sometimes("ChangeWaits", change_waits),
                Event::WaitForOperator => Property::sometimes("WaitForOperator", needs_operator),
                $(Event::$name => Property::sometimes(stringify!($name), |_, group: &Group| {
                    group.events.has(Event::$name)
                }),)*
            }
        };
    }
    one_of!(
        LearnerAdded LearnerRemoved Promotion VoterRemoved Transfer Finalized VoteForLongest
        Overruled Divergence BelowHorizon StaleCopy Recovered LossReported
    )
}

/// Whether a leader of the same or a later term lacks the record.
fn is_lost(group: &Group, known: &Acknowledged) -> bool {
    let lacks = |leader: &Replica| leader.term >= known.term && !leader.has_record(known.record);
    group.leaders().any(|leader| lacks(&group[leader]))
}

fn has_no_loss(config: &Config, group: &Group) -> bool {
    group.budget.restores < config.budget.restores
        || !group.recoveries.is_empty()
        || !group.acknowledged.iter().any(|known| is_lost(group, known))
}

/// The report can wait for as long as some replica has the record or knows that it had it, and
/// while damage keeps the group from electing a leader.
fn has_no_silent_loss(_: &Config, group: &Group) -> bool {
    group.acknowledged.iter().all(|known| {
        let knows = |r: &Replica| r.has_record(known.record) || r.damage.1 > known.offset;
        known.is_reported_lost
            || group.replicas.iter().any(knows)
            || !(is_lost(group, known) || group.can_elect())
    })
}

/// A leader's term shows the last recovery that it or one of its voters has heard of.
fn follows_recoveries(config: &Config, group: &Group) -> bool {
    group.recoveries.iter().all(|recovery| {
        let has_heard = |leader: PeerId| config.history(group[leader].term) == recovery.number;
        group.leaders().such_that(has_heard).all(|node| group[node].has_entry(recovery.last_change))
    })
}

/// Whether no step is possible, except for elections and the copies of `learners`, which are slow.
fn is_at_rest(config: &Config, group: &Group, learners: Nodes) -> bool {
    let mut steps = Vec::new();
    group.automatic_steps(config, &mut steps);
    steps.retain(|step| !matches!(step, Step::Append { to, .. } if learners.has(*to)));
    steps.into_iter().all(|step| group.after(config, step).is_none())
}

/// Returns the leaders that have nothing to propose, although their voters are not the target.
fn waiting_leaders(config: &Config, group: &Group) -> Nodes {
    group.leaders().such_that(|node| {
        let leader = &group[node];
        leader.voters() != group.assignment.target
            && leader.is_established()
            && !leader.has_pending_change()
            && group.next_reassignment_step(config, node).is_none()
    })
}

fn change_waits(config: &Config, group: &Group) -> bool {
    waiting_leaders(config, group).any(|leader| {
        group[leader].applied().learners.is_empty() && is_at_rest(config, group, Nodes::default())
    })
}

/// A group without a running majority cannot change its members at all.
fn has_no_rack_risk(config: &Config, group: &Group) -> bool {
    waiting_leaders(config, group).all(|leader| {
        let Applied { voters, learners, .. } = group[leader].applied();
        (voters.fatal_racks() - group.accepted_risks).is_empty()
            || !group.running.is_majority_of(voters)
            || !is_at_rest(config, group, learners)
    })
}

/// If no election can succeed yet, some replica must have a step to take.
fn approaches_election(config: &Config, group: &Group) -> bool {
    group.can_elect() || !is_at_rest(config, group, Nodes::default())
}

fn is_available(config: &Config, group: &Group) -> bool {
    let faulty = group.faulty | (Nodes::first(config.nodes) - group.running);
    let is_promised = faulty.len() <= 1
        && group.recoveries.is_empty()
        && config.replicas >= 3
        && config.target_sizes.iter().all(|&size| size >= 3);
    !is_promised || approaches_election(config, group)
}

fn is_pair_available(config: &Config, group: &Group) -> bool {
    let Assignment { replicas, target, version, .. } = group.assignment;
    let is_settled = |node: PeerId| {
        group[node].health == Health::Whole && group[node].applied().version == version
    };
    let is_promised = replicas == target
        && (target.len(), (target & group.faulty).len()) == (2, 1)
        && (target - group.running).is_empty()
        && (target - group.faulty).all(is_settled);
    !is_promised || approaches_election(config, group)
}

fn needs_operator(_: &Config, group: &Group) -> bool {
    let waits = |node: PeerId| {
        let decision = |all| decide(group[node].health, Observation::NoLeader(&all));
        group[node].health != Health::Whole
            && group.comparison(node).map(decision) == Some(Action::WaitForOperator)
    };
    group.leaders().is_empty() && group.open().any(waits)
}
