//! Classic rebalances: the join phase, generation changes and timeouts.

use headrace_wire::ErrorCode;

use super::completion::Completion;
use super::Context;
use crate::api::Response;
use crate::group::{Group, GroupState, JoinPhase};
use crate::member::Member;
use crate::responses::{join_error, sync_error};

impl Context {
    fn initial_delay_ms(&self) -> i64 {
        i64::from(self.config.initial_rebalance_delay_ms.max(0))
    }

    /// Fails the member's pending JoinGroup and SyncGroup requests.
    pub(super) fn fail_parked_requests(&mut self, member: &mut Member, code: ErrorCode) {
        if let Some(waiter) = member.join.take() {
            self.reply(waiter.token, join_error(&member.id, waiter.version, code));
        }
        if let Some(waiter) = member.sync.take() {
            self.reply(waiter.token, Response::Sync(sync_error(code)));
        }
    }
}

impl Group {
    /// Starts a join phase unless one is in progress, and completes it if all members have joined.
    pub(super) fn rebalance(&mut self, ctx: &mut Context, now_ms: i64) {
        if !matches!(self.state, GroupState::PreparingRebalance | GroupState::Dead) {
            self.prepare_rebalance(ctx, now_ms);
        }
        self.poll_join(ctx, now_ms);
    }

    fn prepare_rebalance(&mut self, ctx: &mut Context, now_ms: i64) {
        if self.is(GroupState::CompletingRebalance) {
            self.respond_to_syncs(ctx, now_ms, Err(ErrorCode::RebalanceInProgress));
        }
        self.assigning = false;
        self.sync_deadline_ms = None;
        let timeout_ms = self.rebalance_timeout_ms();
        let initial_delay_ms = self.is(GroupState::Empty).then(|| ctx.initial_delay_ms());
        self.joining = Some(JoinPhase {
            deadline_ms: now_ms.saturating_add(initial_delay_ms.unwrap_or(timeout_ms)),
            initial_remaining_ms: initial_delay_ms.map(|delay_ms| (timeout_ms - delay_ms).max(0)),
            member_added: false,
        });
        self.transition_to(GroupState::PreparingRebalance, now_ms);
    }

    /// Completes the join phase if all members have joined or its deadline has passed.
    pub(super) fn poll_join(&mut self, ctx: &mut Context, now_ms: i64) {
        let all_joined = self.all_joined();
        let Some(phase) = &mut self.joining else { return };
        if now_ms < phase.deadline_ms {
            if phase.initial_remaining_ms.is_none() && all_joined {
                self.complete_join(ctx, now_ms);
            }
            return;
        }
        // Members of a new group tend to start together, so each arrival extends the initial delay,
        // up to the rebalance timeout.
        let remaining_ms = phase.initial_remaining_ms.unwrap_or(0);
        if remaining_ms > 0 && phase.member_added {
            let delay_ms = ctx.initial_delay_ms().min(remaining_ms);
            phase.member_added = false;
            phase.deadline_ms = now_ms.saturating_add(delay_ms);
            phase.initial_remaining_ms = Some(remaining_ms - delay_ms);
            return;
        }
        self.complete_join(ctx, now_ms);
    }

    /// Starts the next generation with the members that rejoined. Absent static members remain
    /// until their sessions expire.
    fn complete_join(&mut self, ctx: &mut Context, now_ms: i64) {
        let absent = self.members.values().filter(|m| m.join.is_none() && m.instance_id.is_none());
        let absent: Vec<String> = absent.map(|member| member.id.clone()).collect();
        for id in absent {
            self.remove_member(ctx, &id, ErrorCode::UnknownMemberId);
        }
        if !self.members.is_empty() && !self.elect_joined_leader() {
            // Only absent static members remain, so there is no leader to compute an assignment.
            let deadline_ms = now_ms.saturating_add(self.rebalance_timeout_ms().max(1));
            self.joining =
                Some(JoinPhase { deadline_ms, initial_remaining_ms: None, member_added: false });
            return;
        }
        self.joining = None;
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        if self.members.is_empty() {
            self.protocol = None;
            self.leader = None;
            self.transition_to(GroupState::Empty, now_ms);
            let record = self.record(None);
            ctx.append(&self.id, vec![record], Completion::Empty);
            return;
        }
        self.protocol = self.select_protocol();
        self.transition_to(GroupState::CompletingRebalance, now_ms);
        self.sync_deadline_ms = Some(now_ms.saturating_add(self.rebalance_timeout_ms().max(1)));
        self.respond_to_joins(ctx, now_ms);
    }

