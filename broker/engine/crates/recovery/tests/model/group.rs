//! The state of the model, and the steps that can change it.

use std::ops::{Index, IndexMut};

use headrace_raft::PeerId;
use headrace_recovery::{EntryId, Health};
use stateright::{Model, Property};

use crate::config::{Budget, Config, Network};
use crate::nodes::{Nodes, MAX_NODES};
use crate::properties::{self, Events};
use crate::replica::{Assignment, Payload, Replica};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    // The replicas take these steps automatically.
    Elect { candidate: PeerId, voters: Nodes },
    Append { leader: PeerId, to: PeerId, upto: usize },
    Broadcast { leader: PeerId },
    Message { from: PeerId, to: PeerId },
    Reassign { leader: PeerId },
    CompareLogs(PeerId),
    UpdateMetadata(PeerId),
    Compact(PeerId),
    SetHorizon { leader: PeerId },
    // Clients and operators.
    Write { leader: PeerId },
    SetTarget(Nodes),
    ForceRecovery { source: PeerId },
    // Faults.
    Stop(PeerId),
    Start(PeerId),
    CutLog { node: PeerId, length: usize },
    LoseJournal { node: PeerId, length: usize },
    TakeSnapshot(PeerId),
    RestoreSnapshot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Recovery {
    pub number: u64,
    /// Where the chosen log ended.
    pub end: EntryId,
    pub end_offset: u8,
    /// The last entry that the recovery wrote.
    pub last_change: EntryId,
    pub is_abandoned: bool,
}

/// A record that was acknowledged to its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acknowledged {
    pub record: Payload,
    pub offset: u8,
    /// The term of the leader that committed it.
    pub term: u64,
    pub is_reported_lost: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Group {
    pub replicas: Vec<Replica>,
    pub running: Nodes,
    pub assignment: Assignment,
    pub recoveries: Vec<Recovery>,
    pub snapshot: Option<Replica>,
    pub budget: Budget,
    /// The terms that have had a leader, if a restored node can forget them.
    pub used_terms: Vec<u64>,
    // Only the properties read the remaining fields.
    pub acknowledged: Vec<Acknowledged>,
    /// The replicas that were damaged, restored or contradicted, and have not caught up since.
    pub faulty: Nodes,
    pub has_lost_quorum: bool,
    /// The nodes in the racks that the old assignment, or a target since, cannot afford to lose.
    pub accepted_risks: Nodes,
    pub events: Events,
}

impl Index<PeerId> for Group {
    type Output = Replica;

    fn index(&self, node: PeerId) -> &Replica {
        &self.replicas[node as usize - 1]
    }
}

impl IndexMut<PeerId> for Group {
    fn index_mut(&mut self, node: PeerId) -> &mut Replica {
        &mut self.replicas[node as usize - 1]
    }
}

impl Group {
    /// Returns a group whose voters have all committed the first entry of its first leader.
    fn new(config: &Config) -> Group {
        let founders = Nodes::first(config.replicas);
        let assignment = Assignment {
            founders,
            replicas: founders,
            target: founders,
            version: 0,
            is_reassigning: false,
            recoveries: 0,
        };
        let replica = |id| Replica {
            id,
            term: 0,
            log: Vec::new(),
            commit: 0,
            health: Health::Lost,
            damage: (0, 0),
            copied_horizon: 0,
            matched: None,
            is_starting: false,
            assignment,
        };
        let mut group = Group {
            replicas: Nodes::first(config.nodes).map(replica).collect(),
            running: Nodes::first(config.nodes),
            assignment,
            recoveries: Vec::new(),
            snapshot: None,
            budget: config.budget,
            used_terms: Vec::new(),
            acknowledged: Vec::new(),
            faulty: Nodes::default(),
            has_lost_quorum: false,
            accepted_risks: founders.fatal_racks(),
            events: Events::default(),
        };
        group[1].matched = Some([0; MAX_NODES]);
        for node in founders {
            (group[node].term, group[node].commit, group[node].health) = (1, 1, Health::Whole);
            group[node].append(Payload::Noop);
            group[1].set_matched(node, 1);
        }
        group
    }

    /// Returns the running nodes whose own metadata assigns them a replica.
    pub fn open(&self) -> Nodes {
        self.running.such_that(|node| self[node].assignment.replicas.has(node))
    }

    pub fn leaders(&self) -> Nodes {
        self.running.such_that(|node| self[node].leads())
    }

