//! Queues consumer group requests. A group has at most one write in flight; requests that arrive
//! during it are batched into the next write.

use std::sync::Arc;

use headrace_wire::messages::ConsumerGroupHeartbeatRequest;
use headrace_wire::ErrorCode;

use super::writes::Completion;
use super::{Context, Coordinator};
use crate::api::{Effect, GroupRequestContext, Request, Response, WriteError};
use crate::consumer::batch::{error_response, BatchOutcome};
use crate::consumer::heartbeat::check;
use crate::consumer::{
    ConsumerGroup, ConsumerState, Conversion, GroupContext, PendingResponse, Rejection,
};
use crate::group::{Group, GroupState};
use crate::records::{group_key, Record};

impl Context {
    pub(super) fn view<'a>(&'a self, group_id: &'a str, now_ms: i64) -> GroupContext<'a> {
        GroupContext { group_id, config: &self.config, topics: &*self.config.topics, now_ms }
    }
}

impl Coordinator {
    /// Returns whether a request targets a consumer group, including requests from its classic
    /// members.
    pub(super) fn is_for_consumers(&self, request: &Request) -> bool {
        match request {
            Request::ConsumerHeartbeat(_) => true,
            Request::Join(_)
            | Request::Sync(_)
            | Request::Heartbeat(_)
            | Request::Leave(_)
            | Request::Delete(_) => {
                let group = request.group().and_then(|id| self.groups.get(id));
                group.is_some_and(|group| group.consumer.is_some())
            }
            _ => false,
        }
    }

    pub(super) fn consumer_request(
        &mut self,
        now_ms: i64,
        caller: GroupRequestContext,
        request: Request,
    ) {
        if let Request::ConsumerHeartbeat(heartbeat) = &request {
            let validation = check(&self.context.config, caller.version, heartbeat);
            match validation.and_then(|()| self.initial_consumer_state(now_ms, heartbeat)) {
                Ok(None) => {}
                Ok(Some(state)) => {
                    return self.create_consumer_group(now_ms, state, caller, request)
                }
                Err(rejection) => {
                    let response = Response::ConsumerHeartbeat(error_response(rejection));
                    return self.context.reply(caller.token, response);
                }
            }
        }
        let id = request.group().unwrap_or_default().to_owned();
        if let Some(hosted) = self.groups.get_mut(&id).and_then(|group| group.consumer.as_mut()) {
            hosted.waiting.push_back((caller, request));
            self.serve_consumers(now_ms, &id);
        }
    }

