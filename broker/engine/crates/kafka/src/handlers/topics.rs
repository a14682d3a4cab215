//! CreateTopics, DeleteTopics and CreatePartitions. Requests are validated here and applied by the
//! controller. The response waits until new partitions have leaders.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::command::{
    Assignment, NewPartitions, NewTopic, TopicRef, TopicResult,
};
use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use headrace_wire::messages::create_partitions::{
    CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use headrace_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult,
};
use headrace_wire::messages::delete_topics::DeletableTopicResult;
use headrace_wire::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use super::await_leaders::{await_leaders, request_timeout, within};
use super::file_capacity::FileCapacity;
use crate::context::RequestContext;
use crate::error::{controller_error, wire_code, ApiError};

/// The first versions that support THROTTLING_QUOTA_EXCEEDED (KIP-599). Older requests are executed
/// and then throttled.
const CREATE_TOPICS_STRICT_SINCE: i16 = 6;
const DELETE_TOPICS_STRICT_SINCE: i16 = 5;
const CREATE_PARTITIONS_STRICT_SINCE: i16 = 3;
/// Lower bound on the timeout, since clients send 0 to mean "do not wait for replicas".
const MIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns a version 4 UUID from the node's random source.
pub(super) fn random_uuid(cx: &RequestContext) -> Uuid {
    let random = &cx.broker.env.random;
    let bits = (u128::from(random.next_u64()) << 64) | u128::from(random.next_u64());
    uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid()
}

/// CREATE on either the topic or the cluster is sufficient.
pub(super) fn authorize_creation(cx: &RequestContext, topic: &str) -> Result<(), ErrorCode> {
    cx.authorize_one_of(&[
        (Operation::Create, Resource::Topic(topic)),
        (Operation::Create, Resource::Cluster),
    ])
}

/// Audits topics that were created as a side effect of another request.
pub(super) fn audit_created(cx: &RequestContext, results: &[TopicResult]) {
    for result in results.iter().filter(|result| result.error.is_none()) {
        cx.audit(Operation::Create, Resource::Topic(&result.name).into(), ErrorCode::None);
    }
}

pub(crate) async fn create_topics(
    cx: RequestContext,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let counts = occurrences(request.topics.iter().map(|topic| topic.name.clone()));
    let image = cx.image();
    let capacity = FileCapacity::new(&cx);
    let check = |topic: &CreatableTopic| -> Result<NewTopic, ApiError> {
        if counts[&topic.name] > 1 {
            return Err(duplicate_topic());
        }
        authorize_creation(&cx, &topic.name)?;
        let topic = new_topic(&cx, topic);
        let size_check = cx.sizes(&image).check_topic(&topic);
        size_check.map_err(|reason| ApiError::new(ErrorCode::InvalidConfig, reason))?;
        let partitions = match usize::try_from(topic.partitions) {
            Ok(partitions) => partitions,
            Err(_) if !topic.assignments.is_empty() => topic.assignments.len(),
            Err(_) => usize::try_from(image.cluster().num_partitions).unwrap_or(1),
        };
        let replicas = match usize::try_from(topic.replication_factor) {
            Ok(replicas) => replicas,
            Err(_) => topic.assignments.first().map_or_else(
                || usize::try_from(image.cluster().default_replication_factor).unwrap_or(1),
                |assignment| assignment.replicas.len(),
            ),
        };
        capacity.reserve(partitions, replicas)?;
        cx.charge_mutations(partitions, CREATE_TOPICS_STRICT_SINCE)?;
        Ok(topic)
    };
    let checked: Vec<_> = request.topics.iter().map(check).collect();
    let valid: Vec<NewTopic> =
        checked.iter().filter_map(|topic| topic.as_ref().ok()).cloned().collect();
    let timeout = request_timeout(request.timeout_ms);
    let validate_only = request.validate_only;
    let avoid = cx.dead_nodes(&image);
    let command = ControllerCommand::CreateTopics { topics: valid, validate_only, avoid };
    let applied = submit(&cx, timeout, command).await;
    await_created(&cx, validate_only, &applied, timeout).await;
    let results = merge(checked, applied);
    let topic_response =
        |(topic, result): (&CreatableTopic, Result<TopicResult, ApiError>)| match result {
            Ok(result) => created(&cx, result),
            Err(error) => CreatableTopicResult {
                name: topic.name.clone(),
                error_code: cx.code(error.code),
                error_message: error.text(),
                ..no_details()
            },
        };
    let topics = request.topics.iter().zip(results).map(topic_response).collect();
    let throttle_time_ms = cx.throttle_mutations();
    CreateTopicsResponse { topics, throttle_time_ms }
}