    /// Ensures that the leader is a member that has rejoined. Returns `false` if none has.
    fn elect_joined_leader(&mut self) -> bool {
        let joined = |id: &String| self.members.get(id).is_some_and(|m| m.join.is_some());
        if self.leader.as_ref().is_some_and(joined) {
            return true;
        }
        let Some(member) = self.members.values().find(|m| m.join.is_some()) else { return false };
        self.leader = Some(member.id.clone());
        true
    }

    fn respond_to_joins(&mut self, ctx: &mut Context, now_ms: i64) {
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            let response = self.join_response(&id);
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.synced = false;
            if let Some(waiter) = member.join.take() {
                member.is_new = false;
                member.renew_session(now_ms);
                ctx.reply(waiter.token, Response::Join(response));
            }
        }
    }

    /// Responds to every pending SyncGroup. An error also discards this generation's assignments.
    pub(super) fn respond_to_syncs(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        outcome: Result<(), ErrorCode>,
    ) {
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            let response = match outcome {
                Ok(()) => self.sync_response(&id),
                Err(code) => sync_error(code),
            };
            let Some(member) = self.members.get_mut(&id) else { continue };
            if outcome.is_err() {
                member.assignment.clear();
            }
            if let Some(waiter) = member.sync.take() {
                member.renew_session(now_ms);
                ctx.reply(waiter.token, Response::Sync(response));
            }
        }
    }

    /// Removes a member and fails its pending requests with `code`. Returns whether it existed, in
    /// which case the caller must call [`Group::after_removal`].
    pub(super) fn remove_member(&mut self, ctx: &mut Context, id: &str, code: ErrorCode) -> bool {
        let Some(mut member) = self.members.remove(id) else { return false };
        ctx.fail_parked_requests(&mut member, code);
        if let Some(instance_id) = &member.instance_id {
            if self.instances.get(instance_id).is_some_and(|current| current == id) {
                self.instances.remove(instance_id);
            }
        }
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        true
    }

    /// Removes every member and fails the pending requests with `code`.
    pub(super) fn remove_all_members(&mut self, ctx: &mut Context, code: ErrorCode) {
        while let Some(id) = self.members.keys().next().cloned() {
            self.remove_member(ctx, &id, code);
        }
    }

    /// Rebalances the remaining members.
    pub(super) fn after_removal(&mut self, ctx: &mut Context, now_ms: i64) {
        if matches!(self.state, GroupState::Stable | GroupState::CompletingRebalance) {
            self.prepare_rebalance(ctx, now_ms);
        }
        self.poll_join(ctx, now_ms);
    }

    /// Cancels the sync deadline once every member has sent SyncGroup.
    pub(super) fn check_all_synced(&mut self) {
        if self.members.values().all(|member| member.synced) {
            self.sync_deadline_ms = None;
        }
    }

    /// Handles the timeouts that are due at `now_ms`.
    pub(super) fn time_out(&mut self, ctx: &mut Context, now_ms: i64) {
        self.pending.retain(|_, expires_ms| *expires_ms > now_ms);
        let expired = self.members.values().filter(|member| member.expires_ms() <= now_ms);
        let mut to_remove: Vec<String> = expired.map(|member| member.id.clone()).collect();
        if self.sync_deadline_ms.is_some_and(|deadline_ms| deadline_ms <= now_ms) {
            self.sync_deadline_ms = None;
            let late = self.members.values().filter(|member| !member.synced);
            to_remove.extend(late.map(|member| member.id.clone()));
        }
        let mut removed = false;
        for id in to_remove {
            removed |= self.remove_member(ctx, &id, ErrorCode::UnknownMemberId);
        }
        if removed {
            self.after_removal(ctx, now_ms);
        } else {
            self.poll_join(ctx, now_ms);
        }
    }
}
