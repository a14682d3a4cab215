//! Routes and batches the requests of streams groups.

use std::sync::Arc;

use headrace_wire::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest,
};
use headrace_wire::ErrorCode;

use super::completion::Batch;
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Request, WriteError};
use crate::group::GroupState;
use crate::modern::QueuedRequest;
use crate::record::{tombstone, Record};
use crate::records::group_key;
use crate::rejection::Rejection;
use crate::responses::{description_update, streams_heartbeat_error};
use crate::streams::heartbeat::check;
use crate::streams::{description, StreamsGroup, STREAMS};

impl Coordinator {
    /// Returns whether a request could delete or convert a streams group.
    pub(super) fn is_for_streams(&self, request: &Request) -> bool {
        matches!(request, Request::Join(_) | Request::Delete(_))
            && self.group_of(request).is_some_and(|group| group.streams.is_some())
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
                Ok(record) => tombstones.extend(record),
                Err(rejection) => {
                    return self.context.reply(caller.token, streams_heartbeat_error(rejection))
                }
            }
        }
        let hosted = self.group_or_create(&id, now_ms).streams.get_or_insert_default();
        hosted.waiting.push_back((caller, request));
        self.serve_streams(now_ms, &id, tombstones);
    }

    pub(super) fn update_description(
        &mut self,
        now_ms: i64,
        caller: &GroupRequestContext,
        request: &StreamsGroupTopologyDescriptionUpdateRequest,
    ) {
        let id: &str = &request.group_id;
        let outcome = description::check(request).and_then(|()| {
            let group = self.groups.get_mut(id).ok_or_else(|| Rejection::group_not_found(id))?;
            let hosted = group.streams.as_mut();
            let hosted = hosted.ok_or_else(|| Rejection::wrong_group_type(id, STREAMS))?;
            hosted.update_description(self.context.view(id, now_ms), request)
        });
        self.context.reply(caller.token, description_update(outcome));
    }

    /// Checks that the group is, or can become, a streams group. Returns the tombstone to write
    /// when converting an empty classic group.
    fn check_streams_group(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Option<Record>, Rejection> {
        let id: &str = &request.group_id;
        let group = self.heartbeat_group(id, request.member_epoch)?;
        let Some(group) = group.filter(|group| group.streams.is_none()) else { return Ok(None) };
        let is_idle = group.is(GroupState::Empty) && group.pending.is_empty();
        if request.member_epoch != 0 || group.consumer.is_some() || !is_idle {
            return Err(Rejection::wrong_group_type(id, STREAMS));
        }
        Ok((group.generation > 0).then(|| tombstone(group_key(id))))
    }

    /// Processes queued requests until a write is in flight. That write starts with `tombstones`.
    pub(super) fn serve_streams(&mut self, now_ms: i64, id: &str, mut tombstones: Vec<Record>) {
        while let Some(group) = self.groups.get_mut(id) {
            if group.is(GroupState::Dead) {
                return self.context.reject_waiting(group, ErrorCode::CoordinatorNotAvailable);
            }
            let Some(hosted) = group.streams.as_mut().filter(|h| !h.is_writing()) else { return };
            let requests = hosted.take_batch(|r| matches!(r, Request::StreamsHeartbeat(_)));
            if !requests.is_empty() {
                self.context.run_streams(now_ms, id, hosted, requests, &mut tombstones);
                continue;
            }
            match hosted.waiting.pop_front() {
                None => break,
                Some((caller, Request::Delete(_))) => self.delete(&caller, id),
                Some(join) if hosted.state.members.is_empty() => {
                    hosted.waiting.push_front(join);
                    let records = hosted.clear(id);
                    self.convert_to_classic(now_ms, id, records, Batch::Streams);
                }
                Some((caller, request)) => {
                    let code = ErrorCode::InconsistentGroupProtocol;
                    self.context.reply(caller.token, request.error_response(caller.version, code));
                }
            }
        }
        self.drop_streams_if_unused(id);
    }

    /// Returns the queued requests if the group is no longer a streams group.
    pub(super) fn streams_written(
        &mut self,
        now_ms: i64,
        id: &str,
        outcome: Result<(), WriteError>,
    ) -> Vec<QueuedRequest> {
        let Some(group) = self.groups.get_mut(id) else { return Vec::new() };
        let Some(hosted) = &mut group.streams else { return Vec::new() };
        match outcome {
            Ok(()) => {
                hosted.mark_durable();
                // Clear the state left over from the classic protocol.
                (group.generation, group.protocol_type, group.protocol) = (0, None, None);
            }
            Err(_) => hosted.revert(self.context.view(id, now_ms)),
        }
        self.drop_streams_if_unused(id)
    }

    /// Drops streams state that has no records in the log and returns its queued requests.
    fn drop_streams_if_unused(&mut self, id: &str) -> Vec<QueuedRequest> {
        let is_unused = |h: &mut Box<StreamsGroup>| h.state.has_no_records() && !h.is_writing();
        let unused = self.groups.get_mut(id).and_then(|group| group.streams.take_if(is_unused));
        let Some(hosted) = unused else { return Vec::new() };
        self.drop_if_pristine(id);
        hosted.waiting.into()
    }
}

impl Context {
    /// Processes a batch and writes its changes, if any, after `tombstones`.
    pub(super) fn run_streams(
        &mut self,
        now_ms: i64,
        id: &str,
        hosted: &mut StreamsGroup,
        requests: Vec<QueuedRequest>,
        tombstones: &mut Vec<Record>,
    ) {
        let previous = Arc::clone(&hosted.state);
        let responses = hosted.process_batch(self.view(id, now_ms), requests);
        let mut records = hosted.begin_write(id, previous, now_ms);
        if !records.is_empty() {
            records.splice(0..0, tombstones.drain(..));
        }
        self.write_batch(id, records, responses, Batch::Streams);
    }
}
