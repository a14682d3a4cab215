//! FindCoordinator and the classic group APIs. Requests are authorized here and handled by the
//! coordinator.

use std::collections::BTreeSet;

use headrace_access::{Operation, Resource};
use headrace_coordinators::AuthorizeDescribe;
use headrace_wire::messages::find_coordinator::Coordinator;
use headrace_wire::messages::offset_commit::{
    OffsetCommitRequestTopic, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use headrace_wire::messages::{
    delete_groups::DeletableGroupResult, describe_groups::DescribedGroup, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest,
    ListGroupsResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
    OffsetFetchResponse, SyncGroupRequest, SyncGroupResponse,
};
use headrace_wire::{CollectOrdered, ErrorCode, Str};

use super::{librdkafka, linked_groups, share_groups};
use crate::context::RequestContext;
use crate::error::ApiError;

/// FindCoordinator key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// Share partition keys have the form `group:topic-id:partition` (KIP-932).
const SHARE: i8 = 2;
/// The first version with multiple keys per request.
const BATCHED_SINCE: i16 = 4;
/// Length of a base64-encoded topic ID.
const TOPIC_ID_CHARS: usize = 22;
/// The first version that supports share coordinators.
const SHARE_SINCE: i16 = 6;

pub(crate) async fn find_coordinator(
    cx: RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    if cx.version < BATCHED_SINCE {
        let coordinator = locate(&cx, request.key, request.key_type).await;
        return FindCoordinatorResponse {
            error_code: coordinator.error_code,
            error_message: coordinator.error_message,
            node_id: coordinator.node_id,
            host: coordinator.host,
            port: coordinator.port,
            ..Default::default()
        };
    }
    let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
    for key in request.coordinator_keys {
        coordinators.push(locate(&cx, key, request.key_type).await);
    }
    FindCoordinatorResponse { coordinators, ..Default::default() }
}

async fn locate(cx: &RequestContext, key: Str, key_type: i8) -> Coordinator {
    match find(cx, &key, key_type).await {
        Ok((node_id, host, port)) => Coordinator { key, node_id, host, port, ..Default::default() },
        Err(error) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code: cx.code(error.code),
            error_message: error.text(),
            ..Default::default()
        },
    }
}

/// Validates a `group:topic-id:partition` key with a base64 topic ID.
fn check_share_key(key: &str) -> Result<(), ApiError> {
    let mut parts = key.rsplitn(3, ':');
    let (partition, topic, group) = (parts.next(), parts.next(), parts.next());
    let partition = partition.and_then(|text| text.parse::<i32>().ok());
    let is_base64 = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'_');
    let topic = topic.filter(|id| id.len() == TOPIC_ID_CHARS && id.bytes().all(is_base64));
    let group = group.filter(|group| !group.is_empty());
    match (group, topic, partition) {
        (Some(_), Some(_), Some(_)) => Ok(()),
        _ => Err(ApiError::new(ErrorCode::InvalidRequest, "invalid share partition key")),
    }
}

async fn find(cx: &RequestContext, key: &str, key_type: i8) -> Result<(i32, Str, i32), ApiError> {
    let node = match key_type {
        GROUP => {
            cx.authorize(Operation::Describe, Resource::Group(key))?;
            cx.broker.groups.find(key).await?
        }
        TRANSACTION => {
            cx.authorize(Operation::Describe, Resource::TransactionalId(key))?;
            cx.broker.transactions.find(key).await?
        }
        SHARE if cx.version >= SHARE_SINCE => {
            cx.authorize(Operation::ClusterAction, Resource::Cluster)?;
            check_share_key(key)?;
            cx.broker.shares.states.find(key).await?
        }
        _ => {
            let reason = "unknown coordinator type";
            return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
        }
    };
    let image = cx.image();
    let info = cx.reachable(&image, node).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let endpoint = info.listener(cx.listener()).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    Ok((node, Str::from(&endpoint.host), i32::from(endpoint.port)))
}

/// The first version of JoinGroup in which a protocol's name can be null.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// The first version of SyncGroup in which a member names its protocol (KIP-559).
const SYNC_PROTOCOL_SINCE: i16 = 5;

/// Defines a handler that requires READ on the group and forwards to the coordinator.
macro_rules! forward_to_coordinator {
    ($name:ident, $request:ty, $response:ident) => {
        pub(crate) async fn $name(cx: RequestContext, request: $request) -> $response {
            let group = Resource::Group(&request.group_id);
            if let Err(error) = cx.authorize(Operation::Read, group) {
                return $response { error_code: cx.code(error), ..Default::default() };
            }
            let response = cx.broker.groups.$name(cx.caller(), request).await;
            cx.count_error(response.error_code);
            response
        }
    };
}

