//! What one node stores for the group.

use headrace_raft::{Membership, PeerId};
use headrace_recovery::{EntryId, Health};

use crate::nodes::{Nodes, MAX_NODES};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Payload {
    Noop,
    /// Each record has an ID of its own, and takes one offset.
    Value(u8),
    Tombstone(u8),
    Horizon(u8),
    AddLearner(u8),
    AddVoter(u8),
    Remove(u8),
    /// The members match the target of this version.
    Finalize(u8),
}

impl Payload {
    pub fn is_record(self) -> bool {
        matches!(self, Payload::Value(_) | Payload::Tombstone(_))
    }

    pub fn is_change(self) -> bool {
        !self.is_record() && !matches!(self, Payload::Noop | Payload::Horizon(_))
    }
}

impl From<Membership> for Payload {
    fn from(change: Membership) -> Payload {
        match change {
            Membership::AddLearner(node) => Payload::AddLearner(node as u8),
            Membership::AddVoter(node) => Payload::AddVoter(node as u8),
            Membership::Remove(node) => Payload::Remove(node as u8),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    pub term: u64,
    pub payload: Payload,
    /// Whether compaction has removed the record. Its index and offset stay in use.
    pub is_removed: bool,
}

/// The state after some entries.
#[derive(Clone, Copy, Debug, Default)]
pub struct Applied {
    pub voters: Nodes,
    pub learners: Nodes,
    pub version: u8,
    pub horizon: u8,
}

impl Applied {
    pub fn members(self) -> Nodes {
        self.voters | self.learners
    }

    pub fn apply(&mut self, payload: Payload) {
        let only = |node| Nodes::only(PeerId::from(node));
        match payload {
            Payload::AddLearner(node) => self.learners = self.learners | only(node),
            Payload::AddVoter(node) => {
                self.voters = self.voters | only(node);
                self.learners = self.learners - only(node);
            }
            Payload::Remove(node) => {
                self.voters = self.voters - only(node);
                self.learners = self.learners - only(node);
            }
            Payload::Finalize(version) => self.version = version,
            Payload::Horizon(offset) => self.horizon = offset,
            Payload::Noop | Payload::Value(_) | Payload::Tombstone(_) => {}
        }
    }
}

/// The controller's metadata for the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Assignment {
    /// The voters with which the group was created.
    pub founders: Nodes,
    /// The target, and the replicas that have yet to leave.
    pub replicas: Nodes,
    pub target: Nodes,
    pub version: u8,
    pub is_reassigning: bool,
    /// How many of the forced recoveries it records.
    pub recoveries: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    pub id: PeerId,
    pub term: u64,
    pub log: Vec<Entry>,
    /// Committed entries are applied at once.
    pub commit: usize,
    pub health: Health,
    /// The last term and the end offset before damage, if they are known.
    pub damage: (u64, u8),
    /// The leader's horizon when the log was last empty.
    pub copied_horizon: u8,
    /// On a leader, the last index that each node has acknowledged.
    pub matched: Option<[u8; MAX_NODES]>,
    /// Whether it has had no leader since its node started.
    pub is_starting: bool,
    pub assignment: Assignment,
}

impl Replica {
    pub fn leads(&self) -> bool {
        self.matched.is_some()
    }

    pub fn matched(&self, node: PeerId) -> usize {
        match self.matched {
            _ if node == self.id => self.log.len(),
            Some(matched) => matched[node as usize - 1].into(),
            None => 0,
        }
    }

    pub fn set_matched(&mut self, node: PeerId, index: usize) {
        if let Some(matched) = &mut self.matched {
            matched[node as usize - 1] = index as u8;
        }
    }

    pub fn term_at(&self, index: usize) -> Option<u64> {
        match index {
            0 => Some(0),
            _ => self.log.get(index - 1).map(|entry| entry.term),
        }
    }

    pub fn id_at(&self, index: usize) -> EntryId {
        EntryId { term: self.term_at(index).expect("it is in the log"), index: index as u64 }
    }

    pub fn end(&self) -> EntryId {
        self.id_at(self.log.len())
    }

    pub fn has_entry(&self, id: EntryId) -> bool {
        self.term_at(id.index as usize) == Some(id.term)
    }

    pub fn has_record(&self, record: Payload) -> bool {
        self.log.iter().any(|entry| entry.payload == record)
    }

    /// Returns the highest term that the log is known to have reached.
    pub fn last_term(&self) -> u64 {
        self.end().term.max(self.damage.0)
    }

    pub fn offset_after(&self, index: usize) -> u8 {
        self.log[..index].iter().filter(|entry| entry.payload.is_record()).count() as u8
    }

    /// Returns the highest offset that the log is known to have reached.
    pub fn last_offset(&self) -> u8 {
        self.offset_after(self.log.len()).max(self.damage.1)
    }

    pub fn first_beyond(&self, end: EntryId) -> Option<usize> {
        let first = end.first_beyond(1..=self.log.len() as u64, |i| self.term_at(i as usize));
        first.map(|index| index as usize)
    }

    pub fn state_after(&self, index: usize) -> Applied {
        let mut state = Applied { voters: self.assignment.founders, ..Applied::default() };
        for entry in &self.log[..index] {
            state.apply(entry.payload);
        }
        state
    }

    pub fn applied(&self) -> Applied {
        self.state_after(self.commit)
    }

    /// A change takes effect when it is applied, but a second voter counts from its proposal on.
    pub fn voters(&self) -> Nodes {
        let voters = self.applied().voters;
        match voters == Nodes::only(self.id) {
            true => voters | self.state_after(self.log.len()).voters,
            false => voters,
        }
    }

    pub fn has_pending_change(&self) -> bool {
        self.log[self.commit..].iter().any(|entry| entry.payload.is_change())
    }

    /// Whether it has committed an entry of its current term.
    pub fn is_established(&self) -> bool {
        self.term_at(self.commit) == Some(self.term)
    }

    pub fn append(&mut self, payload: Payload) {
        self.log.push(Entry { term: self.term, payload, is_removed: false });
    }

    pub fn truncate(&mut self, length: usize) {
        self.log.truncate(length);
        self.commit = self.commit.min(length);
    }

    /// Keeps only the term.
    pub fn discard(&mut self) {
        self.truncate(0);
        (self.health, self.matched) = (Health::Lost, None);
        (self.damage, self.copied_horizon) = ((0, 0), 0);
    }

    /// Whether a consumer of the committed entries reads a value that they have deleted.
    pub fn has_revived_key(&self) -> bool {
        let mut records = self.log[..self.commit].iter().rev().filter(|e| e.payload.is_record());
        let is_value = |entry: &Entry| matches!(entry.payload, Payload::Value(_));
        let is_deleted = records.clone().next().is_some_and(|last| !is_value(last));
        is_deleted && records.find(|entry| !entry.is_removed).is_some_and(is_value)
    }
}
