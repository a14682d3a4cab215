//! Online migration between classic and consumer groups (KIP-848).
//!
//! A group is upgraded when the first consumer-protocol member joins. The generation becomes the
//! epoch, assignments become targets, and classic members rejoin individually. The group is
//! downgraded when the last consumer-protocol member leaves.

use std::collections::BTreeSet;
use std::sync::Arc;

use headrace_wire::{CollectOrdered, ErrorCode};

use crate::consumer::classic::{decode_assignment, decode_subscription, encode_assignment};
use crate::consumer::member::{
    ClassicMetadata, CurrentAssignment, Member, Partitions, Subscription,
};
use crate::consumer::ConsumerState;
use crate::group::{Group, GroupState};
use crate::member::{Member as ClassicMember, CONSUMER};
use crate::modern::GroupContext;
use crate::rejection::Rejection;

/// A protocol migration whose write is in flight.
#[derive(Debug)]
pub(super) enum Conversion {
    /// The classic group becomes a consumer group.
    Upgrade {
        /// A rebalance was in progress, so members may still have to rejoin.
        rebalancing: bool,
    },
    /// The consumer group becomes this classic group.
    Downgrade(Box<Group>),
}

impl Group {
    /// Converts the group to consumer group state.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if the group cannot be upgraded.
    pub(super) fn upgraded(&self, ctx: GroupContext) -> Result<ConsumerState, Rejection> {
        let reject = |reason: &str| {
            let reason = format!(
                "Cannot upgrade classic group {} to consumer group because {reason}",
                self.id
            );
            Err(Rejection(ErrorCode::GroupIdNotFound, reason))
        };
        if self.members.is_empty() {
            return Ok(ConsumerState { epoch: self.generation, ..ConsumerState::default() });
        }
        if !ctx.config.consumer.migration.allows_upgrade() {
            return reject("online upgrade is disabled.");
        }
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return reject("the group does not use the consumer embedded protocol.");
        }
        if self.members.len() > ctx.config.consumer.max_size {
            return reject("the group size exceeds the consumer group maximum size.");
        }
        let mut state = ConsumerState {
            epoch: self.generation,
            target_epoch: self.generation,
            target_ms: ctx.now_ms,
            ..ConsumerState::default()
        };
        for (id, member) in &self.members {
            let Some((member, target)) = upgraded_member(self.generation, member, ctx) else {
                return reject("an unsupported custom assignor is in use.");
            };
            state.members.insert(id.clone(), Arc::new(member));
            state.targets.insert(id.clone(), Arc::new(target));
        }
        Ok(state)
    }

    /// Replaces the group with `other`, but keeps its offsets and its timer.
    pub(super) fn replace_membership(&mut self, other: Group) {
        let offsets = std::mem::take(&mut self.offsets);
        *self = Group { offsets, scheduled_ms: self.scheduled_ms, ..other };
    }
}

fn upgraded_member(
    generation: i32,
    member: &ClassicMember,
    ctx: GroupContext,
) -> Option<(Member, Partitions)> {
    let (_, requested) = decode_subscription(&member.protocols)?;
    let target = decode_assignment(&member.assignment, ctx.topics)?;
    let with_epoch = |held: &BTreeSet<i32>| held.iter().map(|p| (*p, generation)).collect_map();
    let assigned =
        target.iter().map(|(id, partitions)| (*id, with_epoch(partitions))).collect_map();
    let subscription = Subscription {
        instance_id: member.instance_id.clone(),
        rack_id: requested.rack_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topics: requested.topics.iter().map(ToString::to_string).collect(),
        regex: String::new(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        assignor: None,
        classic: Some(ClassicMetadata {
            session_timeout_ms: member.session_timeout_ms,
            protocols: member.protocols.clone(),
        }),
    };
    let current = CurrentAssignment {
        epoch: generation,
        previous_epoch: generation,
        assigned,
        ..CurrentAssignment::default()
    };
    Some((Member { profile: subscription, current }, target))
}

impl ConsumerState {
    /// Returns the equivalent classic group if all members are classic and the policy allows a
    /// downgrade. `generation` is the latest epoch that members may have seen.
    pub(super) fn downgraded(&self, ctx: GroupContext, generation: i32) -> Option<Group> {
        let members = &self.members;
        if members.is_empty()
            || members.len() > ctx.config.max_group_members
            || !ctx.config.consumer.migration.allows_downgrade()
            || !self.has_only_classic_members()
        {
            return None;
        }
        let mut group = Group::new(ctx.group_id, ctx.now_ms);
        group.state = GroupState::Stable;
        group.generation = generation;
        group.protocol_type = Some(CONSUMER.to_owned());
        for (id, member) in members {
            let Some(classic) = &member.profile.classic else { continue };
            let subscription = &member.profile;
            group.insert_member(ClassicMember {
                id: id.clone(),
                instance_id: subscription.instance_id.clone(),
                client_id: subscription.client_id.clone(),
                client_host: subscription.client_host.clone(),
                session_timeout_ms: classic.session_timeout_ms,
                rebalance_timeout_ms: subscription.rebalance_timeout_ms,
                protocols: classic.protocols.clone(),
                assignment: encode_assignment(member, ctx.topics),
                join: None,
                sync: None,
                is_new: false,
                synced: true,
                deadline_ms: ctx.now_ms.saturating_add(i64::from(classic.session_timeout_ms)),
            });
        }
        group.leader = group.members.keys().next().cloned();
        group.protocol = group.select_protocol();
        Some(group)
    }
}
