//! Authorizes consumer group requests (KIP-848) and OffsetDelete, then forwards them to the
//! coordinator.

use headrace_access::{Operation, Resource};
use headrace_coordinators::Caller;
use headrace_wire::messages::consumer_group_describe::DescribedGroup;
use headrace_wire::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteResponsePartition,
};
use headrace_wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, OffsetDeleteRequest, OffsetDeleteResponse,
};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use super::groups::split_authorized;
use super::{linked_groups, lookup};
use crate::context::RequestContext;

pub(crate) async fn heartbeat(
    cx: RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let topics = request.subscribed_topic_names.iter().flatten();
    let allowed = cx.authorize(Operation::Read, Resource::Group(&request.group_id));
    let allowed = allowed.and_then(|()| cx.authorize_topics(Operation::Describe, topics));
    if let Err(error) = allowed {
        let error_code = cx.code(error);
        return ConsumerGroupHeartbeatResponse { error_code, ..Default::default() };
    }
    if request.member_epoch == 0 {
        let has_regex = request.subscribed_topic_regex.as_ref().is_some_and(|re| !re.is_empty());
        let topics = request.subscribed_topic_names.as_deref().filter(|_| !has_regex);
        if let Err(error) = linked_groups::admit(&cx, &request.group_id, topics).await {
            let (error_code, error_message) = (cx.code(error.code), error.text());
            return ConsumerGroupHeartbeatResponse {
                error_code,
                error_message,
                ..Default::default()
            };
        }
    }
    let caller = Caller { topic_filter: cx.session.topic_filter(), ..cx.caller() };
    let (group, epoch) = (request.group_id.clone(), request.member_epoch);
    let response = cx.broker.groups.consumer_group_heartbeat(caller, request).await;
    cx.record_epoch(&group, response.error_code, epoch, response.member_epoch);
    cx.count_error(response.error_code);
    response
}

pub(crate) async fn describe(
    cx: RequestContext,
    mut request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let operations = request.include_authorized_operations;
    let names = std::mem::take(&mut request.group_ids);
    let (allowed, mut rejected) = split_authorized(&cx, Operation::Describe, names);
    let (unnamed, allowed) = allowed.into_iter().partition(|id: &Str| id.is_empty());
    rejected.extend(Vec::into_iter(unnamed).map(|id| (id, ErrorCode::InvalidGroupId)));
    request.group_ids = allowed;
    let mut response = cx.broker.groups.consumer_group_describe(cx.caller(), request).await;
    for group in &mut response.groups {
        let assigned = group.members.iter().flat_map(|m| [&m.assignment, &m.target_assignment]);
        let topics = assigned.flat_map(|assignment| &assignment.topic_partitions);
        if let Err(error) = cx.authorize_group_topics(topics.map(|topic| &*topic.topic_name)) {
            *group = DescribedGroup {
                group_id: group.group_id.clone(),
                error_code: error.code.code(),
                error_message: error.text(),
                ..Default::default()
            };
        }
        cx.count_error(group.error_code);
        if operations && group.error_code == 0 {
            let resource = Resource::Group(&group.group_id);
            group.authorized_operations = cx.session.authorized_operations(resource);
        }
    }
    response.groups.extend(rejected.into_iter().map(|(group_id, error)| DescribedGroup {
        group_id,
        error_code: cx.code(error),
        ..Default::default()
    }));
    response
}

pub(crate) async fn offset_delete(
    cx: RequestContext,
    mut request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    if let Err(error) = cx.authorize(Operation::Delete, Resource::Group(&request.group_id)) {
        return OffsetDeleteResponse { error_code: cx.code(error), ..Default::default() };
    }
    let image = cx.image();
    let mut rejected = Vec::with_capacity(request.topics.len());
    for topic in &mut request.topics {
        let readable = cx.authorize(Operation::Read, Resource::Topic(&topic.name));
        let metadata =
            readable.and_then(|()| lookup::topic(&image, false, &topic.name, Uuid::nil()));
        let mut unknown = Vec::new();
        topic.partitions.retain(|partition| {
            let group = metadata
                .and_then(|metadata| lookup::replica_group(metadata, partition.partition_index));
            unknown.extend(group.err().map(|error| partition_failure(&cx, partition, error)));
            group.is_ok()
        });
        rejected.push(unknown);
    }
    let mut response = cx.broker.groups.offset_delete(cx.caller(), request).await;
    cx.count_error(response.error_code);
    let codes = response.topics.iter().flat_map(|topic| &topic.partitions);
    codes.for_each(|partition| cx.count_error(partition.error_code));
    // The response lists topics in request order.
    for (topic, rejected) in response.topics.iter_mut().zip(rejected) {
        topic.partitions.extend(rejected);
    }
    response
}

fn partition_failure(
    cx: &RequestContext,
    partition: &OffsetDeleteRequestPartition,
    error: ErrorCode,
) -> OffsetDeleteResponsePartition {
    OffsetDeleteResponsePartition {
        partition_index: partition.partition_index,
        error_code: cx.code(error),
    }
}
