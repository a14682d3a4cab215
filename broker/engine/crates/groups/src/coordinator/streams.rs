//! Queues streams group requests. A group has at most one write in flight; requests that arrive
//! during it are batched into the next write.

use headrace_wire::messages::{streams_group_describe, StreamsGroupHeartbeatRequest};
use headrace_wire::ErrorCode;

use super::writes::Completion;
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Request, Response, WriteError};
use crate::consumer::{PendingResponse, Rejection};
use crate::group::{Group, GroupState};
use crate::records::{group_key, Record};
use crate::streams::heartbeat::check;
use crate::streams::{error_response, BatchOutcome, StreamsGroup};

impl Coordinator {
    /// Returns whether a request is a streams heartbeat, or could delete or convert a streams
    /// group.
    pub(super) fn is_for_streams(&self, request: &Request) -> bool {
        match request {
            Request::StreamsHeartbeat(_) => true,
            Request::Join(_) | Request::Delete(_) => {
                let group = request.group().and_then(|id| self.groups.get(id));
                group.is_some_and(|group| group.streams.is_some())
            }
            _ => false,
        }
    }

    pub(super) fn streams_request(
        &mut self,
        now_ms: i64,
        caller: GroupRequestContext,
        request: Request,
    ) {
        let id = request.group().unwrap_or_default().to_owned();
        let mut tombstones = Vec::new();
        if let Request::StreamsHeartbeat(heartbeat) = &request {
            match check(heartbeat).and_then(|()| self.check_streams_group(heartbeat)) {
                Ok(records) => tombstones = records,
                Err(rejection) => {
                    let response =
                        Response::StreamsHeartbeat(error_response(rejection), Vec::new());
                    return self.context.reply(caller.token, response);
                }
            }
        }
        let group = self.groups.entry(id.clone()).or_insert_with_key(|id| Group::new(id, now_ms));
        group.streams.get_or_insert_default().waiting.push_back((caller, request));
        self.serve_streams_after(now_ms, &id, tombstones);
    }

    /// Checks that the group is, or can become, a streams group. Returns the tombstone to write
    /// when converting an empty classic group.
    fn check_streams_group(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Vec<Record>, Rejection> {
        let id: &str = &request.group_id;
        let is_joining = request.member_epoch == 0;
        let not_found = |message: String| Err(Rejection::new(ErrorCode::GroupIdNotFound, message));
        match self.groups.get(id) {
            Some(group) if group.is(GroupState::Dead) => {
                let message = "The group is being deleted.";
                Err(Rejection::new(ErrorCode::CoordinatorNotAvailable, message))
            }
            Some(group) if group.streams.is_some() => Ok(Vec::new()),
            None if is_joining => Ok(Vec::new()),
            None => not_found(format!("Group {id} not found.")),
            Some(group) if is_joining && group.consumer.is_none() && group.is_idle() => {
                let written = group.generation > 0;
                let tombstone = Record { key: group_key(id), value: None };
                Ok(written.then_some(tombstone).into_iter().collect())
            }
            Some(_) => not_found(format!("Group {id} is not a streams group.")),
        }
    }

    /// Processes queued requests until a write is in flight.
    pub(super) fn serve_streams(&mut self, now_ms: i64, id: &str) {
        self.serve_streams_after(now_ms, id, Vec::new());
    }

    fn serve_streams_after(&mut self, now_ms: i64, id: &str, mut tombstones: Vec<Record>) {
        loop {
            let Coordinator { groups, context, .. } = &mut *self;
            let Some(group) = groups.get_mut(id) else { return };
            let dead = group.is(GroupState::Dead);
            let Some(hosted) = &mut group.streams else { return };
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
                let mut outcome = hosted.process_batch(context.view(id, now_ms), batch);
                if !outcome.records.is_empty() {
                    outcome.records.splice(0..0, tombstones.drain(..));
                }
                context.write_streams(id, outcome);
                continue;
            }
            match hosted.waiting.pop_front() {
                None => break,
                Some((caller, Request::Delete(_))) => self.delete(&caller, id),
                Some((caller, request)) if hosted.state.members.is_empty() => {
                    self.convert_streams_to_classic(now_ms, id, (caller, request));
                }
                Some((caller, request)) => {
                    let code = ErrorCode::InconsistentGroupProtocol;
                    context.reply(caller.token, request.error_response(caller.version, code));
                }
            }
        }
        self.drop_streams_if_unused(id);
    }

