//! Estimates the last term of a damaged log, in which any one leader epoch may be corrupt.
//!
//! That term ranks the replicas for a forced recovery, so it must not err in either direction.

use std::collections::VecDeque;

use headrace_wire::batch::BatchHeader;

use crate::segment::term_of;

/// The two entries that count, and the two before them.
pub(super) const WINDOW: usize = 4;

#[derive(Clone, Copy)]
struct Entry {
    index: u64,
    term: u64,
    has_records: bool,
}

/// The last readable entries, newest first.
#[derive(Clone, Default)]
pub(super) struct LastEntries(VecDeque<Entry>);

impl LastEntries {
    pub(super) fn push(&mut self, index: u64, header: &BatchHeader) {
        let has_records = !header.is_raft_only();
        self.0.push_front(Entry { index, term: term_of(header), has_records });
        self.0.truncate(WINDOW);
    }

    /// Returns the higher term of the last two entries, because one may have been lowered.
    ///
    /// A leader begins its term with an entry that has no records, so a rise between two entries
    /// with records is ignored, unless that term `is_expected`.
    pub(super) fn term(&self, is_expected: impl Fn(u64) -> bool) -> Option<u64> {
        let credible = |(age, entry): (usize, &Entry)| {
            let (Some(previous), Some(earlier)) = (self.0.get(age + 1), self.0.get(age + 2)) else {
                return entry.term;
            };
            let continues_term = entry.has_records
                && previous.has_records
                && entry.index == previous.index + 1
                && previous.term == earlier.term;
            match continues_term && !is_expected(entry.term) {
                true => entry.term.min(previous.term),
                false => entry.term,
            }
        };
        self.0.iter().enumerate().take(2).map(credible).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_corrupt_epoch_never_lowers_a_term_with_records() {
        for first in 3..10 {
            for (corrupt, bit) in (1..=10).flat_map(|index| (0..8).map(move |bit| (index, bit))) {
                let entry = |index| Entry {
                    index,
                    term: (if index < first { 3 } else { 7 })
                        ^ (u64::from(index == corrupt) << bit),
                    has_records: index != first,
                };
                let term = LastEntries((7..=10).rev().map(entry).collect()).term(|_| false);
                // Near the start of a term, a raised epoch cannot be told from a lowered one.
                let is_ambiguous = corrupt >= 9 && corrupt <= first + 1;
                let is_valid = term == Some(7) || (is_ambiguous && term > Some(7));
                assert!(is_valid, "{term:?}: from {first}, bit {bit} of entry {corrupt}");
            }
        }
    }
}
