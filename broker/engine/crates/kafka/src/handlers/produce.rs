//! Produce: validates all batches, submits them together, and responds once `acks` is satisfied.
//!
//! Requests on one connection submit their batches in arrival order, even if one has to wait for
//! the schema registry or a transaction coordinator. They wait for durability side by side.

use std::time::Duration;

use bytes::Bytes;
use headrace_access::{Operation, Resource};
use headrace_cluster::controller::names::{AUDIT_LOG, SCHEMAS, TRANSFORMS};
use headrace_cluster::image::{Image, Topic};
use headrace_cluster::{
    Acks, AppendOptions, AppendReplies, Appended, ProducerChecks, ReplicaGroupId,
};
use headrace_wire::batch::BatchHeader;
use headrace_wire::messages::produce::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceData,
    TopicProduceResponse,
};
use headrace_wire::messages::{ProduceRequest, ProduceResponse};
use headrace_wire::{ErrorCode, Records, Str};
use tokio::time::Instant;
use uuid::Uuid;

use super::append::{self, Append, TRANSACTION_V2_SINCE};
use super::await_leaders::request_timeout;
use super::lookup;
use crate::batch_check;
use crate::batch_check::{AppendTarget, BatchRejection};
use crate::context::RequestContext;
use crate::error::{partition_error, ApiError};
use crate::net::{MemoryLease, Reply};

/// The first version that identifies topics by ID.
const TOPIC_IDS_SINCE: i16 = 13;
/// The first version with current-leader hints (KIP-951).
const LEADER_HINTS_SINCE: i16 = 10;
/// The first version with error messages (KIP-467).
const MESSAGES_SINCE: i16 = 8;
/// Lower bound on the client's timeout. A timed-out append is not rolled back, so responding
/// earlier would only cause a duplicate.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);

/// Settings shared by all batches of a request.
struct ProduceParams {
    acks: Acks,
    transactional_id: Option<Str>,
}

struct PendingPartition<'i> {
    index: i32,
    group: Option<ReplicaGroupId>,
    state: Result<Append<'i>, BatchRejection>,
}

struct PendingTopic<'i> {
    name: Str,
    id: Uuid,
    partitions: Vec<PendingPartition<'i>>,
}

pub(crate) async fn produce(
    cx: RequestContext,
    request: ProduceRequest,
    throttle_ms: i32,
) -> Reply {
    let image = cx.image();
    let deadline = Instant::now() + request_timeout(request.timeout_ms).max(MIN_TIMEOUT);
    let acks = match request.acks {
        0 => Ok(Acks::None),
        1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All),
        other => {
            let reason = format!("invalid acks={other}; must be -1, 0 or 1");
            Err(ApiError::new(ErrorCode::InvalidRequiredAcks, reason))
        }
    };
    // As in Apache Kafka, the transactional ID is authorized only if a batch is transactional.
    let allowed = match &request.transactional_id {
        Some(id) if has_transactional_batch(&request) => {
            cx.authorize(Operation::Write, Resource::TransactionalId(id))
        }
        _ => Ok(()),
    };
    let transactional_id = request.transactional_id;
    let acks = acks.and_then(|acks| allowed.map(|()| acks).map_err(ApiError::from));
    let acks = acks.map(|acks| ProduceParams { acks, transactional_id });
    let no_response = request.acks == 0;
    let mut pending: Vec<PendingTopic<'_>> = request
        .topic_data
        .into_iter()
        .map(|topic| check_topic(&cx, &image, topic, &acks))
        .collect();
    let mut appends = Vec::new();
    for topic in &mut pending {
        appends.extend(topic.partitions.iter_mut().flat_map(|partition| &mut partition.state));
    }
    let transactional_id = acks.as_ref().ok().and_then(|params| params.transactional_id.as_ref());
    let replies = append::run(&cx, transactional_id, appends, deadline).await;
    let mut response = respond(&cx, &image, pending, &replies);
    response.throttle_time_ms = throttle_ms;
    if !no_response {
        return cx.reply(&response, MemoryLease::default());
    }
    cx.broker.metrics.request_completed(cx.api, cx.arrived.elapsed());
    let failed = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    match failed.map(|partition| partition.error_code).find(|&code| code != 0) {
        // As in Apache Kafka, closing the connection is the only way to signal an error with
        // acks=0.
        Some(code) => Reply::Close(format!("a produce request with acks=0 failed: error {code}")),
        None => Reply::Nothing,
    }
}

