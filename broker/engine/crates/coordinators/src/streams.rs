//! Streams group requests (KIP-1071).

use headrace_groups::{Request, Response};
use headrace_wire::messages::create_topics::CreatableTopic;
use headrace_wire::messages::streams_group_describe::DescribedGroup;
use headrace_wire::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
};
use headrace_wire::ErrorCode;

use crate::{Caller, GroupCoordinators};

const UNEXPECTED_RESPONSE: i16 = ErrorCode::UnknownServerError.code();

impl GroupCoordinators {
    /// Responds once the changes are durable. Also returns the internal topics to create.
    pub async fn streams_group_heartbeat(
        &self,
        caller: Caller,
        request: StreamsGroupHeartbeatRequest,
    ) -> (StreamsGroupHeartbeatResponse, Vec<CreatableTopic>) {
        match self.route(&caller, Request::StreamsHeartbeat(request)).await {
            Response::StreamsHeartbeat(response, create) => (response, create),
            _ => {
                let error_code = UNEXPECTED_RESPONSE;
                (StreamsGroupHeartbeatResponse { error_code, ..Default::default() }, Vec::new())
            }
        }
    }

    /// Describes each group. The caller fills in `authorized_operations`.
    pub async fn streams_group_describe(
        &self,
        caller: Caller,
        request: StreamsGroupDescribeRequest,
    ) -> StreamsGroupDescribeResponse {
        let mut groups = Vec::with_capacity(request.group_ids.len());
        for group_id in request.group_ids {
            let describe = Request::DescribeStreams(group_id.to_string());
            groups.push(match self.route(&caller, describe).await {
                Response::DescribeStreams(group) => group,
                _ => DescribedGroup {
                    group_id,
                    error_code: UNEXPECTED_RESPONSE,
                    ..Default::default()
                },
            });
        }
        StreamsGroupDescribeResponse { groups, ..Default::default() }
    }
}
