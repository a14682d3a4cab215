//! ConsumerGroupHeartbeat handling.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headrace_wire::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatResponseTopicPartitions, TopicPartitions,
};
use headrace_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use super::member::{holds, without_epochs, CurrentAssignment, Member, Partitions};
use super::regexes::compile;
use super::ConsumerGroup;
use crate::api::GroupRequestContext;
use crate::config::{Config, MAX_NAME_BYTES};
use crate::member::CONSUMER;
use crate::modern::{GroupContext, LEAVE_EPOCH, STATIC_LEAVE_EPOCH};
use crate::rejection::{invalid, Rejection};

/// The first version in which the client generates its member ID.
const CLIENT_MEMBER_ID_FROM: i16 = 1;

/// Performs the validation that does not depend on group state.
pub(crate) fn check(
    config: &Config,
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), Rejection> {
    if request.member_id.is_empty()
        && (version >= CLIENT_MEMBER_ID_FROM || request.member_epoch != 0)
    {
        return invalid("MemberId can't be empty.");
    }
    let empty = |text: &Option<Str>| text.as_deref().is_some_and(str::is_empty);
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if empty(&request.instance_id) {
        return invalid("InstanceId can't be empty.");
    }
    if empty(&request.rack_id) {
        return invalid("RackId can't be empty.");
    }
    let names = request.subscribed_topic_names.iter().flatten();
    let names = names.chain(&request.instance_id).chain(&request.rack_id);
    let mut names = names.chain([&request.member_id]);
    if names.any(|name| name.len() > MAX_NAME_BYTES) {
        return invalid("A member, instance, rack or topic name is too long.");
    }
    match request.member_epoch {
        0 => check_join(request)?,
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        LEAVE_EPOCH | STATIC_LEAVE_EPOCH | 1.. => {}
        _ => return invalid("MemberEpoch is invalid."),
    }
    let Some(assignor) = request.server_assignor.as_deref() else { return Ok(()) };
    if config.consumer.has_assignor(assignor) {
        return Ok(());
    }
    let supported = config.consumer.assignors.join(", ");
    let message =
        format!("ServerAssignor {assignor} is not supported. Supported assignors: {supported}.");
    Err(Rejection(ErrorCode::UnsupportedAssignor, message))
}

fn check_join(request: &ConsumerGroupHeartbeatRequest) -> Result<(), Rejection> {
    if request.rebalance_timeout_ms == -1 {
        return invalid("RebalanceTimeoutMs must be provided in first request.");
    }
    if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
        return invalid("TopicPartitions must be empty when (re-)joining.");
    }
    if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
        return invalid(
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
             (re-)joining.",
        );
    }
    Ok(())
}

fn owned_partitions(owned: &[TopicPartitions]) -> Partitions {
    let mut partitions = Partitions::new();
    for topic in owned {
        partitions.entry(topic.topic_id).or_default().extend(&topic.partitions);
    }
    partitions
}

