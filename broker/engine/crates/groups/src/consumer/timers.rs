//! Member timeouts. These are node-local and not persisted.

use super::member::{Member, MemberState, PartitionEpochs};
use super::{ConsumerGroup, GroupContext};

/// A member's deadlines, in Unix milliseconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    /// The deadline for the next heartbeat.
    pub(super) session_ms: i64,
    /// The revocation deadline and the partitions that it applies to.
    pub(super) revoke: Option<(i64, PartitionEpochs)>,
    /// The deadline for a classic member's JoinGroup.
    pub(super) join_ms: Option<i64>,
    /// The deadline for a classic member's SyncGroup.
    pub(super) sync_ms: Option<i64>,
}

impl Timers {
    fn next_ms(&self) -> i64 {
        let others = self.revoke.iter().map(|(deadline_ms, _)| *deadline_ms);
        let others = others.chain(self.join_ms).chain(self.sync_ms);
        others.fold(self.session_ms, i64::min)
    }
}

pub(super) fn rebalance_timeout_ms(member: &Member) -> i64 {
    i64::from(member.subscription.rebalance_timeout_ms.max(0))
}

impl ConsumerGroup {
    pub(super) fn renew_session(&mut self, ctx: GroupContext, id: &str) {
        let Some(member) = self.state.members.get(id) else { return };
        let timeout_ms = match &member.subscription.classic {
            Some(classic) => classic.session_timeout_ms,
            None => ctx.topics.consumer_session_timeout_ms(ctx.group_id),
        };
        let timers = self.timers.entry(id.to_owned()).or_default();
        timers.session_ms = ctx.now_ms.saturating_add(i64::from(timeout_ms));
    }

    /// Starts or cancels the revocation timer. Restarts it if the partitions to revoke change.
    pub(super) fn update_revocation_timer(&mut self, now_ms: i64, id: &str) {
        let Some(member) = self.state.members.get(id) else { return };
        let timers = self.timers.entry(id.to_owned()).or_default();
        let revoking = &member.current.revoking;
        if member.current.state != MemberState::UnrevokedPartitions {
            timers.revoke = None;
        } else if timers.revoke.as_ref().is_none_or(|(_, previous)| previous != revoking) {
            let deadline_ms = now_ms.saturating_add(rebalance_timeout_ms(member));
            timers.revoke = Some((deadline_ms, revoking.clone()));
        }
    }

    /// Starts new timers for all members.
    pub(crate) fn start_timers(&mut self, ctx: GroupContext) {
        let ids: Vec<String> = self.state.members.keys().cloned().collect();
        for id in ids {
            self.renew_session(ctx, &id);
            self.update_revocation_timer(ctx.now_ms, &id);
        }
    }

    /// Drops the timers of removed members.
    pub(super) fn drop_timers(&mut self) {
        let members = &self.state.members;
        self.timers.retain(|id, _| members.contains_key(id));
    }

    /// Returns the next deadline. Timeouts are deferred while a write is in flight.
    pub(crate) fn next_deadline_ms(&self) -> Option<i64> {
        if self.is_writing() {
            return None;
        }
        self.timers.values().map(Timers::next_ms).min()
    }

    /// Returns the members that missed a deadline.
    pub(super) fn overdue(&self, now_ms: i64) -> Vec<String> {
        let expired = self.timers.iter().filter(|(_, timers)| timers.next_ms() <= now_ms);
        expired.map(|(id, _)| id.clone()).collect()
    }
}
