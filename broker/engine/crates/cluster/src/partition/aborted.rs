//! The aborted transaction index (KIP-98), used by read_committed fetches and by compaction.

use std::sync::{PoisonError, RwLock};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: i64,
    /// Its first record's offset.
    pub first_offset: i64,
    /// Its marker's offset.
    pub last_offset: i64,
    /// The last stable offset after the abort. Later entries start at or after it.
    pub last_stable: i64,
}

/// A partition's aborted transactions as of the last applied entry. The shard adds an entry before
/// publishing the last stable offset that covers it, and drops it once the log start offset passes
/// its marker.
#[derive(Debug, Default)]
pub struct AbortedTxns {
    /// Sorted by `last_offset`, and therefore also by `last_stable`.
    list: RwLock<Vec<AbortedTxn>>,
}

impl AbortedTxns {
    /// Returns the transactions that overlap `from..to`, sorted by first offset.
    pub fn overlapping(&self, from: i64, to: i64) -> Vec<AbortedTxn> {
        let list = self.list.read().unwrap_or_else(PoisonError::into_inner);
        let start = list.partition_point(|txn| txn.last_offset < from);
        let mut overlaps = Vec::new();
        for txn in &list[start..] {
            if txn.first_offset < to {
                overlaps.push(*txn);
            }
            if txn.last_stable >= to {
                break;
            }
        }
        overlaps.sort_unstable_by_key(|txn| txn.first_offset);
        overlaps
    }

    /// Returns whether the transactional batch of `producer_id` at `offset`, below the last stable
    /// offset, belongs to an aborted transaction.
    pub fn contains(&self, producer_id: i64, offset: i64) -> bool {
        let overlaps = self.overlapping(offset, offset + 1);
        overlaps.iter().any(|txn| txn.producer_id == producer_id && txn.last_offset != offset)
    }

    pub(crate) fn all(&self) -> Vec<AbortedTxn> {
        self.list.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn push(&self, txn: AbortedTxn) {
        self.list.write().unwrap_or_else(PoisonError::into_inner).push(txn);
    }

    pub(crate) fn replace(&self, list: Vec<AbortedTxn>) {
        *self.list.write().unwrap_or_else(PoisonError::into_inner) = list;
    }

    /// Removes transactions that end before the log start offset.
    pub(crate) fn remove_before(&self, log_start: i64) {
        let count_expired =
            |list: &[AbortedTxn]| list.partition_point(|txn| txn.last_offset < log_start);
        if count_expired(&self.list.read().unwrap_or_else(PoisonError::into_inner)) > 0 {
            let mut list = self.list.write().unwrap_or_else(PoisonError::into_inner);
            let count = count_expired(&list);
            list.drain(..count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(producer_id: i64, first: i64, last: i64, stable: i64) -> AbortedTxn {
        AbortedTxn { producer_id, first_offset: first, last_offset: last, last_stable: stable }
    }

    #[test]
    fn lookup_returns_overlapping_transactions() {
        let index = AbortedTxns::default();
        // Producer 1 spans 0..=20, 2 is nested inside it, and 3 follows.
        let all = [txn(2, 5, 10, 0), txn(1, 0, 20, 21), txn(3, 30, 35, 36)];
        all.into_iter().for_each(|txn| index.push(txn));
        assert_eq!(index.overlapping(0, 5), [all[1]]);
        assert_eq!(index.overlapping(0, 6), [all[1], all[0]]);
        assert_eq!(index.overlapping(11, 31), [all[1], all[2]]);
        assert_eq!(index.overlapping(21, 30), []);
        assert!(index.contains(1, 15) && index.contains(2, 9) && !index.contains(2, 11));
        assert!(!index.contains(1, 20), "the marker itself is excluded");
        index.remove_before(21);
        assert_eq!(index.all(), [all[2]]);
    }
}
