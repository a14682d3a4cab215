//! Copies a partition from the source.

use std::convert::Infallible;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use headrace_cluster::{Acks, AppendOptions};
use headrace_coordinators::ServiceDeps;
use headrace_wire::batch::BatchHeader;
use headrace_wire::messages::fetch::PartitionData;
use headrace_wire::ErrorCode;
use tokio::time::Instant;

use crate::cursor::{diverged, Cursor, MAX_OFFSET};
use crate::error::{check, incomplete, LinkError, Result};
use crate::partition::LinkedPartition;
use crate::reporter::Reporter;
use crate::source::{Bound, Leader};
use crate::{gaps, local};

/// Well below the shard's limits for one partition and for its queue.
const APPENDS_IN_FLIGHT: usize = 128;

/// Runs until the first failure. A new run starts by comparing the ends of both logs, so any
/// restart or election at the source is checked for truncation.
pub(crate) async fn run(
    partition: &LinkedPartition,
    deps: &ServiceDeps,
    reporter: &Reporter,
    mirrored_from: i64,
) -> Result<Infallible> {
    let LinkedPartition { client, remote, handle, .. } = partition;
    let disk = &*deps.disk;
    let leader = client.source.leader(remote).await?;
    let end = local::committed_end(handle, 0).await;
    let last_batch = match end > handle.offsets().log_start {
        true => local::read(handle, disk, end - 1, 1).await?.first().map(|(header, _)| *header),
        false => None,
    };
    let producers = handle.producers().await?;
    partition.state().has_transactions =
        producers.iter().any(|p| p.coordinator_epoch >= 0 || p.txn_start_offset.is_some());
    let mut cursor = Cursor::new(end, last_batch, mirrored_from);
    let (mut previous_turn, mut log_start) = (None, handle.offsets().log_start);
    loop {
        let fetched =
            client.fetchers.fetch(remote, leader, cursor.fetch_offset(), partition.is_forwarding());
        drop(previous_turn.take());
        let (data, turn) = fetched.await.map_err(|_| incomplete())??;
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            drop(turn);
            reposition(partition, leader, &mut cursor).await?;
            continue;
        }
        previous_turn = Some(turn);
        check(data.error_code)?;
        let PartitionData { high_watermark, log_start_offset, records, .. } = data;
        let batches = cursor.advance(records.unwrap_or_default().into_bytes(), high_watermark)?;
        if let Some(hole) = cursor.hole {
            gaps::check_markers(partition, deps, &batches, (hole, log_start_offset)).await?;
        }
        let recorded = log_start_offset.max(*partition.unverified.borrow());
        if batches
            .iter()
            .any(|(h, _)| h.next_offset() > recorded && h.record_count <= h.last_offset_delta)
        {
            gaps::record(partition, deps, reporter, high_watermark.max(cursor.end)).await;
        }
        observe(partition, &batches, high_watermark);
        append(partition, batches).await?;
        if cursor.is_verified() {
            partition.record_progress(cursor.end, high_watermark, cursor.end >= high_watermark);
        } else if client.source.offset(remote, leader, Bound::LogEnd).await? < cursor.end {
            return Err(partition.suspect(diverged(cursor.end - 1)));
        }
        if cursor.is_verified() && log_start_offset.min(cursor.end) > log_start {
            log_start = log_start_offset.min(cursor.end);
            // The deletion is queued by the call. If it fails, the next run repeats it.
            drop(handle.delete_records(log_start));
        }
    }
}

/// Handles OFFSET_OUT_OF_RANGE.
async fn reposition(
    partition: &LinkedPartition,
    leader: Leader,
    cursor: &mut Cursor,
) -> Result<()> {
    let (source, remote) = (&partition.client.source, &partition.remote);
    let start = source.offset(remote, leader, Bound::LogStart).await?;
    if start > cursor.fetch_offset() && start < MAX_OFFSET {
        if cursor.end > 0 && start > cursor.end {
            let (link, from) = (&partition.client.name, cursor.end);
            tracing::warn!(link, %remote, from, to = start, "source deleted unmirrored records");
            partition.state().skipped += start - cursor.fetch_offset().max(from);
        }
        cursor.skip_to(start);
        return Ok(());
    }
    match source.offset(remote, leader, Bound::LogEnd).await? {
        end if end < cursor.end => Err(partition.suspect(diverged(end))),
        _ => Err(LinkError::Rejected(ErrorCode::OffsetOutOfRange)),
    }
}

/// Looks for direct writers among the batches that are newer than this leader's first fetch.
fn observe(partition: &LinkedPartition, batches: &[(BatchHeader, Bytes)], source_end: i64) {
    let (mut state, now) = (partition.state(), Instant::now());
    let (_, from) = *state.observed.get_or_insert((now, source_end));
    for (header, _) in batches {
        state.has_transactions |= header.is_transactional();
        if header.base_offset >= from && header.record_count > 0 && !header.is_control() {
            state.direct_writers.record_mirrored(header, now);
        }
    }
}

async fn append(partition: &LinkedPartition, batches: Vec<(BatchHeader, Bytes)>) -> Result<()> {
    let options = AppendOptions::new(Acks::All).in_epoch(partition.epoch).mirrored();
    for window in batches.chunks(APPENDS_IN_FLIGHT) {
        // Each batch gets its own buffer, so that the shard stamps it in place and the tail cache
        // does not retain the whole response.
        let submit = |(header, batch): &(BatchHeader, Bytes)| {
            let options = options.at_end(Some(header.base_offset));
            partition.handle.append(Bytes::copy_from_slice(batch), options)
        };
        for appended in window.iter().map(submit).collect::<Vec<_>>() {
            appended.await?;
        }
        let bytes = window.iter().map(|(_, batch)| batch.len() as u64).sum();
        partition.client.mirrored_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
    Ok(())
}
