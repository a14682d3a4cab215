//! Faults, and how the shard performs the decisions. Mirrors its `recovery` module.

use std::ops::Range;

use headrace_raft::{recovery_number, PeerId};
use headrace_recovery::{decide, Action, Comparison, Health, LogPosition, Observation};

use crate::config::{Config, Safeguard};
use crate::group::{Group, Recovery};
use crate::nodes::Nodes;
use crate::properties::Event;
use crate::replica::{Payload, Replica};

impl Replica {
    pub fn restart(&mut self, config: &Config) {
        (self.matched, self.copied_horizon) = (None, 0);
        // Nothing else depends on it, and it would multiply the states.
        self.is_starting = config.budget.restores > 0;
        // A sole voter commits the promotion of a second one.
        if self.health == Health::Whole && self.voters() != self.applied().voters {
            let change = self.log.iter().rposition(|entry| entry.payload.is_change());
            self.commit = change.expect("a promotion is pending") + 1;
        }
    }

    fn position(&self) -> LogPosition {
        LogPosition {
            health: self.health,
            in_doubt: false,
            end: self.end(),
            term: self.term,
            voters: self.state_after(self.log.len()).voters.collect(),
            assigned_version: self.assignment.version.into(),
            completed_version: self.applied().version.into(),
        }
    }
}

impl Group {
    /// Restarts a node that has forgotten something. That outlasts the leaders' quorum checks.
    fn restart_faulty(&mut self, config: &Config, node: PeerId) {
        for leader in self.leaders().such_that(|_| !config.has_paused_leaders) {
            let voters = self[leader].voters();
            let loyal = voters.such_that(|voter| self[voter].term <= self[leader].term);
            if !loyal.is_majority_of(voters) {
                self[leader].matched = None;
            }
        }
        self.faulty = self.faulty | Nodes::only(node);
        self[node].restart(config);
    }

    /// Without the journal, the replica knows neither where its log ended nor how it has voted.
    pub fn damage(&mut self, config: &Config, node: PeerId, length: usize, has_journal: bool) {
        self.budget.damages -= 1;
        let before = self[node].clone();
        self[node].health = match before.health {
            Health::Lost => Health::Lost,
            _ if !has_journal => Health::Damaged { end: None },
            Health::Whole => Health::Damaged { end: Some(before.end()) },
            Health::Damaged { end } => Health::Damaged { end: end.map(|e| e.max(before.end())) },
        };
        self.restart_faulty(config, node);
        let replica = &mut self[node];
        replica.truncate(length);
        match has_journal {
            true => replica.damage = (before.last_term(), before.last_offset()),
            false => (replica.damage, replica.term) = ((0, 0), replica.end().term),
        }
    }

    pub fn take_snapshot(&mut self, config: &Config, node: PeerId) {
        let mut snapshot = self[node].clone();
        snapshot.restart(config);
        self.snapshot = Some(snapshot);
    }

    pub fn restore_snapshot(&mut self, config: &Config) {
        self.budget.restores -= 1;
        let snapshot = self.snapshot.take().expect("a snapshot was taken");
        let node = snapshot.id;
        self.restart_faulty(config, node);
        self[node] = snapshot;
    }

    /// Returns `None` unless all other replicas respond.
    pub fn comparison(&self, node: PeerId) -> Option<Comparison> {
        let (replica, assignment) = (&self[node], self[node].assignment);
        let others = assignment.replicas - Nodes::only(node);
        (others - self.open()).is_empty().then(|| Comparison {
            replicas: assignment.target.collect(),
            version: assignment.version.into(),
            committed: replica.id_at(replica.commit),
            others: others.map(|other| self[other].position()).collect(),
        })
    }

    pub fn compare_logs(&mut self, node: PeerId) {
        let Some(comparison) = self.comparison(node) else { return };
        let replica = &mut self[node];
        if let Action::VoteFor(end) = decide(replica.health, Observation::NoLeader(&comparison)) {
            if let Some(index) = replica.first_beyond(end) {
                replica.truncate(index - 1);
            }
            replica.term = comparison.others.iter().map(|o| o.term).fold(replica.term, u64::max);
            replica.health = Health::Damaged { end: Some(end) };
            self.events.add(Event::VoteForLongest);
        }
    }

    /// Returns whether an append of `leader` makes `node` discard its log.
    pub fn starts_over(&mut self, config: &Config, leader: PeerId, node: PeerId) -> bool {
        let (term, horizon) = (self[leader].term, self[leader].applied().horizon);
        let common = self.common_prefix(leader, node);
        let is_replaced = common < self[node].log.len().min(self[leader].log.len());
        let replica = &mut self[node];
        if replica.log.is_empty() {
            replica.copied_horizon = horizon;
        }
        let is_overruled = recovery_number(replica.end().term) < recovery_number(term);
        let has_records = replica.offset_after(common) < replica.offset_after(replica.log.len());
        let diverges = is_replaced && (common < replica.commit || (is_overruled && has_records));
        let end = if is_replaced { replica.offset_after(common) } else { replica.last_offset() };
        let reached = end.max(replica.copied_horizon).max(replica.applied().horizon).into();
        let (observation, event) = match diverges {
            true => (Observation::Divergence, Event::Divergence),
            false if !config.has(Safeguard::Horizon) => return false,
            false => {
                (Observation::Horizon { reached, horizon: horizon.into() }, Event::BelowHorizon)
            }
        };
        let action = decide(replica.health, observation);
        if action == Action::Continue {
            return false;
        }
        self.events.add(event);
        if action == Action::RefetchLog {
            self[node].truncate(0);
            return true;
        }
        self.report_tail(node, recovery_number(term), diverges.then_some(common + 1));
        self[node].discard();
        if diverges {
            self.faulty = self.faulty | Nodes::only(node);
        }
        true
    }