    /// Returns the initial state of a new or upgraded consumer group, or `None` if it already
    /// exists.
    fn initial_consumer_state(
        &self,
        now_ms: i64,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<Option<ConsumerState>, Rejection> {
        let id: &str = &request.group_id;
        let not_found = |message: String| Err(Rejection::new(ErrorCode::GroupIdNotFound, message));
        match self.groups.get(id) {
            Some(group) if group.is(GroupState::Dead) => {
                let message = "The group is being deleted.";
                Err(Rejection::new(ErrorCode::CoordinatorNotAvailable, message))
            }
            Some(group) if group.consumer.is_some() => Ok(None),
            None if request.member_epoch == 0 => Ok(Some(ConsumerState::default())),
            None => not_found(format!("Group {id} not found.")),
            Some(group) if request.member_epoch == 0 && group.streams.is_none() => {
                group.upgraded(self.context.view(id, now_ms)).map(Some)
            }
            Some(_) => not_found(format!("Group {id} is not a consumer group.")),
        }
    }

    /// Creates a consumer group when its first consumer-protocol member joins.
    fn create_consumer_group(
        &mut self,
        now_ms: i64,
        state: ConsumerState,
        caller: GroupRequestContext,
        request: Request,
    ) {
        let id = request.group().unwrap_or_default().to_owned();
        let Coordinator { groups, context, .. } = self;
        let group = groups.entry(id.clone()).or_insert_with_key(|id| Group::new(id, now_ms));
        let mut hosted = ConsumerGroup::new(state);
        let view = context.view(&id, now_ms);
        let mut outcome = hosted.process_batch(view, Arc::default(), [(caller, request)]);
        // If the join was rejected, leave the group unchanged.
        let joined = hosted.state.members.values().any(|member| !member.is_classic());
        if !joined || outcome.records.is_empty() {
            context.reply_all(outcome.responses);
            if group.is_pristine() {
                groups.remove(&id);
            }
            return;
        }
        let rebalancing = !matches!(group.state, GroupState::Stable | GroupState::Empty);
        outcome.conversion = Some(Conversion::Upgrade { rebalancing });
        if group.generation > 0 {
            outcome.records.insert(0, Record { key: group_key(&id), value: None });
        }
        group.consumer = Some(Box::new(hosted));
        context.write_batch(&id, outcome);
    }

    /// Processes queued requests until a write is in flight.
    pub(super) fn serve_consumers(&mut self, now_ms: i64, id: &str) {
        loop {
            let Coordinator { groups, context, .. } = &mut *self;
            let Some(group) = groups.get_mut(id) else { return };
            let dead = group.is(GroupState::Dead);
            let Some(hosted) = &mut group.consumer else { return };
            if dead {
                for (caller, request) in hosted.waiting.drain(..) {
                    let response =
                        request.error_response(caller.version, ErrorCode::CoordinatorNotAvailable);
                    context.reply(caller.token, response);
                }
                return;
            }
            if hosted.is_writing() {
                return;
            }
            let batch = hosted.take_batch();
            if !batch.is_empty() {
                let previous = Arc::clone(&hosted.state);
                let outcome = hosted.process_batch(context.view(id, now_ms), previous, batch);
                context.write_batch(id, outcome);
                continue;
            }
            match hosted.waiting.pop_front() {
                None => return,
                Some((caller, Request::Delete(_))) => self.delete(&caller, id),
                Some(other) => self.downgrade_empty_group(now_ms, id, other),
            }
        }
    }

    /// Converts an empty consumer group to a classic group.
    fn downgrade_empty_group(
        &mut self,
        now_ms: i64,
        id: &str,
        first: (GroupRequestContext, Request),
    ) {
        let Some(group) = self.groups.get_mut(id) else { return };
        let Some(hosted) = &mut group.consumer else { return };
        let records = hosted.clear(id);
        hosted.waiting.push_front(first);
        let classic = Box::new(Group::new(id, now_ms));
        let conversion = Some(Conversion::Downgrade(classic));
        if records.is_empty() {
            self.consumers_written(now_ms, id, Vec::new(), conversion, Ok(()));
        } else {
            let outcome = BatchOutcome { records, responses: Vec::new(), conversion };
            self.context.write_batch(id, outcome);
        }
    }

    /// Handles the outcome of a batch's write.
    pub(super) fn consumers_written(
        &mut self,
        now_ms: i64,
        id: &str,
        mut responses: Vec<PendingResponse>,
        conversion: Option<Conversion>,
        outcome: Result<(), WriteError>,
    ) {
        if let Err(error) = outcome {
            for pending in &mut responses {
                pending.response =
                    pending.request.error_response(pending.version, error.group_code());
            }
        }
        self.context.reply_all(responses);
        let Coordinator { groups, context, .. } = &mut *self;
        let Some(group) = groups.get_mut(id) else { return };
        let mut to_reroute = Default::default();
        match (outcome, conversion) {
            (Ok(()), Some(Conversion::Upgrade { rebalancing })) => {
                group.fail_pending_requests(context, ErrorCode::RebalanceInProgress);
                group.reset_classic_state();
                if let Some(hosted) = &mut group.consumer {
                    hosted.mark_durable();
                    hosted.on_upgraded(context.view(id, now_ms), rebalancing);
                }
            }
            (Ok(()), Some(Conversion::Downgrade(classic))) => {
                to_reroute = group.consumer.take().map(|hosted| hosted.waiting).unwrap_or_default();
                group.become_classic(context, now_ms, *classic);
            }
            (Err(_), Some(Conversion::Upgrade { .. })) => {
                to_reroute = group.consumer.take().map(|hosted| hosted.waiting).unwrap_or_default();
                if group.is_pristine() {
                    groups.remove(id);
                }
            }
            (outcome, _) => {
                if let Some(hosted) = &mut group.consumer {
                    match outcome {
                        Ok(()) => hosted.mark_durable(),
                        Err(_) => hosted.revert(context.view(id, now_ms)),
                    }
                }
            }
        }
        for (caller, request) in to_reroute {
            self.route(now_ms, caller, request);
        }
        self.serve_consumers(now_ms, id);
    }

    /// Removes consumer group members that have timed out.
    pub(super) fn expire_consumers(&mut self, now_ms: i64, id: &str) {
        let Coordinator { groups, context, .. } = &mut *self;
        let Some(hosted) = groups.get_mut(id).and_then(|group| group.consumer.as_mut()) else {
            return;
        };
        if !hosted.is_writing() {
            let previous = Arc::clone(&hosted.state);
            let outcome = hosted.process_batch(context.view(id, now_ms), previous, []);
            context.write_batch(id, outcome);
        }
    }
}

impl Context {
    pub(super) fn reply_all(&mut self, responses: Vec<PendingResponse>) {
        let replies = responses.into_iter();
        let replies = replies
            .map(|pending| Effect::Reply { token: pending.token, response: pending.response });
        self.effects.extend(replies);
    }

    /// Appends a batch's records, or responds immediately if there are none.
    fn write_batch(&mut self, id: &str, outcome: BatchOutcome) {
        let BatchOutcome { records, responses, conversion } = outcome;
        if records.is_empty() {
            self.reply_all(responses);
        } else {
            self.append(id, records, Completion::Consumers { responses, conversion });
        }
    }
}

impl Group {
    /// Fails every pending JoinGroup and SyncGroup with `code`.
    fn fail_pending_requests(&mut self, ctx: &mut Context, code: ErrorCode) {
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            self.remove_member(ctx, &id, code);
        }
    }

    /// Adopts the members of `classic` and starts a rebalance.
    fn become_classic(&mut self, ctx: &mut Context, now_ms: i64, classic: Group) {
        let offsets = std::mem::take(&mut self.offsets);
        let scheduled_ms = self.scheduled_ms;
        *self = classic;
        (self.offsets, self.scheduled_ms) = (offsets, scheduled_ms);
        if !self.members.is_empty() {
            self.rebalance(ctx, now_ms);
        }
    }
}
