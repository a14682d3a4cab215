//! Sets of nodes. A node's ID is its peer ID, from 1 to 5.

use std::fmt;
use std::ops::{BitAnd, BitOr, Sub};

use headrace_raft::PeerId;

pub const MAX_NODES: usize = 5;

/// Nodes whose IDs differ by three share a rack.
pub fn rack(node: PeerId) -> u64 {
    node % 3
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Nodes(u8);

impl Nodes {
    pub fn only(node: PeerId) -> Nodes {
        Nodes(1 << (node - 1))
    }

    pub fn first(count: usize) -> Nodes {
        Nodes((1 << count) - 1)
    }

    pub fn has(self, node: PeerId) -> bool {
        self.0 & 1 << (node - 1) != 0
    }

    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn is_majority_of(self, voters: Nodes) -> bool {
        2 * (self & voters).len() > voters.len()
    }

    pub fn such_that(self, keeps: impl Fn(PeerId) -> bool) -> Nodes {
        let mut kept = Nodes::default();
        for node in self {
            kept.0 |= u8::from(keeps(node)) << (node - 1);
        }
        kept
    }

    /// Returns the nodes of the racks without which these voters have no majority.
    pub fn fatal_racks(self) -> Nodes {
        let outside = |node| self.such_that(|voter| rack(voter) != rack(node));
        Nodes::first(MAX_NODES).such_that(|node| !outside(node).is_majority_of(self))
    }

    /// Returns the subsets that are not empty.
    pub fn subsets(self) -> impl Iterator<Item = Nodes> {
        (1..=self.0).filter(move |bits| bits & !self.0 == 0).map(Nodes)
    }
}

impl Iterator for Nodes {
    type Item = PeerId;

    fn next(&mut self) -> Option<PeerId> {
        if self.0 == 0 {
            return None;
        }
        let lowest = self.0.trailing_zeros();
        self.0 &= self.0 - 1;
        Some(PeerId::from(lowest) + 1)
    }
}

impl BitOr for Nodes {
    type Output = Nodes;

    fn bitor(self, other: Nodes) -> Nodes {
        Nodes(self.0 | other.0)
    }
}

impl BitAnd for Nodes {
    type Output = Nodes;

    fn bitand(self, other: Nodes) -> Nodes {
        Nodes(self.0 & other.0)
    }
}

impl Sub for Nodes {
    type Output = Nodes;

    fn sub(self, other: Nodes) -> Nodes {
        Nodes(self.0 & !other.0)
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(*self).finish()
    }
}
