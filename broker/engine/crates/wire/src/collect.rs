//! Builds ordered collections with little code.

use std::collections::{BTreeMap, BTreeSet};

/// Use these instead of `collect` and `from_iter`, which compile a whole sorting algorithm for each
/// call that builds a B-tree.
pub trait CollectOrdered: Iterator + Sized {
    /// The last value of each key wins.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: Iterator> CollectOrdered for I {}
