//! Write caching: acknowledging unsynced entries, and electing safely after losing them.
//!
//! Raft's commit index covers only durable entries. A leader also tracks what a majority has in its
//! page cache ([`CachedIndexes`]). While those caches survive, no candidate can win without these
//! entries.
//!
//! After a power loss, a peer may have lost entries that it acknowledged. It flags its votes until
//! it has caught up with a leader, and candidates count flagged votes separately ([`Ballots`]).

use std::collections::BTreeMap;

use raft::StateRole;

use crate::message::{Body, RaftMessage};
use crate::{PeerId, RaftGroup};

/// How many election timeouts a candidate in doubt leaves to peers that may have longer logs: three
/// to return, two until their randomized timeout has expired, and one for their election.
const DEFERRAL_TIMEOUTS: usize = 6;
/// A follower has recovered once it answers this many heartbeats without a doubt.
const RECOVERING_HEARTBEATS: usize = 3;

/// The last index that each peer has reported as cached in the current term.
#[derive(Debug, Default)]
pub(crate) struct CachedIndexes {
    term: u64,
    upto: BTreeMap<PeerId, u64>,
}

impl CachedIndexes {
    /// Records that `peer` has cached the log up to `index` in `term`.
    pub fn record(&mut self, term: u64, peer: PeerId, index: u64) {
        if self.term != term {
            (self.term, self.upto) = (term, BTreeMap::new());
        }
        let upto = self.upto.entry(peer).or_insert(0);
        *upto = index.max(*upto);
    }

    pub fn get(&self, term: u64, peer: PeerId) -> u64 {
        let upto = (self.term == term).then(|| self.upto.get(&peer).copied());
        upto.flatten().unwrap_or(0)
    }
}

/// The votes received in one election.
///
/// With `n` voters and a majority of `m`, each acknowledged entry was on `m` peers. More than `n -
/// m` unflagged votes therefore include a peer that still has it. If a majority is in doubt, the
/// write caching guarantee no longer applies and any majority suffices. A peer that has not voted
/// may still have the entries, so a candidate in doubt first gives it time to win.
#[derive(Debug, Default)]
pub(crate) struct Ballots {
    /// The election's term, and whether it is a pre-vote.
    election: (u64, bool),
    held: BTreeMap<PeerId, RaftMessage>,
    /// The ticks since a majority in doubt granted its votes.
    deferred_ticks: Option<usize>,
}

pub(crate) struct Electorate {
    pub voters: Vec<PeerId>,
    /// The candidate itself, and whether it is in doubt.
    pub candidate: (PeerId, bool),
    /// How long a majority in doubt waits for the other voters.
    pub deferral_ticks: usize,
}

impl Ballots {
    pub fn tick(&mut self) {
        self.deferred_ticks = self.deferred_ticks.map(|ticks| ticks + 1);
    }

    /// Records a vote. Returns all held votes once it is safe to count them.
    pub fn record(
        &mut self,
        election: (u64, bool),
        from: PeerId,
        vote: RaftMessage,
        electorate: &Electorate,
    ) -> Vec<(PeerId, RaftMessage)> {
        if self.election != election {
            *self = Self { election, ..Self::default() };
        }
        self.held.insert(from, vote);
        let flagged = self.count(electorate, true);
        let voters = electorate.voters.len();
        if self.is_conclusive(election, electorate)
            || self.count(electorate, false) + flagged == voters
            || (flagged > voters / 2
                && *self.deferred_ticks.get_or_insert(0) >= electorate.deferral_ticks)
        {
            return self.held.clone().into_iter().collect();
        }
        Vec::new()
    }

    /// Whether the unflagged votes prove that the candidate has every acknowledged entry.
    fn is_conclusive(&self, election: (u64, bool), electorate: &Electorate) -> bool {
        // A sole voter wins without recording a vote.
        let ballots = if self.election == election { self } else { &Ballots::default() };
        2 * ballots.count(electorate, false) >= electorate.voters.len()
    }

    /// Counts the flagged or the unflagged votes, including the candidate's own.
    fn count(&self, Electorate { voters, candidate, .. }: &Electorate, flagged: bool) -> usize {
        let in_doubt = |peer: &PeerId| match self.held.get(peer) {
            _ if *peer == candidate.0 => Some(candidate.1),
            Some(RaftMessage { body: Body::VoteResponse { doubtful, .. }, .. }) => Some(*doubtful),
            _ => None,
        };
        voters.iter().filter(|peer| in_doubt(peer) == Some(flagged)).count()
    }
}

