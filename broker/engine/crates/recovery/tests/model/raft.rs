//! Elections and replication. A message and its response are one step, and so is an election.

use headrace_raft::{may_lead, PeerId};
use headrace_recovery::{decide, Action, EntryId, Health, Observation};

use crate::config::{Config, Network};
use crate::group::{Acknowledged, Group, Step};
use crate::nodes::{Nodes, MAX_NODES};
use crate::properties::Event;
use crate::replica::{Payload, Replica};

impl Replica {
    fn may_campaign(&self) -> bool {
        self.health == Health::Whole
            && self.voters().has(self.id)
            && may_lead(self.end().term, self.term + 1)
    }

    fn is_overruled_by(&self, term: u64) -> bool {
        let message = Observation::Message { last_term: self.last_term(), term };
        decide(self.health, message) == Action::StopVoting
    }

    fn grants_vote(&self, end: EntryId, term: u64) -> bool {
        let covers_damage = self
            .health
            .lost_log()
            .is_none_or(|lost| lost.end.is_some_and(|lost_end| (end.term, end.index) >= lost_end));
        covers_damage && end >= self.end() && !self.is_overruled_by(term)
    }

    /// Whether it sends heartbeats or vote requests to `node`.
    fn addresses(&self, node: PeerId) -> bool {
        match self.leads() {
            true => self.applied().members().has(node),
            false => self.may_campaign() && self.voters().has(node),
        }
    }

    /// Whether a vote request or response of `sender` shows that a pending change is committed.
    fn learns_commit_from(&self, sender: &Replica) -> bool {
        sender.commit > self.commit
            && !sender.leads()
            && !self.leads()
            && self.has_entry(sender.id_at(sender.commit))
            && self.log[self.commit..sender.commit].iter().any(|entry| entry.payload.is_change())
    }
}

impl Group {
    fn election_term(&self, candidate: PeerId, voters: Nodes) -> u64 {
        voters.map(|node| self[node].term).fold(self[candidate].term, u64::max) + 1
    }

    /// Whether all of `voters` vote for `candidate`, and elect it.
    pub fn wins(&self, candidate: PeerId, voters: Nodes) -> bool {
        let (end, term) = (self[candidate].end(), self.election_term(candidate, voters));
        voters.has(candidate)
            && voters.is_majority_of(self[candidate].voters())
            && self[candidate].may_campaign()
            && may_lead(end.term, term)
            && voters.into_iter().all(|node| self[node].grants_vote(end, term))
    }

    /// Returns the running voters that would vote for `candidate`.
    pub fn supporters(&self, candidate: PeerId) -> Nodes {
        let end = self[candidate].end();
        (self.open() & self[candidate].voters()).such_that(|node| {
            let term = self.election_term(candidate, Nodes::only(node));
            may_lead(end.term, term) && self[node].grants_vote(end, term)
        })
    }

    pub fn can_elect(&self) -> bool {
        self.open().any(|candidate| self.wins(candidate, self.supporters(candidate)))
    }

    pub fn election_steps(&self, config: &Config, steps: &mut Vec<Step>) {
        let is_reliable = config.network == Network::Reliable;
        if self.budget.elections == 0 || (is_reliable && !self.leaders().is_empty()) {
            return;
        }
        for candidate in self.open() - self.leaders() {
            let supporters = self.supporters(candidate);
            // Further voters would only learn the term, which a later message can tell them.
            let majority = self[candidate].voters().len() / 2 + 1;
            let size = if is_reliable { supporters.len() } else { majority };
            let quorums = supporters.subsets().filter(|voters| voters.len() == size);
            let quorums = quorums.filter(|&voters| self.wins(candidate, voters));
            steps.extend(quorums.map(|voters| Step::Elect { candidate, voters }));
        }
    }

    pub fn elect(&mut self, config: &Config, candidate: PeerId, voters: Nodes) {
        self.budget.elections -= 1;
        let mut term = self.election_term(candidate, voters);
        if config.budget.restores > 0 {
            // A first election without all voters skips a random number of terms.
            let skips = self[candidate].is_starting && voters != self[candidate].voters();
            while skips && self.used_terms.contains(&term) {
                term += 1;
            }
            self.used_terms.push(term);
        }
        for node in voters {
            (self[node].term, self[node].matched) = (term, None);
        }
        (self[candidate].matched, self[candidate].is_starting) = (Some([0; MAX_NODES]), false);
        self.propose(candidate, Payload::Noop);
    }

    /// Whether a message without entries would change `to`.
    pub fn has_news(&self, from: PeerId, to: PeerId) -> bool {
        let (sender, receiver) = (&self[from], &self[to]);
        (sender.term > receiver.term || receiver.learns_commit_from(sender))
            && (sender.addresses(to) || receiver.addresses(from))
    }

    pub fn deliver(&mut self, from: PeerId, to: PeerId) {
        self.receive_term(to, self[from].term);
        if self[to].learns_commit_from(&self[from]) {
            self[to].commit = self[from].commit;
        }
    }

