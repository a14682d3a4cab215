//! WriteTxnMarkers: appends commit or abort markers to the partitions that this node leads.

use std::time::Duration;

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::links::MirrorState;
use headrace_cluster::controller::names::CONSUMER_OFFSETS;
use headrace_cluster::image::Image;
use headrace_cluster::{Acks, AppendOptions, ProducerChecks};
use headrace_coordinators::MarkerRequest;
use headrace_env::BoxFuture;
use headrace_wire::marker::Marker;
use headrace_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
};
use headrace_wire::messages::WriteTxnMarkersResponse;
use headrace_wire::ErrorCode;

use super::lookup;
use crate::context::RequestContext;
use crate::error::partition_error;

/// The coordinator retries markers that are not durable within this time.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first transaction version whose markers carry a bumped epoch (KIP-890).
const TRANSACTION_V2: i8 = 2;

pub(crate) async fn write_txn_markers(
    cx: RequestContext,
    request: MarkerRequest,
) -> WriteTxnMarkersResponse {
    let allowed = cx.authorize_one_of(&[
        (Operation::Alter, Resource::Cluster),
        (Operation::ClusterAction, Resource::Cluster),
    ]);
    let image = cx.image();
    let mut began_before = request.began_before.into_iter();
    // Submit all markers before waiting, so that they replicate concurrently.
    let pending: Vec<_> = request
        .markers
        .iter()
        .map(|marker| submit(&cx, &image, (marker, request.decided_ms), &mut began_before, allowed))
        .collect();
    let deadline = tokio::time::Instant::now() + WRITE_TIMEOUT;
    let mut markers = Vec::with_capacity(pending.len());
    for (marker, topics) in request.markers.iter().zip(pending) {
        let mut results = Vec::with_capacity(topics.len());
        for (topic, partitions) in marker.topics.iter().zip(topics) {
            let mut partition_results = Vec::with_capacity(partitions.len());
            for (index, outcome) in topic.partition_indexes.iter().zip(partitions) {
                let code = match tokio::time::timeout_at(deadline, outcome).await {
                    Ok(code) => code,
                    Err(_) => ErrorCode::RequestTimedOut,
                };
                partition_results.push(WritableTxnMarkerPartitionResult {
                    partition_index: *index,
                    error_code: cx.code(code),
                });
            }
            results.push(WritableTxnMarkerTopicResult {
                name: topic.name.clone(),
                partitions: partition_results,
            });
        }
        markers.push(WritableTxnMarkerResult { producer_id: marker.producer_id, topics: results });
    }
    WriteTxnMarkersResponse { markers }
}

/// Returns one future for each partition of each topic.
fn submit(
    cx: &RequestContext,
    image: &Image,
    (requested, decided_ms): (&WritableTxnMarker, Option<i64>),
    began_before: &mut impl Iterator<Item = i64>,
    allowed: Result<(), ErrorCode>,
) -> Vec<Vec<BoxFuture<'static, ErrorCode>>> {
    let marker = Marker {
        producer_id: requested.producer_id,
        producer_epoch: requested.producer_epoch,
        commit: requested.transaction_result,
        coordinator_epoch: requested.coordinator_epoch,
        decided_ms,
    };
    let transaction_v2 = requested.transaction_version >= TRANSACTION_V2;
    let topics = requested.topics.iter().map(|topic| {
        let submit_partition = |index: &i32| -> BoxFuture<'static, ErrorCode> {
            let rules = ProducerChecks {
                transaction_v2,
                verified: None,
                began_before: began_before.next(),
            };
            let submitted = allowed
                .and_then(|()| append_marker(cx, image, (&topic.name, *index), marker, rules));
            submitted.unwrap_or_else(|code| Box::pin(async move { code }))
        };
        topic.partition_indexes.iter().map(submit_partition).collect()
    });
    topics.collect()
}

fn append_marker(
    cx: &RequestContext,
    image: &Image,
    (topic, index): (&str, i32),
    marker: Marker,
    rules: ProducerChecks,
) -> Result<BoxFuture<'static, ErrorCode>, ErrorCode> {
    if marker.producer_id < 0 || marker.producer_epoch < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let metadata = image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let group = lookup::replica_group(metadata, index)?;
    if topic == CONSUMER_OFFSETS {
        // The group coordinator writes this marker to order it with the offset commits.
        let coordinators = cx.broker.groups.clone();
        return Ok(Box::pin(async move {
            coordinators
                .end_transaction(index, marker, rules.transaction_v2, rules.began_before)
                .await
        }));
    }
    let state = metadata.mirror.as_ref().map(|mirror| mirror.state);
    let is_mirrored =
        |state: MirrorState| state.is_owned_by_source() && state != MirrorState::Rejoining;
    if state.is_some_and(is_mirrored) || metadata.active_restore().is_some() {
        // The partition rejected the transaction's records, and a marker would shift its offsets.
        return Ok(Box::pin(async { ErrorCode::None }));
    }
    let handle = lookup::replica(cx, group)?;
    let options = AppendOptions::new(Acks::All).with_producer_checks(rules);
    let now_ms = cx.node().cluster_time().now_ms;
    let appended = handle.append(marker.batch(now_ms), options);
    Ok(Box::pin(async move {
        match appended.await {
            Ok(_) => ErrorCode::None,
            Err(error) => partition_error(error).code,
        }
    }))
}
