//! TxnOffsetCommit: a group's offsets as part of a transaction (KIP-98, KIP-447, KIP-1319).

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::names::CONSUMER_OFFSETS;
use headrace_groups::TransactionalOffsets;
use headrace_txn::Producer;
use headrace_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use headrace_wire::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use headrace_wire::{ErrorCode, Str};

use super::txn_verify::{self, Verification};
use super::{linked_groups, lookup};
use crate::context::RequestContext;

/// The first version that implicitly adds the offsets partition to the transaction (KIP-890).
const IMPLICIT_ADD_SINCE: i16 = 5;
/// The first version that identifies topics by ID.
const TOPIC_IDS_SINCE: i16 = 6;

pub(crate) async fn txn_offset_commit(
    cx: RequestContext,
    mut request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    if let Err(code) = authorize(&cx, &request) {
        let rejected = request.topics.iter().map(|topic| topic_failure(&cx, topic, code)).collect();
        return TxnOffsetCommitResponse { topics: rejected, ..Default::default() };
    }
    let (mut rejected, mut topic_ids) = (Vec::new(), Vec::new());
    let mut allowed = Vec::with_capacity(request.topics.len());
    let image = cx.image();
    for mut topic in std::mem::take(&mut request.topics) {
        if cx.version >= TOPIC_IDS_SINCE {
            let Some(metadata) = image.topic_by_id(topic.topic_id) else {
                rejected.push(topic_failure(&cx, &topic, ErrorCode::UnknownTopicId));
                continue;
            };
            topic.name = Str::from(&*metadata.name);
        }
        let authorized = cx.authorize(Operation::Read, Resource::Topic(&topic.name));
        let metadata = authorized
            .and_then(|()| image.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition));
        let metadata = match metadata {
            Ok(metadata) => metadata,
            Err(code) => {
                rejected.push(topic_failure(&cx, &topic, code));
                continue;
            }
        };
        let exists = |index: i32| lookup::replica_group(metadata, index).is_ok();
        let (present, absent): (Vec<_>, Vec<_>) = std::mem::take(&mut topic.partitions)
            .into_iter()
            .partition(|partition| exists(partition.partition_index));
        if !absent.is_empty() {
            let absent = TxnOffsetCommitRequestTopic { partitions: absent, ..topic.clone() };
            rejected.push(topic_failure(&cx, &absent, ErrorCode::UnknownTopicOrPartition));
        }
        if !present.is_empty() {
            topic_ids.push(metadata.id);
            allowed.push(TxnOffsetCommitRequestTopic { partitions: present, ..topic });
        }
    }
    request.topics = allowed;
    let mut response = commit(&cx, request, topic_ids).await;
    merge(&mut response.topics, rejected);
    response
}

async fn commit(
    cx: &RequestContext,
    request: TxnOffsetCommitRequest,
    topic_ids: Vec<uuid::Uuid>,
) -> TxnOffsetCommitResponse {
    if request.topics.is_empty() {
        return TxnOffsetCommitResponse::default();
    }
    let topics = topic_ids.iter().map(|id| ("", *id)).collect();
    let permit = linked_groups::begin_commit(cx, &request.group_id, topics).await;
    let verified = match &permit {
        // The source stores these offsets, and cannot take part in the transaction.
        Ok(Some(permit)) if !permit.forwarded().is_empty() => Err(ErrorCode::PolicyViolation),
        Ok(_) => verify(cx, &request).await,
        Err(code) => Err(*code),
    };
    let verified = match verified {
        Ok(verified) => verified,
        Err(code) => {
            let topics =
                request.topics.iter().map(|topic| topic_failure(cx, topic, code)).collect();
            return TxnOffsetCommitResponse { topics, ..Default::default() };
        }
    };
    let commit = TransactionalOffsets { request, topic_ids, verified };
    let response = cx.broker.groups.txn_offset_commit(&cx.caller(), commit).await;
    let codes = response.topics.iter().flat_map(|topic| &topic.partitions);
    codes.for_each(|partition| cx.count_error(partition.error_code));
    response
}

fn authorize(cx: &RequestContext, request: &TxnOffsetCommitRequest) -> Result<(), ErrorCode> {
    cx.authorize(Operation::Write, Resource::TransactionalId(&request.transactional_id))?;
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    cx.authorize(Operation::Read, Resource::Group(&request.group_id))
}

/// Verifies that the group's offsets partition is in the transaction. Returns the verification
/// guard if this is the transaction's first write to it.
async fn verify(
    cx: &RequestContext,
    request: &TxnOffsetCommitRequest,
) -> Result<Option<u64>, ErrorCode> {
    let partition = cx.broker.groups.partition_of(&request.group_id);
    let partition = partition.ok_or(ErrorCode::NotCoordinator)?;
    let image = cx.image();
    let metadata = image.partition(CONSUMER_OFFSETS, partition).ok_or(ErrorCode::NotCoordinator)?;
    let handle = cx.node().partition(metadata.group).ok_or(ErrorCode::NotCoordinator)?;
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let guard = handle.verify(producer.id, producer.epoch).await;
    let Some(guard) = guard.map_err(|_| ErrorCode::NotCoordinator)? else { return Ok(None) };
    let add = cx.version >= IMPLICIT_ADD_SINCE;
    if add || image.local_config().transaction_partition_verification {
        let verification = Verification {
            transactional_id: request.transactional_id.clone(),
            producer,
            partitions: vec![(Str::from(CONSUMER_OFFSETS), partition)],
            add,
        };
        match txn_verify::verify(cx, &verification).await[0] {
            ErrorCode::None => {}
            code => return Err(client_error(code, add)),
        }
    }
    Ok(Some(guard))
}

/// Translates a transaction coordinator error. Errors about its location are masked, because the
/// client would attribute them to the group coordinator.
fn client_error(code: ErrorCode, add: bool) -> ErrorCode {
    match code {
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
            ErrorCode::CoordinatorLoadInProgress
        }
        ErrorCode::ConcurrentTransactions if !add => ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if !add => ErrorCode::InvalidTxnState,
        other => other,
    }
}

fn topic_failure(
    cx: &RequestContext,
    topic: &TxnOffsetCommitRequestTopic,
    code: ErrorCode,
) -> TxnOffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|partition| TxnOffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: cx.code(code),
    });
    let (name, topic_id) = (topic.name.clone(), topic.topic_id);
    TxnOffsetCommitResponseTopic { name, topic_id, partitions: partitions.collect() }
}

/// Merges rejected partitions into their topic's response entry.
fn merge(
    topics: &mut Vec<TxnOffsetCommitResponseTopic>,
    rejected: Vec<TxnOffsetCommitResponseTopic>,
) {
    for extra in rejected {
        match topics
            .iter_mut()
            .find(|topic| topic.name == extra.name && topic.topic_id == extra.topic_id)
        {
            Some(topic) => topic.partitions.extend(extra.partitions),
            None => topics.push(extra),
        }
    }
}
