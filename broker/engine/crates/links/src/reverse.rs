//! Copies a switched partition back to the source, so that the topic can return to it.
//!
//! The source assigns offsets itself, so they match only if every batch is written exactly once.
//! Batches without a producer ID therefore get the link's, with consecutive sequence numbers.

use std::convert::Infallible;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use headrace_cluster::PartitionError;
use headrace_coordinators::DiskReads;
use headrace_wire::batch::{self, advance_sequence, BatchHeader};
use headrace_wire::messages::describe_producers::TopicRequest;
use headrace_wire::messages::DescribeProducersRequest;
use headrace_wire::records::RecordIter;
use tokio::time::{sleep, timeout};

use crate::cursor::next_batch;
use crate::error::{check, incomplete, single, LinkError, Result};
use crate::partition::LinkedPartition;
use crate::source::Bound;
use crate::writer::write_pipelined;
use crate::{gaps, local};

type Batch = (BatchHeader, Bytes);

const READ_BYTES: usize = 4 << 20;
const BATCHES_IN_FLIGHT: usize = 256;
/// How often an idle partition checks that no other client has written to the source.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
const SETTLE_INTERVAL: Duration = Duration::from_millis(20);
/// The time that the last batches of a canceled copy get to arrive.
const ARRIVAL_WAIT: Duration = Duration::from_millis(250);
const SETTLE_ATTEMPTS: usize = 100;

/// Runs until the first failure. `switched_at` is the partition's end offset at the switch.
pub(crate) async fn run(
    partition: &LinkedPartition,
    disk: &DiskReads,
    switched_at: i64,
) -> Result<Infallible> {
    let handle = &partition.handle;
    loop {
        let (mut next, mut sequence) = position(partition).await?;
        verify(partition, disk, switched_at, next).await?;
        // The first batch goes alone, because only the last of a window reveals its error.
        let (mut is_confirmed, mut max_bytes) = (false, 1);
        loop {
            let is_caught_up = next >= handle.offsets().high_watermark;
            partition.record_progress(next, next, is_caught_up);
            let has_records = local::wait(handle, |offsets| offsets.high_watermark > next);
            if timeout(IDLE_CHECK_INTERVAL, has_records).await.is_err() {
                break;
            }
            // The lag begins now, and not at the start of the wait.
            partition.record_progress(next, next, is_caught_up);
            let batches =
                read(partition, disk, next, std::mem::replace(&mut max_bytes, READ_BYTES)).await?;
            let mut remaining = &batches[..];
            while !remaining.is_empty() {
                let window;
                (window, remaining) = remaining.split_at(window_len(remaining, &mut is_confirmed));
                next = copy(partition, window, next, &mut sequence).await?;
                partition.record_progress(next, next, false);
            }
        }
    }
}

/// Returns how many batches to send at once.
///
/// The source can report an outdated sequence number. It could then take one batch for a duplicate
/// and accept the next in its place, so nothing follows the first batch that uses the number.
fn window_len(batches: &[Batch], is_confirmed: &mut bool) -> usize {
    let window = &batches[..batches.len().min(BATCHES_IN_FLIGHT)];
    let first_use = window.iter().position(|(header, _)| header.producer_id < 0);
    let Some(index) = first_use.filter(|_| !*is_confirmed) else { return window.len() };
    // If the source rejects it, the run ends.
    *is_confirmed = true;
    index + 1
}

fn stopped(partition: &LinkedPartition, cause: &str) -> LinkError {
    LinkError::Fatal(format!(
        "the source can no longer follow {}: {cause}; this cluster keeps the topic, and it cannot \
         be switched back",
        partition.remote
    ))
}

/// Returns the source's end offset and the link's next sequence number, once both are committed.
async fn position(partition: &LinkedPartition) -> Result<(i64, i32)> {
    let LinkedPartition { client, remote, .. } = partition;
    let leader = client.source.leader(remote).await?;
    let topic = TopicRequest { name: remote.name(), partition_indexes: vec![remote.index] };
    let request = DescribeProducersRequest { topics: vec![topic] };
    for _ in 0..SETTLE_ATTEMPTS {
        let end = client.source.offset(remote, leader, Bound::HighWatermark).await?;
        let response = client.source.send(leader.broker, &request).await?;
        let described = single(single(response.topics)?.partitions)?;
        check(described.error_code)?;
        if client.source.offset(remote, leader, Bound::LogEnd).await? == end {
            let mut producers = described.active_producers.iter();
            let own = producers.find(|producer| producer.producer_id == client.producer_id);
            return Ok((end, own.map_or(0, |own| advance_sequence(own.last_sequence, 1))));
        }
        sleep(SETTLE_INTERVAL).await;
    }
    Err(LinkError::NotSent("the source partition keeps changing or is under-replicated".to_owned()))
}