    /// Reports the records of a log that is about to be discarded, if the group has lost them.
    pub fn report_tail(&mut self, node: PeerId, last_recovery: u64, divergence: Option<usize>) {
        let replica = &self[node];
        let numbers = recovery_number(replica.last_term()) + 1..=last_recovery;
        let known = self.recoveries[..replica.assignment.recoveries.into()].iter();
        let missed = known.clone().filter(|r| numbers.contains(&r.number) && !r.is_abandoned);
        let abandoned = known.filter(|r| r.number + 1 == *numbers.start() && r.is_abandoned);
        let tail = match missed.clone().next() {
            Some(_) => missed.clone().filter_map(|r| replica.first_beyond(r.end)).min(),
            None => divergence.or(abandoned.map(|r| r.end.index as usize + 1).next()),
        };
        let tail_offset = tail.map(|index| replica.offset_after(index - 1));
        if let Some(from) = missed.map(|recovery| recovery.end_offset).chain(tail_offset).min() {
            self.report(from..replica.last_offset(), replica.term);
        }
    }

    /// A report does not excuse the loss of records that a later leader writes at its offsets.
    fn report(&mut self, offsets: Range<u8>, term: u64) {
        for record in &mut self.acknowledged {
            if offsets.contains(&record.offset) && record.term <= term {
                record.is_reported_lost = true;
                self.events.add(Event::LossReported);
            }
        }
    }

    /// Reports what a recovery from `source` gives up, as far as the running replicas can tell.
    fn survey(&mut self, source: PeerId) {
        let assignment = self.assignment;
        let logs = (self.open() & assignment.replicas).such_that(|n| self[n].last_term() > 0);
        let position = |node: PeerId| (self[node].last_term(), self[node].last_offset());
        let is_damaged = |node: PeerId| matches!(self[node].health, Health::Damaged { .. });
        let ahead = logs.such_that(|node| is_damaged(node) || position(node) > position(source));
        let knows_end = |node: PeerId| self[node].health.lost_log().is_none_or(|l| l.end.is_some());
        let unknown = (assignment.replicas - logs.such_that(knows_end)).len();
        let tolerated = if assignment.is_reassigning { 0 } else { assignment.replicas.len() / 2 };
        let upto = match unknown > tolerated {
            true => u8::MAX,
            false => ahead.map(|node| self[node].last_offset()).max().unwrap_or(0),
        };
        self.report(self[source].last_offset()..upto, u64::MAX);
    }

    pub fn force_recovery(&mut self, config: &Config, source: PeerId) {
        self.budget.recoveries -= 1;
        self.survey(source);
        let heard = self.open().map(|node| config.history(self[node].term));
        let number = heard.fold(self.recoveries.last().map_or(0, |r| r.number), u64::max) + 1;
        // The running replicas stay, and other nodes replace the rest.
        let (old, spare) = (self.assignment.target, self.running - Nodes::only(source));
        let others = (spare & old).chain(spare - old).take(old.len() - 1);
        self.set_target(others.fold(Nodes::only(source), |all, node| all | Nodes::only(node)));
        self.assignment.recoveries += 1;
        self.accepted_risks = self.accepted_risks | Nodes::only(source).fatal_racks();
        self.update_metadata(source);
        let replica = &mut self[source];
        let (end, end_offset) = (replica.end(), replica.last_offset());
        let members =
            replica.applied().members() | replica.state_after(replica.log.len()).members();
        replica.term = config.first_term(number, source) + 1;
        replica.append(Payload::AddVoter(source as u8));
        for other in members - Nodes::only(source) {
            replica.append(Payload::Remove(other as u8));
        }
        (replica.commit, replica.health) = (replica.log.len(), Health::Whole);
        replica.restart(config);
        let last_change = replica.end();
        self.recoveries.push(Recovery {
            number,
            end,
            end_offset,
            last_change,
            is_abandoned: false,
        });
    }

    /// Removes the committed records that a later one replaces, and tombstones below the horizon.
    pub fn compact(&mut self, node: PeerId) {
        let (commit, horizon) = (self[node].commit, self[node].applied().horizon);
        let end_offset = self[node].offset_after(commit);
        let records = self[node].log[..commit].iter_mut().filter(|e| e.payload.is_record());
        for (offset, entry) in (0..).zip(records) {
            entry.is_removed |= match entry.payload {
                Payload::Tombstone(_) => offset < horizon,
                _ => offset + 1 < end_offset,
            };
        }
    }

    /// Proposes a horizon after the last tombstone, once every member has compacted that far.
    pub fn set_horizon(&mut self, node: PeerId) {
        let leader = &self[node];
        let mut committed = leader.log[..leader.commit].iter();
        let Some(last) = committed.rposition(|e| matches!(e.payload, Payload::Tombstone(_))) else {
            return;
        };
        let has_compacted = |member: PeerId| {
            let mut earlier = self[member].log.iter().take(last);
            self.open().has(member)
                && self[member].commit.min(leader.matched(member)) > last
                && earlier.all(|e| e.is_removed || !matches!(e.payload, Payload::Value(_)))
        };
        let horizon = leader.offset_after(last + 1);
        if horizon > leader.state_after(leader.log.len()).horizon
            && leader.applied().members().all(has_compacted)
        {
            self.propose(node, Payload::Horizon(horizon));
        }
    }
}