impl RaftGroup {
    /// Reports that all staged entries are in the page cache. Returns a `Cached` message, to be
    /// sent immediately, for each append response in `waiting` that awaits the sync.
    pub fn cached(&mut self, waiting: &[(PeerId, RaftMessage)]) -> Vec<(PeerId, RaftMessage)> {
        let (term, last) = (self.raw.raft.term, self.raw.raft.raft_log.last_index());
        if self.raw.raft.state == StateRole::Leader {
            self.cached.record(term, self.config.peer, last);
        }
        let reports = waiting.iter().filter_map(|(to, message)| match message.body {
            Body::AppendResponse { index, reject: None, .. } => {
                Some((*to, RaftMessage { term: message.term, body: Body::Cached { index } }))
            }
            _ => None,
        });
        reports.collect()
    }

    /// Returns the last index that this peer has cached or synced.
    pub fn cached_index(&self) -> u64 {
        let raft = &self.raw.raft;
        self.cached.get(raft.term, self.config.peer).max(raft.raft_log.persisted)
    }

    /// Returns the last index that a majority has cached or synced, which is at least the commit
    /// index. Every later leader has these entries unless a majority loses power.
    pub fn cached_commit(&self) -> u64 {
        let raft = &self.raw.raft;
        let committed = raft.raft_log.committed;
        // The votes of one membership can miss every copy of the entries that the next one caches,
        // and vice versa. So they count only once a majority has stored the change's commit.
        let is_changing = raft.has_pending_conf() || committed < self.caches_from;
        if raft.state != StateRole::Leader || is_changing {
            return committed;
        }
        let mut ends: Vec<u64> = self.peers().filter(|p| p.voter).map(|p| p.cached).collect();
        ends.sort_unstable_by_key(|&end| std::cmp::Reverse(end));
        let index = ends.get(ends.len() / 2).copied().unwrap_or(0).min(raft.raft_log.last_index());
        // As in Raft's commit rule, only an entry from the current term advances the index.
        let in_current_term =
            index > committed && raft.raft_log.term(index).is_ok_and(|t| t == raft.term);
        if in_current_term {
            index
        } else {
            committed
        }
    }

    /// Handles the write caching messages, which raft-rs does not know.
    pub(crate) fn step_caching(&mut self, from: PeerId, message: &RaftMessage) {
        let raft = &self.raw.raft;
        let (term, last_index) = (raft.term, raft.raft_log.last_index());
        let is_leader = raft.state == StateRole::Leader;
        match message.body {
            _ if message.term != term => {}
            Body::Cached { index } if is_leader => {
                self.cached.record(term, from, index.min(last_index))
            }
            Body::Doubt { incarnation } if is_leader => {
                self.recovering.insert(from, RECOVERING_HEARTBEATS);
                let body = Body::LogEnd { incarnation, last_index };
                self.extension_messages.push((from, RaftMessage { term, body }));
            }
            Body::LogEnd { incarnation, last_index } if incarnation == self.config.incarnation => {
                // Keep the term's first response: entries appended after it cannot have been lost.
                let first = self.leader_end.filter(|end| end.0 == term);
                self.leader_end = first.or(Some((term, last_index)));
                self.update_recovery();
            }
            _ => {}
        }
    }

    /// Answers a heartbeat with a request for the leader's last index, for as long as this peer may
    /// lack entries.
    pub(crate) fn report_doubt(&mut self, leader: PeerId, term: u64) {
        if self.in_doubt || self.lost_log() {
            let body = Body::Doubt { incarnation: self.config.incarnation };
            self.extension_messages.push((leader, RaftMessage { term, body }));
        }
    }

    /// Records a granted vote and returns those that can be passed to raft-rs.
    pub(crate) fn count_vote(
        &mut self,
        pre: bool,
        from: PeerId,
        vote: RaftMessage,
    ) -> Vec<(PeerId, RaftMessage)> {
        let raft = &self.raw.raft;
        let (state, term) = match pre {
            true => (StateRole::PreCandidate, raft.term + 1),
            false => (StateRole::Candidate, raft.term),
        };
        if (raft.state, vote.term) != (state, term) {
            return Vec::new();
        }
        let electorate = self.electorate(pre);
        self.ballots.record((term, pre), from, vote, &electorate)
    }

