//! In-flight writes and their completion handlers.

use std::collections::BTreeMap;

use bytes::Bytes;
use headrace_wire::messages::{JoinGroupResponse, OffsetCommitRequest, OffsetDeleteRequest};
use headrace_wire::ErrorCode;

use super::{Context, Coordinator};
use crate::api::{Effect, GroupRequestContext, Request, Response, Token, WriteError, WriteId};
use crate::consumer::{Conversion, PendingResponse};
use crate::group::{Group, GroupState};
use crate::member::Waiter;
use crate::offsets::TopicPartition;
use crate::records::OffsetValue;
use crate::responses::{
    commit_response, delete_result, join_error, offset_delete_error, offset_delete_response,
};

/// The action for each partition of a commit, in request order.
pub(super) type CommitPlan = Vec<CommitAction>;

#[derive(Debug)]
pub(super) enum CommitAction {
    Write(OffsetValue),
    /// The same offset was written recently, so the write is skipped.
    Unchanged,
    Rejected(ErrorCode),
}

impl CommitAction {
    /// Returns the partition's error code for the given write outcome.
    pub(super) fn code(&self, outcome: Result<(), ErrorCode>) -> ErrorCode {
        match (self, outcome) {
            (CommitAction::Rejected(code), _) => *code,
            (CommitAction::Write(_), Err(code)) => code,
            (CommitAction::Write(_), Ok(())) | (CommitAction::Unchanged, _) => ErrorCode::None,
        }
    }
}

/// An in-flight append.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) group: String,
    pub(super) completion: Completion,
}

/// The operation to finish when an append completes.
#[derive(Debug)]
pub(super) enum Completion {
    /// The group became empty. No request is waiting.
    Empty,
    /// The leader's assignment for a generation.
    Assignment { generation: i32, assignments: BTreeMap<String, Bytes> },
    /// A static member got a new member ID.
    StaticMember { waiter: Waiter, response: Box<JoinGroupResponse> },
    /// An offset commit.
    Commit { token: Token, request: OffsetCommitRequest, plan: CommitPlan },
    /// Offsets expired or their topic was deleted.
    Expire { topic_partitions: Vec<TopicPartition> },
    /// A batch of consumer group requests.
    Consumers { responses: Vec<PendingResponse>, conversion: Option<Conversion> },
    /// A batch of streams group requests.
    Streams { responses: Vec<PendingResponse> },
    /// An OffsetDelete request. `codes` has one entry per partition, in request order.
    DeleteOffsets {
        token: Token,
        request: OffsetDeleteRequest,
        codes: Vec<ErrorCode>,
        topic_partitions: Vec<TopicPartition>,
    },
    /// The group was deleted on request or because it expired.
    Delete { token: Option<Token> },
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
        if let Completion::Delete { token } = completion {
            self.on_group_deleted(&id, token, outcome);
            self.serve_consumers(now_ms, &id);
            self.serve_streams(now_ms, &id);
        } else if let Completion::Consumers { responses, conversion } = completion {
            self.consumers_written(now_ms, &id, responses, conversion, outcome);
        } else if let Completion::Streams { responses } = completion {
            self.streams_written(now_ms, &id, responses, outcome);
        } else if let Some(group) = self.groups.get_mut(&id) {
            let topic_partitions =
                if outcome.is_ok() { completion.topic_partitions() } else { Vec::new() };
            let is_commit = matches!(completion, Completion::Commit { .. });
            group.on_written(&mut self.context, now_ms, completion, outcome);
            for topic_partition in topic_partitions {
                match is_commit {
                    true => self.supersede(&id, &topic_partition, u64::MAX),
                    false => self.remove_pending_offsets(&id, &topic_partition),
                }
            }
        }
        self.schedule(&id);
        std::mem::take(&mut self.context.effects)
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
                let removed = self.groups.remove(id);
                for (caller, request) in
                    removed.into_iter().flat_map(|mut group| group.take_waiting())
                {
                    let code = ErrorCode::CoordinatorNotAvailable;
                    self.context.reply(caller.token, request.error_response(caller.version, code));
                }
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
            let ids: Vec<String> = group.members.keys().cloned().collect();
            for id in ids {
                group.remove_member(&mut self.context, &id, code);
            }
            for (caller, request) in group.take_waiting() {
                self.context.reply(caller.token, request.error_response(caller.version, code));
            }
        }
        self.timers.clear();
        self.pending_offsets.clear();
        for txn_write in std::mem::take(&mut self.transaction_writes).into_values() {
            let (token, response) = txn_write.error_response(code);
            self.context.reply(token, response);
        }
        for write in std::mem::take(&mut self.context.writes).into_values() {
            write.completion.abandon(&mut self.context, &write.group, code);
        }
        std::mem::take(&mut self.context.effects)
    }
}

