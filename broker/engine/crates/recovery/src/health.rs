//! What a replica knows about its own log.

use std::ops::RangeInclusive;

use headrace_raft::LostLog;
use serde::{Deserialize, Serialize};

/// Identifies an entry. The order is that of an election: the later term wins, then the index.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

impl EntryId {
    /// Returns the first of a log's `indexes` from which a log that ends with this entry cannot
    /// have its entries: they follow this one, or a later leader wrote them.
    pub fn first_beyond(
        self,
        indexes: RangeInclusive<u64>,
        term_at: impl Fn(u64) -> Option<u64>,
    ) -> Option<u64> {
        let (mut low, mut high) = (*indexes.start(), indexes.end() + 1);
        while low < high {
            let middle = low + (high - low) / 2;
            match middle > self.index || term_at(middle) > Some(self.term) {
                true => high = middle,
                false => low = middle + 1,
            }
        }
        indexes.contains(&low).then_some(low)
    }
}

/// Every state but `Whole` has a marker file, and ends when the replica catches up with a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// It has every entry that it has acknowledged. Only this state campaigns.
    Whole,
    /// It has lost durable entries, whose remains are quarantined. It votes as if its log still
    /// reached `end`, or not at all if that is unknown.
    Damaged { end: Option<EntryId> },
    /// It is joining its group, starting over, or was overruled. It does not vote.
    Lost,
}

impl Health {
    /// Returns how Raft must treat the log.
    pub fn lost_log(self) -> Option<LostLog> {
        match self {
            Health::Whole => None,
            Health::Damaged { end } => Some(LostLog { end: end.map(|end| (end.term, end.index)) }),
            Health::Lost => Some(LostLog { end: None }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_beyond_a_log_by_their_index_or_by_their_term() {
        let terms = [1, 1, 2, 2, 4];
        let first = |term, index| {
            EntryId { term, index }.first_beyond(3..=7, |index| Some(terms[index as usize - 3]))
        };
        assert_eq!([first(4, 7), first(5, 9)], [None, None]);
        assert_eq!([first(2, 5), first(2, 9), first(3, 9)], [Some(6), Some(7), Some(7)]);
        assert_eq!([first(1, 1), first(0, 0)], [Some(3), Some(3)]);
    }
}
