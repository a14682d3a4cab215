//! DescribeProducers, DescribeTransactions and ListTransactions (KIP-664).

use headrace_access::{Operation, Resource};
use headrace_txn::{Request, Response, State, TransactionListing};
use headrace_wire::messages::describe_producers::{
    PartitionResponse, ProducerState, TopicRequest, TopicResponse,
};
use headrace_wire::messages::describe_transactions::{TopicData, TransactionState};
use headrace_wire::messages::{
    list_transactions, DescribeProducersRequest, DescribeProducersResponse,
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse,
};
use headrace_wire::{ErrorCode, Str};
use regex::RegexBuilder;

use super::lookup;
use crate::context::RequestContext;
use crate::error::{partition_error, ApiError};

/// Memory limit for a client's compiled pattern.
const MAX_PATTERN_BYTES: usize = 1 << 20;
/// Valid Apache Kafka states that never occur in Headrace.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) async fn describe_producers(
    cx: RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for index in &topic.partition_indexes {
            let base = PartitionResponse { partition_index: *index, ..Default::default() };
            partitions.push(match producers(&cx, &topic, *index).await {
                Ok(active_producers) => PartitionResponse { active_producers, ..base },
                Err(error) => PartitionResponse {
                    error_code: cx.code(error.code),
                    error_message: error.text(),
                    ..base
                },
            });
        }
        topics.push(TopicResponse { name: topic.name, partitions });
    }
    DescribeProducersResponse { topics, ..Default::default() }
}

async fn producers(
    cx: &RequestContext,
    topic: &TopicRequest,
    index: i32,
) -> Result<Vec<ProducerState>, ApiError> {
    cx.authorize(Operation::Read, Resource::Topic(&topic.name))?;
    let image = cx.image();
    let metadata = image.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    // Followers respond too, because tools query every replica to find hanging transactions.
    let handle = lookup::replica(cx, lookup::replica_group(metadata, index)?)?;
    let producers = handle.producers().await.map_err(partition_error)?;
    let state = |info: headrace_cluster::ProducerInfo| ProducerState {
        producer_id: info.producer_id,
        producer_epoch: i32::from(info.epoch),
        last_sequence: info.last_sequence,
        last_timestamp: info.last_timestamp_ms,
        coordinator_epoch: info.coordinator_epoch,
        current_txn_start_offset: info.txn_start_offset.unwrap_or(-1),
    };
    Ok(producers.into_iter().map(state).collect())
}

pub(crate) async fn describe_transactions(
    cx: RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::with_capacity(request.transactional_ids.len());
    for id in request.transactional_ids {
        let state = describe(&cx, &id).await.unwrap_or_else(|code| TransactionState {
            error_code: cx.code(code),
            ..Default::default()
        });
        transaction_states.push(TransactionState { transactional_id: id, ..state });
    }
    DescribeTransactionsResponse { transaction_states, ..Default::default() }
}

async fn describe(cx: &RequestContext, id: &Str) -> Result<TransactionState, ErrorCode> {
    cx.authorize(Operation::Describe, Resource::TransactionalId(id))?;
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let description = match cx.broker.transactions.route(Request::Describe(id.to_string())).await {
        Response::Description(description) => description,
        Response::Rejected(code) => return Err(code),
        _ => return Err(ErrorCode::UnknownServerError),
    };
    let visible = |topic: &str| cx.is_allowed(Operation::Describe, Resource::Topic(topic));
    let topics = description.partitions.into_iter().filter(|(topic, _)| visible(topic));
    let topics = topics.map(|(topic, indexes)| TopicData {
        topic: Str::from(topic),
        partitions: indexes.into_iter().collect(),
    });
    Ok(TransactionState {
        transaction_state: Str::from(description.state.name()),
        transaction_timeout_ms: description.timeout_ms,
        transaction_start_time_ms: description.start_ms,
        producer_id: description.producer.id,
        producer_epoch: description.producer.epoch,
        topics: topics.collect(),
        ..Default::default()
    })
}

pub(crate) async fn list_transactions(
    cx: RequestContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let is_valid_state = |name: &str| {
        State::ALL.iter().any(|state| state.name() == name) || UNUSED_STATES.contains(&name)
    };
    let filters = &request.state_filters;
    let unknown_state_filters =
        filters.iter().filter(|name| !is_valid_state(name)).cloned().collect();
    let pattern = request.transactional_id_pattern.as_deref().filter(|text| !text.is_empty());
    let pattern = pattern.map(|text| format!("^(?:{text})$"));
    let pattern =
        pattern.map(|text| RegexBuilder::new(&text).size_limit(MAX_PATTERN_BYTES).build());
    let pattern = pattern.transpose().map_err(|_| ErrorCode::InvalidRegularExpression);
    let listed = match pattern {
        Ok(pattern) => {
            cx.broker.transactions.list().await.map(|transactions| (transactions, pattern))
        }
        Err(code) => Err(code),
    };
    let (transactions, pattern) = match listed {
        Ok(listed) => listed,
        Err(code) => {
            return ListTransactionsResponse { error_code: cx.code(code), ..Default::default() };
        }
    };
    let now_ms = cx.node().cluster_time().now_ms;
    let matches = |listed: &TransactionListing| {
        let states =
            filters.is_empty() || filters.iter().any(|name| listed.state.name() == &**name);
        let ids = &request.producer_id_filters;
        let ids = ids.is_empty() || ids.contains(&listed.producer_id);
        let old_enough = request.duration_filter < 0
            || now_ms.saturating_sub(listed.start_ms) > request.duration_filter;
        let id_matches = pattern.as_ref().is_none_or(|p| p.is_match(&listed.transactional_id));
        let id = Resource::TransactionalId(&listed.transactional_id);
        id_matches && states && ids && old_enough && cx.is_allowed(Operation::Describe, id)
    };
    let states = transactions.into_iter().filter(matches).map(|listed| {
        list_transactions::TransactionState {
            producer_id: listed.producer_id,
            transaction_state: Str::from(listed.state.name()),
            transactional_id: Str::from(listed.transactional_id),
        }
    });
    ListTransactionsResponse {
        transaction_states: states.collect(),
        unknown_state_filters,
        ..Default::default()
    }
}
