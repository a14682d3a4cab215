//! Filters out the records of aborted transactions.

use std::cmp::Reverse;
use std::collections::HashSet;

use crate::batch::BatchHeader;

/// Tracks aborted transactions while batches are read in log order.
#[derive(Debug, Default)]
pub struct AbortedFilter {
    /// The (first offset, producer ID) of transactions not yet reached, in descending order.
    upcoming: Vec<(i64, i64)>,
    open: HashSet<i64>,
}

impl AbortedFilter {
    /// Creates a filter from (first offset, producer ID) pairs.
    pub fn new(transactions: impl IntoIterator<Item = (i64, i64)>) -> AbortedFilter {
        let mut upcoming: Vec<(i64, i64)> = transactions.into_iter().collect();
        upcoming.sort_by_key(|txn| Reverse(txn.0));
        AbortedFilter { upcoming, open: HashSet::new() }
    }

    /// Advances past `batch` and returns whether its records are visible to `read_committed`
    /// consumers.
    pub fn accepts(&mut self, batch: &BatchHeader) -> bool {
        while self.upcoming.last().is_some_and(|txn| txn.0 <= batch.last_offset()) {
            self.open.extend(self.upcoming.pop().map(|(_, producer)| producer));
        }
        if batch.is_control() {
            self.open.remove(&batch.producer_id);
            return false;
        }
        !(batch.is_transactional() && self.open.contains(&batch.producer_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::BatchBuilder;

    #[test]
    fn aborted_batches_are_skipped_until_marker() {
        let batch = |producer: i64, control: bool, offset: i64| {
            let mut builder = BatchBuilder::new().producer(producer, 0, 0).transactional();
            if control {
                builder = builder.control();
            }
            let batch = builder.push(0, None, Some(b"x"), &[]).build().expect("small");
            let header = BatchHeader::parse(&batch).expect("valid");
            BatchHeader { base_offset: offset, ..header }
        };
        let mut aborted = AbortedFilter::new([(14, 7), (10, 7)]);
        let log = [
            (7, false, 9, true),
            (7, false, 10, false),
            (8, false, 11, true),
            (7, true, 12, false),
            (7, false, 13, true),
            (7, false, 14, false),
        ];
        for (producer, control, offset, visible) in log {
            assert_eq!(aborted.accepts(&batch(producer, control, offset)), visible, "{offset}");
        }
    }
}
