//! Classic-protocol members of a consumer group. They use their member epoch as the generation,
//! rebalance individually, and get their partitions from the server-side assignor.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use headrace_wire::messages::consumer_assignment::TopicPartition;
use headrace_wire::messages::leave_group::MemberIdentity;
use headrace_wire::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use headrace_wire::{CollectOrdered, ErrorCode, Message, Str};

use super::member::{holds, without_epochs, ClassicMetadata, Member, Partitions};
use super::{ConsumerGroup, ConsumerState};
use crate::api::GroupRequestContext;
use crate::config::MAX_NAME_BYTES;
use crate::member::{copy_protocols, JoinRejection, CONSUMER, MEMBER_ID_REQUIRED_FROM};
use crate::modern::{GroupContext, MemberState};
use crate::topics::Topics;

/// Decodes a message of the embedded consumer protocol and returns it with its version.
fn decode_embedded<M: Message>(blob: &[u8]) -> Option<(i16, M)> {
    let (version, body) = blob.split_first_chunk()?;
    // Newer versions only append fields.
    let version = i16::from_be_bytes(*version).min(M::MAX_VERSION);
    let mut reader = headrace_wire::Reader::new(Bytes::copy_from_slice(body));
    Some((version, M::decode(&mut reader, version).ok()?))
}

/// Decodes the metadata of a consumer's preferred protocol.
pub(crate) fn decode_subscription(
    protocols: &[(String, Bytes)],
) -> Option<(i16, ConsumerProtocolSubscription)> {
    decode_embedded(&protocols.first()?.1)
}

/// Returns whether two subscriptions for `protocol` call for the same assignment. What a consumer
/// owned differs after every restart. Sticky assignors and Kafka Streams put that in the user data.
pub(crate) fn asks_for_same(protocol: &str, before: &[u8], after: &[u8]) -> bool {
    let carries_state = protocol.to_ascii_lowercase().contains("sticky") || protocol == "stream";
    let inputs = |metadata| {
        let (_, subscription) = decode_embedded::<ConsumerProtocolSubscription>(metadata)?;
        let topics: BTreeSet<String> = subscription.topics.iter().map(Str::to_string).collect_set();
        let user_data = subscription.user_data.filter(|_| !carries_state).unwrap_or_default();
        Some((topics, subscription.rack_id.unwrap_or_default(), user_data))
    };
    inputs(before).is_some_and(|before| Some(before) == inputs(after))
}

/// Decodes an assignment made by a classic group leader.
pub(crate) fn decode_assignment(blob: &[u8], topics: &dyn Topics) -> Option<Partitions> {
    if blob.is_empty() {
        return Some(Partitions::new());
    }
    let (_, assignment) = decode_embedded::<ConsumerProtocolAssignment>(blob)?;
    let partitions = assignment.assigned_partitions.into_iter().filter_map(|topic| {
        let metadata = topics.find(&topic.topic)?;
        Some((metadata.id, topic.partitions.into_iter().collect()))
    });
    Some(partitions.collect_map())
}

/// Encodes a member's assignment in the version of its subscription.
pub(crate) fn encode_assignment(member: &Member, topics: &dyn Topics) -> Bytes {
    let classic = member.profile.classic.as_ref();
    let version = classic.and_then(|c| decode_subscription(&c.protocols)).map_or(0, |(v, _)| v);
    let held = without_epochs(&member.current.assigned);
    let assigned = held.into_iter().filter_map(|(id, partitions)| {
        let topic = Str::from(topics.name(id)?);
        Some(TopicPartition { topic, partitions: partitions.into_iter().collect() })
    });
    let message = ConsumerProtocolAssignment {
        assigned_partitions: assigned.collect(),
        ..Default::default()
    };
    let mut blob = BytesMut::new();
    blob.put_i16(version);
    // Cannot fail: valid topic names fit their length fields.
    blob.put_slice(&message.to_bytes(version).unwrap_or_default());
    blob.freeze()
}

