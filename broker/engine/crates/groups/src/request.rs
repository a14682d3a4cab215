//! Request routing keys and error responses.

use std::iter::repeat;

use headrace_wire::messages::describe_groups::DescribedGroup;
use headrace_wire::messages::offset_fetch::OffsetFetchResponseGroup;
use headrace_wire::messages::{
    consumer_group_describe, streams_group_describe, ConsumerGroupHeartbeatResponse,
};
use headrace_wire::ErrorCode;

use crate::api::{Request, Response};
use crate::rejection::Rejection;
use crate::responses::{
    commit_response, consumer_heartbeat_error, delete_result, description_update, heartbeat,
    join_error, leave_error, offset_delete_error, streams_heartbeat_error, sync_error,
    txn_commit_response,
};

impl Request {
    /// Returns the group ID, or `None` for [`Request::List`] and [`Request::EndTransaction`].
    pub fn group(&self) -> Option<&str> {
        match self {
            Request::Join(request) => Some(&request.group_id),
            Request::Sync(request) => Some(&request.group_id),
            Request::Heartbeat(request) => Some(&request.group_id),
            Request::Leave(request) => Some(&request.group_id),
            Request::OffsetCommit(request) | Request::ImportOffsets(request) => {
                Some(&request.group_id)
            }
            Request::OffsetFetch(request) => Some(&request.group_id),
            Request::Describe(group)
            | Request::Delete(group)
            | Request::DescribeConsumers(group)
            | Request::DescribeStreams(group) => Some(group),
            Request::StreamsHeartbeat(request) => Some(&request.group_id),
            Request::UpdateTopologyDescription(request) => Some(&request.group_id),
            Request::DeleteOffsets(request) => Some(&request.group_id),
            Request::ConsumerHeartbeat(request) => Some(&request.group_id),
            Request::StableOffsetFetch(request) => Some(&request.group_id),
            Request::TxnOffsetCommit(commit) => Some(&commit.request.group_id),
            Request::List { .. } | Request::EndTransaction { .. } => None,
        }
    }

    /// Returns the rejection if this request would create a group whose ID a share group has.
    pub fn share_group_conflict(&self, version: i16) -> Option<Response> {
        let code = ErrorCode::GroupIdNotFound;
        let group = self.group()?;
        Some(match self {
            Request::Join(request) if request.member_id.is_empty() => {
                self.error_response(version, ErrorCode::InconsistentGroupProtocol)
            }
            Request::OffsetCommit(request) | Request::ImportOffsets(request)
                if request.generation_id_or_member_epoch < 0 =>
            {
                self.error_response(version, code)
            }
            Request::TxnOffsetCommit(commit)
                if commit.request.generation_id_or_member_epoch < 0 =>
            {
                self.error_response(version, code)
            }
            Request::ConsumerHeartbeat(request) if request.member_epoch == 0 => {
                consumer_heartbeat_error(Rejection::wrong_group_type(group, "consumer"))
            }
            Request::StreamsHeartbeat(request) if request.member_epoch == 0 => {
                streams_heartbeat_error(Rejection::wrong_group_type(group, "streams"))
            }
            _ => return None,
        })
    }

    /// Builds the response that rejects this request with `code`.
    pub fn error_response(&self, version: i16, code: ErrorCode) -> Response {
        match self {
            Request::Join(request) => join_error(&request.member_id, version, code),
            Request::Sync(_) => Response::Sync(sync_error(code)),
            Request::Heartbeat(_) => Response::Heartbeat(heartbeat(code)),
            Request::Leave(_) => Response::Leave(leave_error(code)),
            Request::OffsetCommit(request) | Request::ImportOffsets(request) => {
                commit_response(request, repeat(code))
            }
            Request::OffsetFetch(request) | Request::StableOffsetFetch(request) => {
                Response::OffsetFetch(OffsetFetchResponseGroup {
                    group_id: request.group_id.clone(),
                    error_code: code.code(),
                    ..Default::default()
                })
            }
            Request::TxnOffsetCommit(commit) => txn_commit_response(&commit.request, repeat(code)),
            Request::EndTransaction { .. } => Response::TransactionEnded(code),
            Request::List { .. } => Response::List(Vec::new()),
            Request::Describe(group) => Response::Describe(DescribedGroup {
                group_id: group.into(),
                error_code: code.code(),
                ..Default::default()
            }),
            Request::Delete(group) => Response::Delete(delete_result(group, code)),
            Request::DeleteOffsets(_) => Response::DeleteOffsets(offset_delete_error(code)),
            Request::ConsumerHeartbeat(_) => {
                Response::ConsumerHeartbeat(ConsumerGroupHeartbeatResponse {
                    error_code: code.code(),
                    ..Default::default()
                })
            }
            Request::DescribeConsumers(group) => {
                Response::DescribeConsumers(consumer_group_describe::DescribedGroup {
                    group_id: group.into(),
                    error_code: code.code(),
                    ..Default::default()
                })
            }
            Request::StreamsHeartbeat(_) => {
                streams_heartbeat_error(Rejection(code, code.text().into()))
            }
            Request::UpdateTopologyDescription(_) => {
                description_update(Err(Rejection(code, code.text().into())))
            }
            Request::DescribeStreams(group) => {
                Response::DescribeStreams(Box::new(streams_group_describe::DescribedGroup {
                    group_id: group.into(),
                    error_code: code.code(),
                    ..Default::default()
                }))
            }
        }
    }
}
