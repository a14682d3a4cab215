//! Routes and batches the requests of consumer groups.

use std::sync::Arc;

use headrace_wire::messages::ConsumerGroupHeartbeatRequest;
use headrace_wire::ErrorCode;

use super::completion::Batch;
use super::migrate::Conversion;
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Request, WriteError};
use crate::consumer::heartbeat::check;
use crate::consumer::{ConsumerGroup, ConsumerState};
use crate::group::{Group, GroupState};
use crate::member::CONSUMER;
use crate::modern::QueuedRequest;
use crate::record::tombstone;
use crate::records::group_key;
use crate::rejection::Rejection;
use crate::responses::consumer_heartbeat_error;

impl Coordinator {
    /// Returns whether a request from a classic member or an administrator targets a consumer
    /// group.
    pub(super) fn is_for_consumers(&self, request: &Request) -> bool {
        use Request::{Delete, Heartbeat, Join, Leave, Sync};
        matches!(request, Join(_) | Sync(_) | Heartbeat(_) | Leave(_) | Delete(_))
            && self.group_of(request).is_some_and(|group| group.consumer.is_some())
    }

    pub(super) fn consumer_request(
        &mut self,
        now_ms: i64,
        caller: GroupRequestContext,
        request: Request,
    ) {
        let id = request.group().unwrap_or_default().to_owned();
        if let Request::ConsumerHeartbeat(heartbeat) = &request {
            let validation = check(&self.context.config, caller.version, heartbeat);
            match validation.and_then(|()| self.initial_consumer_state(now_ms, heartbeat)) {
                Ok(None) => {}
                Ok(Some(state)) => {
                    return self.create_consumer_group(now_ms, &id, state, (caller, request))
                }
                Err(rejection) => {
                    return self.context.reply(caller.token, consumer_heartbeat_error(rejection))
                }
            }
        }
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
        match self.heartbeat_group(id, request.member_epoch)? {
            None => Ok(Some(ConsumerState::default())),
            Some(group) if group.consumer.is_some() => Ok(None),
            Some(group) if request.member_epoch == 0 && group.streams.is_none() => {
                group.upgraded(self.context.view(id, now_ms)).map(Some)
            }
            Some(_) => Err(Rejection::wrong_group_type(id, CONSUMER)),
        }
    }

    /// Creates a consumer group when its first consumer-protocol member joins.
    fn create_consumer_group(
        &mut self,
        now_ms: i64,
        id: &str,
        state: ConsumerState,
        join: QueuedRequest,
    ) {
        let mut hosted = ConsumerGroup { state: Arc::new(state), ..ConsumerGroup::default() };
        let responses = hosted.process_batch(self.context.view(id, now_ms), vec![join]);
        // If the join was rejected, leave the group unchanged.
        if hosted.state.has_only_classic_members() {
            self.context.reply_all(responses, Ok(()));
            return self.drop_if_pristine(id);
        }
        let mut records = hosted.begin_write(id, Arc::default(), now_ms);
        let group = self.group_or_create(id, now_ms);
        let rebalancing = !matches!(group.state, GroupState::Stable | GroupState::Empty);
        if group.generation > 0 {
            records.insert(0, tombstone(group_key(id)));
        }
        group.consumer = Some(Box::new(hosted));
        let batch = Batch::Consumers(Some(Conversion::Upgrade { rebalancing }));
        self.context.write_batch(id, records, responses, batch);
    }

    /// Processes queued requests until a write is in flight.
    pub(super) fn serve_consumers(&mut self, now_ms: i64, id: &str) {
        while let Some(group) = self.groups.get_mut(id) {
            if group.is(GroupState::Dead) {
                return self.context.reject_waiting(group, ErrorCode::CoordinatorNotAvailable);
            }
            let Some(hosted) = group.consumer.as_mut().filter(|h| !h.is_writing()) else { return };
            // A batch ends before a request that deletes or converts the group.
            let has_members = !hosted.state.members.is_empty();
            let requests = hosted.take_batch(|request| match request {
                Request::Delete(_) => false,
                Request::Join(_) => has_members,
                _ => true,
            });
            if !requests.is_empty() {
                self.context.run_consumers(now_ms, id, hosted, requests);
                continue;
            }
            match hosted.waiting.pop_front() {
                None => return,
                Some((caller, Request::Delete(_))) => self.delete(&caller, id),
                Some(join) => {
                    hosted.waiting.push_front(join);
                    let classic = Conversion::Downgrade(Box::new(Group::new(id, now_ms)));
                    let records = hosted.clear(id);
                    self.convert_to_classic(now_ms, id, records, Batch::Consumers(Some(classic)));
                }
            }
        }
    }

    /// Returns the queued requests if the group is no longer a consumer group.
    pub(super) fn consumers_written(
        &mut self,
        now_ms: i64,
        id: &str,
        conversion: Option<Conversion>,
        outcome: Result<(), WriteError>,
    ) -> Vec<QueuedRequest> {
        let Some(group) = self.groups.get_mut(id) else { return Vec::new() };
        let Some(mut hosted) = group.consumer.take() else { return Vec::new() };
        let context = &mut self.context;
        match (outcome, conversion) {
            (Ok(()), None) => hosted.mark_durable(),
            (Ok(()), Some(Conversion::Upgrade { rebalancing })) => {
                group.remove_all_members(context, ErrorCode::RebalanceInProgress);
                group.replace_membership(Group::new(id, group.state_since_ms));
                hosted.mark_durable();
                hosted.start_timers(context.view(id, now_ms));
                if rebalancing {
                    hosted.await_joins(now_ms);
                }
            }
            (Ok(()), Some(Conversion::Downgrade(classic))) => {
                group.replace_membership(*classic);
                if !group.members.is_empty() {
                    group.rebalance(context, now_ms);
                }
                return hosted.waiting.into();
            }
            (Err(_), Some(Conversion::Upgrade { .. })) => {
                self.drop_if_pristine(id);
                return hosted.waiting.into();
            }
            (Err(_), _) => hosted.revert(context.view(id, now_ms)),
        }
        group.consumer = Some(hosted);
        Vec::new()
    }
}

impl Context {
    /// Processes a batch and writes its changes. Downgrades the group if its last consumer-protocol
    /// member has left.
    pub(super) fn run_consumers(
        &mut self,
        now_ms: i64,
        id: &str,
        hosted: &mut ConsumerGroup,
        requests: Vec<QueuedRequest>,
    ) {
        let view = self.view(id, now_ms);
        let previous = Arc::clone(&hosted.state);
        let responses = hosted.process_batch(view, requests);
        let classic = hosted.state.downgraded(view, previous.epoch);
        let Some(classic) = classic.filter(|_| !previous.has_only_classic_members()) else {
            let records = hosted.begin_write(id, previous, now_ms);
            return self.write_batch(id, records, responses, Batch::Consumers(None));
        };
        let mut records = previous.tombstones(id);
        records.push(classic.record(None));
        hosted.rollback = Some(previous);
        let batch = Batch::Consumers(Some(Conversion::Downgrade(Box::new(classic))));
        self.write_batch(id, records, responses, batch);
    }
}
