//! The states that a log may have after a crash.

use bytes::Bytes;
use headrace_log::{HardState, LogStart};
use headrace_wire::batch::BatchHeader;

/// The expected state of a log.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Model {
    pub(super) start: LogStart,
    pub(super) entries: Vec<(u64, Bytes)>,
    pub(super) hard: HardState,
}

impl std::fmt::Debug for Model {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let terms: Vec<u64> = self.entries.iter().map(|entry| entry.0).collect();
        write!(f, "{:?} {:?}, terms {terms:?}", self.start, self.hard)
    }
}

impl Model {
    pub(super) fn last_index(&self) -> u64 {
        self.start.index + self.entries.len() as u64
    }

    pub(super) fn at(&self, index: u64) -> Option<&(u64, Bytes)> {
        self.entries.get(usize::try_from(index.checked_sub(self.start.index + 1)?).ok()?)
    }

    /// Whether this is a valid post-crash state, given the durable and in-flight states. An
    /// unsynced truncation may be partly visible, since its entries are a newer leader's.
    pub(super) fn is_valid_recovery(
        &self,
        durable: Option<&Model>,
        in_flight: Option<&Model>,
        truncated: bool,
        staged: &Staged,
    ) -> bool {
        // Without a truncation, the in-flight state has every staged entry after its start.
        let passed = |index| in_flight.is_none_or(|in_flight| index <= in_flight.start.index);
        let was_staged = |index, (term, batch): &(u64, Bytes)| {
            (truncated || passed(index))
                && staged.entries.iter().any(|s| (s.0, s.1) == (index, *term) && s.2 == *batch)
        };
        let states = || [durable, in_flight].into_iter().flatten();
        let last = self.last_index();
        let newest = self.entries.last().map_or(self.start.term, |entry| entry.0);
        let expected = (self.start.index + 1..=last).zip(&self.entries).all(|(index, entry)| {
            let same = states().any(|state| state.at(index) == Some(entry));
            same || was_staged(index, entry)
        });
        let start =
            states().any(|state| state.start == self.start) || staged.starts.contains(&self.start);
        // An in-flight start may already be visible, because it covers only committed entries.
        let lower = durable.map_or(0, Model::last_index);
        let upper = in_flight.map_or(0, Model::last_index);
        let ends = match staged.min_truncation {
            Some(index) => last + 1 >= index.min(lower + 1),
            None => truncated || (lower..=upper.max(lower)).contains(&last),
        };
        let in_order = self.entries.windows(2).all(|pair| pair[0].0 <= pair[1].0);
        let ahead = durable.is_none_or(|durable| durable.start != self.start);
        // Entries can survive in a segment even though the round with their hard state was lost.
        let later = durable.is_none_or(|durable| newest > durable.hard.term);
        let bumped =
            (truncated || ahead || later) && self.hard.term == newest && self.hard.vote == 0;
        let hard = bumped || states().any(|state| state.hard == self.hard);
        expected && start && ends && in_order && hard && self.hard.term >= newest
    }

    pub(super) fn end_offset(&self, count: usize) -> i64 {
        match count.checked_sub(1) {
            None => self.start.offset,
            Some(index) => BatchHeader::parse(&self.entries[index].1).unwrap().next_offset(),
        }
    }
}

/// Entries (index, term, batch) and starts staged since the last synced round.
#[derive(Default)]
pub(super) struct Staged {
    pub(super) entries: Vec<(u64, u64, Bytes)>,
    pub(super) starts: Vec<LogStart>,
    /// The lowest index truncated by a conflict.
    pub(super) min_truncation: Option<u64>,
}
