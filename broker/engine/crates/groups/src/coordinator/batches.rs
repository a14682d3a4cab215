//! Batched writes of consumer and streams groups. A group has at most one write in flight;
//! requests that arrive during it are queued and become the next batch.

use headrace_wire::ErrorCode;

use super::completion::{Batch, Completion};
use super::{Context, Coordinator};
use crate::api::WriteError;
use crate::group::{Group, GroupState};
use crate::modern::{GroupContext, PendingResponse, QueuedRequest};
use crate::record::Record;
use crate::rejection::Rejection;

impl Context {
    pub(super) fn view<'a>(&'a self, group_id: &'a str, now_ms: i64) -> GroupContext<'a> {
        GroupContext { group_id, config: &self.config, topics: &*self.config.topics, now_ms }
    }

    /// Appends a batch's records, or responds immediately if there are none.
    pub(super) fn write_batch(
        &mut self,
        id: &str,
        records: Vec<Record>,
        responses: Vec<PendingResponse>,
        batch: Batch,
    ) {
        match records.is_empty() {
            true => self.reply_all(responses, Ok(())),
            false => self.append(id, records, Completion::Batch { responses, batch }),
        }
    }

    /// Sends a batch's responses, or errors in their place if its write failed.
    pub(super) fn reply_all(
        &mut self,
        responses: Vec<PendingResponse>,
        written: Result<(), ErrorCode>,
    ) {
        for PendingResponse { token, request, version, response } in responses {
            match written {
                Ok(()) => self.reply(token, response),
                Err(code) => self.reply(token, request.error_response(version, code)),
            }
        }
    }

    /// Fails the requests queued behind the group's write.
    pub(super) fn reject_waiting(&mut self, group: &mut Group, code: ErrorCode) {
        for (caller, request) in group.take_waiting() {
            self.reply(caller.token, request.error_response(caller.version, code));
        }
    }
}

impl Coordinator {
    /// Returns the group that a heartbeat targets, or `None` if the heartbeat creates it.
    pub(super) fn heartbeat_group(
        &self,
        id: &str,
        epoch: i32,
    ) -> Result<Option<&Group>, Rejection> {
        match self.groups.get(id) {
            Some(group) if group.is(GroupState::Dead) => {
                let message = "The group is being deleted.";
                Err(Rejection(ErrorCode::CoordinatorNotAvailable, message.into()))
            }
            None if epoch != 0 => Err(Rejection::group_not_found(id)),
            group => Ok(group),
        }
    }

    /// Converts an empty group by writing its tombstones, if it has any.
    pub(super) fn convert_to_classic(
        &mut self,
        now_ms: i64,
        id: &str,
        records: Vec<Record>,
        batch: Batch,
    ) {
        match records.is_empty() {
            true => self.batch_written(now_ms, id, batch, Ok(())),
            false => self.context.write_batch(id, records, Vec::new(), batch),
        }
    }

    /// Handles the outcome of a batch's write.
    pub(super) fn batch_written(
        &mut self,
        now_ms: i64,
        id: &str,
        batch: Batch,
        outcome: Result<(), WriteError>,
    ) {
        // A group that changed its type leaves behind requests for other handlers.
        let orphaned: Vec<QueuedRequest> = match batch {
            Batch::Consumers(conversion) => self.consumers_written(now_ms, id, conversion, outcome),
            Batch::Streams => self.streams_written(now_ms, id, outcome),
        };
        for (caller, request) in orphaned {
            self.route(now_ms, caller, request);
        }
        self.serve_queued(now_ms, id);
    }

    /// Processes the group's queued requests until a write is in flight.
    pub(super) fn serve_queued(&mut self, now_ms: i64, id: &str) {
        self.serve_consumers(now_ms, id);
        self.serve_streams(now_ms, id, Vec::new());
    }
}
