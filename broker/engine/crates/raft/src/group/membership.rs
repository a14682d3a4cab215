//! Membership changes that must take effect before raft-rs would apply them.

use crate::entry::Membership;
use crate::RaftGroup;

impl RaftGroup {
    /// A second voter counts from its proposal onward, so that no later entry is committed without
    /// it. Its log then shows what is committed if this one is damaged.
    pub(super) fn promote_second_voter(&mut self, change: Membership) {
        if self.adds_second_voter(change) {
            self.raw.apply_conf_change(&change.conf_change()).expect("a voter can be added");
        }
    }

    fn adds_second_voter(&self, change: Membership) -> bool {
        let is_sole_voter = self.raw.raft.prs().is_singleton() && self.raw.raft.promotable();
        is_sole_voter && matches!(change, Membership::AddVoter(peer) if peer != self.config.peer)
    }

    /// Restores what a restart forgot about the membership changes after the commit index. The peer
    /// does not campaign until this has succeeded.
    pub(super) fn restore_membership(&mut self) {
        if self.is_membership_restored || self.lost_log() {
            return;
        }
        let Some(changes) = self.uncommitted_changes() else { return };
        let log = &mut self.raw.raft.raft_log;
        // A change is proposed only after the previous one has committed, but an entry can survive
        // a crash without its commit index. Memberships two changes apart may share no majority.
        if let [.., (index, _), _] = changes[..] {
            log.commit_to(index);
        }
        if let Some(&(index, change)) =
            changes.last().filter(|(index, _)| *index > self.members_index)
        {
            if self.applied_to < log.committed {
                return;
            }
            // No other peer can replace a sole voter's entry. The commit index travels with vote
            // requests, and lets the second voter campaign if its log is longer.
            if self.adds_second_voter(change) {
                self.raw.raft.raft_log.commit_to(index);
            }
        }
        self.is_membership_restored = true;
    }

    /// Returns the stored changes after the commit index, or `None` if an entry is unreadable.
    pub(super) fn uncommitted_changes(&self) -> Option<Vec<(u64, Membership)>> {
        let (log, source) = (&self.raw.raft.raft_log, &self.raw.store().source);
        let (mut next, end) = (log.committed + 1, source.last_index() + 1);
        let mut changes = Vec::new();
        while next < end {
            let entries = source.entries(next, end, self.config.max_committed_bytes).ok()?;
            next = entries.last()?.last_index() + 1;
            // The stored entries may await their truncation.
            let current = entries.iter().filter(|entry| log.match_term(entry.index, entry.term));
            changes
                .extend(current.filter_map(|e| Some((e.index, Membership::from_batch(&e.batch)?))));
        }
        Some(changes)
    }
}
