//! Checks that the records which the source removed before they were mirrored do not matter.
//!
//! Compaction removes tombstones and transaction markers after `delete.retention.ms`. A mirror that
//! missed one would keep a deleted key or show an aborted record.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::links::{Event, Report, OWNERS_SINCE_LEVEL};
use headrace_coordinators::ServiceDeps;
use headrace_wire::batch::BatchHeader;
use headrace_wire::records::{Record, RecordIter};

use crate::cursor::next_batch;
use crate::error::{incomplete, LinkError, Result};
use crate::fetcher::{fetch_once, Isolation};
use crate::local;
use crate::partition::LinkedPartition;
use crate::reporter::Reporter;
use crate::source::Bound;

/// About 30 MB.
const MAX_SUSPECTS: usize = 500_000;
/// A key that is overwritten again before the mirror has caught up needs another check.
const CONFIRMATIONS: usize = 3;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Fails if a transaction's marker may have been among the missing offsets from `hole` on.
pub(crate) async fn check_markers(
    partition: &LinkedPartition,
    deps: &ServiceDeps,
    batches: &[(BatchHeader, Bytes)],
    (hole, source_start): (i64, i64),
) -> Result<()> {
    let (image, complete_ms) = (deps.node.image(), partition.state().checkpoint.complete_ms);
    let topic = image.topic_by_id(partition.topic_id);
    let retention_ms = topic.map_or(0, |topic| topic.config.compaction.delete_retention_ms);
    let behind_ms = complete_ms.map(|ms| partition.now_ms().saturating_sub(ms));
    if hole >= source_start && behind_ms.is_some_and(|ms| (0..retention_ms).contains(&ms)) {
        return Ok(());
    }
    for producer in partition.handle.producers().await? {
        let Some(first) = producer.txn_start_offset else { continue };
        // A marker is kept for as long as any record of its transaction.
        let is_kept = |(header, _): &(BatchHeader, Bytes)| {
            (first..hole).contains(&header.base_offset)
                && header.producer_id == producer.producer_id
                && header.record_count > 0
        };
        let is_safe = batches.iter().any(is_kept)
            || (hole >= source_start
                && read_source(partition, first.max(source_start)).await?.iter().any(is_kept));
        if !is_safe {
            return Err(partition.remote.needs_resync(&format!(
                "the source may have removed the marker of the transaction at offset {first} \
                 before it was mirrored"
            )));
        }
    }
    Ok(())
}

/// Returns the source's batches from an offset.
pub(crate) async fn read_source(
    partition: &LinkedPartition,
    offset: i64,
) -> Result<Vec<(BatchHeader, Bytes)>> {
    let LinkedPartition { client, remote, .. } = partition;
    let data = fetch_once(&client.source, remote, offset, Isolation::Uncommitted).await?;
    let mut records = data.records.unwrap_or_default().into_bytes();
    std::iter::from_fn(|| next_batch(&mut records).transpose()).collect()
}

async fn report(
    partition: &LinkedPartition,
    deps: &ServiceDeps,
    reporter: &Reporter,
    event: Event,
) {
    if deps.node.image().feature_level() >= OWNERS_SINCE_LEVEL {
        // These events apply to every version.
        reporter.send(Some(Report { topic_id: partition.topic_id, version: 0, event })).await;
    }
}

/// Records that there are gaps below `end`, before they are appended.
pub(crate) async fn record(
    partition: &LinkedPartition,
    deps: &ServiceDeps,
    reporter: &Reporter,
    end: i64,
) {
    let event = Event::Unverified { partition: partition.remote.index, end };
    report(partition, deps, reporter, event).await;
    partition.unverified.send_replace(end);
}