impl ConsumerState {
    /// Looks up a member by instance ID, if present, or by member ID.
    fn resolve(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(String, Arc<Member>), ErrorCode> {
        let Some(instance_id) = instance_id else {
            let member = self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
            return Ok((member_id.to_owned(), Arc::clone(member)));
        };
        let (id, member) = self.static_member(instance_id).ok_or(ErrorCode::UnknownMemberId)?;
        (id == member_id).then_some((id, member)).ok_or(ErrorCode::FencedInstanceId)
    }

    /// Like `resolve`, but also requires a classic member in this generation.
    fn classic_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(String, Arc<Member>), ErrorCode> {
        let (id, member) = self.resolve(member_id, instance_id)?;
        if !member.is_classic() {
            return Err(ErrorCode::UnknownMemberId);
        }
        match member.current.epoch == generation {
            true => Ok((id, member)),
            false => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// Returns whether every other classic member supports one of these protocols.
    fn supports(&self, protocol_type: &str, protocols: &[(String, Bytes)], joiner: &str) -> bool {
        let is_compatible = |classic: &ClassicMetadata| {
            classic
                .protocols
                .iter()
                .any(|(name, _)| protocols.iter().any(|(offered, _)| offered == name))
        };
        let others = self.members.iter().filter(|(id, _)| *id != joiner);
        let mut others = others.filter_map(|(_, member)| member.profile.classic.as_ref());
        protocol_type == CONSUMER && !protocols.is_empty() && others.all(is_compatible)
    }

    /// Returns whether a classic member must rejoin to make progress.
    fn must_rejoin(&self, id: &str, member: &Member) -> bool {
        let is_blocked = || {
            self.target(id).iter().any(|(topic, partitions)| {
                let is_missing = |p: &&i32| !holds(&member.current.assigned, *topic, **p);
                partitions.iter().filter(is_missing).any(|p| self.is_held(*topic, *p))
            })
        };
        member.current.epoch < self.epoch
            || match member.current.state {
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => !is_blocked(),
                MemberState::Stable | MemberState::Unknown => false,
            }
    }
}

impl ConsumerGroup {
    pub(super) fn join_classic(
        &mut self,
        ctx: GroupContext,
        caller: &GroupRequestContext,
        request: &JoinGroupRequest,
    ) -> Result<JoinGroupResponse, JoinRejection> {
        let reject = |code| (code, request.member_id.to_string());
        if !ctx.config.allows_session_timeout(request.session_timeout_ms) {
            return Err(reject(ErrorCode::InvalidSessionTimeout));
        }
        let protocols = copy_protocols(request);
        let names = request.protocols.iter().map(|protocol| &protocol.name);
        let mut names = names.chain(&request.group_instance_id).chain([&request.member_id]);
        if names.any(|name| name.len() > MAX_NAME_BYTES) {
            return Err(reject(ErrorCode::InvalidRequest));
        }
        let is_new = request.member_id.is_empty();
        let instance = request.group_instance_id.as_deref();
        let id = match is_new {
            true => format!("{}-{}", instance.unwrap_or(&caller.client_id), caller.uuid),
            false => request.member_id.to_string(),
        };
        self.check_capacity(ctx, &request.member_id, instance).map_err(|r| (r.0, String::new()))?;
        let predecessor = instance.and_then(|instance| self.state.static_member(instance));
        let replaced = predecessor.as_ref().map_or(&id, |(id, _)| id);
        let supported = self.state.supports(&request.protocol_type, &protocols, replaced);
        let Some((_, requested)) = decode_subscription(&protocols).filter(|_| supported) else {
            return Err(reject(ErrorCode::InconsistentGroupProtocol));
        };
        if is_new && instance.is_none() && caller.version >= MEMBER_ID_REQUIRED_FROM {
            return Err((ErrorCode::MemberIdRequired, id));
        }
        let previous = self.joining_member(&id, instance, is_new).map_err(reject)?;
        let mut member = previous.clone();
        let subscription = &mut member.profile;
        subscription.instance_id =
            instance.map(str::to_owned).or_else(|| subscription.instance_id.take());
        subscription.rack_id = requested.rack_id.as_ref().map(Str::to_string);
        subscription.assignor = None;
        subscription.rebalance_timeout_ms = request.rebalance_timeout_ms;
        subscription.topics = requested.topics.iter().map(Str::to_string).collect();
        subscription.regex = String::new();
        subscription.client_id.clone_from(&caller.client_id);
        subscription.client_host.clone_from(&caller.client_host);
        let session_timeout_ms = request.session_timeout_ms;
        subscription.classic = Some(ClassicMetadata { session_timeout_ms, protocols });
        let resubscribed = member.profile.needs_assignment(&previous.profile);
        self.put(&id, member);
        let owned = requested.owned_partitions.iter().filter_map(|topic| {
            let topic_metadata = ctx.topics.find(&topic.topic)?;
            Some((topic_metadata.id, topic.partitions.iter().copied().collect()))
        });
        self.update_assignment(ctx, &id, Some(&owned.collect_map()), resubscribed);
        Ok(self.complete_classic_join(ctx, id))
    }

    /// Returns the joining member's prior state: new, existing, or inherited from a static member.
    fn joining_member(
        &mut self,
        id: &str,
        instance: Option<&str>,
        is_new: bool,
    ) -> Result<Member, ErrorCode> {
        let Some(instance) = instance else {
            return Ok(self.state.members.get(id).map(|m| (**m).clone()).unwrap_or_default());
        };
        match self.state.static_member(instance) {
            None if is_new => Ok(Member::default()),
            Some((owner_id, member)) if is_new => Ok(self.take_over(&owner_id, id, &member)),
            _ => self.state.resolve(id, Some(instance)).map(|(_, member)| (*member).clone()),
        }
    }

    fn complete_classic_join(&mut self, ctx: GroupContext, id: String) -> JoinGroupResponse {
        self.renew_timers(ctx, &id);
        let Some(member) = self.state.members.get(&id) else { return JoinGroupResponse::default() };
        let response = JoinGroupResponse {
            generation_id: member.current.epoch,
            protocol_type: Some(Str::from(CONSUMER)),
            protocol_name: member.profile.first_protocol().map(|(name, _)| Str::from(name)),
            member_id: Str::from(&id),
            ..Default::default()
        };
        let timers = self.timers.entry(id).or_default();
        timers.join_ms = None;
        timers.sync_ms = Some(member.rebalance_deadline_ms(ctx.now_ms));
        response
    }

    /// Gives a classic member the rebalance timeout to rejoin.
    fn await_join(&mut self, now_ms: i64, id: &str, member: &Member) {
        let timers = self.timers.entry(id.to_owned()).or_default();
        timers.join_ms.get_or_insert(member.rebalance_deadline_ms(now_ms));
    }

    /// Starts the rejoin timers of classic members after an upgrade in mid-rebalance.
    pub(crate) fn await_joins(&mut self, now_ms: i64) {
        for (id, member) in self.state.members.clone() {
            if member.is_classic() {
                self.await_join(now_ms, &id, &member);
            }
        }
    }

    pub(super) fn sync_classic(
        &mut self,
        ctx: GroupContext,
        request: &SyncGroupRequest,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        let generation = request.generation_id;
        let (id, member) = self.state.classic_member(&request.member_id, instance, generation)?;
        let protocol = member.profile.first_protocol().map(|(name, _)| name.as_str());
        let differs = |requested: &Option<Str>, expected: Option<&str>| {
            requested.as_deref().is_some_and(|requested| Some(requested) != expected)
        };
        if differs(&request.protocol_type, Some(CONSUMER))
            || differs(&request.protocol_name, protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        // A member that is revoking partitions has already rejoined, so its older epoch is
        // expected.
        if self.state.epoch > member.current.epoch
            && member.current.state != MemberState::UnrevokedPartitions
        {
            self.await_join(ctx.now_ms, &id, &member);
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.renew_session(ctx, &id);
        self.timers.entry(id).or_default().sync_ms = None;
        Ok(SyncGroupResponse {
            protocol_type: Some(Str::from(CONSUMER)),
            protocol_name: protocol.map(Str::from),
            assignment: encode_assignment(&member, ctx.topics),
            ..Default::default()
        })
    }

    pub(super) fn heartbeat_classic(
        &mut self,
        ctx: GroupContext,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        let generation = request.generation_id;
        let (id, member) = self.state.classic_member(&request.member_id, instance, generation)?;
        self.renew_session(ctx, &id);
        if !self.state.must_rejoin(&id, &member) {
            return Ok(());
        }
        self.await_join(ctx.now_ms, &id, &member);
        Err(ErrorCode::RebalanceInProgress)
    }

    /// Returns one error code per member, in request order.
    pub(super) fn leave_classic(
        &mut self,
        ctx: GroupContext,
        leaving: &[MemberIdentity],
    ) -> Vec<ErrorCode> {
        let resolve = |identity: &MemberIdentity| {
            let instance = identity.group_instance_id.as_deref();
            let id = match instance.filter(|_| identity.member_id.is_empty()) {
                // Administrators can remove a static member by instance ID alone.
                Some(instance) => self.state.static_member(instance).map(|(id, _)| id),
                None => {
                    let (id, member) = self.state.resolve(&identity.member_id, instance)?;
                    member.is_classic().then_some(id)
                }
            };
            id.ok_or(ErrorCode::UnknownMemberId)
        };
        let ids: Vec<Result<String, ErrorCode>> = leaving.iter().map(resolve).collect();
        self.fence(ctx, &ids.iter().flatten().cloned().collect::<Vec<_>>());
        ids.into_iter().map(|id| id.err().unwrap_or(ErrorCode::None)).collect()
    }
}