    fn receive_term(&mut self, node: PeerId, term: u64) {
        if self[node].is_overruled_by(term) {
            self[node].health = Health::Lost;
            self.events.add(Event::Overruled);
        }
        if term > self[node].term {
            (self[node].term, self[node].matched) = (term, None);
        }
    }

    pub fn write(&mut self, config: &Config, leader: PeerId) {
        self.budget.writes -= 1;
        let last = self[leader].log.iter().rev().find(|entry| entry.payload.is_record());
        let has_value = last.is_some_and(|entry| matches!(entry.payload, Payload::Value(_)));
        let record = match config.is_compacted && has_value {
            true => Payload::Tombstone(self.budget.writes),
            false => Payload::Value(self.budget.writes),
        };
        self.propose(leader, record);
    }

    pub fn propose(&mut self, leader: PeerId, payload: Payload) {
        self[leader].append(payload);
        self.advance_commit(leader);
    }

    fn followers(&self, leader: PeerId) -> Nodes {
        (self[leader].applied().members() & self.open()) - Nodes::only(leader)
    }

    pub fn append_steps(&self, config: &Config, leader: PeerId, steps: &mut Vec<Step>) {
        let end = self[leader].log.len();
        for to in self.followers(leader) {
            let first = match config.network {
                Network::Reliable if self[to].health == Health::Whole => continue,
                Network::Reliable | Network::Lossy => end,
                Network::Splitting => end.min(self.common_prefix(leader, to) + 1),
            };
            steps.extend((first..=end).map(|upto| Step::Append { leader, to, upto }));
        }
        steps.extend((config.network == Network::Reliable).then_some(Step::Broadcast { leader }));
    }

    /// Sends the entries to all whole followers, and then the commit index.
    pub fn broadcast(&mut self, config: &Config, leader: PeerId) {
        let followers = self.followers(leader);
        for to in followers.chain(followers) {
            if self[leader].leads() && self[to].health == Health::Whole {
                self.append(config, leader, to, self[leader].log.len());
            }
        }
    }

    /// Like Raft, it takes entries with the same index and term for the same entry.
    pub fn common_prefix(&self, a: PeerId, b: PeerId) -> usize {
        self[a].log.iter().zip(&self[b].log).take_while(|(a, b)| a.term == b.term).count()
    }

    pub fn append(&mut self, config: &Config, leader: PeerId, to: PeerId, upto: usize) {
        if self[to].term > self[leader].term {
            return self.receive_term(leader, self[to].term);
        }
        self.receive_term(to, self[leader].term);
        // Two leaders of one term ignore each other.
        if self[to].leads() {
            return;
        }
        self[to].is_starting = false;
        let matched = self[leader].matched(to);
        if self[to].health == Health::Whole && matched > self[to].log.len() {
            // Only a heartbeat's commit index shows a follower that it has lost entries.
            return self.update_health(to, self[leader].commit <= self[to].log.len());
        }
        if self.starts_over(config, leader, to) {
            return self[leader].set_matched(to, 0);
        }
        let common = self.common_prefix(leader, to);
        if common < upto {
            let entries = self[leader].log[common..upto].to_vec();
            self[to].truncate(common);
            self[to].log.extend(entries);
        }
        self[to].commit = self[to].commit.max(self[leader].commit.min(upto));
        self[leader].set_matched(to, upto);
        if upto == self[leader].log.len() && self[to].is_established() {
            self.update_health(to, true);
            self.faulty = self.faulty - Nodes::only(to);
        }
        self.advance_commit(leader);
    }

    fn update_health(&mut self, node: PeerId, is_complete: bool) {
        match decide(self[node].health, Observation::Progress { is_complete }) {
            Action::StopVoting => {
                self[node].health = Health::Lost;
                self.events.add(Event::StaleCopy);
            }
            Action::MarkRecovered => {
                (self[node].health, self[node].damage) = (Health::Whole, (0, 0));
                self.events.add(Event::Recovered);
            }
            _ => {}
        }
    }

    fn advance_commit(&mut self, node: PeerId) {
        loop {
            let (leader, voters) = (&self[node], self[node].voters());
            let is_committed = |&index: &usize| {
                leader.term_at(index) == Some(leader.term)
                    && voters.such_that(|n| leader.matched(n) >= index).is_majority_of(voters)
            };
            let Some(commit) = (leader.commit + 1..=leader.log.len()).rfind(is_committed) else {
                break;
            };
            for index in leader.commit..commit {
                self.acknowledge(node, index);
            }
            self[node].commit = commit;
        }
        let members = self[node].applied().members();
        for former in Nodes::first(MAX_NODES) - members {
            self[node].set_matched(former, 0);
        }
        if !members.has(node) {
            self[node].matched = None;
        }
    }

    fn acknowledge(&mut self, leader: PeerId, position: usize) {
        let (record, term) = (self[leader].log[position].payload, self[leader].term);
        if record.is_record() && self.acknowledged.iter().all(|known| known.record != record) {
            let offset = self[leader].offset_after(position);
            self.acknowledged.push(Acknowledged { record, offset, term, is_reported_lost: false });
            self.acknowledged.sort_unstable();
        }
    }
}
