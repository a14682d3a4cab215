//! Filters records in the engine, so that only matches are passed to the control plane.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::fetch::{Fetched, HowToFetch, Shown, Wanted};
use super::filter::{Filter, Looked, Unreadable};
use super::mask::Masks;
use super::{Deputy, User};

/// Fetch size for filtered scans.
const SEARCH_FETCH_BYTES: i32 = 8 << 20;
/// Fetch size per requested record for unfiltered scans.
const FETCH_BYTES_PER_RECORD: usize = 16 << 10;
/// Records that an open transaction blocks for longer than this are left for a later scan.
const WAIT_MS: u64 = 500;
/// Concurrent searches per node, limited so that they cannot starve Kafka clients.
pub(super) const SEARCHES: usize = 2;

/// A half-open offset range of a partition.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Range {
    topic: String,
    partition: i32,
    from: i64,
    to: i64,
}

/// Per-partition result limits, and whether to keep the newest or the oldest matches.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HowToScan {
    newest: bool,
    keep: usize,
    keep_bytes: usize,
}

/// The matching records of one partition.
#[derive(Debug, Serialize)]
pub struct Scanned {
    topic: String,
    partition: i32,
    error: i16,
    damage: Option<String>,
    looked_at: u64,
    bytes: u64,
    /// Oldest first.
    records: VecDeque<Shown>,
    /// Offsets of returned records that must be decoded with their schema to confirm the match.
    unsure: Vec<i64>,
    /// Set if the results were truncated. A scan for the newest records continues below this
    /// offset; any other scan continues at it.
    cut: Option<i64>,
}

impl Scanned {
    fn new(range: &Range) -> Scanned {
        let (error, decode_error, scanned_records, bytes) = Default::default();
        let (records, undecided, truncated_at) = Default::default();
        let (topic, partition) = (range.topic.clone(), range.partition);
        Scanned {
            topic,
            partition,
            error,
            damage: decode_error,
            looked_at: scanned_records,
            bytes,
            records,
            unsure: undecided,
            cut: truncated_at,
        }
    }

    /// Filters fetched records. Returns the next offset, or `None` if the range is finished.
    fn collect_matches(
        &mut self,
        fetched: Fetched,
        end_offset: i64,
        filter: &Filter,
        options: HowToScan,
    ) -> Option<i64> {
        self.error = fetched.error;
        self.damage = fetched.damage;
        let mut kept_bytes: usize = self.records.iter().map(Shown::size).sum();
        for record in fetched.records {
            if record.offset() >= end_offset {
                return None;
            }
            self.looked_at += 1;
            self.bytes += record.size() as u64;
            let is_match = filter.fits(&record.looked(self.partition));
            if is_match == Ok(false) {
                continue;
            }
            let is_full = |records: &VecDeque<Shown>, kept_bytes: usize| {
                !records.is_empty()
                    && (records.len() >= options.keep
                        || kept_bytes + record.size() > options.keep_bytes)
            };
            while options.newest && is_full(&self.records, kept_bytes) {
                kept_bytes -= self.records.pop_front().map_or(0, |oldest| oldest.size());
                self.cut = self.records.front().map(Shown::offset).or(Some(record.offset()));
            }
            if !options.newest && is_full(&self.records, kept_bytes) {
                self.cut = Some(record.offset());
                return None;
            }
            if is_match == Err(Unreadable) {
                self.unsure.push(record.offset());
            }
            kept_bytes += record.size();
            self.records.push_back(record);
        }
        let oldest = self.records.front().map_or(i64::MAX, Shown::offset);
        self.unsure.retain(|offset| *offset >= oldest);
        let is_finished = fetched.next >= end_offset || self.error != 0 || self.damage.is_some();
        (!is_finished).then_some(fetched.next)
    }
}

impl Deputy {
    /// Scans the ranges and returns the committed records that match.
    pub async fn scan(
        &self,
        user: &User,
        ranges: Vec<Range>,
        filter: Filter,
        masks: Masks,
        options: HowToScan,
    ) -> Vec<Scanned> {
        let is_search = !filter.takes_all();
        // Unfiltered reads do not queue behind searches. The semaphore is never closed.
        let _permit = if is_search { self.searches.acquire().await.ok() } else { None };
        let browse_bytes =
            i32::try_from(options.keep.saturating_mul(FETCH_BYTES_PER_RECORD)).unwrap_or(i32::MAX);
        let bytes =
            if is_search { SEARCH_FETCH_BYTES } else { browse_bytes.min(SEARCH_FETCH_BYTES) };
        let (filter, masks) = (Arc::new(filter), Arc::new(masks));
        let fetch = HowToFetch::committed(bytes, WAIT_MS);
        let mut scanned: Vec<Scanned> = ranges.iter().map(Scanned::new).collect();
        let mut cursors: Vec<(usize, i64)> =
            ranges.iter().map(|range| range.from).enumerate().collect();
        cursors.retain(|&(index, from)| from < ranges[index].to);
        while !cursors.is_empty() {
            let positions = cursors.iter().map(|&(index, offset)| {
                Wanted::new(&ranges[index].topic, ranges[index].partition, offset)
            });
            let positions: Vec<Wanted> = positions.collect();
            let fetched = self.fetch(user, &positions, fetch).await;
            if fetched.is_empty() {
                break;
            }
            for fetched in fetched {
                let same_partition = |&(index, _): &(usize, i64)| fetched.is_of(&ranges[index]);
                let Some(slot) = cursors.iter().position(same_partition) else { continue };
                let (index, _) = cursors[slot];
                let mut partial =
                    std::mem::replace(&mut scanned[index], Scanned::new(&ranges[index]));
                let (filter, masks, end_offset) = (filter.clone(), masks.clone(), ranges[index].to);
                // Matching can be slow, so keep it off the network threads.
                let task = tokio::task::spawn_blocking(move || {
                    let fetched = fetched.masked(&masks);
                    let next = partial.collect_matches(fetched, end_offset, &filter, options);
                    (partial, next)
                });
                let Ok((partial, next)) = task.await else { return scanned };
                scanned[index] = partial;
                match next {
                    Some(next) => cursors[slot].1 = next,
                    None => drop(cursors.remove(slot)),
                }
            }
        }
        scanned
    }
}

impl Range {
    pub(super) fn is(&self, topic: &str, partition: i32) -> bool {
        self.topic == topic && self.partition == partition
    }
}

/// A record whose key or value the caller has decoded with its schema.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decoded {
    partition: i32,
    record: Shown,
    key: Option<Value>,
    value: Option<Value>,
}

/// Returns whether each decoded record matches the filter.
pub fn fitting(filter: &Filter, records: &[Decoded]) -> Vec<bool> {
    let to_cell = |value: &Option<Value>| match value {
        Some(value) => OnceCell::from(Some(value.clone())),
        None => OnceCell::new(),
    };
    let is_match = |decoded: &Decoded| {
        let (decoded_key, decoded_value) = (to_cell(&decoded.key), to_cell(&decoded.value));
        let view = Looked {
            key_read: decoded_key,
            value_read: decoded_value,
            ..decoded.record.looked(decoded.partition)
        };
        filter.fits(&view) == Ok(true)
    };
    records.iter().map(is_match).collect()
}