/// Creates the topics that do not exist yet, and returns any failure messages.
pub(super) async fn create_missing(cx: &RequestContext, topics: &[CreatableTopic]) -> Vec<String> {
    let avoid = cx.dead_nodes(&cx.image());
    let topics = topics.iter().map(|topic| new_topic(cx, topic)).collect();
    let command = ControllerCommand::CreateTopics { topics, validate_only: false, avoid };
    let results = match submit(cx, MIN_TIMEOUT, command).await {
        Ok(results) => results,
        Err(error) => return error.text().iter().map(Str::to_string).collect(),
    };
    audit_created(cx, &results);
    let failed = results.into_iter().filter_map(|result| {
        let error = result.error.filter(|e| wire_code(e.code) != ErrorCode::TopicAlreadyExists)?;
        Some(format!("{}: {}", result.name, error.message))
    });
    failed.collect()
}

/// Lets the backup upload the last records of `topics`. Returns what is left of `timeout`.
async fn save_tails(cx: &RequestContext, topics: &[TopicRef], timeout: Duration) -> Duration {
    const WAIT_MAX: Duration = Duration::from_secs(10);
    let (image, start) = (cx.image(), tokio::time::Instant::now());
    let id = |topic: &TopicRef| match topic {
        TopicRef::Name(name) => image.topic(name).map(|topic| topic.id),
        TopicRef::Id(id) => Some(*id),
    };
    if let Some(save) = cx.broker.before_deletion.get() {
        let saved = save(topics.iter().filter_map(id).collect());
        let _ = tokio::time::timeout(WAIT_MAX.min(timeout / 2), saved).await;
    }
    timeout.saturating_sub(start.elapsed())
}

pub(crate) async fn delete_topics(
    cx: RequestContext,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let image = cx.image();
    let by_name = request.topic_names.iter().map(|name| (Some(name.clone()), Uuid::nil()));
    let by_name_or_id = request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
    let requested: Vec<(Option<Str>, Uuid)> = by_name.chain(by_name_or_id).collect();
    let counts = occurrences(requested.iter().cloned());
    let check = |topic: &(Option<Str>, Uuid)| -> Result<TopicRef, ApiError> {
        if counts[topic] > 1 {
            return Err(duplicate_topic());
        }
        let (reference, name, exists) = match topic {
            (Some(name), id) if id.is_nil() => {
                (TopicRef::Name(name.to_string()), Some(&**name), image.topic(name).is_some())
            }
            (None, id) if !id.is_nil() => {
                let metadata = image.topic_by_id(*id);
                (TopicRef::Id(*id), metadata.map(|topic| &*topic.name), metadata.is_some())
            }
            _ => {
                let reason = "specify either a topic name or a topic ID";
                return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
            }
        };
        if let Some(name) = name {
            // DESCRIBE is sufficient to learn that a topic does not exist.
            let op = if exists { Operation::Delete } else { Operation::Describe };
            let on_cluster = (Operation::Delete, Resource::Cluster);
            cx.authorize_one_of(&[(op, Resource::Topic(name)), on_cluster])?;
        }
        let partitions =
            name.and_then(|name| image.topic(name)).map(|topic| topic.partitions.len());
        cx.charge_mutations(partitions.unwrap_or(0), DELETE_TOPICS_STRICT_SINCE)?;
        Ok(reference)
    };
    let checked: Vec<_> = requested.iter().map(check).collect();
    let topics: Vec<_> = checked.iter().filter_map(|topic| topic.as_ref().ok()).cloned().collect();
    let timeout = save_tails(&cx, &topics, request_timeout(request.timeout_ms)).await;
    let applied = submit(&cx, timeout, ControllerCommand::DeleteTopics { topics }).await;
    let topic_response =
        |((name, id), result): ((Option<Str>, Uuid), Result<TopicResult, ApiError>)| match result {
            Ok(result) => DeletableTopicResult {
                name: Some(Str::from(result.name)).filter(|name| !name.is_empty()).or(name),
                topic_id: if result.topic_id.is_nil() { id } else { result.topic_id },
                ..Default::default()
            },
            Err(error) => DeletableTopicResult {
                name,
                topic_id: id,
                error_code: cx.code(error.code),
                error_message: error.text(),
            },
        };
    let responses =
        requested.into_iter().zip(merge(checked, applied)).map(topic_response).collect();
    let throttle_time_ms = cx.throttle_mutations();
    DeleteTopicsResponse { responses, throttle_time_ms }
}

