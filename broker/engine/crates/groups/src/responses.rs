//! Builders for responses that carry only errors.

use headrace_wire::messages::delete_groups::DeletableGroupResult;
use headrace_wire::messages::leave_group::{MemberIdentity, MemberResponse};
use headrace_wire::messages::offset_commit::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use headrace_wire::messages::offset_delete::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use headrace_wire::messages::txn_offset_commit::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use headrace_wire::messages::{
    ConsumerGroupHeartbeatResponse, HeartbeatResponse, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, StreamsGroupHeartbeatResponse,
    StreamsGroupTopologyDescriptionUpdateResponse, SyncGroupResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use headrace_wire::{ErrorCode, Str};

use crate::api::Response;
use crate::rejection::Rejection;

pub(crate) fn consumer_heartbeat_error(Rejection(code, message): Rejection) -> Response {
    Response::ConsumerHeartbeat(ConsumerGroupHeartbeatResponse {
        error_code: code.code(),
        error_message: Some(message.into()),
        ..Default::default()
    })
}

pub(crate) fn streams_heartbeat_error(Rejection(code, message): Rejection) -> Response {
    let response = StreamsGroupHeartbeatResponse {
        error_code: code.code(),
        error_message: Some(message.into()),
        status: Some(Vec::new()),
        ..Default::default()
    };
    Response::StreamsHeartbeat(response, Vec::new())
}

pub(crate) fn description_update(outcome: Result<(), Rejection>) -> Response {
    let mut response = StreamsGroupTopologyDescriptionUpdateResponse::default();
    if let Err(Rejection(code, message)) = outcome {
        (response.error_code, response.error_message) = (code.code(), Some(message.into()));
    }
    Response::UpdateTopologyDescription(response)
}

/// Builds a JoinGroup error response. The protocol name is not nullable before version 7.
pub(crate) fn join_error(member_id: &str, version: i16, code: ErrorCode) -> Response {
    Response::Join(JoinGroupResponse {
        error_code: code.code(),
        generation_id: -1,
        protocol_name: (version < 7).then(|| Str::from("")),
        member_id: member_id.into(),
        ..Default::default()
    })
}

pub(crate) fn sync_error(code: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: code.code(), ..Default::default() }
}

pub(crate) fn heartbeat(code: ErrorCode) -> HeartbeatResponse {
    HeartbeatResponse { error_code: code.code(), ..Default::default() }
}

pub(crate) fn leave_error(code: ErrorCode) -> LeaveGroupResponse {
    LeaveGroupResponse { error_code: code.code(), ..Default::default() }
}

pub(crate) fn delete_result(group: &str, code: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult { group_id: group.into(), error_code: code.code(), error_message: None }
}

/// Builds an OffsetCommit response from one code per partition, in request order.
pub(crate) fn commit_response(
    request: &OffsetCommitRequest,
    mut codes: impl Iterator<Item = ErrorCode>,
) -> Response {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes);
        let partitions = partitions.map(|(partition, code)| OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: code.code(),
        });
        let (name, topic_id) = (topic.name.clone(), topic.topic_id);
        OffsetCommitResponseTopic { name, topic_id, partitions: partitions.collect() }
    });
    Response::OffsetCommit(OffsetCommitResponse { topics: topics.collect(), ..Default::default() })
}

pub(crate) fn offset_delete_error(code: ErrorCode) -> OffsetDeleteResponse {
    OffsetDeleteResponse { error_code: code.code(), ..Default::default() }
}

/// Builds an OffsetDelete response from one code per partition, in request order.
pub(crate) fn offset_delete_response(
    request: &OffsetDeleteRequest,
    codes: &[ErrorCode],
) -> OffsetDeleteResponse {
    let mut codes = codes.iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes);
        let partitions = partitions.map(|(partition, code)| OffsetDeleteResponsePartition {
            partition_index: partition.partition_index,
            error_code: code.code(),
        });
        OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
    });
    OffsetDeleteResponse { topics: topics.collect(), ..Default::default() }
}

/// The first LeaveGroup version that supports multiple members.
const BATCHED_FROM: i16 = 3;

pub(crate) fn leaving_members(version: i16, request: &LeaveGroupRequest) -> Vec<MemberIdentity> {
    if version >= BATCHED_FROM {
        return request.members.clone();
    }
    vec![MemberIdentity { member_id: request.member_id.clone(), ..Default::default() }]
}

/// Builds a LeaveGroup response from one code per member.
pub(crate) fn leave_response(
    version: i16,
    leaving: &[MemberIdentity],
    codes: &[ErrorCode],
) -> LeaveGroupResponse {
    if version < BATCHED_FROM {
        return leave_error(codes.first().copied().unwrap_or(ErrorCode::None));
    }
    let members = leaving.iter().zip(codes).map(|(member, code)| MemberResponse {
        member_id: member.member_id.clone(),
        group_instance_id: member.group_instance_id.clone(),
        error_code: code.code(),
    });
    LeaveGroupResponse { members: members.collect(), ..Default::default() }
}

/// Builds a TxnOffsetCommit response from one code per partition, in request order.
pub(crate) fn txn_commit_response(
    request: &TxnOffsetCommitRequest,
    mut codes: impl Iterator<Item = ErrorCode>,
) -> Response {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes);
        let partitions = partitions.map(|(partition, code)| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: code.code(),
        });
        let (name, topic_id) = (topic.name.clone(), topic.topic_id);
        TxnOffsetCommitResponseTopic { name, topic_id, partitions: partitions.collect() }
    });
    let topics = topics.collect();
    Response::TxnOffsetCommit(TxnOffsetCommitResponse { topics, ..Default::default() })
}
