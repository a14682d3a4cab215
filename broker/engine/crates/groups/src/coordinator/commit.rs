//! OffsetCommit handling. Offsets are acknowledged and visible only once they are durable.

use std::iter::repeat;

use headrace_wire::messages::OffsetCommitRequest;
use headrace_wire::ErrorCode;

use super::completion::{CommitAction, Completion};
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, WriteError};
use crate::config::Config;
use crate::group::{Group, GroupState};
use crate::records::{offset_key, OffsetValue, Record};
use crate::responses::commit_response;

/// How often an unchanged offset is rewritten, capped at a tenth of the retention period. Idle
/// consumers commit every few seconds, so most such writes are skipped. A longer interval would
/// make tools that read `__consumer_offsets` consider the group dead.
const MAX_REWRITE_INTERVAL_MS: i64 = 60 * 1000;
/// The first OffsetCommit version that supports GROUP_ID_NOT_FOUND (KIP-848).
const GROUP_ID_NOT_FOUND_FROM: i16 = 9;

impl CommitAction {
    /// Writes the offset unless its metadata is too large.
    pub(super) fn write(value: OffsetValue, config: &Config) -> Self {
        match value.metadata.len() > config.metadata_limit_bytes() {
            true => CommitAction::Rejected(ErrorCode::OffsetMetadataTooLarge),
            false => CommitAction::Write(value),
        }
    }
}

/// Returns each partition's error code for the given write outcome.
pub(super) fn codes(
    plan: &[CommitAction],
    written: Result<(), ErrorCode>,
) -> impl Iterator<Item = ErrorCode> + '_ {
    plan.iter().map(move |action| match action {
        CommitAction::Write(_) => written.err().unwrap_or(ErrorCode::None),
        CommitAction::Unchanged => ErrorCode::None,
        CommitAction::Rejected(code) => *code,
    })
}

impl Coordinator {
    pub(super) fn offset_commit(
        &mut self,
        now_ms: i64,
        caller: &GroupRequestContext,
        request: OffsetCommitRequest,
        checks_membership: bool,
    ) {
        let id: &str = &request.group_id;
        let is_member = request.generation_id_or_member_epoch >= 0;
        if !self.groups.contains_key(id) {
            if is_member {
                let code = match caller.version >= GROUP_ID_NOT_FOUND_FROM {
                    true => ErrorCode::GroupIdNotFound,
                    false => ErrorCode::IllegalGeneration,
                };
                return self.context.reply(caller.token, commit_response(&request, repeat(code)));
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
            _ if !checks_membership && !group.is(GroupState::Dead) => Ok(()),
            (Some(state), _) => state.check_commit(caller.version, &request),
            (None, Some(state)) => state.check_commit(caller.version, &request),
            (None, None) => group.check_commit(&request),
        };
        match validation {
            Ok(()) => group.commit(&mut self.context, now_ms, rewrite_interval_ms, caller, request),
            Err(code) => self.context.reply(caller.token, commit_response(&request, repeat(code))),
        }
    }

    pub(super) fn on_commit_written(
        &mut self,
        request: &OffsetCommitRequest,
        plan: Vec<CommitAction>,
        outcome: Result<(), WriteError>,
    ) {
        let partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (&topic.name, partition.partition_index))
        });
        for ((topic, partition), action) in partitions.zip(plan) {
            let CommitAction::Write(value) = action else { continue };
            let Some(group) = self.groups.get_mut(&*request.group_id) else { return };
            let topic_partition = (topic.to_string(), partition);
            group.offsets.end_write(&topic_partition);
            if outcome.is_ok() {
                group.offsets.set(topic, partition, value);
                self.supersede(&request.group_id, &topic_partition, u64::MAX);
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
        let instance_id = request.group_instance_id.as_deref();
        self.check_generation(&request.member_id, instance_id, generation)?;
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
        let expire_timestamp_ms = match request.retention_time_ms {
            -1 => None,
            retention_ms => Some(now_ms.saturating_add(retention_ms)),
        };
        let mut plan = Vec::new();
        let mut records = Vec::new();
        for topic in &request.topics {
            for partition in &topic.partitions {
                let (name, index) = (&topic.name, partition.partition_index);
                let value = OffsetValue {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.as_deref().unwrap_or_default().into(),
                    commit_timestamp_ms: now_ms,
                    expire_timestamp_ms,
                    topic_id: topic.topic_id,
                };
                let mut action = CommitAction::write(value, &ctx.config);
                if let CommitAction::Write(value) = &action {
                    if self.offsets.is_recent_duplicate(name, index, value, rewrite_interval_ms) {
                        action = CommitAction::Unchanged;
                    } else {
                        self.offsets.begin_write(name, index);
                        let key = offset_key(&self.id, name, index);
                        records.push(Record { key, value: Some(value.encode()) });
                    }
                }
                plan.push(action);
            }
        }
        if records.is_empty() {
            return ctx.reply(caller.token, commit_response(&request, codes(&plan, Ok(()))));
        }
        let completion = Completion::Commit { token: caller.token, request, plan };
        ctx.append(&self.id, records, completion);
    }
}