/// Checks that the source's log ends with one of this partition's batches.
async fn verify(
    partition: &LinkedPartition,
    disk: &DiskReads,
    switched_at: i64,
    end: i64,
) -> Result<()> {
    let LinkedPartition { client, remote, handle, .. } = partition;
    let foreign = || stopped(partition, &format!("another client wrote to it before offset {end}"));
    if end < switched_at {
        let error = stopped(partition, &format!("it truncated its log to offset {end}"));
        return Err(partition.suspect(error));
    }
    if end > handle.offsets().high_watermark {
        // A deposed leader lacks the records that its successor has copied.
        handle.confirm_leadership(partition.epoch).await?;
        return Err(foreign());
    }
    let is_known = partition.agreement.borrow().end == Some(end);
    if is_known || end == switched_at || end <= handle.offsets().log_start {
        return Ok(());
    }
    let local = single(read(partition, disk, end - 1, 1).await?)?;
    if local.0.base_offset >= end {
        return Err(stopped(partition, &format!("compaction has left a gap before offset {end}")));
    }
    let leader = client.source.leader(remote).await?;
    let (data, _) =
        client.fetchers.fetch(remote, leader, end - 1, true).await.map_err(|_| incomplete())??;
    if data.error_code == headrace_wire::ErrorCode::OffsetOutOfRange.code() {
        // The source's retention has removed it.
        return Ok(());
    }
    check(data.error_code)?;
    let mut records = data.records.unwrap_or_default().into_bytes();
    let copy = next_batch(&mut records)?.ok_or_else(incomplete)?;
    match is_copy(partition, &local, &copy) || local.0.is_emptied() {
        true => Ok(()),
        false => Err(foreign()),
    }
}

fn is_copy(partition: &LinkedPartition, original: &Batch, copied: &Batch) -> bool {
    let (local, copy) = (&original.0, &copied.0);
    let producer = |h: &BatchHeader| (h.producer_id, h.producer_epoch, h.base_sequence);
    (copy.base_offset, copy.last_offset()) == (local.base_offset, local.last_offset())
        && match local.producer_id < 0 {
            // After another client's write, it can be the copy of an earlier batch.
            true => {
                copy.producer_id == partition.client.producer_id
                    && has_equal_records(original, copied)
            }
            false => producer(copy) == producer(local),
        }
}

/// Compares the records that both batches have. The source may recompress or compact its own.
fn has_equal_records(a: &Batch, b: &Batch) -> bool {
    let records = |(header, bytes): &Batch| {
        RecordIter::new(*header, bytes).into_iter().flatten().map_while(|record| record.ok())
    };
    let mut others = records(b).peekable();
    records(a).all(|own| {
        while others.next_if(|other| other.offset < own.offset).is_some() {}
        let other = others.next_if(|other| other.offset == own.offset);
        other.is_none_or(|other| {
            (own.key, own.value, own.headers) == (other.key, other.value, other.headers)
        })
    })
}

/// Returns how far the source has this partition's batches, given that it has those below `end`.
/// A batch that compaction has removed from either log counts only if an equal one follows it.
pub(crate) async fn common_end(
    partition: &LinkedPartition,
    disk: &DiskReads,
    mut end: i64,
) -> Result<i64> {
    sleep(ARRIVAL_WAIT).await;
    let mut next = end;
    loop {
        let copies = match gaps::read_source(partition, next).await {
            Err(LinkError::Rejected(headrace_wire::ErrorCode::OffsetOutOfRange)) => return Ok(end),
            copies => copies?,
        };
        let originals = match local::read(&partition.handle, disk, next, READ_BYTES).await {
            Err(PartitionError::OutOfRange { .. }) => return Ok(end),
            originals => originals?,
        };
        let Some((local, copy)) = originals.last().zip(copies.last()) else { return Ok(end) };
        next = local.0.next_offset().min(copy.0.next_offset());
        let mut copies = copies.iter().filter(|(header, _)| !header.is_emptied()).peekable();
        for local in originals.iter().filter(|(header, _)| !header.is_emptied()) {
            while copies.next_if(|copy| copy.0.last_offset() < local.0.base_offset).is_some() {}
            match copies.next_if(|copy| copy.0.base_offset <= local.0.last_offset()) {
                Some(copy) if is_copy(partition, local, copy) => end = local.0.next_offset(),
                Some(_) => return Ok(end),
                None => {}
            }
        }
    }
}