pub(crate) async fn create_partitions(
    cx: RequestContext,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let counts = occurrences(request.topics.iter().map(|topic| topic.name.clone()));
    let image = cx.image();
    let capacity = FileCapacity::new(&cx);
    let check = |topic: &CreatePartitionsTopic| -> Result<NewPartitions, ApiError> {
        if counts[&topic.name] > 1 {
            return Err(duplicate_topic());
        }
        cx.authorize(Operation::Alter, Resource::Topic(&topic.name))?;
        let assignments = topic.assignments.iter().flatten();
        let existing = image.topic(&topic.name).map_or(&[][..], |topic| &topic.partitions);
        let (current, replicas) =
            (existing.len(), existing.first().map_or(1, |p| p.replicas.len()));
        let added = usize::try_from(topic.count).unwrap_or(0).saturating_sub(current);
        capacity.reserve(added, replicas)?;
        cx.charge_mutations(added, CREATE_PARTITIONS_STRICT_SINCE)?;
        Ok(NewPartitions {
            name: topic.name.to_string(),
            total: topic.count,
            assignments: assignments.map(|assignment| assignment.broker_ids.clone()).collect(),
        })
    };
    let checked: Vec<_> = request.topics.iter().map(check).collect();
    let topics = checked.iter().filter_map(|topic| topic.as_ref().ok()).cloned().collect();
    let timeout = request_timeout(request.timeout_ms);
    let validate_only = request.validate_only;
    let avoid = cx.dead_nodes(&image);
    let command = ControllerCommand::CreatePartitions { topics, validate_only, avoid };
    let applied = submit(&cx, timeout, command).await;
    await_created(&cx, validate_only, &applied, timeout).await;
    let topic_response =
        |(topic, result): (&CreatePartitionsTopic, Result<TopicResult, ApiError>)| {
            let error = result.err();
            CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code: error.as_ref().map_or(0, |error| cx.code(error.code)),
                error_message: error.and_then(|error| error.text()),
            }
        };
    let results = request.topics.iter().zip(merge(checked, applied)).map(topic_response).collect();
    let throttle_time_ms = cx.throttle_mutations();
    CreatePartitionsResponse { results, throttle_time_ms }
}

fn new_topic(cx: &RequestContext, topic: &CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.iter().map(|entry| Assignment {
        partition: entry.partition_index,
        replicas: entry.broker_ids.clone(),
    });
    let configs = topic.configs.iter();
    NewTopic {
        initial_term: None,
        name: topic.name.to_string(),
        topic_id: random_uuid(cx),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs
            .map(|c| (c.name.to_string(), c.value.as_deref().map(str::to_owned)))
            .collect(),
    }
}