impl ConsumerGroup {
    pub(super) fn heartbeat(
        &mut self,
        ctx: GroupContext,
        caller: &GroupRequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Rejection> {
        if request.member_epoch < 0 {
            return self.leave_consumer(ctx, request);
        }
        let owned = request.topic_partitions.as_deref().map(owned_partitions);
        let id = match request.member_id.is_empty() {
            true => caller.uuid.to_string(),
            false => request.member_id.to_string(),
        };
        self.check_capacity(ctx, &request.member_id, request.instance_id.as_deref())?;
        let previous = match request.instance_id.as_deref() {
            None => self.dynamic_member(ctx, &id, request.member_epoch, owned.as_ref())?,
            Some(instance) => {
                self.resolve_static_member(&id, instance, request.member_epoch, owned.as_ref())?
            }
        };
        let mut member = previous.clone();
        subscribe(&mut member, caller, request)?;
        let resubscribed = member.profile.needs_assignment(&previous.profile);
        self.put(&id, member);
        let filter_changed = self.update_filter(&id, caller.topic_filter.clone());
        self.update_assignment(ctx, &id, owned.as_ref(), resubscribed || filter_changed);
        self.renew_timers(ctx, &id);
        let Some(member) = self.state.members.get(&id) else {
            return Err(Rejection::unknown_member(ctx.group_id, &id));
        };
        let is_full_request = request.rebalance_timeout_ms != -1
            && owned.is_some()
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some());
        let send_assignment = request.member_epoch == 0
            || is_full_request
            || without_epochs(&previous.current.assigned)
                != without_epochs(&member.current.assigned);
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(Str::from(&id)),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: ctx.topics.consumer_heartbeat_interval_ms(ctx.group_id),
            assignment: send_assignment.then(|| assignment(&member.current)),
            ..Default::default()
        })
    }

    /// Bumps the group epoch and recomputes the target if needed, then reconciles the member.
    pub(super) fn update_assignment(
        &mut self,
        ctx: GroupContext,
        id: &str,
        owned: Option<&Partitions>,
        resubscribed: bool,
    ) {
        if resubscribed {
            self.edit().drop_unused_regexes();
            // A pattern's resolved topics depend on its subscribers.
            self.local.stale = true;
        }
        self.resolve_regexes(ctx.topics, ctx.now_ms);
        let metadata_changed = std::mem::take(&mut self.local.stale)
            && self.state.metadata_hash != self.state.hash(ctx.topics);
        if self.state.epoch == 0 || resubscribed || metadata_changed {
            self.edit().bump_epoch(ctx.topics);
        }
        if self.state.needs_targets() {
            Arc::make_mut(&mut self.state).compute_targets(ctx, &self.local.filters);
        }
        if let Some(next) = self.state.reconciled(id, ctx.topics, owned, resubscribed) {
            self.put(id, next);
        }
    }

    /// A returning static member is always admitted.
    pub(super) fn check_capacity(
        &self,
        ctx: GroupContext,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), Rejection> {
        let limit = ctx.config.consumer.max_size;
        let members = &self.state.members;
        let is_returning = || instance.is_some_and(|id| self.state.static_member(id).is_some());
        if members.len() < limit || members.contains_key(id) || is_returning() {
            return Ok(());
        }
        Err(Rejection::group_full(CONSUMER, limit))
    }

    fn dynamic_member(
        &self,
        ctx: GroupContext,
        id: &str,
        epoch: i32,
        owned: Option<&Partitions>,
    ) -> Result<Member, Rejection> {
        match self.state.members.get(id) {
            Some(member) => {
                check_epoch(&member.current, epoch, owned)?;
                Ok((**member).clone())
            }
            None if epoch == 0 => Ok(Member::default()),
            None => Err(Rejection::unknown_member(ctx.group_id, id)),
        }
    }

    /// Looks up a static member. A new member can take over the instance ID if its owner left
    /// temporarily or uses the classic protocol, which sends no leave request on restart.
    fn resolve_static_member(
        &mut self,
        id: &str,
        instance: &str,
        epoch: i32,
        owned: Option<&Partitions>,
    ) -> Result<Member, Rejection> {
        match self.state.static_member(instance) {
            None if epoch == 0 => Ok(Member::default()),
            None => Err(Rejection::unknown_instance(instance)),
            Some((owner_id, member)) if epoch == 0 => {
                if member.current.epoch == STATIC_LEAVE_EPOCH || member.is_classic() {
                    return Ok(self.take_over(&owner_id, id, &member));
                }
                if owner_id == id {
                    return Ok((*member).clone());
                }
                let message = format!(
                    "Static member {id} with instance id {instance} cannot join the group \
                     because the instance id is owned by {owner_id} member."
                );
                Err(Rejection(ErrorCode::UnreleasedInstanceId, message))
            }
            Some((owner_id, member)) => {
                check_instance(&owner_id, id, instance)?;
                check_epoch(&member.current, epoch, owned)?;
                Ok((*member).clone())
            }
        }
    }

    /// Transfers a static member's state and assignments to a new member ID.
    pub(super) fn take_over(&mut self, old: &str, id: &str, member: &Member) -> Member {
        let mut replacement = member.clone();
        replacement.current.epoch = 0;
        replacement.current.previous_epoch = 0;
        let state = self.edit();
        state.members.remove(old);
        if let Some(target) = state.targets.remove(old) {
            state.targets.insert(id.to_owned(), target);
        }
        self.put(id, replacement.clone());
        self.drop_timers();
        replacement
    }

    fn leave_consumer(
        &mut self,
        ctx: GroupContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Rejection> {
        let id: &str = &request.member_id;
        let member = match request.instance_id.as_deref() {
            None => self
                .state
                .members
                .get(id)
                .cloned()
                .ok_or_else(|| Rejection::unknown_member(ctx.group_id, id))?,
            Some(instance) => {
                let existing = self.state.static_member(instance);
                let (owner_id, member) =
                    existing.ok_or_else(|| Rejection::unknown_instance(instance))?;
                check_instance(&owner_id, id, instance)?;
                member
            }
        };
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            let mut departed = (*member).clone();
            departed.current.epoch = STATIC_LEAVE_EPOCH;
            departed.current.revoking = BTreeMap::new();
            self.put(id, departed);
            self.update_revocation_timer(ctx.now_ms, id);
        } else {
            self.fence(ctx, &[id.to_owned()]);
        }
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        })
    }

    /// Removes members. Their partitions are redistributed on the next heartbeat.
    pub(super) fn fence(&mut self, ctx: GroupContext, ids: &[String]) {
        if ids.is_empty() {
            return;
        }
        let state = self.edit();
        for id in ids {
            state.members.remove(id);
            state.targets.remove(id);
        }
        state.drop_unused_regexes();
        state.bump_epoch(ctx.topics);
        self.local.stale = true;
        self.drop_timers();
    }
}

