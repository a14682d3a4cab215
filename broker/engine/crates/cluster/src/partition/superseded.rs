//! Removes superseded and aborted records from entries that repair another replica.
//!
//! A log that was replayed from its journal or restored from a copy has values that all replicas
//! had compacted away. The other replica may have dropped their tombstones and markers since.

use std::collections::HashMap;

use bytes::Bytes;
use headrace_log::{LogEntry, LogReader};
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::{retain, Record, RecordIter};

use super::AbortedTxns;

/// A larger log is not searched. Its next compaction, which is due, makes that unnecessary.
const MAX_SCAN_BYTES: u64 = 256 << 20;
const READ_BYTES: u64 = 1 << 20;

fn records(entry: &LogEntry) -> Option<(BatchHeader, impl Iterator<Item = Record>)> {
    let header = BatchHeader::parse(&entry.batch).ok().filter(|header| !header.is_control())?;
    Some((header, RecordIter::new(header, &entry.batch).ok()?.map_while(Result::ok)))
}

/// Returns `entries` as a compaction of `log` up to `horizon` would leave them, or none of them.
pub(crate) fn without_superseded(
    mut entries: Vec<LogEntry>,
    log: &LogReader,
    aborted: &AbortedTxns,
    horizon: i64,
) -> Vec<LogEntry> {
    let is_aborted = |header: &BatchHeader| {
        header.is_transactional() && aborted.contains(header.producer_id, header.base_offset)
    };
    let all = entries.iter().filter_map(records).flat_map(|(_, records)| records);
    let old = all.filter(|record| record.offset < horizon && log.compacted_offset() < horizon);
    let mut latest: HashMap<Bytes, i64> =
        old.filter_map(|record| Some((record.key?, -1))).collect();
    let Some(first) = entries.first().filter(|_| !latest.is_empty()) else { return entries };
    let (mut index, mut bytes) = (first.index.max(log.first_index()), 0);
    while index <= log.last_index() {
        let read = log.entries(index, log.last_index() + 1, READ_BYTES);
        let read = read.or_else(|_| log.entries(index, index + 1, 1)).unwrap_or_default();
        index = read.last().map_or(index, LogEntry::last_index) + 1;
        bytes += read.iter().map(|entry| entry.batch.len() as u64).sum::<u64>();
        if bytes > MAX_SCAN_BYTES {
            return Vec::new();
        }
        for (header, records) in read.iter().filter_map(records) {
            if header.base_offset >= horizon {
                index = u64::MAX;
            } else if !is_aborted(&header) {
                for record in records.filter(|record| record.offset < horizon) {
                    let offset = record.key.and_then(|key| latest.get_mut(&key));
                    offset.into_iter().for_each(|offset| *offset = record.offset);
                }
            }
        }
    }
    let is_latest = |record: &Record| {
        record.key.as_ref().and_then(|key| latest.get(key)).is_none_or(|&at| at <= record.offset)
    };
    for entry in &mut entries {
        let Some((header, _)) = records(entry) else { continue };
        let is_dropped = header.base_offset < horizon && is_aborted(&header);
        if let Ok(Some(batch)) = retain(&header, &entry.batch, |r| !is_dropped && is_latest(r)) {
            entry.batch = batch;
        }
    }
    entries
}
