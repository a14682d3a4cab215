//! Applies a batch of requests to a copy of a consumer group's state and computes the diff.

use std::sync::Arc;

use headrace_wire::messages::{
    ConsumerGroupHeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
};
use headrace_wire::ErrorCode;

use super::{
    ConsumerGroup, ConsumerState, Conversion, GroupContext, MemberFilters, PendingResponse,
    Rejection,
};
use crate::api::{GroupRequestContext, Request, Response};
use crate::records::Record;
use crate::responses::{heartbeat, join_error, leave_response, leaving_members, sync_error};

pub(crate) struct BatchOutcome {
    /// If empty, nothing changed and the responses can be sent immediately.
    pub(crate) records: Vec<Record>,
    pub(crate) responses: Vec<PendingResponse>,
    /// The protocol migration that takes effect once the records are written.
    pub(crate) conversion: Option<Conversion>,
}

pub(crate) fn error_response(rejection: Rejection) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: rejection.code.code(),
        error_message: Some(rejection.message.into()),
        ..Default::default()
    }
}

impl ConsumerGroup {
    /// Handles expired timers, then the requests. `previous` is the durable state.
    pub(crate) fn process_batch(
        &mut self,
        ctx: GroupContext,
        previous: Arc<ConsumerState>,
        requests: impl IntoIterator<Item = (GroupRequestContext, Request)>,
    ) -> BatchOutcome {
        self.expire(ctx);
        let responses = requests.into_iter().map(|(caller, request)| {
            let response = self.handle(ctx, &caller, &request);
            PendingResponse { token: caller.token, version: caller.version, request, response }
        });
        let responses: Vec<PendingResponse> = responses.collect();
        let had_consumer_members = previous.members.values().any(|member| !member.is_classic());
        if let Some(classic) = self.downgraded(ctx, previous.epoch).filter(|_| had_consumer_members)
        {
            let mut records = previous.changes(ctx.group_id, &ConsumerState::default());
            let key = crate::records::group_key(ctx.group_id);
            let value = Some(classic.to_value(None).encode());
            records.push(Record { key, value });
            self.durable = Some(previous);
            let conversion = Some(Conversion::Downgrade(Box::new(classic)));
            return BatchOutcome { records, responses, conversion };
        }
        let records = previous.changes(ctx.group_id, &self.state);
        if !records.is_empty() {
            self.durable = Some(previous);
        }
        BatchOutcome { records, responses, conversion: None }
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
            Request::ConsumerHeartbeat(request) => Response::ConsumerHeartbeat(
                self.heartbeat(ctx, caller, request).unwrap_or_else(|rejection| {
                    self.state = previous;
                    error_response(rejection)
                }),
            ),
            Request::Join(request) => Response::Join(self.handle_join(ctx, caller, request)),
            Request::Sync(request) => {
                Response::Sync(self.sync_classic(ctx, request).unwrap_or_else(sync_error))
            }
            Request::Heartbeat(request) => {
                Response::Heartbeat(heartbeat(self.heartbeat_classic(ctx, request)))
            }
            Request::Leave(request) => {
                let leaving = leaving_members(caller.version, request);
                let codes = self.leave_classic(ctx, &leaving);
                Response::Leave(leave_response(caller.version, &leaving, &codes))
            }
            other => other.error_response(caller.version, ErrorCode::UnknownServerError),
        }
    }

    fn handle_join(
        &mut self,
        ctx: GroupContext,
        caller: &GroupRequestContext,
        request: &JoinGroupRequest,
    ) -> JoinGroupResponse {
        let previous = Arc::clone(&self.state);
        self.join_classic(ctx, caller, request).unwrap_or_else(|(code, id)| {
            self.state = previous;
            join_error(&id, caller.version, code)
        })
    }

    /// Marks the current state as durable after a successful write.
    pub(crate) fn mark_durable(&mut self) {
        self.durable = None;
        self.drop_timers();
    }

    /// Restores the durable state after a failed write.
    pub(crate) fn revert(&mut self, ctx: GroupContext) {
        if let Some(durable) = self.durable.take() {
            self.state = durable;
            self.stale = true;
            self.filters = MemberFilters::default();
        }
        self.drop_timers();
        // Members restored by the rollback need new timers.
        let ids: Vec<String> = self
            .state
            .members
            .keys()
            .filter(|id| !self.timers.contains_key(*id))
            .cloned()
            .collect();
        for id in ids {
            self.renew_session(ctx, &id);
            self.update_revocation_timer(ctx.now_ms, &id);
        }
    }

    /// Starts the timers after an upgrade from a classic group.
    pub(crate) fn on_upgraded(&mut self, ctx: GroupContext, rebalancing: bool) {
        self.start_timers(ctx);
        if rebalancing {
            self.await_joins(ctx.now_ms);
        }
    }
}