forward_to_coordinator!(heartbeat, HeartbeatRequest, HeartbeatResponse);
forward_to_coordinator!(leave_group, LeaveGroupRequest, LeaveGroupResponse);

pub(crate) async fn sync_group(cx: RequestContext, request: SyncGroupRequest) -> SyncGroupResponse {
    let unnamed = request.protocol_type.is_none() || request.protocol_name.is_none();
    let checked = match cx.authorize(Operation::Read, Resource::Group(&request.group_id)) {
        Ok(()) if cx.version >= SYNC_PROTOCOL_SINCE && unnamed => {
            Err(ErrorCode::InconsistentGroupProtocol)
        }
        allowed => allowed,
    };
    if let Err(error) = checked {
        return SyncGroupResponse { error_code: cx.code(error), ..Default::default() };
    }
    let response = cx.broker.groups.sync_group(cx.caller(), request).await;
    cx.count_error(response.error_code);
    response
}

pub(crate) async fn join_group(cx: RequestContext, request: JoinGroupRequest) -> JoinGroupResponse {
    let mut allowed = cx.authorize(Operation::Read, Resource::Group(&request.group_id));
    if allowed.is_ok() && request.member_id.is_empty() {
        let topics = linked_groups::subscription(&request);
        let admitted = linked_groups::admit(&cx, &request.group_id, topics.as_deref()).await;
        allowed = admitted.map_err(|error| error.code);
    }
    if let Err(error) = allowed {
        return JoinGroupResponse {
            error_code: cx.code(error),
            generation_id: -1,
            protocol_name: (cx.version < NULL_PROTOCOL_SINCE).then(Str::default),
            ..Default::default()
        };
    }
    let group = request.group_id.detach();
    let response = cx.broker.groups.join_group(cx.caller(), request).await;
    cx.record_epoch(&group, response.error_code, 0, response.generation_id);
    cx.count_error(response.error_code);
    response
}

pub(crate) async fn offset_commit(
    cx: RequestContext,
    mut request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let image = cx.image();
    let error_for = |topic: &OffsetCommitRequestTopic| {
        let name = match topic.name.is_empty() {
            // The coordinator rejects unknown topic IDs.
            true => image.topic_by_id(topic.topic_id).map(|metadata| &*metadata.name),
            false => Some(&*topic.name),
        };
        let group = cx.authorize(Operation::Read, Resource::Group(&request.group_id));
        let topic =
            |()| name.map_or(Ok(()), |name| cx.authorize(Operation::Read, Resource::Topic(name)));
        group.and_then(topic).err()
    };
    let failure = |topic: OffsetCommitRequestTopic, error| {
        let partitions = topic.partitions.iter().map(|p| OffsetCommitResponsePartition {
            partition_index: p.partition_index,
            error_code: cx.code(error),
        });
        let (partitions, name, topic_id) = (partitions.collect(), topic.name, topic.topic_id);
        OffsetCommitResponseTopic { partitions, name, topic_id }
    };
    let mut rejected = Vec::new();
    let mut allowed = Vec::with_capacity(request.topics.len());
    for topic in std::mem::take(&mut request.topics) {
        match error_for(&topic) {
            Some(error) => rejected.push(failure(topic, error)),
            None => allowed.push(topic),
        }
    }
    let topics = allowed.iter().map(|topic| (&*topic.name, topic.topic_id)).collect();
    let permit = linked_groups::begin_commit(&cx, &request.group_id, topics).await;
    if let Err(error) = permit {
        rejected.extend(allowed.drain(..).map(|topic| failure(topic, error)));
    }
    if allowed.is_empty() && !rejected.is_empty() {
        return OffsetCommitResponse { topics: rejected, ..Default::default() };
    }
    request.topics = allowed;
    let linked = permit.ok().flatten().map(|permit| (permit, request.clone()));
    let mut response = cx.broker.groups.offset_commit(cx.caller(), request).await;
    if let Some((permit, request)) = linked {
        Box::pin(linked_groups::forward(&image, &permit, &request, &mut response)).await;
    }
    let codes = response.topics.iter().flat_map(|topic| &topic.partitions);
    codes.for_each(|partition| cx.count_error(partition.error_code));
    response.topics.append(&mut rejected);
    response
}

