//! AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.

use std::collections::BTreeSet;

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::names::CONSUMER_OFFSETS;
use headrace_cluster::image::Image;
use headrace_txn::{Partitions, Producer, Request, Response};
use headrace_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
};
use headrace_wire::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse,
};
use headrace_wire::{ErrorCode, Str};

use super::lookup;
use super::producer::route_with_producer_id;
use crate::context::RequestContext;

/// The first inter-broker version of AddPartitionsToTxn, which batches transactions.
const BATCHED_SINCE: i16 = 4;
/// The first version that reports a missing partition as TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 5;
/// The first EndTxn version that bumps the producer epoch (KIP-890).
const EPOCH_BUMP_SINCE: i16 = 5;
/// The first version of these APIs that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;

/// Maps each of a transaction's partitions to its error code.
type Codes = Box<dyn Fn(&str, i32) -> ErrorCode + Send>;

pub(crate) async fn add_partitions_to_txn(
    cx: RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    if cx.version < BATCHED_SINCE {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        let results_by_topic_v3_and_below = add_partitions(&cx, &transaction).await;
        return AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() };
    }
    if let Err(error) = cx.authorize(Operation::ClusterAction, Resource::Cluster) {
        return AddPartitionsToTxnResponse { error_code: cx.code(error), ..Default::default() };
    }
    let mut results_by_transaction = Vec::with_capacity(request.transactions.len());
    for transaction in request.transactions {
        let topic_results = add_partitions(&cx, &transaction).await;
        results_by_transaction.push(AddPartitionsToTxnResult {
            transactional_id: transaction.transactional_id,
            topic_results,
        });
    }
    AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() }
}

async fn add_partitions(
    cx: &RequestContext,
    transaction: &AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let codes = codes(cx, transaction).await;
    let topics = transaction.topics.iter().map(|topic| AddPartitionsToTxnTopicResult {
        name: topic.name.clone(),
        results_by_partition: topic
            .partitions
            .iter()
            .map(|index| AddPartitionsToTxnPartitionResult {
                partition_index: *index,
                partition_error_code: cx.code(codes(&topic.name, *index)),
            })
            .collect(),
    });
    topics.collect()
}

async fn codes(cx: &RequestContext, transaction: &AddPartitionsToTxnTransaction) -> Codes {
    let for_all = |code: ErrorCode| -> Codes { Box::new(move |_, _| code) };
    // Batched requests come from brokers and were authorized with CLUSTER_ACTION.
    if cx.version < BATCHED_SINCE {
        let id = Resource::TransactionalId(&transaction.transactional_id);
        if let Err(error) = cx.authorize(Operation::Write, id) {
            return for_all(error);
        }
    }
    let image = cx.image();
    let rejected = rejected(cx, &image, &transaction.topics);
    if !rejected.is_empty() {
        return Box::new(move |topic, index| {
            let failure =
                rejected.iter().find(|(name, partition, _)| *name == topic && *partition == index);
            failure.map_or(ErrorCode::OperationNotAttempted, |(_, _, code)| *code)
        });
    }
    let producer = Producer { id: transaction.producer_id, epoch: transaction.producer_epoch };
    let transactional_id = transaction.transactional_id.to_string();
    let partitions = partitions(&transaction.topics);
    let request = match transaction.verify_only {
        true => Request::Verify { transactional_id, producer, partitions },
        false => {
            let transaction_v2 = cx.version >= BATCHED_SINCE;
            let groups_below = image.next_group();
            Request::Add { transactional_id, producer, partitions, transaction_v2, groups_below }
        }
    };
    match cx.broker.transactions.route(request).await {
        Response::Added => for_all(ErrorCode::None),
        Response::Verified { missing } => {
            let code = match cx.version >= ABORTABLE_SINCE {
                true => ErrorCode::TransactionAbortable,
                false => ErrorCode::InvalidTxnState,
            };
            Box::new(move |topic, index| {
                let absent = missing.get(topic).is_some_and(|indexes| indexes.contains(&index));
                if absent {
                    code
                } else {
                    ErrorCode::None
                }
            })
        }
        other => for_all(error_code(cx, &other)),
    }
}

