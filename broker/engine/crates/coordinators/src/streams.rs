//! Streams group requests (KIP-1071).

use headrace_groups::{Request, Response};
use headrace_wire::messages::create_topics::CreatableTopic;
use headrace_wire::messages::streams_group_describe::DescribedGroup;
use headrace_wire::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
};
use headrace_wire::ErrorCode;

use crate::{Caller, GroupCoordinators};

const UNEXPECTED_RESPONSE: i16 = ErrorCode::UnknownServerError.code();
/// A topology description status.
const NOT_REQUESTED: i8 = 0;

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

    /// Responds immediately, because descriptions are not written to the log.
    pub async fn update_topology_description(
        &self,
        caller: Caller,
        request: StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> StreamsGroupTopologyDescriptionUpdateResponse {
        match self.route(&caller, Request::UpdateTopologyDescription(request)).await {
            Response::UpdateTopologyDescription(response) => response,
            _ => StreamsGroupTopologyDescriptionUpdateResponse {
                error_code: UNEXPECTED_RESPONSE,
                ..Default::default()
            },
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
                Response::DescribeStreams(group) if request.include_topology_description => *group,
                Response::DescribeStreams(group) => DescribedGroup {
                    topology_description: None,
                    topology_description_status: NOT_REQUESTED,
                    ..*group
                },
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