pub(crate) async fn offset_fetch(
    cx: RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let image = cx.image();
    let group_topics = request.groups.iter().flat_map(|group| group.topics.iter().flatten());
    let group_topics = group_topics.map(|topic| match image.topic_by_id(topic.topic_id) {
        Some(metadata) => metadata.name.to_string(),
        None => topic.name.to_string(),
    });
    let named = request.topics.iter().flatten().map(|topic| topic.name.to_string());
    let named: BTreeSet<String> = named.chain(group_topics).collect_set();
    let group = |group: &str| cx.authorize(Operation::Describe, Resource::Group(group));
    let topic = |topic: &str| match named.contains(topic) {
        true => cx.authorize(Operation::Describe, Resource::Topic(topic)),
        // Leaving a topic out of "all topics" is not a denial.
        false if cx.is_allowed(Operation::Describe, Resource::Topic(topic)) => Ok(()),
        false => Err(ErrorCode::TopicAuthorizationFailed),
    };
    let authorize = AuthorizeDescribe { group: &group, topic: &topic };
    let replacements = linked_groups::prepare_fetch(&cx, &request).await;
    let librdkafka_request = librdkafka::matches(&cx).then(|| request.clone());
    let mut response = cx.broker.groups.offset_fetch(cx.caller(), request, authorize).await;
    linked_groups::replace(&image, &replacements, &mut response);
    if let Some(request) = librdkafka_request {
        librdkafka::request_retry(request, &mut response);
    }
    cx.count_error(response.error_code);
    response.groups.iter().for_each(|group| cx.count_error(group.error_code));
    response
}

pub(crate) async fn list_groups(
    cx: RequestContext,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    let can_list_all = cx.is_allowed(Operation::Describe, Resource::Cluster);
    let (shares, share_error) = share_groups::list(&cx, &request).await;
    let mut response = cx.broker.groups.list_groups(cx.caller(), request).await;
    response.groups.extend(shares);
    response.groups.sort_by(|a, b| a.group_id.as_str().cmp(b.group_id.as_str()));
    if let (Some(code), 0) = (share_error, response.error_code) {
        response.error_code = code.code();
    }
    cx.count_error(response.error_code);
    response.groups.retain(|group| {
        can_list_all || cx.is_allowed(Operation::Describe, Resource::Group(&group.group_id))
    });
    response
}

pub(crate) async fn describe_groups(
    cx: RequestContext,
    mut request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let operations = request.include_authorized_operations && cx.version >= 3;
    let (allowed, rejected) =
        split_authorized(&cx, Operation::Describe, std::mem::take(&mut request.groups));
    request.groups = allowed;
    let mut response = if request.groups.is_empty() && !rejected.is_empty() {
        DescribeGroupsResponse::default()
    } else {
        cx.broker.groups.describe_groups(cx.caller(), request).await
    };
    for group in &mut response.groups {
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

pub(crate) async fn delete_groups(
    cx: RequestContext,
    mut request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let names = std::mem::take(&mut request.groups_names);
    let (allowed, rejected) = split_authorized(&cx, Operation::Delete, names);
    let mut shares = Vec::new();
    for group in allowed {
        match share_groups::delete(&cx, &group).await {
            Some(result) => shares.push(result),
            None => request.groups_names.push(group),
        }
    }
    let mut response = if request.groups_names.is_empty() {
        DeleteGroupsResponse::default()
    } else {
        cx.broker.groups.delete_groups(cx.caller(), request).await
    };
    response.results.append(&mut shares);
    response.results.iter().for_each(|group| cx.count_error(group.error_code));
    response.results.extend(rejected.into_iter().map(|(group_id, error)| DeletableGroupResult {
        group_id,
        error_code: cx.code(error),
        error_message: None,
    }));
    response
}

/// Splits groups into authorized ones and denied ones with their error.
pub(super) fn split_authorized(
    cx: &RequestContext,
    op: Operation,
    groups: Vec<Str>,
) -> (Vec<Str>, Vec<(Str, ErrorCode)>) {
    let mut rejected = Vec::new();
    let mut allowed = Vec::with_capacity(groups.len());
    for group in groups {
        match cx.authorize(op, Resource::Group(&group)) {
            Ok(()) => allowed.push(group),
            Err(error) => rejected.push((group, error)),
        }
    }
    (allowed, rejected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_key_needs_group_topic_id_and_partition() {
        let id = "AAAAAAAAAAAAAAAAAAAAAQ";
        assert!(check_share_key(&format!("group:{id}:0")).is_ok());
        assert!(check_share_key(&format!("a:group:{id}:0")).is_ok(), "colons in a group's name");
        for bad in [
            "group".to_owned(),
            format!(":{id}:0"),
            format!("group:{id}:x"),
            "group:no-id:0".to_owned(),
            "group:00000000-0000-0000-0000-00000000beef:0".to_owned(),
        ] {
            assert!(check_share_key(&bad).is_err(), "{bad}");
        }
    }
}
