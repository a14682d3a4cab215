//! Checks the final logs against the clients' acknowledgments.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use headrace_cluster::shard::Shard;
use headrace_cluster::ReplicaGroupId;
use headrace_wire::batch::BatchHeader;
use headrace_wire::marker::Marker;
use headrace_wire::records::{batches, RecordIter};

use crate::client::{key_of, value, Client};

/// Checks that acknowledged records are at their offsets, unique and in order. With compaction,
/// only each key's latest record is required.
pub(super) fn check_log(client: &Client, shard: &Shard, compact: bool) -> Result<(), String> {
    let group = client.group();
    let (records, start, end) = read_log(shard, group)?;
    let shared = shard.shared(group).ok_or("no replica")?;
    let (aborted, log_start) = (shared.aborted().clone(), shared.offsets().log_start);
    let is_aborted = |offset| aborted.contains(client_id(group), offset);
    let mut newest: BTreeMap<i32, i64> = BTreeMap::new();
    for (&offset, text) in records.iter().filter(|(&offset, _)| !is_aborted(offset)) {
        newest.insert(key_of(sequence_of(text).ok_or("an unknown record")?), offset);
    }
    let may_be_compacted = |sequence: i32, offset: i64| {
        let later = newest.get(&key_of(sequence)).is_some_and(|&newest| newest > offset);
        // The aborted transaction index does not cover deleted offsets.
        compact && (later || is_aborted(offset) || offset < log_start)
    };
    for (&sequence, &(base_offset, count)) in &client.acknowledged {
        for n in 0..count {
            let offset = base_offset + i64::from(n);
            let expected = value(client_id(group), sequence + n);
            match records.get(&offset) {
                Some(stored) if *stored == expected => {}
                // Retention or a snapshot removed it.
                None if offset < start => {}
                None if may_be_compacted(sequence + n, offset) => {}
                other => {
                    return Err(format!(
                        "offset {offset} holds {other:?} instead of {expected} ({start}..{end})"
                    ))
                }
            }
        }
    }
    if !client.idempotent {
        return Ok(());
    }
    let mut seen = HashSet::new();
    for text in records.values() {
        if !seen.insert(text) {
            return Err(format!("duplicate record {text}"));
        }
    }
    let sequences: Vec<i32> = records.values().filter_map(|text| sequence_of(text)).collect();
    let follows = |pair: &[i32]| match compact {
        true => pair[1] > pair[0],
        false => pair[1] == pair[0] + 1,
    };
    if !sequences.windows(2).all(follows) {
        return Err(format!("sequences are not in order: {sequences:?}"));
    }
    // Every record and every marker took one offset. A retried marker may be written again, as in
    // Apache Kafka.
    let (produced, markers) = (i64::from(client.record_count()), client.markers);
    if !(markers..=client.markers_sent).contains(&(end - produced)) {
        return Err(format!("{produced} records, {markers} markers, but the log ends at {end}"));
    }
    check_transactions(shard, group, start)
}

fn sequence_of(text: &str) -> Option<i32> {
    text.split('/').nth(1)?.parse().ok()
}

/// Checks the replica's transaction state against its log. Ignores transactions that began before
/// the first marker, since the log start may have split them.
fn check_transactions(shard: &Shard, group: ReplicaGroupId, start: i64) -> Result<(), String> {
    let from_log = shard.with_log(group, |log| transactions_of(log, start)).ok_or("no log")??;
    let shared = shard.shared(group).ok_or("no replica")?;
    let offsets = shared.offsets();
    // Transactions below the log start may already have been pruned.
    let is_complete =
        |txn: &(i64, i64)| txn.0 > from_log.first_marker && txn.1 >= offsets.log_start;
    let indexed = shared.aborted().overlapping(0, i64::MAX);
    let indexed: Vec<(i64, i64)> =
        indexed.iter().map(|txn| (txn.first_offset, txn.last_offset)).filter(is_complete).collect();
    let aborted: Vec<(i64, i64)> = from_log.aborted.iter().copied().filter(is_complete).collect();
    if indexed != aborted {
        return Err(format!("aborted transactions {indexed:?}, the log implies {aborted:?}"));
    }
    let stable = from_log.open.unwrap_or(offsets.log_end).max(offsets.log_start);
    if stable > from_log.first_marker && offsets.last_stable != stable {
        return Err(format!("the log implies a last stable offset of {stable}: {offsets:?}"));
    }
    Ok(())
}

