//! Filters records in the engine, so that only matches are passed to the control plane.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::fetch::{FetchOptions, FetchPosition, FetchedPartition, FetchedRecord};
use super::filter::{Filter, RecordView, Undecodable};
use super::mask::Masks;
use super::{InternalClient, User};

/// Fetch size for filtered scans.
const SEARCH_FETCH_BYTES: i32 = 8 << 20;
/// Fetch size per requested record for unfiltered scans.
const FETCH_BYTES_PER_RECORD: usize = 16 << 10;
/// Records that an open transaction blocks for longer than this are left for a later scan.
const WAIT_MS: u64 = 500;
/// Concurrent searches per node, limited so that they cannot starve Kafka clients.
pub(super) const MAX_CONCURRENT_SEARCHES: usize = 2;

/// A half-open offset range of a partition.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OffsetRange {
    topic: String,
    partition: i32,
    from: i64,
    to: i64,
}

/// Per-partition result limits, and whether to keep the newest or the oldest matches.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScanOptions {
    newest: bool,
    max_records: usize,
    max_bytes: usize,
}

/// The matching records of one partition.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ScanResult {
    topic: String,
    partition: i32,
    error: i16,
    decode_error: Option<String>,
    scanned_records: u64,
    bytes: u64,
    /// Oldest first.
    records: VecDeque<FetchedRecord>,
    /// Offsets of returned records that must be decoded with their schema to confirm the match.
    undecided: Vec<i64>,
    /// Set if the results were truncated. A scan for the newest records continues below this
    /// offset; any other scan continues at it.
    truncated_at: Option<i64>,
}

impl ScanResult {
    fn new(range: &OffsetRange) -> ScanResult {
        let (error, decode_error, scanned_records, bytes) = Default::default();
        let (records, undecided, truncated_at) = Default::default();
        let (topic, partition) = (range.topic.clone(), range.partition);
        ScanResult {
            topic,
            partition,
            error,
            decode_error,
            scanned_records,
            bytes,
            records,
            undecided,
            truncated_at,
        }
    }

    /// Filters fetched records. Returns the next offset, or `None` if the range is finished.
    fn collect_matches(
        &mut self,
        fetched: FetchedPartition,
        end_offset: i64,
        filter: &Filter,
        options: ScanOptions,
    ) -> Option<i64> {
        self.error = fetched.error;
        self.decode_error = fetched.decode_error;
        let mut kept_bytes: usize = self.records.iter().map(FetchedRecord::size).sum();
        for record in fetched.records {
            if record.offset() >= end_offset {
                return None;
            }
            self.scanned_records += 1;
            self.bytes += record.size() as u64;
            let is_match = filter.matches(&record.view(self.partition));
            if is_match == Ok(false) {
                continue;
            }
            let is_full = |records: &VecDeque<FetchedRecord>, kept_bytes: usize| {
                !records.is_empty()
                    && (records.len() >= options.max_records
                        || kept_bytes + record.size() > options.max_bytes)
            };
            while options.newest && is_full(&self.records, kept_bytes) {
                kept_bytes -= self.records.pop_front().map_or(0, |oldest| oldest.size());
                self.truncated_at =
                    self.records.front().map(FetchedRecord::offset).or(Some(record.offset()));
            }
            if !options.newest && is_full(&self.records, kept_bytes) {
                self.truncated_at = Some(record.offset());
                return None;
            }
            if is_match == Err(Undecodable) {
                self.undecided.push(record.offset());
            }
            kept_bytes += record.size();
            self.records.push_back(record);
        }
        let oldest = self.records.front().map_or(i64::MAX, FetchedRecord::offset);
        self.undecided.retain(|offset| *offset >= oldest);
        let is_finished =
            fetched.next_offset >= end_offset || self.error != 0 || self.decode_error.is_some();
        (!is_finished).then_some(fetched.next_offset)
    }
}

impl InternalClient {
    /// Scans the ranges and returns the committed records that match.
    pub async fn scan(
        &self,
        user: &User,
        ranges: Vec<OffsetRange>,
        filter: Filter,
        masks: Masks,
        options: ScanOptions,
    ) -> Vec<ScanResult> {
        let is_search = !filter.matches_all();
        // Unfiltered reads do not queue behind searches. The semaphore is never closed.
        let _permit = if is_search { self.searches.acquire().await.ok() } else { None };
        let browse_bytes =
            i32::try_from(options.max_records.saturating_mul(FETCH_BYTES_PER_RECORD))
                .unwrap_or(i32::MAX);
        let bytes =
            if is_search { SEARCH_FETCH_BYTES } else { browse_bytes.min(SEARCH_FETCH_BYTES) };
        let (filter, masks) = (Arc::new(filter), Arc::new(masks));
        let fetch = FetchOptions::committed(bytes, WAIT_MS);
        let mut scanned: Vec<ScanResult> = ranges.iter().map(ScanResult::new).collect();
        let mut cursors: Vec<(usize, i64)> =
            ranges.iter().map(|range| range.from).enumerate().collect();
        cursors.retain(|&(index, from)| from < ranges[index].to);
        while !cursors.is_empty() {
            let positions = cursors.iter().map(|&(index, offset)| {
                FetchPosition::new(&ranges[index].topic, ranges[index].partition, offset)
            });
            let positions: Vec<FetchPosition> = positions.collect();
            let fetched = self.fetch(user, &positions, fetch).await;
            if fetched.is_empty() {
                break;
            }
            for fetched in fetched {
                let same_partition = |&(index, _): &(usize, i64)| {
                    fetched.is_for(&ranges[index].topic, ranges[index].partition)
                };
                let Some(slot) = cursors.iter().position(same_partition) else { continue };
                let (index, _) = cursors[slot];
                let mut partial =
                    std::mem::replace(&mut scanned[index], ScanResult::new(&ranges[index]));
                let (filter, masks, end_offset) = (filter.clone(), masks.clone(), ranges[index].to);
                // Matching can be slow, so keep it off the network threads.
                let task = self.deps.env.threads.spawn_blocking(move || {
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

/// A record whose key or value the caller has decoded with its schema.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DecodedRecord {
    partition: i32,
    record: FetchedRecord,
    key: Option<Value>,
    value: Option<Value>,
}

/// Returns whether each decoded record matches the filter.
pub fn match_decoded(filter: &Filter, records: &[DecodedRecord]) -> Vec<bool> {
    let to_cell = |value: &Option<Value>| match value {
        Some(value) => OnceCell::from(Some(value.clone())),
        None => OnceCell::new(),
    };
    let is_match = |decoded: &DecodedRecord| {
        let (decoded_key, decoded_value) = (to_cell(&decoded.key), to_cell(&decoded.value));
        let view =
            RecordView { decoded_key, decoded_value, ..decoded.record.view(decoded.partition) };
        filter.matches(&view) == Ok(true)
    };
    records.iter().map(is_match).collect()
}