fn has_transactional_batch(request: &ProduceRequest) -> bool {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let batches = partitions.flat_map(|partition| &partition.records).flat_map(Records::chunks);
    batches.flat_map(|batch| BatchHeader::parse(batch)).any(|header| header.is_transactional())
}

fn check_topic<'i>(
    cx: &RequestContext,
    image: &'i Image,
    data: TopicProduceData,
    params: &Result<ProduceParams, ApiError>,
) -> PendingTopic<'i> {
    let topic = find_topic(cx, image, &data);
    let partitions = data.partition_data.into_iter().map(|partition| {
        let rejected = |error: ApiError| PendingPartition {
            index: partition.index,
            group: None,
            state: Err(error.into()),
        };
        let (params, topic) = match (params, &topic) {
            (Ok(params), Ok(topic)) => (params, *topic),
            (Err(ApiError { code, message }), _) => {
                return rejected(ApiError { code: *code, message: message.clone() });
            }
            (_, Err(code)) => return rejected((*code).into()),
        };
        match lookup::open_group(topic, partition.index) {
            Ok(group) => PendingPartition {
                index: partition.index,
                group: Some(group),
                state: check_batch(
                    cx,
                    (image, topic),
                    (partition.index, group),
                    partition.records,
                    params,
                ),
            },
            Err(code) => rejected(code.into()),
        }
    });
    PendingTopic { partitions: partitions.collect(), name: data.name.detach(), id: data.topic_id }
}

fn find_topic<'i>(
    cx: &RequestContext,
    image: &'i Image,
    data: &TopicProduceData,
) -> Result<&'i Topic, ErrorCode> {
    let by_id = cx.version >= TOPIC_IDS_SINCE;
    if !by_id {
        cx.authorize(Operation::Write, Resource::Topic(&data.name))?;
    }
    let topic = lookup::topic(image, by_id, &data.name, data.topic_id)?;
    if by_id {
        cx.authorize(Operation::Write, Resource::Topic(&topic.name))?;
    }
    let is_node_managed = matches!(&*topic.name, AUDIT_LOG | TRANSFORMS);
    if topic.internal || (is_node_managed && !cx.session.is_node()) {
        // Only coordinators and nodes write to these topics. A client could otherwise forge audit
        // events or make nodes run its code.
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(topic)
}

