//! The election of a peer that has had no leader since its node started.
//!
//! A node that was restored from an older copy looks whole, so a majority that includes it may lack
//! committed entries. Such a candidate therefore waits for all voters, until its patience ends.

use std::collections::BTreeMap;

use raft::StateRole;

use crate::{may_lead, PeerId, RaftGroup, RaftMessage};

/// Keeps a restarting node within the terms of its recovery number for thousands of restarts.
const MAX_SKIPPED_TERMS: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct FirstElection {
    pub patience_ticks: usize,
    pre_votes: BTreeMap<PeerId, RaftMessage>,
}

impl FirstElection {
    pub fn new(patience_ticks: usize) -> FirstElection {
        FirstElection { patience_ticks, pre_votes: BTreeMap::new() }
    }
}

impl RaftGroup {
    /// Processes a granted pre-vote.
    pub(super) fn step_pre_vote(&mut self, from: PeerId, vote: RaftMessage) {
        let Some(first) = &mut self.first_election else { return self.step_vote(true, from, vote) };
        first.pre_votes.retain(|_, earlier| earlier.term == vote.term);
        first.pre_votes.insert(from, vote);
        let has_voted = |peer| peer == self.config.peer || first.pre_votes.contains_key(&peer);
        let is_unanimous = self.raw.raft.prs().conf().voters().ids().iter().all(has_voted);
        if !is_unanimous && first.patience_ticks > 0 {
            return;
        }
        let (term, earlier_messages) = (self.raw.raft.term, self.raw.raft.msgs.len());
        for (from, vote) in std::mem::take(&mut first.pre_votes) {
            self.step_vote(true, from, vote);
        }
        // The absent voters may have entries of the next terms, which a restored voter has
        // forgotten. Other entries with the same index and term would pass for those.
        let raft = &mut self.raw.raft;
        let skipped = raft.term + self.config.incarnation % MAX_SKIPPED_TERMS;
        let has_begun = raft.state == StateRole::Candidate && raft.term > term;
        if has_begun && !is_unanimous && may_lead(raft.term, skipped) {
            raft.term = skipped;
            raft.msgs[earlier_messages..].iter_mut().for_each(|request| request.term = skipped);
        }
    }
}
