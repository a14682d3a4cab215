//! ListOffsets: looks up offsets by timestamp or by one of Kafka's sentinel values.

use std::collections::BTreeSet;
use std::time::Duration;

use headrace_access::{Operation, Resource};
use headrace_cluster::image::Image;
use headrace_cluster::{Isolation, PartitionHandle, ReadResult, TimestampedOffset};
use headrace_links::legacy;
use headrace_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsTopic, ListOffsetsTopicResponse,
};
use headrace_wire::messages::{ListOffsetsRequest, ListOffsetsResponse};
use headrace_wire::{CollectOrdered, ErrorCode};
use uuid::Uuid;

use super::lookup;
use crate::context::RequestContext;
use crate::error::partition_error;
use crate::lag;
use crate::lag::Lag;

/// The high watermark, or the last stable offset for `read_committed`.
const LATEST: i64 = -1;
/// The log start offset.
const EARLIEST: i64 = -2;
/// The record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
const MAX_TIMESTAMP_SINCE: i16 = 7;
/// The first local offset (KIP-405).
const EARLIEST_LOCAL: i64 = -4;
const EARLIEST_LOCAL_SINCE: i16 = 8;
/// The last tiered offset (KIP-1005) and the first offset pending upload (KIP-1023).
const LATEST_TIERED: i64 = -5;
const LATEST_TIERED_SINCE: i16 = 9;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
const EARLIEST_PENDING_UPLOAD_SINCE: i16 = 11;
/// An extension: this value plus a committed offset returns the lag in place of the offset, and the
/// timestamp of the first unread record. Clients reject unknown negative sentinels, so the range
/// lies 174 million years ahead, where brokers without the extension find no record.
const LAG_FROM: i64 = 0x4C47 << 48;
const LAG_FROM_MAX: i64 = LAG_FROM + (1 << 48) - 1;
const LAG_DOWNLOAD_WAIT: Duration = Duration::from_millis(200);