fn check_batch<'i>(
    cx: &RequestContext,
    (image, topic): (&Image, &'i Topic),
    (index, group): (i32, ReplicaGroupId),
    records: Option<Records>,
    params: &ProduceParams,
) -> Result<Append<'i>, BatchRejection> {
    let handle = lookup::replica(cx, group)?;
    let batch: Bytes = records.unwrap_or_default().into_bytes();
    let target = AppendTarget { topic: &topic.name, partition: index, config: &topic.config };
    let now_ms = cx.broker.env.clock.now_ms();
    let mut header = batch_check::parse_single_batch(&batch, cx.version)?;
    // Writes to these topics are conditional: the base offset carries the expected log end offset.
    let expected_end = (cx.session.is_node() && matches!(&*topic.name, SCHEMAS | TRANSFORMS))
        .then(|| std::mem::take(&mut header.base_offset));
    let transactional = header.is_transactional();
    if transactional && params.transactional_id.is_none() {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed.into());
    }
    if (topic.mirror.is_some() || topic.was_mirror)
        && image.low_producer_ids().contains(&header.producer_id)
    {
        // The partition could mistake its batches for duplicates of another producer's.
        let reason = "this producer ID predates the cluster's first link; restart the producer";
        return Err(ApiError::new(ErrorCode::PolicyViolation, reason).into());
    }
    if handle.is_backlogged() {
        let reason = "uploads of this tiered partition are behind, and a disk is nearly full";
        return Err(ApiError::new(ErrorCode::KafkaStorageError, reason).into());
    }
    let link = cx.broker.links.partition(image, topic, index, &handle).map_err(partition_error)?;
    let checked = match batch_check::check(header, batch.clone(), target, now_ms) {
        // It may be this node's clock that is wrong.
        Err(_) if cx.node().cluster_time().contradicts(now_ms) => {
            batch_check::check(header, batch, target, cx.node().cluster_time().now_ms)
        }
        checked => checked,
    }?;
    let transaction_v2 = transactional && cx.version >= TRANSACTION_V2_SINCE;
    let rules = ProducerChecks { transaction_v2, ..ProducerChecks::default() };
    let options = AppendOptions::new(params.acks).at_end(expected_end).with_producer_checks(rules);
    Ok(Append::new(target, handle, link, checked, options))
}

fn respond(
    cx: &RequestContext,
    image: &Image,
    pending: Vec<PendingTopic<'_>>,
    replies: &AppendReplies,
) -> ProduceResponse {
    let mut hints = lookup::LeaderHints::default();
    let mut responses = Vec::with_capacity(pending.len());
    for topic in pending {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let outcome = partition.state.and_then(|append| append.outcome(replies));
            partitions.push(match outcome {
                Ok(appended) => partition_success(partition.index, &appended),
                Err(rejected) => partition_failure(
                    cx,
                    image,
                    partition.index,
                    partition.group,
                    rejected,
                    &mut hints,
                ),
            });
        }
        responses.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.id,
            partition_responses: partitions,
        });
    }
    let endpoints = hints.endpoints(cx).into_iter();
    let endpoints =
        endpoints.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack });
    ProduceResponse { responses, node_endpoints: endpoints.collect(), ..Default::default() }
}

fn partition_success(index: i32, appended: &Appended) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        base_offset: appended.base_offset,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: appended.log_start_offset,
        ..Default::default()
    }
}

fn partition_failure(
    cx: &RequestContext,
    image: &Image,
    index: i32,
    group: Option<ReplicaGroupId>,
    BatchRejection { error, records, by_log }: BatchRejection,
    hints: &mut lookup::LeaderHints,
) -> PartitionProduceResponse {
    let log = group.filter(|_| by_log && reports_log_start(error.code));
    let log = log.and_then(|group| cx.node().partition(group));
    let leader = group
        .filter(|_| cx.version >= LEADER_HINTS_SINCE)
        .and_then(|group| hints.leader_after(cx, image, group, error.code));
    PartitionProduceResponse {
        index,
        error_code: cx.code(error.code),
        base_offset: -1,
        log_start_offset: log.map_or(-1, |log| log.offsets().log_start),
        record_errors: if cx.version >= MESSAGES_SINCE { records } else { Vec::new() },
        error_message: error.text().filter(|_| cx.version >= MESSAGES_SINCE),
        current_leader: leader.map_or_else(
            LeaderIdAndEpoch::default,
            |(leader_id, leader_epoch)| LeaderIdAndEpoch { leader_id, leader_epoch },
        ),
        ..Default::default()
    }
}

/// Returns whether Apache Kafka reports the log start offset with this error. It does not if the
/// log is unavailable or the batch is corrupt or too large.
fn reports_log_start(code: ErrorCode) -> bool {
    !matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::KafkaStorageError
            | ErrorCode::CorruptMessage
            | ErrorCode::MessageTooLarge
            | ErrorCode::RequestTimedOut
    )
}
