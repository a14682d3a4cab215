//! JoinGroup handling for new, existing and returning static members.

use bytes::Bytes;
use headrace_wire::messages::join_group::JoinGroupResponseMember;
use headrace_wire::messages::{JoinGroupRequest, JoinGroupResponse};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use super::writes::Completion;
use super::{Context, Coordinator};
use crate::api::{GroupRequestContext, Response};
use crate::config::{Config, MAX_NAME_BYTES, NEW_MEMBER_JOIN_TIMEOUT_MS};
use crate::group::{Group, GroupState};
use crate::member::{Member, Waiter};
use crate::records::{group_key, Record};
use crate::responses::{join_error, sync_error};

/// The first version in which a new dynamic member must rejoin with its assigned ID (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// The first version in which a returning static leader can skip assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;

/// The error code and member ID for a rejected JoinGroup.
type JoinRejection = (ErrorCode, String);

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
        let bounds = config.min_session_timeout_ms..=config.max_session_timeout_ms;
        if !bounds.contains(&session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        let names = request.protocols.iter().map(|protocol| &protocol.name);
        let names = names.chain(&request.group_instance_id);
        let mut names = names.chain([&request.protocol_type, &request.member_id]);
        if names.any(|name| name.len() > MAX_NAME_BYTES) {
            return Err(ErrorCode::InvalidRequest);
        }
        let protocols = request.protocols.iter().map(|protocol| {
            (protocol.name.to_string(), Bytes::copy_from_slice(&protocol.metadata))
        });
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
            protocols: protocols.collect(),
            uuid: caller.uuid,
        })
    }

    fn version(&self) -> i16 {
        self.waiter.version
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
                if joiner.member_id.is_empty() && !self.groups.contains_key(id) {
                    self.groups.insert(id.to_owned(), Group::new(id, now_ms));
                }
                match self.groups.get_mut(id) {
                    None => Err((ErrorCode::UnknownMemberId, joiner.member_id)),
                    Some(group) => group.join(&mut self.context, now_ms, joiner),
                }
            });
        if let Err((code, member_id)) = outcome {
            self.context.reply(token, Response::Join(join_error(&member_id, version, code)));
            if self.groups.get(id).is_some_and(Group::is_pristine) {
                self.groups.remove(id);
            }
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
        if !self.supports(&joiner.protocol_type, &joiner.protocols) {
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
        } else if joiner.version() >= MEMBER_ID_REQUIRED_FROM {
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
        let unchanged = self.members.get(&id).is_some_and(|m| m.has_protocols(&joiner.protocols));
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
        self.update_member(ctx, &id, joiner, true);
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
        if let Some(instance_id) = &joiner.instance_id {
            self.instances.insert(instance_id.clone(), id.clone());
        }
        let member = Member {
            id: id.clone(),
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
        };
        self.members.insert(id, member);
        self.rebalance(ctx, now_ms);
    }

    /// Updates a rejoining member. If `wait` is set, parks its request until the join phase ends.
    fn update_member(&mut self, ctx: &mut Context, id: &str, joiner: Joiner, wait: bool) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.protocols = joiner.protocols;
        member.client_id = joiner.client_id;
        member.client_host = joiner.client_host;
        member.session_timeout_ms = joiner.session_timeout_ms;
        member.rebalance_timeout_ms = joiner.rebalance_timeout_ms;
        if !wait {
            return;
        }
        // A retry means that the client has abandoned the earlier request.
        if let Some(earlier) = member.join.replace(joiner.waiter) {
            let code = ErrorCode::RebalanceInProgress;
            let response = join_error(id, earlier.version, code);
            ctx.reply(earlier.token, Response::Join(response));
        }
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
        fence(ctx, &mut member);
        let previous_leader = self.leader.clone();
        if self.is_leader(old) {
            self.leader = Some(id.clone());
        }
        if let Some(instance_id) = &member.instance_id {
            self.instances.insert(instance_id.clone(), id.clone());
        }
        member.id = id.clone();
        member.synced = true;
        self.members.insert(id.clone(), member);
        let is_stable = self.is(GroupState::Stable);
        let waiter = joiner.waiter;
        self.update_member(ctx, &id, joiner, false);
        if let Some(member) = self.members.get_mut(&id) {
            member.renew_session(now_ms);
        }
        self.check_all_synced();
        if is_stable && self.protocol == self.select_protocol() {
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
            let value = self.to_value(None).encode();
            let record = Record { key: group_key(&self.id), value: Some(value) };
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

/// Fails the pending requests of a member whose instance ID was taken over.
fn fence(ctx: &mut Context, member: &mut Member) {
    let code = ErrorCode::FencedInstanceId;
    if let Some(waiter) = member.join.take() {
        let response = join_error(&member.id, waiter.version, code);
        ctx.reply(waiter.token, Response::Join(response));
    }
    if let Some(waiter) = member.sync.take() {
        ctx.reply(waiter.token, Response::Sync(sync_error(code)));
    }
}
