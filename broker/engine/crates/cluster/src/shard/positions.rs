//! A replica's positions in its log, and their order.

use headrace_raft::Status;

/// A replica's log indexes as of its last iteration. Every update asserts this order:
///
/// ```text
/// start, applied, saved_commit <= committed <= acknowledged <= last
///                                                 persisted <= last
///                                             saved_in_both <= saved_state
/// ```
///
/// `start`, `applied` and `committed` never decrease. The other pairs have no order: a majority
/// can commit what this replica has not persisted, a snapshot is applied before it is durable, and
/// the state in a snapshot or a states file can be ahead of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Positions {
    /// The last index removed from the log, or 0.
    start: u64,
    /// The last index that Raft has delivered for applying.
    pub applied: u64,
    pub committed: u64,
    /// The last index that meets the topic's durability setting. It determines the high watermark,
    /// and is ahead of `committed` only with write caching.
    pub acknowledged: u64,
    /// The last index that is durable on this replica.
    pub persisted: u64,
    pub last: u64,
    /// The last commit index written to the journal.
    pub saved_commit: u64,
    /// The index of the replica's state in the newest states file.
    saved_state: u64,
    /// Both states files cover at least this index.
    pub saved_in_both: u64,
    /// The term in which `acknowledged` was reached.
    term: u64,
}

impl Positions {
    /// Returns the positions at startup, which assume that the older states file may be missing.
    pub fn open(start: u64, status: &Status, saved_commit: u64, saved_state: u64) -> Positions {
        // A damaged log can end before its saved commit index.
        let saved_commit = saved_commit.min(status.commit);
        let mut positions = Positions { saved_commit, saved_state, ..Positions::default() };
        positions.advance(start, status, status.commit);
        positions
    }

    /// Takes over the log's start, Raft's indexes and the index that may be acknowledged.
    ///
    /// # Panics
    /// If the result is out of order.
    pub fn advance(&mut self, start: u64, status: &Status, acknowledged: u64) {
        // Never move backward within a term, even if write caching has just been disabled.
        let earlier = if self.term == status.term { self.acknowledged } else { 0 };
        let next = Positions {
            start,
            applied: status.applied,
            committed: status.commit,
            acknowledged: acknowledged.max(earlier.min(status.last_index)),
            persisted: status.persisted,
            last: status.last_index,
            term: status.term,
            ..*self
        };
        assert!(
            next.is_ordered() && next.follows(self),
            "invalid log positions {next:?} after {self:?}"
        );
        *self = next;
    }

    fn is_ordered(&self) -> bool {
        self.start.max(self.applied).max(self.saved_commit) <= self.committed
            && self.committed <= self.acknowledged
            && self.acknowledged.max(self.persisted) <= self.last
            && self.saved_in_both <= self.saved_state
    }

    fn follows(&self, before: &Positions) -> bool {
        self.start >= before.start
            && self.applied >= before.applied
            && self.committed >= before.committed
    }

    /// Records that a states file with the state at `index` has replaced the older one. The index
    /// is lower than the previous one if a damaged log was cut short.
    pub fn record_saved_state(&mut self, index: u64) {
        (self.saved_in_both, self.saved_state) = (self.saved_state.min(index), index);
    }

    /// Returns whether a states file covers the entries before the log start. A recent snapshot is
    /// otherwise only in the journal.
    pub fn is_start_saved(&self) -> bool {
        self.saved_state >= self.start
    }

    /// Returns the last index that may be removed or compacted, because no restart replays it.
    pub fn removable(&self) -> u64 {
        self.saved_in_both.min(self.committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(term: u64, applied: u64, commit: u64, persisted: u64, last_index: u64) -> Status {
        Status { term, applied, commit, persisted, last_index, ..Status::default() }
    }

    #[test]
    fn each_violation_of_the_order_panics() {
        let accepts = |start, status: Status, acknowledged| {
            let mut positions = Positions::open(2, &self::status(1, 4, 5, 6, 8), 3, 0);
            std::panic::catch_unwind(move || positions.advance(start, &status, acknowledged))
                .is_ok()
        };
        assert!(accepts(2, status(1, 4, 7, 6, 8), 8), "committed before it is persisted");
        assert!(accepts(2, status(2, 4, 5, 5, 5), 5), "a conflict shortens the log");
        assert!(accepts(20, status(2, 20, 20, 5, 20), 20), "a snapshot is not durable yet");
        assert!(!accepts(6, status(1, 4, 5, 6, 8), 5), "uncommitted entries were removed");
        assert!(!accepts(2, status(1, 6, 5, 6, 8), 5), "uncommitted entries were applied");
        assert!(!accepts(2, status(1, 4, 6, 6, 8), 5), "committed but not acknowledged");
        assert!(!accepts(2, status(1, 4, 5, 6, 8), 9), "acknowledged past the end");
        assert!(!accepts(2, status(1, 4, 5, 9, 8), 5), "persisted past the end");
        assert!(!accepts(1, status(1, 4, 5, 6, 8), 5), "the start moved back");
        assert!(!accepts(2, status(1, 3, 5, 6, 8), 5), "the applied index moved back");
        assert!(!accepts(2, status(1, 4, 4, 6, 8), 5), "the commit index moved back");
    }

    #[test]
    fn acknowledged_index_moves_back_only_in_a_new_term() {
        let mut positions = Positions::open(0, &status(1, 5, 5, 5, 9), 5, 0);
        positions.advance(0, &status(1, 5, 5, 5, 9), 8);
        positions.advance(0, &status(1, 5, 5, 5, 9), 5);
        assert_eq!(positions.acknowledged, 8);
        positions.advance(0, &status(2, 5, 5, 5, 9), 5);
        assert_eq!(positions.acknowledged, 5);
    }

    #[test]
    fn only_entries_that_both_states_files_cover_are_removable() {
        // The states file is ahead of a log that was damaged and is being fetched again.
        let mut positions = Positions::open(0, &status(1, 70, 70, 70, 70), 100, 100);
        assert_eq!(positions.removable(), 0);
        let removable = [40, 60, 65].map(|index| {
            positions.record_saved_state(index);
            positions.removable()
        });
        assert_eq!(removable, [40, 40, 60]);
    }
}
