//! Member timeouts. These are node-local and not persisted.

use std::sync::Arc;

use super::{CurrentAssignment, GroupContext, MemberState, ModernGroup, Protocol};

/// A member's deadlines, in Unix milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Timers<P: Protocol> {
    /// The deadline for the next heartbeat.
    session_ms: i64,
    /// The revocation deadline and the assignment at which it was set.
    revoke: Option<(i64, CurrentAssignment<P>)>,
    /// The deadline for a classic member's JoinGroup.
    pub(crate) join_ms: Option<i64>,
    /// The deadline for a classic member's SyncGroup.
    pub(crate) sync_ms: Option<i64>,
}

impl<P: Protocol> Timers<P> {
    fn next_ms(&self) -> i64 {
        let others = self.revoke.iter().map(|(deadline_ms, _)| *deadline_ms);
        let others = others.chain(self.join_ms).chain(self.sync_ms);
        others.fold(self.session_ms, i64::min)
    }
}

impl<P: Protocol> ModernGroup<P> {
    pub(crate) fn renew_session(&mut self, ctx: GroupContext, id: &str) {
        let Some(member) = self.state.members.get(id) else { return };
        let timeout_ms = P::session_timeout_ms(&member.profile, ctx);
        let timers = self.timers.entry(id.to_owned()).or_default();
        timers.session_ms = ctx.now_ms.saturating_add(i64::from(timeout_ms));
    }

    /// Starts or cancels the revocation timer. Restarts it for a different revocation.
    pub(crate) fn update_revocation_timer(&mut self, now_ms: i64, id: &str) {
        let Some(member) = self.state.members.get(id) else { return };
        let revoke = &mut self.timers.entry(id.to_owned()).or_default().revoke;
        let current = &member.current;
        if current.state != MemberState::UnrevokedPartitions {
            *revoke = None;
        } else if !revoke.as_ref().is_some_and(|(_, start)| P::is_same_revocation(start, current)) {
            *revoke = Some((member.rebalance_deadline_ms(now_ms), current.clone()));
        }
    }

    /// Renews the member's session and updates its revocation timer.
    pub(crate) fn renew_timers(&mut self, ctx: GroupContext, id: &str) {
        self.renew_session(ctx, id);
        self.update_revocation_timer(ctx.now_ms, id);
    }

    /// Starts new timers for all members.
    pub(crate) fn start_timers(&mut self, ctx: GroupContext) {
        for id in Arc::clone(&self.state).members.keys() {
            self.renew_timers(ctx, id);
        }
    }

    /// Drops the timers of removed members.
    pub(crate) fn drop_timers(&mut self) {
        self.timers.retain(|id, _| self.state.members.contains_key(id));
    }

    /// Returns the next deadline. Timeouts are deferred while a write is in flight.
    pub(crate) fn next_deadline_ms(&self) -> Option<i64> {
        if self.is_writing() {
            return None;
        }
        self.timers.values().map(Timers::next_ms).chain(P::group_deadline_ms(&self.local)).min()
    }

    /// Returns the members that missed a deadline.
    pub(crate) fn overdue(&self, now_ms: i64) -> Vec<String> {
        let expired = self.timers.iter().filter(|(_, timers)| timers.next_ms() <= now_ms);
        expired.map(|(id, _)| id.clone()).collect()
    }
}
