//! DescribeTopicPartitions (KIP-966): paginated topic descriptions.

use std::collections::BTreeSet;
use std::sync::Arc;

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::names;
use headrace_cluster::image::{Image, Partition, Topic};
use headrace_wire::messages::describe_topic_partitions::{
    DescribeTopicPartitionsResponseCursor as NextCursor,
    DescribeTopicPartitionsResponsePartition as PartitionEntry,
    DescribeTopicPartitionsResponseTopic as TopicEntry,
};
use headrace_wire::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use headrace_wire::{ErrorCode, Str};

use crate::context::RequestContext;

/// Kafka's `max.request.partition.size.limit`.
const MAX_PARTITIONS: usize = 2_000;

pub(crate) async fn describe_topic_partitions(
    cx: RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = cx.image();
    let all_topics = request.topics.is_empty();
    let mut names: BTreeSet<Str> = match all_topics {
        true => image.topics().map(|topic| Str::from(&*topic.name)).collect(),
        false => request.topics.iter().map(|topic| topic.name.clone()).collect(),
    };
    let (from, first) = match &request.cursor {
        Some(cursor) => match usize::try_from(cursor.partition_index) {
            Ok(first) => (Some(cursor.topic_name.clone()), first),
            Err(_) => return error_response(&cx, &names, ErrorCode::InvalidRequest),
        },
        None => (None, 0),
    };
    names.retain(|name| from.as_ref().is_none_or(|from| name >= from));
    let is_visible = |name: &&Str| match all_topics {
        true => cx.is_allowed(Operation::Describe, Resource::Topic(name)),
        false => cx.authorize(Operation::Describe, Resource::Topic(name)).is_ok(),
    };
    let (visible, hidden): (Vec<&Str>, Vec<&Str>) = names.iter().partition(is_visible);
    let limit = usize::try_from(request.response_partition_limit).unwrap_or(1);
    let mut remaining = limit.clamp(1, MAX_PARTITIONS);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in visible {
        if remaining == 0 {
            response.next_cursor = Some(cursor(name, 0));
            break;
        }
        let Some(topic) = image.topic(name) else {
            if !all_topics {
                let operations = cx.session.authorized_operations(Resource::Topic(name));
                response.topics.push(TopicEntry {
                    topic_authorized_operations: operations,
                    ..failed(&cx, name, unknown(name))
                });
            }
            continue;
        };
        let start = if from.as_ref() == Some(name) { first } else { 0 };
        let (entry, next) = describe(&cx, &image, topic, start, remaining);
        remaining -= entry.partitions.len();
        response.topics.push(entry);
        if let Some(next) = next {
            response.next_cursor = Some(cursor(name, next));
            break;
        }
    }
    if !all_topics {
        let denied = |name: &&Str| failed(&cx, name, ErrorCode::TopicAuthorizationFailed);
        response.topics.extend(hidden.iter().map(denied));
    }
    response
}

/// The response has no top-level error code, so the error is set on every topic.
fn error_response(
    cx: &RequestContext,
    names: &BTreeSet<Str>,
    error: ErrorCode,
) -> DescribeTopicPartitionsResponse {
    let topics = names.iter().map(|name| failed(cx, name, error)).collect();
    DescribeTopicPartitionsResponse { topics, ..Default::default() }
}

fn unknown(name: &str) -> ErrorCode {
    match names::check(name) {
        Ok(_) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    }
}

fn failed(cx: &RequestContext, name: &Str, error: ErrorCode) -> TopicEntry {
    TopicEntry { error_code: cx.code(error), name: Some(name.clone()), ..Default::default() }
}

fn cursor(name: &Str, partition_index: i32) -> NextCursor {
    NextCursor { topic_name: name.clone(), partition_index }
}

/// Describes up to `limit` partitions from `start`, and returns the next index if more remain.
fn describe(
    cx: &RequestContext,
    image: &Image,
    topic: &Arc<Topic>,
    start: usize,
    limit: usize,
) -> (TopicEntry, Option<i32>) {
    let indexed = topic.partitions.iter().zip(0..);
    let partitions: Vec<PartitionEntry> = indexed
        .skip(start)
        .take(limit)
        .map(|(metadata, index)| partition(cx, image, metadata, index))
        .collect();
    let end = start.saturating_add(partitions.len());
    let next = (end < topic.partitions.len()).then(|| i32::try_from(end).unwrap_or(i32::MAX));
    let entry = TopicEntry {
        name: Some(Str::from(&*topic.name)),
        topic_id: topic.id,
        is_internal: topic.internal,
        partitions,
        topic_authorized_operations: cx.session.authorized_operations(Resource::Topic(&topic.name)),
        ..Default::default()
    };
    (entry, next)
}

fn partition(
    cx: &RequestContext,
    image: &Image,
    metadata: &Partition,
    index: i32,
) -> PartitionEntry {
    let alive = |id: &i32| cx.node().is_alive(*id) && image.node(*id).is_some();
    let leader = cx.live_leader(metadata.group).filter(|i| cx.reachable(image, i.leader).is_some());
    let live = leader.as_ref();
    PartitionEntry {
        partition_index: index,
        leader_id: live.map_or(-1, |info| info.leader),
        leader_epoch: cx.last_epoch(metadata.group),
        replica_nodes: metadata.replicas.clone(),
        isr_nodes: match leader {
            Some(info) => cx.node().reported_in_sync(metadata.group, info, &metadata.replicas),
            None => metadata.replicas.iter().copied().filter(alive).collect(),
        },
        // Raft elects leaders by majority, so there are no eligible leader replicas.
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
        offline_replicas: metadata.replicas.iter().copied().filter(|id| !alive(id)).collect(),
        ..Default::default()
    }
}