fn subscribe(
    member: &mut Member,
    caller: &GroupRequestContext,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), Rejection> {
    let subscription = &mut member.profile;
    // In a join, a null field is unset. Otherwise, it is unchanged.
    if request.member_epoch == 0 && request.instance_id.is_some() {
        *subscription = Default::default();
    }
    let text = |text: &Option<Str>| text.as_ref().map(Str::to_string);
    subscription.instance_id =
        text(&request.instance_id).or_else(|| subscription.instance_id.take());
    subscription.rack_id = text(&request.rack_id).or_else(|| subscription.rack_id.take());
    subscription.assignor = text(&request.server_assignor).or_else(|| subscription.assignor.take());
    if request.rebalance_timeout_ms != -1 {
        subscription.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topics) = &request.subscribed_topic_names {
        subscription.topics = topics.iter().map(Str::to_string).collect::<BTreeSet<String>>();
    }
    if let Some(regex) = request.subscribed_topic_regex.as_deref() {
        if subscription.regex != regex && !regex.is_empty() {
            compile(regex)?;
        }
        subscription.regex = regex.to_owned();
    }
    subscription.client_id.clone_from(&caller.client_id);
    subscription.client_host.clone_from(&caller.client_host);
    subscription.classic = None;
    Ok(())
}

fn check_epoch(
    current: &CurrentAssignment,
    epoch: i32,
    owned: Option<&Partitions>,
) -> Result<(), Rejection> {
    let is_assigned = |(id, partitions): (&Uuid, &BTreeSet<i32>)| {
        partitions.iter().all(|partition| holds(&current.assigned, *id, *partition))
    };
    match current.accepts_epoch(epoch, || owned.is_some_and(|owned| owned.iter().all(is_assigned)))
    {
        true => Ok(()),
        false => Err(Rejection::fenced_epoch(CONSUMER, "partitions", epoch, current.epoch)),
    }
}

fn check_instance(owner_id: &str, id: &str, instance: &str) -> Result<(), Rejection> {
    if owner_id == id {
        return Ok(());
    }
    Err(Rejection::fenced_instance(owner_id, id, instance))
}

fn assignment(current: &CurrentAssignment) -> Assignment {
    let topics = without_epochs(&current.assigned).into_iter();
    let topics =
        topics.map(|(topic_id, partitions)| ConsumerGroupHeartbeatResponseTopicPartitions {
            topic_id,
            partitions: partitions.into_iter().collect(),
        });
    Assignment { topic_partitions: topics.collect() }
}
