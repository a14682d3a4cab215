//! DeleteRecords: advances the log start offset on all replicas of a partition.
//!
//! All deletions are submitted before any is awaited. They continue after the request times out.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use headrace_access::{Operation, Resource};
use headrace_cluster::image::Image;
use headrace_cluster::PartitionHandle;
use headrace_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use headrace_wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use headrace_wire::{ErrorCode, Str};
use tokio::time::{timeout_at, Instant};
use uuid::Uuid;

use super::await_leaders::request_timeout;
use super::lookup;
use crate::context::RequestContext;
use crate::error::partition_error;

/// The low watermark reported with an error.
const NO_LOW_WATERMARK: i64 = -1;

/// Lets fast deletions succeed even with a zero timeout.
const MIN_TIMEOUT: Duration = Duration::from_millis(500);

type Pending = Pin<Box<dyn Future<Output = Result<i64, ErrorCode>> + Send>>;

/// A submitted deletion: the local replica and a future for the new low watermark.
type Deletion = Result<(PartitionHandle, Pending), ErrorCode>;

pub(crate) async fn delete_records(
    cx: RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let image = cx.image();
    let deadline = Instant::now() + request_timeout(request.timeout_ms).max(MIN_TIMEOUT);
    let submitted: Vec<(Str, Vec<(i32, Deletion)>)> = request
        .topics
        .into_iter()
        .map(|topic| {
            let partitions = topic.partitions.iter();
            let submitted =
                partitions.map(|p| (p.partition_index, submit(&cx, &image, &topic.name, p)));
            (topic.name.clone(), submitted.collect())
        })
        .collect();
    let mut topics = Vec::with_capacity(submitted.len());
    for (name, partitions) in submitted {
        let mut results = Vec::with_capacity(partitions.len());
        for (partition_index, submitted) in partitions {
            let (low_watermark, error) = outcome(submitted, deadline).await;
            let error_code = cx.code(error);
            results.push(DeleteRecordsPartitionResult {
                partition_index,
                low_watermark,
                error_code,
            });
        }
        topics.push(DeleteRecordsTopicResult { name, partitions: results });
    }
    DeleteRecordsResponse { topics, ..Default::default() }
}

fn submit(
    cx: &RequestContext,
    image: &Image,
    name: &Str,
    partition: &DeleteRecordsPartition,
) -> Deletion {
    cx.authorize(Operation::Delete, Resource::Topic(name))?;
    let topic = lookup::topic(image, false, name, Uuid::nil())?;
    let group = lookup::open_group(topic, partition.partition_index)?;
    if topic.internal {
        return Err(ErrorCode::InvalidTopicException);
    }
    let handle = lookup::replica(cx, group)?;
    if !handle.offsets().is_leader {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let policy = topic.config.cleanup_policy;
    if (policy.compact && !policy.delete) || topic.active_mirror().is_some() {
        return Err(ErrorCode::PolicyViolation);
    }
    let deleted = handle.delete_records(partition.offset);
    let pending = async move { deleted.await.map_err(|error| partition_error(error).code) };
    Ok((handle, Box::pin(pending)))
}

/// Waits for a deletion and returns the low watermark and error code.
async fn outcome(submitted: Deletion, deadline: Instant) -> (i64, ErrorCode) {
    let (handle, pending) = match submitted {
        Ok(submitted) => submitted,
        Err(error) => return (NO_LOW_WATERMARK, error),
    };
    match timeout_at(deadline, pending).await {
        Ok(Ok(start)) => (start, ErrorCode::None),
        Ok(Err(error)) => (NO_LOW_WATERMARK, error),
        Err(_) => (handle.offsets().log_start, ErrorCode::RequestTimedOut),
    }
}
