//! Decides which range to digest next, and which replicas differ.

use std::collections::BTreeMap;
use std::ops::Range;

use super::messages::{RangeDigest, StateDigest};
use super::report::{Difference, DifferenceKind};
use crate::image::NodeId;

/// Returns the nodes that differ from the majority, or all nodes if there is no majority.
fn outliers<T: PartialEq>(values: &[(NodeId, T)]) -> Vec<NodeId> {
    let is_majority = |value: &T| {
        let count = values.iter().filter(|(_, other)| other == value).count();
        2 * count > values.len()
    };
    values.iter().filter(|(_, value)| !is_majority(value)).map(|&(node, _)| node).collect()
}

/// Compares digests of states at the same index.
pub fn state_differences(states: &[(NodeId, StateDigest)]) -> Vec<Difference> {
    let voters: Vec<_> = states.iter().map(|(node, state)| (*node, &state.voters)).collect();
    let transactions: Vec<_> = states.iter().map(|(node, s)| (*node, s.transactions)).collect();
    // Each replica expires producers by its own clock, so a missing producer is no difference.
    let mut by_producer: BTreeMap<i64, Vec<(NodeId, u64)>> = BTreeMap::new();
    for (node, state) in states {
        for &(id, digest) in &state.producers {
            by_producer.entry(id).or_default().push((*node, digest));
        }
    }
    let producers = by_producer.values().map(|d| outliers(d)).find(|nodes| !nodes.is_empty());
    let kinds = [
        (DifferenceKind::Voters, outliers(&voters)),
        (DifferenceKind::Transactions, outliers(&transactions)),
        (DifferenceKind::Producers, producers.unwrap_or_default()),
    ];
    let differing = kinds.into_iter().filter(|(_, nodes)| !nodes.is_empty());
    differing.map(|(kind, nodes)| Difference { kind, offsets: None, nodes }).collect()
}

/// The first batch or record on which replicas disagree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    pub offsets: (i64, i64),
    pub nodes: Vec<NodeId>,
    /// Compaction may be the cause.
    pub is_compacted: bool,
}

/// Walks through an offset range, and bisects the first part whose digests differ.
#[derive(Debug)]
pub struct Search {
    from: i64,
    upto: i64,
    end: i64,
    /// The end of the part that is being bisected, if it is above `from`.
    mismatch_end: i64,
}

impl Search {
    pub fn new(from: i64, end: i64) -> Search {
        Search { from, upto: end, end, mismatch_end: from }
    }

    /// Returns the range to digest, or `None` if the replicas are equal.
    pub fn next_range(&self) -> Option<Range<i64>> {
        (self.from < self.end).then_some(self.from..self.upto)
    }

    /// Takes the digests of [`Self::next_range`], and the highest log start offset after them.
    pub fn advance(
        &mut self,
        digests: &[(NodeId, RangeDigest)],
        log_start: i64,
    ) -> Option<Mismatch> {
        if log_start > self.from {
            self.resume_at(log_start);
            return None;
        }
        let end = digests.iter().map(|(_, digest)| digest.end).min().unwrap_or(self.upto);
        if digests.iter().any(|(_, digest)| digest.end != end) {
            self.upto = end;
            return None;
        }
        let hashes: Vec<_> = digests.iter().map(|(node, digest)| (*node, digest.hash)).collect();
        let nodes = outliers(&hashes);
        if nodes.is_empty() {
            self.resume_at(end);
        } else if end > self.from + 1 {
            self.mismatch_end = end;
            self.resume_at(self.from);
        } else {
            let start = digests.iter().map(|(_, digest)| digest.start).fold(self.from, i64::min);
            let is_compacted = digests.iter().any(|(_, digest)| digest.is_compacted);
            return Some(Mismatch { offsets: (start, end), nodes, is_compacted });
        }
        None
    }

    fn resume_at(&mut self, from: i64) {
        self.from = from;
        self.upto = match self.mismatch_end > from {
            true => from + ((self.mismatch_end - from) / 2).max(1),
            false => self.end,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minority_differs_or_all_without_a_majority() {
        assert!(outliers(&[(0, 'a'), (1, 'a')]).is_empty());
        assert_eq!(outliers(&[(0, 'a'), (1, 'b'), (2, 'a')]), [1]);
        assert_eq!(outliers(&[(0, 'a'), (1, 'b')]), [0, 1]);
        assert_eq!(outliers(&[(0, 'a'), (1, 'b'), (2, 'c')]), [0, 1, 2]);
    }

    /// Searches 100 offsets, of which node 1 lacks `missing`. Each node reads another amount, and
    /// the log start offset advances during the first read.
    fn search(missing: Range<i64>, log_start: i64) -> Option<Mismatch> {
        let mut search = Search::new(0, 100);
        while let Some(range) = search.next_range() {
            let digest = |node: NodeId| {
                let end = range.end.min(range.start + 10 + i64::from(node));
                let held = (range.start..end).filter(|o| node != 1 || !missing.contains(o));
                let hash = held.map(|offset| offset as u64 + 1).sum();
                (node, RangeDigest { hash, ..RangeDigest::new(range.start, end) })
            };
            if let Some(mismatch) = search.advance(&[0, 1, 2].map(digest), log_start) {
                return Some(mismatch);
            }
        }
        None
    }

    #[test]
    fn the_first_difference_above_the_log_start_is_found() {
        assert_eq!(search(0..0, 0), None);
        for first in 0..100 {
            let mismatch = search(first..first + 15, 0).expect("a mismatch");
            assert_eq!((mismatch.offsets, mismatch.nodes), ((first, first + 1), vec![1]));
            assert_eq!(search(0..first + 1, first + 1), None);
        }
    }

    #[test]
    fn an_expired_producer_is_no_difference() {
        let state = |voters: &[NodeId], producers: &[(i64, u64)]| StateDigest {
            voters: voters.into(),
            transactions: 0,
            producers: producers.into(),
            next_producer: None,
        };
        let compare = |third| {
            let usual = state(&[0, 1, 2], &[(7, 1)]);
            let differences = state_differences(&[(0, usual.clone()), (1, usual), (2, third)]);
            differences.into_iter().map(|d| (d.kind, d.nodes)).collect::<Vec<_>>()
        };
        assert_eq!(compare(state(&[0, 1, 2], &[])), []);
        assert_eq!(compare(state(&[0, 1, 2], &[(7, 2)])), [(DifferenceKind::Producers, vec![2])]);
        assert_eq!(compare(state(&[2], &[])), [(DifferenceKind::Voters, vec![2])]);
    }
}