    /// Converts an empty streams group to a classic group.
    fn convert_streams_to_classic(
        &mut self,
        now_ms: i64,
        id: &str,
        first: (GroupRequestContext, Request),
    ) {
        let Some(hosted) = self.groups.get_mut(id).and_then(|group| group.streams.as_mut()) else {
            return;
        };
        let records = hosted.clear(id);
        hosted.waiting.push_front(first);
        if records.is_empty() {
            self.streams_written(now_ms, id, Vec::new(), Ok(()));
        } else {
            self.context.write_streams(id, BatchOutcome { records, responses: Vec::new() });
        }
    }

    /// Handles the outcome of a batch's write.
    pub(super) fn streams_written(
        &mut self,
        now_ms: i64,
        id: &str,
        mut responses: Vec<PendingResponse>,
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
        let Some(hosted) = &mut group.streams else { return };
        match outcome {
            Ok(()) => {
                hosted.mark_durable();
                group.clear_classic_protocol();
            }
            Err(_) => hosted.revert(context.view(id, now_ms)),
        }
        for (caller, request) in self.drop_streams_if_unused(id) {
            self.route(now_ms, caller, request);
        }
        self.serve_streams(now_ms, id);
    }

    /// Drops streams state that has no records in the log and returns its queued requests.
    fn drop_streams_if_unused(&mut self, id: &str) -> Vec<(GroupRequestContext, Request)> {
        let Some(group) = self.groups.get_mut(id) else { return Vec::new() };
        let is_unused =
            |hosted: &StreamsGroup| hosted.state.has_no_records() && !hosted.is_writing();
        let removed = group.streams.take_if(|hosted| is_unused(hosted));
        if removed.is_some() && group.is_pristine() {
            self.groups.remove(id);
        }
        removed.into_iter().flat_map(|hosted| hosted.waiting).collect()
    }

    /// Removes members that have timed out and computes any delayed target assignment.
    pub(super) fn expire_streams(&mut self, now_ms: i64, id: &str) {
        let Coordinator { groups, context, .. } = &mut *self;
        let Some(hosted) = groups.get_mut(id).and_then(|group| group.streams.as_mut()) else {
            return;
        };
        if !hosted.is_writing() {
            let outcome = hosted.process_batch(context.view(id, now_ms), []);
            context.write_streams(id, outcome);
        }
    }

    pub(super) fn describe_streams(&mut self, now_ms: i64, caller: &GroupRequestContext, id: &str) {
        let group = self.groups.get(id);
        let described = match group.and_then(Group::streams_state) {
            Some(state) => state.describe(self.context.view(id, now_ms)),
            None => {
                let message = match group {
                    Some(_) => format!("Group {id} is not a streams group."),
                    None => format!("Group {id} not found."),
                };
                streams_group_describe::DescribedGroup {
                    group_id: id.into(),
                    error_code: ErrorCode::GroupIdNotFound.code(),
                    error_message: Some(message.into()),
                    ..Default::default()
                }
            }
        };
        self.context.reply(caller.token, Response::DescribeStreams(described));
    }
}

impl Context {
    /// Appends a batch's records, or responds immediately if there are none.
    fn write_streams(&mut self, id: &str, outcome: BatchOutcome) {
        let BatchOutcome { records, responses } = outcome;
        if records.is_empty() {
            self.reply_all(responses);
        } else {
            self.append(id, records, Completion::Streams { responses });
        }
    }
}

impl Group {
    /// Returns whether the group has no current or pending classic members.
    fn is_idle(&self) -> bool {
        self.is(GroupState::Empty) && self.pending.is_empty()
    }

    /// Clears the state left over from the classic protocol.
    fn clear_classic_protocol(&mut self) {
        (self.generation, self.protocol_type, self.protocol) = (0, None, None);
    }
}
