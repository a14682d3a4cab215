//! Handlers that list, describe and delete groups.

use headrace_wire::messages::describe_groups::{DescribedGroup, DescribedGroupMember};
use headrace_wire::messages::list_groups::ListedGroup;
use headrace_wire::messages::{consumer_group_describe, streams_group_describe};
use headrace_wire::{ErrorCode, Str};

use super::Coordinator;
use crate::api::{GroupRequestContext, Response};
use crate::group::{Group, GroupState};
use crate::member::CONSUMER;
use crate::rejection::Rejection;
use crate::responses::delete_result;
use crate::streams::STREAMS;

/// The first version that reports an unknown group as an error instead of as `Dead`.
const GROUP_ID_NOT_FOUND_FROM: i16 = 6;
/// The group type with client-side assignment.
const CLASSIC: &str = "classic";

impl Coordinator {
    pub(super) fn list(
        &mut self,
        caller: &GroupRequestContext,
        states: &[String],
        types: &[String],
    ) {
        let matches = |filter: &[String], name: &str| {
            filter.is_empty() || filter.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
        };
        let listed = self.groups.values().map(Group::listed).filter(|listed| {
            matches(states, &listed.group_state) && matches(types, &listed.group_type)
        });
        let listed = listed.collect();
        self.context.reply(caller.token, Response::List(listed));
    }

    pub(super) fn describe(&mut self, caller: &GroupRequestContext, id: &str) {
        let group = self.groups.get(id);
        let classic =
            |group: &&Group| group.consumer_state().is_none() && group.streams_state().is_none();
        let described = match group.filter(classic) {
            Some(group) => group.describe(),
            None => {
                let mut not_found = DescribedGroup {
                    group_id: id.into(),
                    group_state: GroupState::Dead.name().into(),
                    ..Default::default()
                };
                if caller.version >= GROUP_ID_NOT_FOUND_FROM {
                    not_found.error_code = ErrorCode::GroupIdNotFound.code();
                    not_found.error_message = Some(self.not_found_message(id, CLASSIC));
                }
                not_found
            }
        };
        self.context.reply(caller.token, Response::Describe(described));
    }

    pub(super) fn describe_consumers(
        &mut self,
        now_ms: i64,
        caller: &GroupRequestContext,
        id: &str,
    ) {
        let described = match self.groups.get(id).and_then(Group::consumer_state) {
            Some(state) => state.describe(self.context.view(id, now_ms)),
            None => consumer_group_describe::DescribedGroup {
                group_id: id.into(),
                error_code: ErrorCode::GroupIdNotFound.code(),
                error_message: Some(self.not_found_message(id, CONSUMER)),
                ..Default::default()
            },
        };
        self.context.reply(caller.token, Response::DescribeConsumers(described));
    }

    pub(super) fn describe_streams(&mut self, now_ms: i64, caller: &GroupRequestContext, id: &str) {
        let hosted = self.groups.get(id).and_then(|group| group.streams.as_ref());
        let described = match hosted.and_then(|h| h.describe(self.context.view(id, now_ms))) {
            Some(described) => described,
            None => streams_group_describe::DescribedGroup {
                group_id: id.into(),
                error_code: ErrorCode::GroupIdNotFound.code(),
                error_message: Some(self.not_found_message(id, STREAMS)),
                ..Default::default()
            },
        };
        self.context.reply(caller.token, Response::DescribeStreams(Box::new(described)));
    }

    /// Explains why there is no group of this type.
    fn not_found_message(&self, id: &str, group_type: &str) -> Str {
        let Rejection(_, message) = match self.groups.contains_key(id) {
            true => Rejection::wrong_group_type(id, group_type),
            false => Rejection::group_not_found(id),
        };
        message.into()
    }

    pub(super) fn delete(&mut self, caller: &GroupRequestContext, id: &str) {
        let pending = self.unstable_partitions(id);
        self.create_if_pending(id);
        let code = match self.groups.get_mut(id) {
            None => ErrorCode::GroupIdNotFound,
            Some(group) if group.is(GroupState::Dead) => ErrorCode::GroupIdNotFound,
            Some(group) if group.has_no_members() => {
                group.delete(&mut self.context, caller.token, pending);
                return;
            }
            Some(_) => ErrorCode::NonEmptyGroup,
        };
        self.context.reply(caller.token, Response::Delete(delete_result(id, code)));
    }
}

impl Group {
    fn listed(&self) -> ListedGroup {
        let states = (self.consumer_state(), self.streams_state());
        let (group_state, group_type, protocol_type) = match states {
            (Some(state), _) => (state.name(), CONSUMER, CONSUMER),
            (None, Some(state)) => (state.name(), STREAMS, STREAMS),
            (None, None) => {
                let protocol_type = self.protocol_type.as_deref().unwrap_or_default();
                (self.state.name(), CLASSIC, protocol_type)
            }
        };
        ListedGroup {
            group_id: (&self.id).into(),
            protocol_type: protocol_type.into(),
            group_state: group_state.into(),
            group_type: group_type.into(),
        }
    }

    /// Includes member metadata and assignments only if the group is stable.
    fn describe(&self) -> DescribedGroup {
        let is_stable = self.is(GroupState::Stable);
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.values().map(|member| {
            let mut described = DescribedGroupMember {
                member_id: (&member.id).into(),
                group_instance_id: member.instance_id.as_ref().map(Str::from),
                client_id: (&member.client_id).into(),
                client_host: (&member.client_host).into(),
                ..Default::default()
            };
            if is_stable {
                described.member_metadata = member.metadata(protocol);
                described.member_assignment = member.assignment.clone();
            }
            described
        });
        DescribedGroup {
            group_id: (&self.id).into(),
            group_state: self.state.name().into(),
            protocol_type: self.protocol_type.as_deref().unwrap_or_default().into(),
            protocol_data: if is_stable { protocol.into() } else { "".into() },
            members: members.collect(),
            ..Default::default()
        }
    }
}
