//! SyncGroup handling. The leader submits the assignment, which is distributed once it is durable.

use std::collections::BTreeMap;

use bytes::Bytes;
use headrace_wire::messages::{SyncGroupRequest, SyncGroupResponse};
use headrace_wire::{ErrorCode, Str};

use super::completion::Completion;
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Response, WriteError};
use crate::group::{Group, GroupState};
use crate::member::Waiter;
use crate::responses::sync_error;

impl Coordinator {
    pub(super) fn sync(
        &mut self,
        now_ms: i64,
        caller: GroupRequestContext,
        request: SyncGroupRequest,
    ) {
        let outcome = match self.groups.get_mut(&*request.group_id) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(group) => group.sync(&mut self.context, now_ms, &caller, &request),
        };
        if let Err(code) = outcome {
            self.context.reply(caller.token, Response::Sync(sync_error(code)));
        }
    }
}

impl Group {
    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        let instance_id = request.group_instance_id.as_deref();
        self.check_generation(&request.member_id, instance_id, request.generation_id)?;
        let differs = |requested: &Option<Str>, expected: &Option<String>| {
            requested.as_deref().is_some_and(|requested| Some(requested) != expected.as_deref())
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    /// Responds to the request or parks it. On error, the caller must respond.
    fn sync(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        caller: &GroupRequestContext,
        request: &SyncGroupRequest,
    ) -> Result<(), ErrorCode> {
        self.check_sync(request)?;
        let id: &str = &request.member_id;
        let waiter = Waiter { token: caller.token, version: caller.version };
        let Some(member) = self.members.get_mut(id) else {
            return Err(ErrorCode::UnknownMemberId);
        };
        match self.state {
            GroupState::Empty | GroupState::Dead => return Err(ErrorCode::UnknownMemberId),
            GroupState::PreparingRebalance => return Err(ErrorCode::RebalanceInProgress),
            GroupState::CompletingRebalance => {
                member.synced = true;
                if let Some(earlier) = member.sync.replace(waiter) {
                    let response = sync_error(ErrorCode::RebalanceInProgress);
                    ctx.reply(earlier.token, Response::Sync(response));
                }
                if self.is_leader(id) && !self.assigning {
                    self.write_assignment(ctx, request);
                }
            }
            GroupState::Stable => {
                member.synced = true;
                member.renew_session(now_ms);
                ctx.reply(waiter.token, Response::Sync(self.sync_response(id)));
            }
        }
        self.check_all_synced();
        Ok(())
    }

    /// Members that the leader omitted get an empty assignment. Unknown members are ignored.
    fn write_assignment(&mut self, ctx: &mut Context, request: &SyncGroupRequest) {
        let mut assignments: BTreeMap<String, Bytes> = BTreeMap::new();
        for entry in &request.assignments {
            if self.members.contains_key(&*entry.member_id) {
                let assignment = Bytes::copy_from_slice(&entry.assignment);
                assignments.insert(entry.member_id.to_string(), assignment);
            }
        }
        self.assigning = true;
        let record = self.record(Some(&assignments));
        let completion = Completion::Assignment { generation: self.generation, assignments };
        ctx.append(&self.id, vec![record], completion);
    }

    /// Handles the outcome of an assignment write. Ignores it if another rebalance has started,
    /// because the pending requests have already been failed.
    pub(super) fn on_assignment_written(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        generation: i32,
        mut assignments: BTreeMap<String, Bytes>,
        outcome: Result<(), WriteError>,
    ) {
        if !self.is(GroupState::CompletingRebalance) || self.generation != generation {
            return;
        }
        self.assigning = false;
        if let Err(error) = outcome {
            self.respond_to_syncs(ctx, now_ms, Err(error.group_code()));
            self.rebalance(ctx, now_ms);
            return;
        }
        for member in self.members.values_mut() {
            member.assignment = assignments.remove(&member.id).unwrap_or_default();
        }
        self.transition_to(GroupState::Stable, now_ms);
        self.respond_to_syncs(ctx, now_ms, Ok(()));
    }

    pub(super) fn sync_response(&self, member_id: &str) -> SyncGroupResponse {
        let member = self.members.get(member_id);
        SyncGroupResponse {
            protocol_type: self.protocol_type.as_ref().map(Str::from),
            protocol_name: self.protocol.as_ref().map(Str::from),
            assignment: member.map(|member| member.assignment.clone()).unwrap_or_default(),
            ..Default::default()
        }
    }
}