/// Verifies the recorded gaps once they are mirrored. Returns only if a tombstone is missing.
pub(crate) async fn verify(
    partition: &LinkedPartition,
    deps: &ServiceDeps,
    reporter: &Reporter,
) -> String {
    let mut unverified = partition.unverified.subscribe();
    loop {
        let end = unverified.wait_for(|end| *end > 0).await.map_or(0, |end| *end);
        local::wait(&partition.handle, |offsets| offsets.last_stable >= end).await;
        let turn = partition.client.verifications.acquire().await;
        let hashers = [RandomState::new(), RandomState::new()];
        let outcome =
            Comparison { partition, deps, hashers, suspects: HashMap::new() }.run(end).await;
        drop(turn);
        match outcome {
            Ok(()) => {
                let event = Event::Verified { partition: partition.remote.index, end };
                report(partition, deps, reporter, event).await;
                partition.unverified.send_modify(|now| *now = if *now > end { *now } else { 0 });
            }
            Err(LinkError::Fatal(reason)) => return reason,
            Err(error) => {
                tracing::debug!(partition = %partition.remote, %error, "cannot verify a mirror");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Looks for a key whose last record here is a value that the source has deleted.
struct Comparison<'a> {
    partition: &'a LinkedPartition,
    deps: &'a ServiceDeps,
    hashers: [RandomState; 2],
    /// By key, the offset up to which the source has no value. The mirror needs a later record.
    suspects: HashMap<[u64; 2], i64>,
}

impl Comparison<'_> {
    fn key(&self, record: &Record) -> Option<[u64; 2]> {
        record.key.as_ref().map(|key| self.hashers.each_ref().map(|hasher| hasher.hash_one(key)))
    }

    async fn run(mut self, end: i64) -> Result<()> {
        let LinkedPartition { client, remote, handle, .. } = self.partition;
        let leader = client.source.leader(remote).await?;
        let start = client.source.offset(remote, leader, Bound::LogStart).await?;
        let mut next = start.max(handle.offsets().log_start);
        while next < end {
            next = self.compare(next, end).await?;
            if next >= end || self.suspects.len() >= MAX_SUSPECTS {
                self.check_suspects().await?;
            }
        }
        Ok(())
    }

    /// Compares one response of the source with the mirror, and returns the offset after it.
    async fn compare(&mut self, from: i64, end: i64) -> Result<i64> {
        let batches = read_source(self.partition, from).await?;
        let end = batches.last().ok_or_else(incomplete)?.0.next_offset().min(end);
        let mut kept = Vec::new();
        for (header, batch) in batches.iter().filter(|(header, _)| !header.is_control()) {
            for record in RecordIter::new(*header, batch).map_err(|_| incomplete())? {
                let record = record.map_err(|_| incomplete())?;
                kept.push(record.offset);
                // The mirror may have fetched from a replica that had already removed it.
                if record.value.is_none() && !header.is_transactional() && record.offset < end {
                    self.suspects.extend(self.key(&record).map(|key| (key, record.offset)));
                }
            }
            tokio::task::yield_now().await;
        }
        let (handle, disk) = (&self.partition.handle, &*self.deps.disk);
        let visit = |record: Record| {
            let Some(key) = self.key(&record) else { return };
            if self.suspects.get(&key).is_some_and(|offset| *offset > record.offset) {
                return;
            }
            match record.value.is_some() && kept.binary_search(&record.offset).is_err() {
                true => self.suspects.insert(key, record.offset),
                false => self.suspects.remove(&key),
            };
        };
        local::scan(handle, disk, from..end, visit).await?;
        (end > from).then_some(end).ok_or_else(incomplete)
    }

    async fn check_suspects(&mut self) -> Result<()> {
        let (handle, disk) = (&self.partition.handle, &*self.deps.disk);
        for _ in 0..CONFIRMATIONS {
            if self.suspects.is_empty() {
                break;
            }
            let LinkedPartition { client, remote, .. } = self.partition;
            let leader = client.source.leader(remote).await?;
            let end = client.source.offset(remote, leader, Bound::HighWatermark).await?;
            let offsets = local::wait(handle, |offsets| offsets.last_stable >= end).await;
            let mut live = HashMap::new();
            let visit = |record: Record| {
                let Some(key) = self.key(&record) else { return };
                let Some(&deleted_up_to) = self.suspects.get(&key) else { return };
                match record.value.is_some() && record.offset <= deleted_up_to {
                    true => live.insert(key, record.offset),
                    false => live.remove(&key),
                };
            };
            local::scan(handle, disk, offsets.log_start..offsets.last_stable, visit).await?;
            self.suspects = live;
        }
        let Some(offset) = self.suspects.values().min() else { return Ok(()) };
        Err(self.partition.remote.needs_resync(&format!(
            "the source removed a tombstone before it was mirrored, so the key at offset {offset} \
             is deleted only there"
        )))
    }
}
