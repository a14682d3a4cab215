//! Dispatches a batch of requests to the consumer group's handlers.

use std::sync::Arc;

use headrace_wire::ErrorCode;

use super::ConsumerGroup;
use crate::api::{GroupRequestContext, Request, Response};
use crate::modern::{handle_all, GroupContext, PendingResponse, QueuedRequest};
use crate::responses::{
    consumer_heartbeat_error, heartbeat, join_error, leave_response, leaving_members, sync_error,
};

impl ConsumerGroup {
    /// Removes members that have timed out, then handles the requests.
    pub(crate) fn process_batch(
        &mut self,
        ctx: GroupContext,
        requests: Vec<QueuedRequest>,
    ) -> Vec<PendingResponse> {
        self.fence(ctx, &self.overdue(ctx.now_ms));
        handle_all(requests, |caller, request| self.handle(ctx, caller, request))
    }

    /// Handles a request. A rejected request leaves the state unchanged.
    fn handle(
        &mut self,
        ctx: GroupContext,
        caller: &GroupRequestContext,
        request: &Request,
    ) -> Response {
        let previous = Arc::clone(&self.state);
        match request {
            Request::ConsumerHeartbeat(request) => match self.heartbeat(ctx, caller, request) {
                Ok(response) => Response::ConsumerHeartbeat(response),
                Err(rejection) => {
                    self.state = previous;
                    consumer_heartbeat_error(rejection)
                }
            },
            Request::Join(request) => match self.join_classic(ctx, caller, request) {
                Ok(response) => Response::Join(response),
                Err((code, id)) => {
                    self.state = previous;
                    join_error(&id, caller.version, code)
                }
            },
            Request::Sync(request) => {
                Response::Sync(self.sync_classic(ctx, request).unwrap_or_else(sync_error))
            }
            Request::Heartbeat(request) => {
                let code = self.heartbeat_classic(ctx, request).err().unwrap_or(ErrorCode::None);
                Response::Heartbeat(heartbeat(code))
            }
            Request::Leave(request) => {
                let leaving = leaving_members(caller.version, request);
                let codes = self.leave_classic(ctx, &leaving);
                Response::Leave(leave_response(caller.version, &leaving, &codes))
            }
            other => other.error_response(caller.version, ErrorCode::UnknownServerError),
        }
    }
}