pub(crate) async fn list_offsets(
    cx: RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let image = cx.image();
    let isolation = match request.isolation_level {
        1 => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    };
    let any_replica = request.replica_id == lookup::DEBUGGING_REPLICA_ID;
    let mut topics = Vec::with_capacity(request.topics.len());
    for requested in request.topics {
        let duplicates = duplicates(&requested.partitions);
        let mut partitions = Vec::with_capacity(requested.partitions.len());
        for query in &requested.partitions {
            let listed = match duplicates.contains(&query.partition_index) {
                true => Err(ErrorCode::InvalidRequest),
                false => find(&cx, &image, &requested, query, isolation, any_replica).await,
            };
            partitions.push(partition_response(&cx, query.partition_index, listed));
        }
        topics.push(ListOffsetsTopicResponse { name: requested.name, partitions });
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

fn partition_response(
    cx: &RequestContext,
    partition_index: i32,
    listed: Result<Option<TimestampedOffset>, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let base = ListOffsetsPartitionResponse { partition_index, ..Default::default() };
    match listed {
        Ok(Some(listed)) => ListOffsetsPartitionResponse {
            timestamp: listed.timestamp_ms,
            offset: listed.offset,
            leader_epoch: if cx.version >= 4 { listed.epoch } else { -1 },
            ..base
        },
        Ok(None) => base,
        Err(error) => ListOffsetsPartitionResponse { error_code: cx.code(error), ..base },
    }
}

/// Returns the partitions that appear more than once. All of their entries are rejected.
fn duplicates(partitions: &[ListOffsetsPartition]) -> BTreeSet<i32> {
    let mut seen = BTreeSet::new();
    partitions.iter().map(|p| p.partition_index).filter(|index| !seen.insert(*index)).collect_set()
}

/// Returns the first version that supports a timestamp, or `None` for an unknown sentinel.
fn min_version(timestamp: i64) -> Option<i16> {
    match timestamp {
        MAX_TIMESTAMP => Some(MAX_TIMESTAMP_SINCE),
        EARLIEST_LOCAL => Some(EARLIEST_LOCAL_SINCE),
        LATEST_TIERED => Some(LATEST_TIERED_SINCE),
        EARLIEST_PENDING_UPLOAD => Some(EARLIEST_PENDING_UPLOAD_SINCE),
        EARLIEST.. => Some(0),
        _ => None,
    }
}

/// Returns `None` if no record matches. With `any_replica`, the local replica need not be leader.
async fn find(
    cx: &RequestContext,
    image: &Image,
    requested: &ListOffsetsTopic,
    partition: &ListOffsetsPartition,
    isolation: Isolation,
    any_replica: bool,
) -> Result<Option<TimestampedOffset>, ErrorCode> {
    cx.authorize(Operation::Describe, Resource::Topic(&requested.name))?;
    let topic = lookup::topic(image, false, &requested.name, Uuid::nil())?;
    let group = lookup::open_group(topic, partition.partition_index)?;
    let handle = match any_replica {
        true => lookup::replica(cx, group)?,
        false => lookup::leader(cx, group, partition.current_leader_epoch)?,
    };
    let offsets = handle.offsets();
    let untimed = |offset, epoch| Ok(Some(TimestampedOffset { offset, timestamp_ms: -1, epoch }));
    let failed = |error| partition_error(error).code;
    if min_version(partition.timestamp).is_none_or(|first| cx.version < first) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let end = match isolation {
        Isolation::ReadUncommitted => offsets.high_watermark,
        Isolation::ReadCommitted => offsets.last_stable,
    };
    match partition.timestamp {
        // As in Kafka. Links rely on it to see the writes that are not committed yet.
        LATEST if any_replica => untimed(offsets.log_end, offsets.epoch),
        LATEST => untimed(end, offsets.epoch),
        LAG_FROM..=LAG_FROM_MAX => {
            let committed = partition.timestamp - LAG_FROM;
            let measured = match committed < end {
                true => {
                    let evicted = first_evicted(&handle, committed.max(offsets.log_start)).await;
                    cx.on_disk(move || lag::measure(&handle, committed, end, evicted)).await
                }
                false => Ok(Lag::default()),
            };
            let Lag { records, timestamp_ms } = measured.map_err(failed)?;
            let timestamp_ms = timestamp_ms.unwrap_or(-1);
            Ok(Some(TimestampedOffset { offset: records, timestamp_ms, epoch: offsets.epoch }))
        }
        time if cx.session.is_node() && legacy::TRANSLATIONS.contains(&time) => {
            let (links, index) = (&cx.broker.links, partition.partition_index);
            let translation = links.translate(topic.id, index, legacy::offset_of(time));
            let translation = translation.await.map_err(failed)?;
            let (offset, timestamp_ms) = (translation.offset, translation.is_pending.into());
            Ok(Some(TimestampedOffset { offset, timestamp_ms, epoch: offsets.epoch }))
        }
        EARLIEST => untimed(offsets.log_start, handle.log_start_epoch()),
        EARLIEST_LOCAL => untimed(offsets.local_start, handle.epoch_at(offsets.local_start)),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
            Ok(upload_boundary(&handle, partition.timestamp).filter(|_| topic.is_tiered()))
        }
        time => {
            let time = (time != MAX_TIMESTAMP).then_some(time);
            Box::pin(handle.find_timestamp(time, isolation, |find| cx.on_disk(find)))
                .await
                .map_err(failed)
        }
    }
}

/// Returns the last uploaded offset or the one after it. As in Kafka, neither exists before the
/// first upload.
fn upload_boundary(handle: &PartitionHandle, timestamp: i64) -> Option<TimestampedOffset> {
    let uploaded = handle.uploaded()?.head.all;
    let offset = match timestamp {
        LATEST_TIERED => uploaded.end - 1,
        _ => uploaded.end.max(handle.offsets().log_start),
    };
    let epoch = handle.epoch_at(offset);
    (uploaded.start < uploaded.end).then_some(TimestampedOffset { offset, timestamp_ms: -1, epoch })
}

/// Reads from the bucket if `offset` is only there. Lag is still reported while the bucket is slow.
async fn first_evicted(handle: &PartitionHandle, offset: i64) -> Option<ReadResult> {
    if offset >= handle.offsets().local_start {
        return None;
    }
    let read = handle.read_remote(offset, lag::CHUNK_BYTES, Isolation::ReadCommitted);
    Box::pin(tokio::time::timeout(LAG_DOWNLOAD_WAIT, read)).await.ok()?.ok()
}
