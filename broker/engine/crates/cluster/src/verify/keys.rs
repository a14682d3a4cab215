//! The latest value of each key in a log, which compaction does not change.

use std::collections::BTreeMap;

use headrace_wire::records::Record;

use super::digest::hash;
use super::messages::{RangeDigest, ScanProgress};

/// Holds the live keys in a range of key hashes. The range shrinks whenever the map is full.
#[derive(Debug)]
pub struct KeyMap {
    /// The offset and digest of each key's latest record, by key hash.
    latest: BTreeMap<u128, (i64, u64)>,
    capacity: usize,
    first_key: u128,
    progress: ScanProgress,
}

impl KeyMap {
    pub fn new(first_key: u128, capacity: usize) -> KeyMap {
        let progress = ScanProgress { last_key: u128::MAX, ..ScanProgress::default() };
        KeyMap { latest: BTreeMap::new(), capacity, first_key, progress }
    }

    pub fn progress(&self) -> ScanProgress {
        self.progress
    }

    /// Advances to `offset`, past records that are missing.
    pub fn skip_to(&mut self, offset: i64) {
        if offset > self.progress.next_offset {
            (self.progress.next_offset, self.progress.complete_from) = (offset, offset);
        }
    }

    /// Adds the next record. Markers and aborted records are not `is_live`.
    pub fn add(&mut self, record: &Record, is_live: bool) {
        if record.offset < self.progress.next_offset {
            return;
        }
        self.skip_to(record.offset);
        self.progress.next_offset = record.offset + 1;
        let Some(key) = record.key.as_deref().filter(|_| is_live) else { return };
        let key_hash = hash([Some(key)]);
        if !(self.first_key..=self.progress.last_key).contains(&key_hash) {
            return;
        }
        // A tombstone equals an absent key, because replicas remove it at different times.
        let Some(value) = record.value.as_deref() else {
            self.latest.remove(&key_hash);
            return;
        };
        let numbers = [record.offset, record.timestamp_ms].map(i64::to_be_bytes);
        let fields = [numbers.as_flattened(), key, value].map(Some);
        let headers = record.headers.iter().flat_map(|h| [Some(&*h.key), h.value.as_deref()]);
        let digest = hash(fields.into_iter().chain(headers)) as u64;
        self.latest.insert(key_hash, (record.offset, digest));
        if self.latest.len() > self.capacity {
            let (evicted, _) = self.latest.pop_last().expect("is not empty");
            self.progress.last_key = evicted - 1;
        }
    }

    /// Digests the keys up to `last_key` whose latest value is in `from..upto`.
    pub fn digest(&self, from: i64, upto: i64, last_key: u128) -> RangeDigest {
        let values = self.latest.range(..=last_key).map(|(_, value)| value);
        let in_range = values.filter(|(offset, _)| (from..upto).contains(offset));
        let hash = in_range.fold(0, |sum: u64, &(_, digest)| sum.wrapping_add(digest));
        RangeDigest { hash, ..RangeDigest::new(from, upto) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(offset: i64, key: u8, value: Option<u8>) -> Record {
        let (key, value) = (Some(vec![key].into()), value.map(|value| vec![value].into()));
        Record { offset, timestamp_ms: 0, key, value, headers: Vec::new() }
    }

    /// Scans a log without the records at `missing`. Key 1 is updated, and key 2 is deleted.
    fn scan(missing: &[i64]) -> KeyMap {
        let log = [(1, Some(1)), (2, Some(2)), (1, Some(3)), (2, None), (3, Some(4))];
        let mut keys = KeyMap::new(0, 10);
        for (offset, (key, value)) in (0..).zip(log).filter(|(o, _)| !missing.contains(o)) {
            keys.add(&record(offset, key, value), true);
        }
        keys
    }

    #[test]
    fn compaction_changes_nothing_but_a_lost_value_or_tombstone_does() {
        let digest = |missing: &[i64]| scan(missing).digest(0, 5, u128::MAX);
        for compacted in [&[0][..], &[0, 1], &[0, 1, 3]] {
            assert_eq!(digest(compacted), digest(&[]), "{compacted:?}");
        }
        for lost in [&[2][..], &[0, 2], &[3], &[4]] {
            assert_ne!(digest(lost), digest(&[]), "{lost:?}");
        }
    }

    #[test]
    fn progress_shows_the_last_missing_record() {
        assert_eq!(scan(&[]).progress().complete_from, 0);
        assert_eq!(scan(&[0, 2]).progress().complete_from, 3);
    }

    #[test]
    fn aborted_records_supersede_nothing() {
        let mut keys = scan(&[]);
        keys.add(&record(5, 1, None), false);
        assert_eq!(keys.digest(0, 6, u128::MAX), scan(&[]).digest(0, 6, u128::MAX));
    }

    #[test]
    fn passes_with_a_small_map_cover_every_key_once() {
        let pass = |first_key, capacity| {
            let mut keys = KeyMap::new(first_key, capacity);
            (0..200).for_each(|n| keys.add(&record(n.into(), n % 50, Some(n)), true));
            assert!(keys.latest.len() <= capacity);
            (keys.digest(0, 200, u128::MAX).hash, keys.progress().last_key.checked_add(1))
        };
        let (mut sum, mut next) = (0u64, Some(0));
        while let Some(first_key) = next {
            let hash;
            (hash, next) = pass(first_key, 7);
            sum = sum.wrapping_add(hash);
        }
        assert_eq!((sum, None), pass(0, 50));
    }
}