impl Completion {
    /// Returns the partitions whose offsets the write committed or deleted.
    fn topic_partitions(&self) -> Vec<TopicPartition> {
        match self {
            Completion::Commit { request, plan, .. } => {
                let topic_partitions = request.topics.iter().flat_map(|topic| {
                    let topic_partition = |index: i32| (topic.name.to_string(), index);
                    topic.partitions.iter().map(move |p| topic_partition(p.partition_index))
                });
                let written =
                    topic_partitions.zip(plan).filter(|(_, p)| matches!(p, CommitAction::Write(_)));
                written.map(|(topic_partition, _)| topic_partition).collect()
            }
            Completion::Expire { topic_partitions }
            | Completion::DeleteOffsets { topic_partitions, .. } => topic_partitions.clone(),
            _ => Vec::new(),
        }
    }

    fn abandon(self, ctx: &mut Context, group: &str, code: ErrorCode) {
        match self {
            Completion::Empty | Completion::Assignment { .. } | Completion::Expire { .. } => {}
            Completion::StaticMember { waiter, .. } => {
                let response = join_error("", waiter.version, code);
                ctx.reply(waiter.token, Response::Join(response));
            }
            Completion::Commit { token, request, plan } => {
                let response = commit_response(&request, |position| plan[position].code(Err(code)));
                ctx.reply(token, Response::OffsetCommit(response));
            }
            Completion::Delete { token: Some(token) } => {
                ctx.reply(token, Response::Delete(delete_result(group, code)));
            }
            Completion::Delete { token: None } => {}
            Completion::Consumers { responses, .. } | Completion::Streams { responses } => {
                for pending in responses {
                    ctx.reply(pending.token, pending.request.error_response(pending.version, code));
                }
            }
            Completion::DeleteOffsets { token, .. } => {
                ctx.reply(token, Response::DeleteOffsets(offset_delete_error(code)));
            }
        }
    }
}

impl Group {
    /// Drains the requests queued behind the group's write.
    fn take_waiting(&mut self) -> Vec<(GroupRequestContext, Request)> {
        let consumers = self.consumer.iter_mut().flat_map(|hosted| hosted.waiting.drain(..));
        let streams = self.streams.iter_mut().flat_map(|hosted| hosted.waiting.drain(..));
        consumers.chain(streams).collect()
    }

    fn on_written(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        completion: Completion,
        outcome: Result<(), WriteError>,
    ) {
        match completion {
            // If the write for an empty group fails, the older record remains. This is harmless:
            // after a failover, its members reappear only until their sessions expire.
            Completion::Empty
            | Completion::Delete { .. }
            | Completion::Consumers { .. }
            | Completion::Streams { .. } => {}
            Completion::Assignment { generation, assignments } => {
                self.on_assignment_written(ctx, now_ms, generation, assignments, outcome);
            }
            Completion::StaticMember { waiter, response } => {
                let response = match outcome {
                    Ok(()) => *response,
                    Err(error) => join_error("", waiter.version, error.group_code()),
                };
                ctx.reply(waiter.token, Response::Join(response));
            }
            Completion::Commit { token, request, plan } => {
                self.on_commit_written(ctx, token, &request, plan, outcome);
            }
            Completion::Expire { topic_partitions } => {
                self.on_offsets_deleted(&topic_partitions, outcome)
            }
            Completion::DeleteOffsets { token, request, codes, topic_partitions } => {
                self.on_offsets_deleted(&topic_partitions, outcome);
                let response = match outcome {
                    Ok(()) => offset_delete_response(&request, &codes),
                    Err(error) => offset_delete_error(error.group_code()),
                };
                ctx.reply(token, Response::DeleteOffsets(response));
            }
        }
    }
    fn on_offsets_deleted(
        &mut self,
        topic_partitions: &[TopicPartition],
        outcome: Result<(), WriteError>,
    ) {
        for topic_partition in topic_partitions {
            self.offsets.end_write(topic_partition);
            if outcome.is_ok() {
                self.offsets.remove(&topic_partition.0, topic_partition.1);
            }
        }
    }
}