    fn electorate(&self, pre: bool) -> Electorate {
        let voters = self.raw.raft.prs().conf().voters().ids().iter().collect();
        let candidate = (self.config.peer, self.in_doubt());
        let timeouts = if pre && self.in_doubt() { DEFERRAL_TIMEOUTS } else { 0 };
        Electorate { voters, candidate, deferral_ticks: timeouts * self.config.election_ticks }
    }

    /// Checks the votes with which this peer has just become the leader.
    pub(crate) fn check_election(&mut self) {
        let (election, electorate) = ((self.raw.raft.term, false), self.electorate(false));
        // A crash can hide that a change was committed, and that other voters have cached entries.
        let may_be_outdated = || {
            self.ballots.count(&electorate, true) > 0
                && self.uncommitted_changes().is_none_or(|changes| !changes.is_empty())
        };
        self.has_cache_loss |=
            !self.ballots.is_conclusive(election, &electorate) || may_be_outdated();
    }

    /// Returns whether this peer was elected since the last call, although its log may lack entries
    /// that were acknowledged from the page cache.
    pub fn take_cache_loss(&mut self) -> bool {
        std::mem::take(&mut self.has_cache_loss)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vote(doubtful: bool) -> RaftMessage {
        let (pre, reject, commit, commit_term) = (false, false, 0, 0);
        let body = Body::VoteResponse { pre, reject, commit, commit_term, doubtful };
        RaftMessage { term: 2, body }
    }

    /// Returns how many votes are released after each vote for peer 1 of `n`.
    fn counted(n: u64, candidate_doubtful: bool, votes: &[(PeerId, bool)]) -> Vec<usize> {
        let (voters, candidate) = ((1..=n).collect(), (1, candidate_doubtful));
        let electorate = Electorate { voters, candidate, deferral_ticks: 0 };
        let mut ballots = Ballots::default();
        let mut take =
            |&(from, doubtful)| ballots.record((2, false), from, vote(doubtful), &electorate).len();
        votes.iter().map(&mut take).collect()
    }

    #[test]
    fn majority_wins_when_no_peer_is_in_doubt() {
        assert_eq!(counted(3, false, &[(2, false)]), [1]);
        assert_eq!(counted(5, false, &[(2, false), (3, false)]), [0, 2]);
        assert_eq!(counted(2, false, &[(2, false)]), [1]);
    }

    #[test]
    fn in_doubt_minority_cannot_complete_a_quorum() {
        assert_eq!(counted(3, false, &[(2, true)]), [0]);
        assert_eq!(counted(3, true, &[(2, false)]), [0]);
        assert_eq!(counted(3, true, &[(2, false), (3, false)]), [0, 2]);
        assert_eq!(counted(5, false, &[(2, true), (3, true), (4, false)]), [0, 0, 0]);
        assert_eq!(counted(5, false, &[(2, true), (3, true), (4, false), (5, false)])[3], 4);
    }

    #[test]
    fn in_doubt_majority_can_elect_a_leader() {
        assert_eq!(counted(3, true, &[(2, true)]), [1]);
        assert_eq!(counted(3, false, &[(2, true), (3, true)]), [0, 2]);
        assert_eq!(counted(5, true, &[(2, false), (3, true), (4, true)]), [0, 0, 3]);
    }

    #[test]
    fn a_new_candidacy_starts_with_no_votes() {
        let electorate =
            Electorate { voters: vec![1, 2, 3], candidate: (1, true), deferral_ticks: 0 };
        let mut ballots = Ballots::default();
        assert!(ballots.record((2, false), 2, vote(false), &electorate).is_empty());
        assert!(ballots.record((3, false), 3, vote(false), &electorate).is_empty());
    }

    #[test]
    fn cached_indexes_reset_on_new_term() {
        let mut cached = CachedIndexes::default();
        cached.record(1, 2, 7);
        cached.record(1, 2, 5);
        assert_eq!((cached.get(1, 2), cached.get(1, 3), cached.get(2, 2)), (7, 0, 0));
        cached.record(2, 3, 1);
        assert_eq!((cached.get(2, 2), cached.get(2, 3)), (0, 1));
    }
}
