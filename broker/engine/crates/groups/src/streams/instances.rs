//! Static members, which keep their tasks across a restart within the session timeout.

use headrace_wire::ErrorCode;

use super::member::{CurrentAssignment, Member};
use super::StreamsGroup;
use crate::modern::{GroupContext, MemberState, STATIC_LEAVE_EPOCH};
use crate::rejection::{invalid, Rejection};

impl StreamsGroup {
    fn instance_owner(&self, instance: &str) -> Option<(&String, &Member)> {
        let mut members = self.state.members.iter().map(|(id, member)| (id, &**member));
        members.find(|(_, member)| member.profile.instance_id.as_deref() == Some(instance))
    }

    /// Checks that the instance ID belongs to this member.
    pub(super) fn check_instance(&self, id: &str, instance: &str) -> Result<(), Rejection> {
        match self.instance_owner(instance) {
            None => Err(Rejection::unknown_instance(instance)),
            Some((owner, _)) if owner != id => Err(Rejection::fenced_instance(owner, id, instance)),
            Some(_) => Ok(()),
        }
    }

    /// Lets a joining member take over the instance ID and the target assignment of a member that
    /// left temporarily.
    pub(super) fn claim_instance(
        &mut self,
        ctx: GroupContext,
        id: &str,
        instance: &str,
    ) -> Result<(), Rejection> {
        if !ctx.topics.supports_static_streams_members() {
            return invalid("Static membership is available once the cluster upgrade is complete.");
        }
        let Some((owner, member)) = self.instance_owner(instance) else { return Ok(()) };
        if member.current.epoch != STATIC_LEAVE_EPOCH {
            let message = format!("Instance id {instance} is still in use by member {owner}.");
            let unreleased = Rejection(ErrorCode::UnreleasedInstanceId, message);
            return (owner == id).then_some(()).ok_or(unreleased);
        }
        // The successor owns nothing yet. It may run in another process, so reconciliation must
        // check each of its tasks again.
        let current = CurrentAssignment::default();
        let (owner, successor) =
            (owner.clone(), Member { profile: member.profile.clone(), current });
        if owner != id {
            self.remove(id);
        }
        let state = self.edit();
        state.members.remove(&owner);
        if let Some(target) = state.targets.remove(&owner) {
            state.targets.insert(id.to_owned(), target);
        }
        self.local.task_offsets.remove(&owner);
        self.put(id, successor);
        Ok(())
    }

    /// Reserves a member's tasks until it returns or its session expires.
    pub(super) fn leave_temporarily(&mut self, ctx: GroupContext, id: &str) {
        let current = &mut self.edit().member_mut(id.to_owned()).current;
        (current.epoch, current.state) = (STATIC_LEAVE_EPOCH, MemberState::Stable);
        current.revoking = Default::default();
        self.update_revocation_timer(ctx.now_ms, id);
    }
}
