//! Translates classic group requests into coordinator requests, one per group.

use headrace_groups::{Request, Response};
use headrace_wire::messages::delete_groups::DeletableGroupResult;
use headrace_wire::messages::describe_groups::DescribedGroup;
use headrace_wire::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse, SyncGroupRequest, SyncGroupResponse,
};
use headrace_wire::{ErrorCode, Str};

use crate::{Caller, GroupCoordinators};

/// Returned if a coordinator sends the wrong response type, which is a server bug.
const UNEXPECTED_RESPONSE: i16 = ErrorCode::UnknownServerError.code();

/// Defines a method for a single-group request whose response has a top-level error code.
macro_rules! single_group_request {
    ($(#[$doc:meta])* $name:ident, $variant:ident, $request:ty, $response:ident) => {
        $(#[$doc])*
        pub async fn $name(&self, caller: Caller, request: $request) -> $response {
            match self.route(&caller, Request::$variant(request)).await {
                Response::$variant(response) => response,
                _ => $response { error_code: UNEXPECTED_RESPONSE, ..Default::default() },
            }
        }
    };
}

impl GroupCoordinators {
    single_group_request!(
        /// Responds when the rebalance completes, which can take up to the rebalance timeout.
        join_group, Join, JoinGroupRequest, JoinGroupResponse
    );
    single_group_request!(
        /// Responds once the leader's assignment is durable.
        sync_group, Sync, SyncGroupRequest, SyncGroupResponse
    );
    single_group_request!(
        /// Responds immediately.
        heartbeat, Heartbeat, HeartbeatRequest, HeartbeatResponse
    );
    single_group_request!(
        /// Removes one member (v0 to v2) or several, and responds immediately.
        leave_group, Leave, LeaveGroupRequest, LeaveGroupResponse
    );

    /// Lists the groups that this node coordinates. While a partition is loading, the list is
    /// incomplete and has the error `COORDINATOR_LOAD_IN_PROGRESS`.
    pub async fn list_groups(
        &self,
        caller: Caller,
        request: ListGroupsRequest,
    ) -> ListGroupsResponse {
        let queues = self.0.all_jobs();
        let to_strings = |items: &[Str]| items.iter().map(Str::to_string).collect::<Vec<_>>();
        let (states, types) =
            (to_strings(&request.states_filter), to_strings(&request.types_filter));
        let mut response = ListGroupsResponse::default();
        for queue in queues {
            match queue {
                Ok(jobs) => {
                    let list = Request::List { states: states.clone(), types: types.clone() };
                    if let Response::List(groups) = self.send(&jobs, &caller, list).await {
                        response.groups.extend(groups);
                    }
                }
                // Leadership just moved, so the new leader lists these groups.
                Err(ErrorCode::NotCoordinator) => {}
                Err(code) => response.error_code = code.code(),
            }
        }
        response.groups.sort_by(|a, b| a.group_id.as_str().cmp(b.group_id.as_str()));
        response
    }

    /// Describes each group. The caller fills in `authorized_operations`.
    pub async fn describe_groups(
        &self,
        caller: Caller,
        request: DescribeGroupsRequest,
    ) -> DescribeGroupsResponse {
        let mut groups = Vec::with_capacity(request.groups.len());
        for group_id in request.groups {
            let response = self.route(&caller, Request::Describe(group_id.to_string())).await;
            groups.push(match response {
                Response::Describe(group) => group,
                _ => DescribedGroup {
                    group_id,
                    error_code: UNEXPECTED_RESPONSE,
                    ..Default::default()
                },
            });
        }
        DescribeGroupsResponse { groups, ..Default::default() }
    }

    /// Deletes groups without members.
    pub async fn delete_groups(
        &self,
        caller: Caller,
        request: DeleteGroupsRequest,
    ) -> DeleteGroupsResponse {
        let mut results = Vec::with_capacity(request.groups_names.len());
        for group_id in request.groups_names {
            let response = self.route(&caller, Request::Delete(group_id.to_string())).await;
            results.push(match response {
                Response::Delete(result) => result,
                _ => DeletableGroupResult {
                    group_id,
                    error_code: UNEXPECTED_RESPONSE,
                    error_message: None,
                },
            });
        }
        DeleteGroupsResponse { results, ..Default::default() }
    }
}
