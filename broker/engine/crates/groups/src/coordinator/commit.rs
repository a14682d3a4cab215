//! OffsetCommit handling. Offsets are acknowledged and visible only once they are durable.

use headrace_wire::messages::offset_commit::OffsetCommitRequestPartition;
use headrace_wire::messages::OffsetCommitRequest;
use headrace_wire::ErrorCode;
use uuid::Uuid;

use super::writes::{CommitAction, CommitPlan, Completion};
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Response, Token, WriteError};
use crate::group::{Group, GroupState};
use crate::records::{offset_key, OffsetValue, Record};
use crate::responses::{commit_error, commit_response};

/// How often an unchanged offset is rewritten, capped at a tenth of the retention period. Idle
/// consumers commit every few seconds, so most such writes are skipped. A longer interval would
/// make tools that read `__consumer_offsets` consider the group dead.
const MAX_REWRITE_INTERVAL_MS: i64 = 60 * 1000;
/// The first OffsetCommit version that supports GROUP_ID_NOT_FOUND (KIP-848).
const GROUP_ID_NOT_FOUND_FROM: i16 = 9;

impl Coordinator {
    pub(super) fn offset_commit(
        &mut self,
        now_ms: i64,
        caller: &GroupRequestContext,
        request: OffsetCommitRequest,
    ) {
        let id: &str = &request.group_id;
        let is_member = request.generation_id_or_member_epoch >= 0;
        if !self.groups.contains_key(id) {
            if is_member {
                let code = match caller.version >= GROUP_ID_NOT_FOUND_FROM {
                    true => ErrorCode::GroupIdNotFound,
                    false => ErrorCode::IllegalGeneration,
                };
                let response = commit_error(&request, code);
                self.context.reply(caller.token, Response::OffsetCommit(response));
                return;
            }
            // A commit from a standalone consumer creates the group.
            self.groups.insert(id.to_owned(), Group::new(id, now_ms));
        }
        // Never skip the write while a transaction could still change the offset.
        let rewrite_interval_ms = match self.in_transaction(id) {
            true => 0,
            false => MAX_REWRITE_INTERVAL_MS.min(self.context.config.offsets_retention_ms / 10),
        };
        let Some(group) = self.groups.get_mut(id) else { return };
        let validation = match (group.consumer_state(), group.streams_state()) {
            (Some(state), _) => state.check_commit(caller.version, &request),
            (None, Some(state)) => state.check_commit(caller.version, &request),
            (None, None) => group.check_commit(&request),
        };
        match validation {
            Ok(()) => group.commit(&mut self.context, now_ms, rewrite_interval_ms, caller, request),
            Err(code) => {
                let response = commit_error(&request, code);
                self.context.reply(caller.token, Response::OffsetCommit(response));
            }
        }
    }
}

impl Group {
    fn check_commit(&self, request: &OffsetCommitRequest) -> Result<(), ErrorCode> {
        if self.is(GroupState::Dead) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let generation = request.generation_id_or_member_epoch;
        let anonymous = request.member_id.is_empty() && request.group_instance_id.is_none();
        if generation < 0 && (self.is(GroupState::Empty) || anonymous) {
            // Commits from non-members are allowed only if the group is empty.
            return match self.is(GroupState::Empty) {
                true => Ok(()),
                false => Err(ErrorCode::UnknownMemberId),
            };
        }
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        // A member owns no partitions between JoinGroup and SyncGroup.
        match self.state {
            GroupState::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    fn commit(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        rewrite_interval_ms: i64,
        caller: &GroupRequestContext,
        request: OffsetCommitRequest,
    ) {
        if let Some(member) = self.members.get_mut(&*request.member_id) {
            member.renew_session(now_ms);
        }
        let limit_bytes = ctx.config.metadata_limit_bytes();
        let expire_ms = match request.retention_time_ms {
            -1 => None,
            retention_ms => Some(now_ms.saturating_add(retention_ms)),
        };
        let mut plan = Vec::new();
        let mut records = Vec::new();
        for topic in &request.topics {
            for partition in &topic.partitions {
                let value = new_value(partition, now_ms, expire_ms, topic.topic_id, limit_bytes);
                let index = partition.partition_index;
                let planned = match value {
                    Err(code) => CommitAction::Rejected(code),
                    Ok(value)
                        if self.offsets.is_recent_duplicate(
                            &topic.name,
                            index,
                            &value,
                            rewrite_interval_ms,
                        ) =>
                    {
                        CommitAction::Unchanged
                    }
                    Ok(value) => {
                        self.offsets.begin_write(&topic.name, index);
                        let key = offset_key(&self.id, &topic.name, index);
                        records.push(Record { key, value: Some(value.encode()) });
                        CommitAction::Write(value)
                    }
                };
                plan.push(planned);
            }
        }
        if records.is_empty() {
            let response = commit_response(&request, |position| plan[position].code(Ok(())));
            ctx.reply(caller.token, Response::OffsetCommit(response));
            return;
        }
        let completion = Completion::Commit { token: caller.token, request, plan };
        ctx.append(&self.id, records, completion);
    }

    pub(super) fn on_commit_written(
        &mut self,
        ctx: &mut Context,
        token: Token,
        request: &OffsetCommitRequest,
        plan: CommitPlan,
        outcome: Result<(), WriteError>,
    ) {
        let write_result = outcome.map_err(WriteError::commit_code);
        let response = commit_response(request, |position| plan[position].code(write_result));
        let partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (&topic.name, partition.partition_index))
        });
        for ((topic, partition), planned) in partitions.zip(plan) {
            let CommitAction::Write(value) = planned else { continue };
            self.offsets.end_write(&(topic.to_string(), partition));
            if outcome.is_ok() {
                self.offsets.set(topic, partition, value);
            }
        }
        ctx.reply(token, Response::OffsetCommit(response));
    }
}

fn new_value(
    partition: &OffsetCommitRequestPartition,
    now_ms: i64,
    expire_timestamp_ms: Option<i64>,
    topic_id: Uuid,
    limit_bytes: usize,
) -> Result<OffsetValue, ErrorCode> {
    let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
    if metadata.len() > limit_bytes {
        return Err(ErrorCode::OffsetMetadataTooLarge);
    }
    Ok(OffsetValue {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: metadata.to_owned(),
        commit_timestamp_ms: now_ms,
        expire_timestamp_ms,
        topic_id,
    })
}
