//! Streams groups (KIP-1071): authorization and internal topic creation. The coordinator handles
//! everything else.

use std::collections::BTreeSet;

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::names;
use headrace_wire::messages::create_topics::CreatableTopic;
use headrace_wire::messages::streams_group_describe::DescribedGroup;
use headrace_wire::messages::streams_group_heartbeat::Topology;
use headrace_wire::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
};
use headrace_wire::{CollectOrdered, ErrorCode, Str};

use super::groups::split_authorized;
use super::linked_groups;
use super::topics::{authorize_creation, create_missing};
use crate::context::RequestContext;
use crate::error::ApiError;

/// A heartbeat status code.
const MISSING_INTERNAL_TOPICS: i8 = 3;

pub(crate) async fn heartbeat(
    cx: RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    if let Err(error) = admit(&cx, &request).await {
        return StreamsGroupHeartbeatResponse {
            error_code: cx.code(error.code),
            error_message: error.text(),
            status: Some(Vec::new()),
            ..Default::default()
        };
    }
    let coordinators = &cx.broker.groups;
    let (group, epoch) = (request.group_id.clone(), request.member_epoch);
    let (mut response, missing) = coordinators.streams_group_heartbeat(cx.caller(), request).await;
    cx.record_epoch(&group, response.error_code, epoch, response.member_epoch);
    cx.count_error(response.error_code);
    if !missing.is_empty() {
        let failures = create(&cx, &missing).await;
        let statuses = response.status.iter_mut().flatten();
        let is_relevant = |status: &&mut _| reports_missing_topics(status);
        if let (Some(status), false) = (statuses.into_iter().find(is_relevant), failures.is_empty())
        {
            let detail = format!("{}; {}", status.status_detail, failures.join("; "));
            status.status_detail = detail.into();
        }
    }
    response
}

fn reports_missing_topics(
    status: &headrace_wire::messages::streams_group_heartbeat::Status,
) -> bool {
    status.status_code == MISSING_INTERNAL_TOPICS
}

async fn admit(
    cx: &RequestContext,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    check(cx, request)?;
    let Some(topology) = request.topology.as_ref().filter(|_| request.member_epoch == 0) else {
        return Ok(());
    };
    let topics: Vec<Str> = required_topics(topology).into_iter().cloned().collect();
    linked_groups::admit(cx, &request.group_id, Some(&topics)).await
}

fn check(cx: &RequestContext, request: &StreamsGroupHeartbeatRequest) -> Result<(), ApiError> {
    cx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    let Some(topology) = &request.topology else { return Ok(()) };
    let (image, topics) = (cx.image(), required_topics(topology));
    let internal = |name: &&&Str| image.topic(name).is_some_and(|topic| topic.internal);
    let internal: Vec<&str> = topics.iter().filter(internal).map(|name| &***name).collect();
    if !internal.is_empty() {
        let names = internal.join(",");
        let reason = format!(
            "Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."
        );
        return Err(ApiError::new(ErrorCode::StreamsInvalidTopology, reason));
    }
    let invalid: Vec<&str> =
        topics.iter().map(|name| &***name).filter(|name| names::check(name).is_err()).collect();
    if !invalid.is_empty() {
        let reason = format!("Topic names {} are not valid topic names.", invalid.join(","));
        return Err(ApiError::new(ErrorCode::StreamsInvalidTopology, reason));
    }
    cx.authorize_topics(Operation::Describe, topics)?;
    Ok(())
}

fn required_topics(topology: &Topology) -> BTreeSet<&Str> {
    let topics = topology.subtopologies.iter().flat_map(|subtopology| {
        let internal =
            subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        let sinks = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
        sinks.chain(internal.map(|topic| &topic.name))
    });
    topics.collect_set()
}

/// Creates the missing topics if authorized, and returns any failure messages.
async fn create(cx: &RequestContext, missing: &[CreatableTopic]) -> Vec<String> {
    let names = missing.iter().map(|topic| &*topic.name);
    let rejected: Vec<&str> = names.filter(|name| authorize_creation(cx, name).is_err()).collect();
    if !rejected.is_empty() {
        return vec![format!("Unauthorized to CREATE on topics {}.", rejected.join(", "))];
    }
    create_missing(cx, missing).await
}

pub(crate) async fn update_description(
    cx: RequestContext,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    if let Err(error) = cx.authorize(Operation::Read, Resource::Group(&request.group_id)) {
        return StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: cx.code(error),
            ..Default::default()
        };
    }
    let response = cx.broker.groups.update_topology_description(cx.caller(), request).await;
    cx.count_error(response.error_code);
    response
}

pub(crate) async fn describe(
    cx: RequestContext,
    mut request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let operations = request.include_authorized_operations;
    let names = std::mem::take(&mut request.group_ids);
    let (allowed, mut rejected) = split_authorized(&cx, Operation::Describe, names);
    let (unnamed, allowed) = allowed.into_iter().partition(|id: &Str| id.is_empty());
    rejected.extend(Vec::into_iter(unnamed).map(|id| (id, ErrorCode::InvalidGroupId)));
    request.group_ids = allowed;
    let mut response = cx.broker.groups.streams_group_describe(cx.caller(), request).await;
    for group in &mut response.groups {
        if let Err(error) = cx.authorize_group_topics(topics_of(group).into_iter()) {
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

/// Returns every topic of a group's topology.
fn topics_of(group: &DescribedGroup) -> Vec<&str> {
    let subtopologies = group.topology.iter().flat_map(|topology| &topology.subtopologies);
    let topics = subtopologies.flatten().flat_map(|subtopology| {
        let internal =
            subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        let named = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
        named.chain(internal.map(|topic| &topic.name))
    });
    topics.map(|name| &**name).collect()
}