    /// Adds the steps that need no client, operator or fault, except for elections.
    pub fn automatic_steps(&self, config: &Config, steps: &mut Vec<Step>) {
        let (open, leaders) = (self.open(), self.leaders());
        for leader in leaders {
            self.append_steps(config, leader, steps);
            if self.next_reassignment_step(config, leader).is_some() {
                steps.push(Step::Reassign { leader });
            }
            steps.extend(config.is_compacted.then_some(Step::SetHorizon { leader }));
        }
        for node in open {
            let listeners = open.such_that(|to| self.has_news(node, to));
            steps.extend(listeners.map(|to| Step::Message { from: node, to }));
            let sees_no_leader = leaders.is_empty() || config.network != Network::Reliable;
            if sees_no_leader && self[node].health != Health::Whole {
                steps.push(Step::CompareLogs(node));
            }
            steps.extend(config.is_compacted.then_some(Step::Compact(node)));
        }
        let stale = self.running.such_that(|node| self[node].assignment != self.assignment);
        steps.extend(stale.map(Step::UpdateMetadata));
    }

    fn external_steps(&self, config: &Config, steps: &mut Vec<Step>) {
        let (all, budget) = (Nodes::first(config.nodes), self.budget);
        if budget.writes > 0 {
            steps.extend(self.leaders().map(|leader| Step::Write { leader }));
        }
        if budget.targets > 0 {
            let targets = all.subsets().filter(|set| config.target_sizes.contains(&set.len()));
            steps.extend(targets.filter(|&set| set != self.assignment.target).map(Step::SetTarget));
        }
        if budget.recoveries > 0 && !self.can_elect() {
            let is_intact = |node: PeerId| !matches!(self[node].health, Health::Damaged { .. });
            let sources = self.open().such_that(is_intact);
            steps.extend(sources.map(|source| Step::ForceRecovery { source }));
        }
        let down = all - self.running;
        steps.extend(down.map(Step::Start));
        let may_stop = config.stops_during_reassignments || !self.assignment.is_reassigning;
        if may_stop && down.len() < config.max_down {
            steps.extend(self.running.map(Step::Stop));
        }
        for node in self.open().such_that(|_| budget.damages > 0) {
            let end = self[node].log.len();
            steps.extend((0..end).map(|length| Step::CutLog { node, length }));
            steps.extend((0..=end).map(|length| Step::LoseJournal { node, length }));
        }
        match self.snapshot {
            _ if budget.restores == 0 => {}
            None => steps.extend(self.open().map(Step::TakeSnapshot)),
            Some(_) => steps.push(Step::RestoreSnapshot),
        }
    }

    /// Returns the state after `step`, or `None` if the step changes nothing.
    pub fn after(&self, config: &Config, step: Step) -> Option<Group> {
        let mut next = Group { events: Events::default(), ..self.clone() };
        match step {
            Step::Elect { candidate, voters } => next.elect(config, candidate, voters),
            Step::Append { leader, to, upto } => next.append(config, leader, to, upto),
            Step::Broadcast { leader } => next.broadcast(config, leader),
            Step::Message { from, to } => next.deliver(from, to),
            Step::Reassign { leader } => next.reassign(config, leader),
            Step::CompareLogs(node) => next.compare_logs(node),
            Step::UpdateMetadata(node) => next.update_metadata(node),
            Step::Compact(node) => next.compact(node),
            Step::SetHorizon { leader } => next.set_horizon(leader),
            Step::Write { leader } => next.write(config, leader),
            Step::SetTarget(target) => {
                next.budget.targets -= 1;
                next.set_target(target);
            }
            Step::ForceRecovery { source } => next.force_recovery(config, source),
            Step::Stop(node) => {
                next.running = next.running - Nodes::only(node);
                next[node].restart(config);
            }
            Step::Start(node) => next.running = next.running | Nodes::only(node),
            Step::CutLog { node, length } => next.damage(config, node, length, true),
            Step::LoseJournal { node, length } => next.damage(config, node, length, false),
            Step::TakeSnapshot(node) => next.take_snapshot(config, node),
            Step::RestoreSnapshot => next.restore_snapshot(config),
        }
        next.finish_reassignment();
        if !config.has_stale_metadata {
            next.running.for_each(|node| next.update_metadata(node));
        }
        (next != *self).then_some(next)
    }
}

impl Model for Config {
    type State = Group;
    type Action = Step;

    fn init_states(&self) -> Vec<Group> {
        vec![Group::new(self)]
    }

    fn actions(&self, group: &Group, steps: &mut Vec<Step>) {
        group.automatic_steps(self, steps);
        group.election_steps(self, steps);
        group.external_steps(self, steps);
    }

    fn next_state(&self, group: &Group, step: Step) -> Option<Group> {
        group.after(self, step)
    }

    fn properties(&self) -> Vec<Property<Config>> {
        properties::all(self)
    }
}