/// Transaction state derived from a log.
struct LogTransactions {
    aborted: Vec<(i64, i64)>,
    open: Option<i64>,
    /// -1 if the log starts at offset 0, in which case no transaction is split.
    first_marker: i64,
}

fn transactions_of(log: &headrace_log::Log, start: i64) -> Result<LogTransactions, String> {
    let entries = log.entries(log.first_index(), log.last_index() + 1, u64::MAX);
    let first_marker = if start == 0 { -1 } else { i64::MAX };
    let mut from_log = LogTransactions { aborted: Vec::new(), open: None, first_marker };
    for entry in entries.map_err(|e| e.to_string())? {
        let header = BatchHeader::parse(&entry.batch).map_err(|e| e.to_string())?;
        if header.base_offset < start || header.is_raft_only() || !header.is_transactional() {
            continue;
        }
        if !header.is_control() {
            from_log.open.get_or_insert(header.base_offset);
            continue;
        }
        let marker = Marker::parse(&header, &entry.batch).map_err(|e| e.to_string())?;
        from_log.first_marker = from_log.first_marker.min(header.base_offset);
        if let Some(first) = from_log.open.take().filter(|_| !marker.commit) {
            from_log.aborted.push((first, header.base_offset));
        }
    }
    Ok(from_log)
}

/// The newest entries of a log: index, term, offsets.
pub(super) fn tail_of(log: &headrace_log::Log) -> String {
    let (first, last) = (log.first_index(), log.last_index());
    let from = last.saturating_sub(15).max(first);
    let mut text = format!("\n  from {first} to {last}, end offset {}:", log.end_offset());
    match log.entries(from, last + 1, u64::MAX) {
        Ok(entries) => {
            for e in entries {
                let offsets =
                    BatchHeader::parse(&e.batch).map(|h| (h.base_offset, h.next_offset()));
                let end = log.end_offset_at(e.index);
                text += &format!(" {}/{}:{offsets:?}={end}", e.index, e.term);
            }
        }
        Err(error) => text += &format!(" {error}"),
    }
    text
}

pub(super) fn client_id(group: ReplicaGroupId) -> i64 {
    1000 + group as i64
}

type Records = (BTreeMap<i64, String>, i64, i64);

fn read_log(shard: &Shard, group: ReplicaGroupId) -> Result<Records, String> {
    let read = |log: &headrace_log::Log| -> Result<Records, String> {
        let (start, end) = (log.start_offset(), log.end_offset());
        let mut records = BTreeMap::new();
        let mut offset = start;
        while offset < end {
            let slice = log.read(offset, 64 << 10, end, true).map_err(|e| e.to_string())?;
            for run in slice.batches {
                collect_records(&mut records, run)?;
            }
            if slice.next_offset <= offset {
                return Err(format!("no progress at offset {offset} of {end}"));
            }
            offset = slice.next_offset;
        }
        Ok((records, start, end))
    };
    shard.with_log(group, read).ok_or("no log")?
}

fn collect_records(records: &mut BTreeMap<i64, String>, run: Bytes) -> Result<(), String> {
    let mut stored = Vec::new();
    for batch in batches(run) {
        let (header, batch) = batch.map_err(|e| e.to_string())?;
        if !header.is_control() {
            stored.extend(RecordIter::new(header, &batch).map_err(|e| e.to_string())?);
        }
    }
    for record in stored {
        let record = record.map_err(|e| e.to_string())?;
        let bytes = record.value.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let text = text.split('#').next().unwrap_or_default().to_string();
        if records.insert(record.offset, text).is_some() {
            return Err(format!("duplicate offset {}", record.offset));
        }
    }
    Ok(())
}
