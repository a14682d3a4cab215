//! Consumer group requests (KIP-848) and OffsetDelete.

use headrace_groups::{Request, Response};
use headrace_wire::messages::consumer_group_describe::DescribedGroup;
use headrace_wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, OffsetDeleteRequest, OffsetDeleteResponse,
};
use headrace_wire::ErrorCode;

use crate::{Caller, GroupCoordinators};

const UNEXPECTED_RESPONSE: i16 = ErrorCode::UnknownServerError.code();

impl GroupCoordinators {
    /// Responds once the resulting changes are durable.
    pub async fn consumer_group_heartbeat(
        &self,
        caller: Caller,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        match self.route(&caller, Request::ConsumerHeartbeat(request)).await {
            Response::ConsumerHeartbeat(response) => response,
            _ => ConsumerGroupHeartbeatResponse {
                error_code: UNEXPECTED_RESPONSE,
                ..Default::default()
            },
        }
    }

    /// Describes each group. The caller fills in `authorized_operations`.
    pub async fn consumer_group_describe(
        &self,
        caller: Caller,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let mut groups = Vec::with_capacity(request.group_ids.len());
        for group_id in request.group_ids {
            let describe = Request::DescribeConsumers(group_id.to_string());
            groups.push(match self.route(&caller, describe).await {
                Response::DescribeConsumers(group) => group,
                _ => DescribedGroup {
                    group_id,
                    error_code: UNEXPECTED_RESPONSE,
                    ..Default::default()
                },
            });
        }
        ConsumerGroupDescribeResponse { groups, ..Default::default() }
    }

    /// Responds once the deletion is durable. All topics must exist.
    pub async fn offset_delete(
        &self,
        caller: Caller,
        request: OffsetDeleteRequest,
    ) -> OffsetDeleteResponse {
        match self.route(&caller, Request::DeleteOffsets(request)).await {
            Response::DeleteOffsets(response) => response,
            _ => OffsetDeleteResponse { error_code: UNEXPECTED_RESPONSE, ..Default::default() },
        }
    }
}
