//! Replication of entries that the caller reads from disk on another thread.

use std::ops::Range;

use headrace_log::LogEntry;
use raft::{Progress, StateRole};

use crate::{PeerId, RaftGroup};

/// Entries that a follower waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    /// The leader's term. A leader never changes its entries, so they stay valid within it.
    pub term: u64,
    /// Any non-empty prefix of these entries will do.
    pub indexes: Range<u64>,
    pub max_bytes: u64,
}

impl RaftGroup {
    /// Whether [`RaftGroup::take_read_request`] may return something.
    pub fn has_read_requests(&self) -> bool {
        !self.raw.store().requested.borrow().is_empty()
    }

    /// Returns the oldest read that a follower still waits for. If its result never arrives, the
    /// follower's next heartbeat response repeats the request.
    pub fn take_read_request(&mut self) -> Option<ReadRequest> {
        let adapter = self.raw.store();
        let end = adapter.source.last_index() + 1;
        loop {
            let low = adapter.requested.borrow_mut().pop_front()?;
            if low < end && self.followers_at(low).next().is_some() {
                let (term, max_bytes) = (self.raw.raft.term, self.config.max_message_bytes);
                return Some(ReadRequest { term, indexes: low..end, max_bytes });
            }
        }
    }

    /// Sends the entries that were read for a request in `term`.
    pub fn read_done(&mut self, term: u64, entries: Vec<LogEntry>) {
        let Some(first) = entries.first().filter(|_| term == self.raw.raft.term) else { return };
        let start = first.index;
        let followers: Vec<PeerId> = self.followers_at(start).collect();
        self.raw.mut_store().fetched = entries;
        for follower in followers {
            let mut next = start;
            // Continue until the window is full or the next entries have to be requested.
            while let Some(sent_to) = self.send_from(follower, next) {
                next = sent_to;
            }
        }
        self.raw.mut_store().fetched = Vec::new();
    }

    /// Sends one append message. Returns the follower's next index if more may follow.
    fn send_from(&mut self, follower: PeerId, index: u64) -> Option<u64> {
        let raft = &mut self.raw.raft;
        raft.send_append(follower);
        let next = raft.prs().get(follower)?.next_idx;
        (index < next && next <= raft.raft_log.last_index()).then_some(next)
    }

    /// Returns the followers that are ready for the entry at `index`.
    fn followers_at(&self, index: u64) -> impl Iterator<Item = PeerId> + '_ {
        let raft = &self.raw.raft;
        let waits = move |(&peer, progress): (&PeerId, &Progress)| {
            let is_follower = raft.state == StateRole::Leader && peer != raft.id;
            (is_follower && progress.next_idx == index && !progress.is_paused()).then_some(peer)
        };
        raft.prs().iter().filter_map(waits)
    }
}