fn created(cx: &RequestContext, result: TopicResult) -> CreatableTopicResult {
    let name = Str::from(result.name);
    // Partition count, replication factor and configs require DESCRIBE_CONFIGS (KIP-525).
    if !cx.is_allowed(Operation::DescribeConfigs, Resource::Topic(&name)) {
        let topic_config_error_code = cx.code(ErrorCode::TopicAuthorizationFailed);
        let topic_id = result.topic_id;
        return CreatableTopicResult { name, topic_id, topic_config_error_code, ..no_details() };
    }
    let configs = result.configs.into_iter().map(|entry| CreatableTopicConfigs {
        name: Str::from(entry.name),
        value: Some(Str::from(entry.value)),
        read_only: entry.read_only,
        config_source: entry.source as i8,
        is_sensitive: false,
    });
    CreatableTopicResult {
        name,
        topic_id: result.topic_id,
        num_partitions: result.partitions,
        replication_factor: result.replication_factor,
        configs: Some(configs.collect()),
        ..Default::default()
    }
}

fn no_details() -> CreatableTopicResult {
    CreatableTopicResult {
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

fn duplicate_topic() -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, "duplicate topic in request")
}

fn occurrences<K: Hash + Eq>(keys: impl Iterator<Item = K>) -> HashMap<K, usize> {
    let mut counts = HashMap::new();
    for key in keys {
        *counts.entry(key).or_default() += 1;
    }
    counts
}

/// Submits a command to the controller and returns one result per topic.
async fn submit(
    cx: &RequestContext,
    timeout: Duration,
    command: ControllerCommand,
) -> Result<Vec<TopicResult>, ApiError> {
    let empty = match &command {
        ControllerCommand::CreateTopics { topics, .. } => topics.is_empty(),
        ControllerCommand::DeleteTopics { topics } => topics.is_empty(),
        ControllerCommand::CreatePartitions { topics, .. } => topics.is_empty(),
        _ => false,
    };
    if empty {
        return Ok(Vec::new());
    }
    match within(timeout.max(MIN_TIMEOUT), cx.node().controller_request(command)).await {
        Some(Ok(ControllerReply::Topics(results))) => Ok(results),
        Some(Ok(other)) => {
            tracing::error!(?other, "unexpected controller response to a topic command");
            Err(ErrorCode::UnknownServerError.into())
        }
        Some(Err(error)) => Err(controller_error(error)),
        None => Err(ErrorCode::RequestTimedOut.into()),
    }
}

/// Waits for new partitions to elect leaders. A timeout is not an error, since they already exist.
async fn await_created(
    cx: &RequestContext,
    validate_only: bool,
    applied: &Result<Vec<TopicResult>, ApiError>,
    timeout: Duration,
) {
    if let (Ok(results), false) = (applied, validate_only) {
        let groups: Vec<u64> =
            results.iter().flat_map(|topic| topic.groups.iter().copied()).collect();
        await_leaders(cx, &groups, timeout.max(MIN_TIMEOUT)).await;
    }
}

/// Merges the controller's results with the validation errors, in request order.
fn merge<T>(
    checked: Vec<Result<T, ApiError>>,
    applied: Result<Vec<TopicResult>, ApiError>,
) -> Vec<Result<TopicResult, ApiError>> {
    let (mut results, failure) = match applied {
        Ok(results) => (results.into_iter(), None),
        Err(error) => (Vec::new().into_iter(), Some(error)),
    };
    let mut next = || -> Result<TopicResult, ApiError> {
        if let Some(ApiError { code, message }) = &failure {
            return Err(ApiError { code: *code, message: message.clone() });
        }
        // The controller returns one result per submitted topic.
        let mut result = results.next().ok_or(ErrorCode::UnknownServerError)?;
        match result.error.take() {
            Some(error) => Err(ApiError::new(wire_code(error.code), error.message)),
            None => Ok(result),
        }
    };
    checked.into_iter().map(|topic| topic.and_then(|_| next())).collect()
}
