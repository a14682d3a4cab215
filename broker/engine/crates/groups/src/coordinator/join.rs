//! JoinGroup handling for new, existing and returning static members.

use bytes::Bytes;
use headrace_wire::messages::join_group::JoinGroupResponseMember;
use headrace_wire::messages::{JoinGroupRequest, JoinGroupResponse};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use super::completion::Completion;
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Response};
use crate::config::{Config, MAX_NAME_BYTES, NEW_MEMBER_JOIN_TIMEOUT_MS};
use crate::consumer::classic::asks_for_same;
use crate::group::{Group, GroupState};
use crate::member::{
    copy_protocols, JoinRejection, Member, Waiter, CONSUMER, MEMBER_ID_REQUIRED_FROM,
};
use crate::responses::join_error;

/// The first version in which a returning static leader can skip assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;

/// An owned copy of a JoinGroup request.
struct Joiner {
    waiter: Waiter,
    member_id: String,
    instance_id: Option<String>,
    client_id: String,
    client_host: String,
    session_timeout_ms: i32,
    rebalance_timeout_ms: i32,
    protocol_type: String,
    protocols: Vec<(String, Bytes)>,
    uuid: Uuid,
}

impl Joiner {
    fn new(
        config: &Config,
        caller: GroupRequestContext,
        request: &JoinGroupRequest,
    ) -> Result<Self, ErrorCode> {
        let session_timeout_ms = request.session_timeout_ms;
        if !config.allows_session_timeout(session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        let names = request.protocols.iter().map(|protocol| &protocol.name);
        let names = names.chain(&request.group_instance_id);
        let mut names = names.chain([&request.protocol_type, &request.member_id]);
        if names.any(|name| name.len() > MAX_NAME_BYTES) {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(Joiner {
            waiter: Waiter { token: caller.token, version: caller.version },
            member_id: request.member_id.to_string(),
            instance_id: request.group_instance_id.as_ref().map(Str::to_string),
            client_id: caller.client_id,
            client_host: caller.client_host,
            session_timeout_ms,
            // Version 0 has no separate rebalance timeout.
            rebalance_timeout_ms: match caller.version {
                0 => session_timeout_ms,
                _ => request.rebalance_timeout_ms,
            },
            protocol_type: request.protocol_type.to_string(),
            protocols: copy_protocols(request),
            uuid: caller.uuid,
        })
    }

    /// Applies the request to a member that rejoins.
    fn update(self, member: &mut Member) {
        member.protocols = self.protocols;
        member.client_id = self.client_id;
        member.client_host = self.client_host;
        member.session_timeout_ms = self.session_timeout_ms;
        member.rebalance_timeout_ms = self.rebalance_timeout_ms;
    }

    /// Generates a member ID from the instance or client ID and a UUID.
    fn generate_member_id(&self) -> String {
        let name = self.instance_id.as_deref().unwrap_or(&self.client_id);
        format!("{name}-{}", self.uuid)
    }
}

impl Coordinator {
    pub(super) fn join(
        &mut self,
        now_ms: i64,
        caller: GroupRequestContext,
        request: JoinGroupRequest,
    ) {
        let (token, version) = (caller.token, caller.version);
        let id: &str = &request.group_id;
        let outcome = Joiner::new(&self.context.config, caller, &request)
            .map_err(|code| (code, request.member_id.to_string()))
            .and_then(|joiner| {
                if joiner.member_id.is_empty() {
                    self.group_or_create(id, now_ms);
                }
                match self.groups.get_mut(id) {
                    None => Err((ErrorCode::UnknownMemberId, joiner.member_id)),
                    Some(group) => group.join(&mut self.context, now_ms, joiner),
                }
            });
        if let Err((code, member_id)) = outcome {
            self.context.reply(token, join_error(&member_id, version, code));
            self.drop_if_pristine(id);
        }
    }
}

impl Group {
    fn join(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        joiner: Joiner,
    ) -> Result<(), JoinRejection> {
        if self.is(GroupState::Dead) {
            return Err((ErrorCode::CoordinatorNotAvailable, joiner.member_id));
        }
        if !self.has_capacity(&joiner, ctx.config.max_group_members) {
            if self.remove_member(ctx, &joiner.member_id, ErrorCode::UnknownMemberId) {
                self.after_removal(ctx, now_ms);
            }
            self.pending.remove(&joiner.member_id);
            return Err((ErrorCode::GroupMaxSizeReached, String::new()));
        }
        let replaced = joiner.instance_id.as_ref().and_then(|id| self.instances.get(id));
        if !self.supports(&joiner.protocol_type, &joiner.protocols, replaced) {
            return Err((ErrorCode::InconsistentGroupProtocol, joiner.member_id));
        }
        if joiner.member_id.is_empty() {
            self.join_new(ctx, now_ms, joiner)
        } else {
            self.join_existing(ctx, now_ms, joiner)
        }
    }

    /// Enforces `group.max.size`. During the join phase, only members that have rejoined are
    /// counted. A returning static member is always admitted.
    fn has_capacity(&self, joiner: &Joiner, limit: usize) -> bool {
        let member_id = &joiner.member_id;
        let is_returning = |id: &String| member_id.is_empty() && self.instances.contains_key(id);
        if joiner.instance_id.as_ref().is_some_and(is_returning) {
            return true;
        }
        match self.state {
            GroupState::Empty | GroupState::Dead => true,
            GroupState::PreparingRebalance => {
                let has_joined = self.members.get(member_id).is_some_and(|m| m.join.is_some());
                has_joined || self.joined_count() < limit
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                self.members.contains_key(member_id) || self.members.len() < limit
            }
        }
    }

    fn join_new(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        joiner: Joiner,
    ) -> Result<(), JoinRejection> {
        let id = joiner.generate_member_id();
        if let Some(instance_id) = &joiner.instance_id {
            if let Some(old) = self.instances.get(instance_id).cloned() {
                return self.replace_static(ctx, now_ms, &old, id, joiner);
            }
        } else if joiner.waiter.version >= MEMBER_ID_REQUIRED_FROM {
            let expires_ms = now_ms.saturating_add(i64::from(joiner.session_timeout_ms));
            self.pending.insert(id.clone(), expires_ms);
            return Err((ErrorCode::MemberIdRequired, id));
        }
        self.add_member(ctx, now_ms, id, joiner);
        Ok(())
    }

    fn join_existing(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        joiner: Joiner,
    ) -> Result<(), JoinRejection> {
        let id = joiner.member_id.clone();
        if joiner.instance_id.is_none() && self.pending.contains_key(&id) {
            self.add_member(ctx, now_ms, id, joiner);
            return Ok(());
        }
        if let Err(code) = self.check_member(&id, joiner.instance_id.as_deref()) {
            return Err((code, id));
        }
        let unchanged = self.members.get(&id).is_some_and(|m| m.protocols == joiner.protocols);
        let up_to_date = match self.state {
            GroupState::Empty | GroupState::Dead => return Err((ErrorCode::UnknownMemberId, id)),
            GroupState::PreparingRebalance => false,
            // A retry after a lost response.
            GroupState::CompletingRebalance => unchanged,
            // An unchanged follower needs no rebalance. A leader rejoins to trigger one.
            GroupState::Stable => unchanged && !self.is_leader(&id),
        };
        if up_to_date {
            let response = self.join_response(&id);
            if let Some(member) = self.members.get_mut(&id) {
                member.renew_session(now_ms);
            }
            ctx.reply(joiner.waiter.token, Response::Join(response));
            return Ok(());
        }
        if let Some(member) = self.members.get_mut(&id) {
            // A retry means that the client has abandoned the earlier request.
            if let Some(earlier) = member.join.replace(joiner.waiter) {
                let code = ErrorCode::RebalanceInProgress;
                ctx.reply(earlier.token, join_error(&id, earlier.version, code));
            }
            joiner.update(member);
        }
        self.rebalance(ctx, now_ms);
        Ok(())
    }

    fn add_member(&mut self, ctx: &mut Context, now_ms: i64, id: String, joiner: Joiner) {
        if self.members.is_empty() {
            self.protocol_type = Some(joiner.protocol_type);
        }
        self.leader.get_or_insert_with(|| id.clone());
        if self.generation == 0 {
            if let Some(phase) = &mut self.joining {
                phase.member_added = true;
            }
        }
        self.pending.remove(&id);
        self.insert_member(Member {
            id,
            instance_id: joiner.instance_id,
            client_id: joiner.client_id,
            client_host: joiner.client_host,
            session_timeout_ms: joiner.session_timeout_ms,
            rebalance_timeout_ms: joiner.rebalance_timeout_ms,
            protocols: joiner.protocols,
            assignment: Bytes::new(),
            join: Some(joiner.waiter),
            sync: None,
            is_new: true,
            synced: false,
            deadline_ms: now_ms.saturating_add(NEW_MEMBER_JOIN_TIMEOUT_MS),
        });
        self.rebalance(ctx, now_ms);
    }

    /// Assigns a new member ID to a returning static member and fences the old ID.
    fn replace_static(
        &mut self,
        ctx: &mut Context,
        now_ms: i64,
        old: &str,
        id: String,
        joiner: Joiner,
    ) -> Result<(), JoinRejection> {
        let Some(mut member) = self.members.remove(old) else {
            return Err((ErrorCode::UnknownMemberId, String::new()));
        };
        ctx.fail_parked_requests(&mut member, ErrorCode::FencedInstanceId);
        let previous_leader = self.leader.clone();
        if self.is_leader(old) {
            self.leader = Some(id.clone());
        }
        let waiter = joiner.waiter;
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let (is_consumer, before) = (joiner.protocol_type == CONSUMER, member.metadata(protocol));
        joiner.update(&mut member);
        let after = member.metadata(protocol);
        let is_unchanged =
            before == after || (is_consumer && asks_for_same(protocol, &before, &after));
        member.id = id.clone();
        member.synced = true;
        member.renew_session(now_ms);
        self.insert_member(member);
        self.check_all_synced();
        if is_unchanged && self.is(GroupState::Stable) && self.protocol == self.select_protocol() {
            let mut response = self.join_response(&id);
            let is_leader = self.is_leader(&id);
            if waiter.version >= SKIP_ASSIGNMENT_FROM {
                response.skip_assignment = is_leader;
            } else if is_leader {
                // An older client that sees itself as leader computes a needless assignment.
                // Reporting its old ID as the leader prevents that.
                response.leader = previous_leader.unwrap_or_default().into();
                response.members.clear();
            }
            let record = self.record(None);
            let completion = Completion::StaticMember { waiter, response: Box::new(response) };
            ctx.append(&self.id, vec![record], completion);
            return Ok(());
        }
        if let Some(member) = self.members.get_mut(&id) {
            member.join = Some(waiter);
        }
        self.rebalance(ctx, now_ms);
        Ok(())
    }

    /// Builds the response for the current generation. Only the leader receives the member list.
    pub(super) fn join_response(&self, member_id: &str) -> JoinGroupResponse {
        let protocol = self.protocol.clone().unwrap_or_default();
        let members = self.is_leader(member_id).then(|| {
            let entries = self.members.values().map(|member| JoinGroupResponseMember {
                member_id: (&member.id).into(),
                group_instance_id: member.instance_id.as_ref().map(Str::from),
                metadata: member.metadata(&protocol),
            });
            entries.collect()
        });
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.as_ref().map(Str::from),
            protocol_name: Some(Str::from(&protocol)),
            leader: self.leader.as_deref().unwrap_or_default().into(),
            member_id: member_id.into(),
            members: members.unwrap_or_default(),
            ..Default::default()
        }
    }
}
