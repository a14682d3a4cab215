//! In-flight writes and their completion handlers.

use headrace_wire::ErrorCode;

use super::commit::codes;
use super::completion::Completion;
use super::{Context, Coordinator};
use crate::api::{Effect, Response, Token, WriteError, WriteId};
use crate::group::GroupState;
use crate::offsets::TopicPartition;
use crate::responses::{
    commit_response, delete_result, join_error, offset_delete_error, offset_delete_response,
};

/// An in-flight append.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) group: String,
    pub(super) completion: Completion,
}

impl Coordinator {
    /// Reports the outcome of an append. Outcomes must be reported in append order.
    pub fn appended(
        &mut self,
        now_ms: i64,
        write: WriteId,
        outcome: Result<(), WriteError>,
    ) -> Vec<Effect> {
        if let Some(txn_write) = self.transaction_writes.remove(&write) {
            self.transaction_written(now_ms, txn_write, outcome);
            return std::mem::take(&mut self.context.effects);
        }
        let Some(Write { group: id, completion }) = self.context.writes.remove(&write) else {
            return Vec::new();
        };
        self.complete(now_ms, &id, completion, outcome);
        self.schedule(&id);
        std::mem::take(&mut self.context.effects)
    }

    fn complete(
        &mut self,
        now_ms: i64,
        id: &str,
        completion: Completion,
        outcome: Result<(), WriteError>,
    ) {
        let ctx = &mut self.context;
        match (completion, self.groups.get_mut(id)) {
            (Completion::Delete { token }, _) => {
                self.on_group_deleted(id, token, outcome);
                self.serve_queued(now_ms, id);
            }
            (Completion::Batch { responses, batch }, _) => {
                ctx.reply_all(responses, outcome.map_err(WriteError::group_code));
                self.batch_written(now_ms, id, batch, outcome);
            }
            // If the write for an empty group fails, the older record remains. This is harmless:
            // after a failover, its members reappear only until their sessions expire.
            (Completion::Empty, _) | (_, None) => {}
            (Completion::Assignment { generation, assignments }, Some(group)) => {
                group.on_assignment_written(ctx, now_ms, generation, assignments, outcome);
            }
            (Completion::StaticMember { waiter, response }, _) => {
                let response = match outcome {
                    Ok(()) => Response::Join(*response),
                    Err(error) => join_error("", waiter.version, error.group_code()),
                };
                ctx.reply(waiter.token, response);
            }
            (Completion::Commit { token, request, plan }, _) => {
                let written = outcome.map_err(WriteError::commit_code);
                ctx.reply(token, commit_response(&request, codes(&plan, written)));
                self.on_commit_written(&request, plan, outcome);
            }
            (Completion::Expire { topic_partitions }, _) => {
                self.on_offsets_deleted(id, &topic_partitions, outcome);
            }
            (Completion::DeleteOffsets { token, request, codes, topic_partitions }, _) => {
                let response = match outcome {
                    Ok(()) => offset_delete_response(&request, &codes),
                    Err(error) => offset_delete_error(error.group_code()),
                };
                ctx.reply(token, Response::DeleteOffsets(response));
                self.on_offsets_deleted(id, &topic_partitions, outcome);
            }
        }
    }

    fn on_offsets_deleted(
        &mut self,
        id: &str,
        deleted: &[TopicPartition],
        outcome: Result<(), WriteError>,
    ) {
        for topic_partition in deleted {
            let Some(group) = self.groups.get_mut(id) else { return };
            group.offsets.end_write(topic_partition);
            if outcome.is_ok() {
                group.offsets.remove(&topic_partition.0, topic_partition.1);
                self.remove_pending_offsets(id, topic_partition);
            }
        }
    }

    fn on_group_deleted(
        &mut self,
        id: &str,
        token: Option<Token>,
        mut outcome: Result<(), WriteError>,
    ) {
        if let Some(group) = self.groups.get_mut(id) {
            // A remaining offset means that its tombstone failed. It must not outlive the group.
            if outcome.is_ok() && !group.offsets.is_empty() {
                outcome = Err(WriteError::NotAvailable);
            }
            if outcome.is_ok() {
                self.context.reject_waiting(group, ErrorCode::CoordinatorNotAvailable);
                self.groups.remove(id);
            } else {
                // Restore the previous state; only empty groups are ever deleted.
                group.state = GroupState::Empty;
            }
        }
        if let Some(token) = token {
            let code = outcome.map_or_else(WriteError::group_code, |()| ErrorCode::None);
            self.context.reply(token, Response::Delete(delete_result(id, code)));
        }
    }

    /// Handles loss of leadership: fails all pending requests with `code` and unloads all groups.
    /// Append outcomes that arrive later are ignored.
    pub fn resign(&mut self, code: ErrorCode) -> Vec<Effect> {
        for group in std::mem::take(&mut self.groups).values_mut() {
            group.remove_all_members(&mut self.context, code);
            self.context.reject_waiting(group, code);
        }
        self.timers.clear();
        self.pending_offsets.clear();
        for txn_write in std::mem::take(&mut self.transaction_writes).into_values() {
            txn_write.respond(&mut self.context, Err(code));
        }
        for write in std::mem::take(&mut self.context.writes).into_values() {
            write.completion.abandon(&mut self.context, &write.group, code);
        }
        std::mem::take(&mut self.context.effects)
    }
}

impl Completion {
    fn abandon(self, ctx: &mut Context, group: &str, code: ErrorCode) {
        match self {
            Completion::Empty | Completion::Assignment { .. } | Completion::Expire { .. } => {}
            Completion::StaticMember { waiter, .. } => {
                ctx.reply(waiter.token, join_error("", waiter.version, code));
            }
            Completion::Commit { token, request, plan } => {
                ctx.reply(token, commit_response(&request, codes(&plan, Err(code))));
            }
            Completion::Delete { token: Some(token) } => {
                ctx.reply(token, Response::Delete(delete_result(group, code)));
            }
            Completion::Delete { token: None } => {}
            Completion::Batch { responses, .. } => ctx.reply_all(responses, Err(code)),
            Completion::DeleteOffsets { token, .. } => {
                ctx.reply(token, Response::DeleteOffsets(offset_delete_error(code)));
            }
        }
    }
}
