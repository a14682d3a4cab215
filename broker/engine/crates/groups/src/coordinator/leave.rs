//! LeaveGroup: one member (v0 to v2), or several, by member ID or by instance ID (KIP-345).

use headrace_wire::messages::leave_group::MemberIdentity;
use headrace_wire::messages::LeaveGroupRequest;
use headrace_wire::ErrorCode;

use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Response};
use crate::group::{Group, GroupState};
use crate::responses::{leave_error, leave_response, leaving_members};

impl Coordinator {
    pub(super) fn leave(
        &mut self,
        now_ms: i64,
        caller: &GroupRequestContext,
        request: &LeaveGroupRequest,
    ) {
        let leaving = leaving_members(caller.version, request);
        let ctx = &mut self.context;
        let response = match self.groups.get_mut(&*request.group_id) {
            Some(group) if group.is(GroupState::Dead) => {
                leave_error(ErrorCode::CoordinatorNotAvailable)
            }
            None => {
                let codes = vec![ErrorCode::UnknownMemberId; leaving.len()];
                leave_response(caller.version, &leaving, &codes)
            }
            Some(group) => {
                let codes = group.leave(ctx, now_ms, &leaving);
                leave_response(caller.version, &leaving, &codes)
            }
        };
        ctx.reply(caller.token, Response::Leave(response));
    }
}

impl Group {
    /// Removes all the members, then rebalances once.
    fn leave(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        leaving: &[MemberIdentity],
    ) -> Vec<ErrorCode> {
        let mut codes = Vec::with_capacity(leaving.len());
        let mut removed = false;
        for member in leaving {
            let instance_id = member.group_instance_id.as_deref();
            codes.push(match self.resolve_leaving_member(&member.member_id, instance_id) {
                Err(code) => code,
                Ok(id) => {
                    self.pending.remove(&id);
                    removed |= self.remove_member(ctx, &id, ErrorCode::UnknownMemberId);
                    ErrorCode::None
                }
            });
        }
        if removed {
            self.after_removal(ctx, now_ms);
        } else {
            self.poll_join(ctx, now_ms);
        }
        codes
    }

    /// Resolves the member ID. Administrators can remove a static member by instance ID alone.
    fn resolve_leaving_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<String, ErrorCode> {
        if let (true, Some(instance_id)) = (member_id.is_empty(), instance_id) {
            return self.instances.get(instance_id).cloned().ok_or(ErrorCode::UnknownMemberId);
        }
        if instance_id.is_none() && self.pending.contains_key(member_id) {
            return Ok(member_id.to_owned());
        }
        self.check_member(member_id, instance_id)?;
        Ok(member_id.to_owned())
    }
}