/// Returns the unknown or unauthorized partitions with their errors.
fn rejected(
    cx: &RequestContext,
    image: &Image,
    topics: &[AddPartitionsToTxnTopic],
) -> Vec<(Str, i32, ErrorCode)> {
    let mut rejected = Vec::new();
    for topic in topics {
        let authorized = match cx.version < BATCHED_SINCE {
            true => cx.authorize(Operation::Write, Resource::Topic(&topic.name)),
            false => Ok(()),
        };
        for index in &topic.partitions {
            let metadata = image.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition);
            let metadata = metadata.and_then(|metadata| lookup::replica_group(metadata, *index));
            if let Err(code) = authorized.and(metadata) {
                rejected.push((topic.name.clone(), *index, code));
            }
        }
    }
    rejected
}

fn partitions(topics: &[AddPartitionsToTxnTopic]) -> Partitions {
    let mut partitions = Partitions::new();
    for topic in topics {
        let indexes: &mut BTreeSet<i32> = partitions.entry(topic.name.to_string()).or_default();
        indexes.extend(&topic.partitions);
    }
    partitions
}

/// Returns a failed response's error code, downgraded for old request versions.
fn error_code(cx: &RequestContext, response: &Response) -> ErrorCode {
    match response {
        Response::Rejected(ErrorCode::ProducerFenced) if cx.version < FENCED_SINCE => {
            ErrorCode::InvalidProducerEpoch
        }
        Response::Rejected(code) => *code,
        _ => ErrorCode::UnknownServerError,
    }
}

pub(crate) async fn add_offsets_to_txn(
    cx: RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let code = add_offsets(&cx, request).await.err().unwrap_or(ErrorCode::None);
    AddOffsetsToTxnResponse { error_code: cx.code(code), ..Default::default() }
}

async fn add_offsets(
    cx: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> Result<(), ErrorCode> {
    cx.authorize(Operation::Write, Resource::TransactionalId(&request.transactional_id))?;
    cx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    // Creates `__consumer_offsets` if this is the first use of a group.
    cx.broker.groups.find(&request.group_id).await?;
    let partition = cx.broker.groups.partition_of(&request.group_id);
    let partition = partition.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let request = Request::Add {
        transactional_id: request.transactional_id.to_string(),
        producer: Producer { id: request.producer_id, epoch: request.producer_epoch },
        partitions: Partitions::from([(CONSUMER_OFFSETS.to_owned(), [partition].into())]),
        transaction_v2: false,
        groups_below: cx.image().next_group(),
    };
    match cx.broker.transactions.route(request).await {
        Response::Added => Ok(()),
        other => Err(error_code(cx, &other)),
    }
}

pub(crate) async fn end_txn(cx: RequestContext, request: EndTxnRequest) -> EndTxnResponse {
    match end(&cx, request).await {
        Ok(producer) if cx.version >= EPOCH_BUMP_SINCE => EndTxnResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..Default::default()
        },
        Ok(_) => EndTxnResponse::default(),
        Err(code) => EndTxnResponse { error_code: cx.code(code), ..Default::default() },
    }
}

async fn end(cx: &RequestContext, request: EndTxnRequest) -> Result<Producer, ErrorCode> {
    cx.authorize(Operation::Write, Resource::TransactionalId(&request.transactional_id))?;
    let transaction_v2 = cx.version >= EPOCH_BUMP_SINCE;
    let build_request = |fresh_id| Request::End {
        transactional_id: request.transactional_id.to_string(),
        producer: Producer { id: request.producer_id, epoch: request.producer_epoch },
        commit: request.committed,
        transaction_v2,
        fresh_id,
    };
    match route_with_producer_id(cx, build_request).await? {
        Response::Producer(producer) => Ok(producer),
        other => Err(error_code(cx, &other)),
    }
}
