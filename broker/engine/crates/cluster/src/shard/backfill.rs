//! Extends a damaged log with another replica's entries while its group has no leader.
//!
//! The log's quarantined suffix may hold the only copy of the newest records. A forced recovery
//! then has to use this replica, and must not lose the older records that another one has.
//!
//! Uncommitted entries are copied only from `ForElection::source`. The log remains a prefix of one
//! leader's log, and no leader counts the copy, so Raft's election rule still holds.

use headrace_log::LogEntry;
use headrace_raft::Membership;
use headrace_wire::batch::BatchHeader;

use super::{catching_panics, FreeSpace, Shard};
use crate::image::ReplicaGroupId;
use crate::partition::in_sync::peer_of;
use crate::policy::Backfill;

/// Copying pauses above this journal backlog.
const MAX_UNSYNCED_BYTES: u64 = 64 << 20;

impl Shard {
    /// Appends those of the consecutive `entries` that continue the log. Returns whether there were
    /// any. Those up to index `committed` are committed.
    pub(super) fn backfill(
        &mut self,
        group: ReplicaGroupId,
        entries: Vec<LogEntry>,
        committed: u64,
    ) -> bool {
        let entries = self.continuation(group, entries, committed).unwrap_or_default();
        let Some(&LogEntry { index, term, .. }) = entries.last() else { return false };
        self.count(group, Backfill);
        let appended = catching_panics(|| {
            let replica = self.replicas.get_mut(&group).expect("it has a continuation");
            tracing::warn!(partition = &*replica.name, index, "copied entries without a leader");
            let mut hard = replica.raft.hard_state();
            hard.commit = hard.commit.max(index.min(committed));
            if term > hard.term {
                // That term has had its leader, so it needs no vote.
                (hard.term, hard.vote) = (term, peer_of(self.config.node));
            }
            replica.stage(&mut self.store.borrow_mut(), entries, hard)?;
            self.refetch_quarantined(group)
        });
        appended.map_err(|reason| self.fence(group, reason)).is_ok()
    }

    fn continuation(
        &self,
        group: ReplicaGroupId,
        entries: Vec<LogEntry>,
        committed: u64,
    ) -> Option<Vec<LogEntry>> {
        let (index, term) = self.idle_position(group).map(|own| (own.end.1, own.end.0))?;
        let replica = &self.replicas[&group];
        let has_room = self.free_space < FreeSpace::Critical
            && self.store.borrow().unsynced_bytes() <= MAX_UNSYNCED_BYTES;
        // The log may end with entries that a later leader has replaced.
        let matches = index <= replica.positions.committed.min(committed)
            || entries.iter().any(|entry| (entry.index, entry.term) == (index, term));
        // A replica that has missed its removal starts over instead (`rejoin.rs`).
        let removal = Some(Membership::Remove(peer_of(self.config.node)));
        let is_member = |entry: &LogEntry| {
            !(replica.app.borrow().index + 1..=committed).contains(&entry.index)
                || Membership::from_batch(&entry.batch) != removal
        };
        // A filler must not displace a record that is only quarantined here.
        let is_original = |entry: &LogEntry| {
            BatchHeader::parse(&entry.batch).is_ok_and(|header| !header.is_filler())
        };
        let later = entries.into_iter().skip_while(|entry| entry.index <= index);
        let later = later.zip(index + 1..).map_while(|(e, index)| (e.index == index).then_some(e));
        let later = later.take_while(is_member).take_while(is_original);
        (has_room && matches).then(|| later.collect())
    }
}