/// Like [`common_end`], without a known starting point. Compaction can make the result lower.
pub(crate) async fn search_common_end(
    partition: &LinkedPartition,
    disk: &DiskReads,
) -> Result<i64> {
    let LinkedPartition { client, remote, handle, .. } = partition;
    let (leader, local) = (client.source.leader(remote).await?, handle.offsets());
    let end = client.source.offset(remote, leader, Bound::HighWatermark).await?;
    let start = client.source.offset(remote, leader, Bound::LogStart).await?;
    let mut unknown = start.max(local.log_start)..end.min(local.high_watermark);
    // Unless another client has written to the source, its last batch decides.
    let mut offset = unknown.end - 1;
    while !unknown.is_empty() {
        let theirs = single(gaps::read_source(partition, offset).await?)?;
        let ours = single(read(partition, disk, offset, 1).await?)?;
        let (copy, original) = (theirs.0, ours.0);
        let has_same_time =
            copy.is_log_append_time() || copy.max_timestamp_ms == original.max_timestamp_ms;
        let is_mirrored = (copy.base_offset, copy.crc) == (original.base_offset, original.crc);
        match is_mirrored || (has_same_time && is_copy(partition, &ours, &theirs)) {
            true => unknown.start = offset + 1,
            false => unknown.end = offset,
        }
        offset = unknown.start.midpoint(unknown.end);
    }
    Ok(unknown.end)
}

async fn read(
    partition: &LinkedPartition,
    disk: &DiskReads,
    offset: i64,
    max_bytes: usize,
) -> Result<Vec<Batch>> {
    local::read(&partition.handle, disk, offset, max_bytes).await.map_err(|error| match error {
        PartitionError::OutOfRange { .. } => {
            stopped(partition, &format!("offset {offset} was deleted before it was copied"))
        }
        other => other.into(),
    })
}

/// Copies the batches from offset `next`, and returns the offset after them.
async fn copy(
    partition: &LinkedPartition,
    batches: &[Batch],
    mut next: i64,
    sequence: &mut i32,
) -> Result<i64> {
    let LinkedPartition { client, remote, .. } = partition;
    let mut prepared = Vec::with_capacity(batches.len());
    for (header, batch) in batches {
        prepared.push(prepare(partition, header, batch, next, sequence)?);
        next = header.next_offset();
    }
    let response = match &prepared[..] {
        // Shares a request with other partitions.
        [batch] => {
            client.writer.write(remote, batch.clone(), true).await.map_err(|_| incomplete())??
        }
        _ => write_pipelined(&client.source, remote, prepared).await?,
    };
    check(response.error_code)?;
    let (offset, written) = (single(batches.last())?.0.base_offset, response.base_offset);
    if written < offset {
        // The source lost batches that were not replicated yet. The next run compares the logs.
        return Err(LinkError::Unknown(format!("offset {offset} became {written} at the source")));
    }
    if written > offset {
        let cause = format!("offset {offset} became {written}, so another client wrote to it");
        return Err(stopped(partition, &cause));
    }
    Ok(next)
}

/// Returns a batch as a producer would send it.
fn prepare(
    partition: &LinkedPartition,
    header: &BatchHeader,
    batch: &[u8],
    offset: i64,
    sequence: &mut i32,
) -> Result<Bytes> {
    if header.is_transactional() || header.is_control() {
        return Err(stopped(partition, &format!("offset {offset} belongs to a transaction")));
    }
    if header.base_offset != offset || header.record_count - 1 != header.last_offset_delta {
        return Err(stopped(
            partition,
            &format!("compaction has left a gap after offset {offset}"),
        ));
    }
    let mut batch = BytesMut::from(batch);
    batch::stamp(&mut batch, 0, -1);
    if header.is_log_append_time() {
        batch::set_create_time(&mut batch, header.max_timestamp_ms);
    }
    if header.producer_id < 0 {
        batch::set_producer(&mut batch, partition.client.producer_id, 0, *sequence);
        *sequence = advance_sequence(*sequence, header.record_count);
    }
    Ok(batch.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_pipelined_behind_an_unconfirmed_sequence_number() {
        let header = BatchHeader::parse(&batch::emptied(0, 0, 1)).unwrap();
        let batches =
            [7, -1, -1, 7].map(|id| (BatchHeader { producer_id: id, ..header }, Bytes::new()));
        let mut is_confirmed = false;
        assert_eq!(window_len(&batches[..1], &mut is_confirmed), 1);
        assert_eq!(window_len(&batches, &mut is_confirmed), 2);
        assert_eq!(window_len(&batches[2..], &mut is_confirmed), 2);
    }
}
