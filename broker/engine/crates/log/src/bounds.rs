//! A log's first and last positions, which can be read without a lock.
//!
//! Raft asks for them dozens of times for each batch.

use std::sync::atomic::{fence, AtomicU64, Ordering};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// The index before the first entry.
    pub(crate) start_index: u64,
    pub(crate) start_offset: i64,
    pub(crate) last_index: u64,
    pub(crate) end_offset: i64,
    /// The entries from `term_index` to `last_index` have this term. There may be none.
    pub(crate) term: u64,
    pub(crate) term_index: u64,
}

/// A sequence lock for one writer at a time.
#[derive(Default)]
pub(crate) struct PublishedBounds {
    /// Odd during a change.
    version: AtomicU64,
    fields: [AtomicU64; 6],
}

impl PublishedBounds {
    pub(crate) fn store(&self, bounds: Bounds) {
        let Bounds { start_index, start_offset, last_index, end_offset, term, term_index } = bounds;
        let values =
            [start_index, start_offset as u64, last_index, end_offset as u64, term, term_index];
        let version = self.version.load(Ordering::Relaxed);
        self.version.store(version + 1, Ordering::Relaxed);
        fence(Ordering::Release);
        for (field, value) in self.fields.iter().zip(values) {
            field.store(value, Ordering::Relaxed);
        }
        self.version.store(version + 2, Ordering::Release);
    }

    /// Returns `None` during a change.
    #[inline]
    pub(crate) fn load(&self) -> Option<Bounds> {
        let version = self.version.load(Ordering::Acquire);
        let field = |position: usize| self.fields[position].load(Ordering::Relaxed);
        let bounds = Bounds {
            start_index: field(0),
            start_offset: field(1) as i64,
            last_index: field(2),
            end_offset: field(3) as i64,
            term: field(4),
            term_index: field(5),
        };
        fence(Ordering::Acquire);
        (version & 1 == 0 && self.version.load(Ordering::Relaxed) == version).then_some(bounds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bounds(value: u64) -> Bounds {
        Bounds {
            start_index: value,
            start_offset: -(value as i64),
            last_index: value,
            end_offset: value as i64,
            term: value,
            term_index: value,
        }
    }

    #[test]
    fn a_reader_never_sees_a_part_of_a_change() {
        const LAST: u64 = 500_000;
        let published = PublishedBounds::default();
        std::thread::scope(|scope| {
            scope.spawn(|| (1..=LAST).for_each(|value| published.store(bounds(value))));
            let mut newest = 0;
            while newest < LAST {
                let Some(seen) = published.load() else { continue };
                assert!(seen == bounds(seen.term) && seen.term >= newest, "{seen:?}");
                newest = seen.term;
            }
        });
    }
}
