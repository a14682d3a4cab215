//! Group state: members, generation and protocol.
//!
//! ```text
//!            join                  all joined or timed out
//!   Empty ─────────▶ PreparingRebalance ─────────▶ CompletingRebalance
//!     ▲                  │      ▲  ▲                      │   │ leader's assignment
//!     └──── none left ───┘      │  └── join, leave, ──────┘   ▼  made durable
//!     │                         │      timeout           Stable
//!     ▼                         └────── join, leave, timeout ─┘
//!    Dead (deleted or expired)
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use headrace_wire::ErrorCode;

use crate::consumer::{ConsumerGroup, ConsumerState};
use crate::member::{most_voted, Member, CONSUMER};
use crate::modern::QueuedRequest;
use crate::offsets::Offsets;
use crate::records::{group_key, subscribed_topics, GroupValue, Record};
use crate::streams::{StreamsGroup, StreamsState};

/// The lifecycle state of a classic group. The names match Apache Kafka's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupState {
    /// No members, but possibly offsets.
    #[default]
    Empty,
    /// Waiting for members to join.
    PreparingRebalance,
    /// Waiting for the leader's assignment.
    CompletingRebalance,
    /// The assignment is in effect.
    Stable,
    /// About to be removed.
    Dead,
}

impl GroupState {
    /// Returns the state name reported to clients.
    pub fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
            GroupState::Dead => "Dead",
        }
    }
}

/// The timing of the PreparingRebalance state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JoinPhase {
    pub(crate) deadline_ms: i64,
    /// How much longer the initial rebalance delay can be extended, bounded by the rebalance
    /// timeout. Set only for a previously empty group, whose join phase never ends early.
    pub(crate) initial_remaining_ms: Option<i64>,
    /// Whether a member joined since the initial delay was last extended.
    pub(crate) member_added: bool,
}

/// A classic, consumer or streams group and its offsets.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) id: String,
    pub(crate) state: GroupState,
    /// The Unix time of the last state change; -1 if the loaded record had none.
    pub(crate) state_since_ms: i64,
    pub(crate) generation: i32,
    /// `consumer`, `connect`, …; none for a group that only stores offsets.
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol: Option<String>,
    pub(crate) leader: Option<String>,
    pub(crate) members: BTreeMap<String, Member>,
    /// Maps instance IDs to member IDs.
    pub(crate) instances: BTreeMap<String, String>,
    /// Member IDs that were issued (JoinGroup v4+) but not yet used, with their expiry times in ms.
    pub(crate) pending: BTreeMap<String, i64>,
    /// Set if and only if the state is PreparingRebalance.
    pub(crate) joining: Option<JoinPhase>,
    /// When members that have not sent SyncGroup are removed; `None` once all have.
    pub(crate) sync_deadline_ms: Option<i64>,
    /// Whether the assignment write is in flight. Prevents a retry from writing it twice.
    pub(crate) assigning: bool,
    pub(crate) offsets: Offsets,
    /// Set for a consumer group (KIP-848). The classic fields above then have their initial values.
    pub(crate) consumer: Option<Box<ConsumerGroup>>,
    /// Set for a streams group, like `consumer`.
    pub(crate) streams: Option<Box<StreamsGroup>>,
    /// The deadline of this group's earliest coordinator timer.
    pub(crate) scheduled_ms: Option<i64>,
}

impl Group {
    pub(crate) fn new(id: &str, now_ms: i64) -> Self {
        Group { id: id.to_owned(), state_since_ms: now_ms, ..Group::default() }
    }

    pub(crate) fn is(&self, state: GroupState) -> bool {
        self.state == state
    }

    /// Returns whether the group has no members and no membership write in flight.
    pub(crate) fn has_no_members(&self) -> bool {
        self.is(GroupState::Empty)
            && self.consumer.as_deref().is_none_or(ConsumerGroup::is_idle)
            && self.streams.as_deref().is_none_or(StreamsGroup::is_idle)
    }

    /// Returns the durable streams group state, if any.
    pub(crate) fn streams_state(&self) -> Option<&StreamsState> {
        self.streams.as_ref()?.durable()
    }

    /// Returns the durable consumer group state, if any.
    pub(crate) fn consumer_state(&self) -> Option<&ConsumerState> {
        self.consumer.as_ref()?.durable()
    }

    /// Drains the requests queued behind the group's write.
    pub(crate) fn take_waiting(&mut self) -> Vec<QueuedRequest> {
        let consumers = self.consumer.iter_mut().flat_map(|hosted| hosted.waiting.drain(..));
        let streams = self.streams.iter_mut().flat_map(|hosted| hosted.waiting.drain(..));
        consumers.chain(streams).collect()
    }

    /// Returns whether the group has no state that a client could have observed.
    pub(crate) fn is_pristine(&self) -> bool {
        self.is(GroupState::Empty)
            && self.generation == 0
            && self.pending.is_empty()
            && self.offsets.is_empty()
            && self.consumer.is_none()
            && self.streams.is_none()
    }

    pub(crate) fn transition_to(&mut self, state: GroupState, now_ms: i64) {
        self.state = state;
        self.state_since_ms = now_ms;
    }

    /// Checks that the member exists and owns `instance_id`, if one is given.
    pub(crate) fn check_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            return match self.instances.get(instance_id) {
                None => Err(ErrorCode::UnknownMemberId),
                Some(current) if current != member_id => Err(ErrorCode::FencedInstanceId),
                Some(_) => Ok(()),
            };
        }
        self.members.contains_key(member_id).then_some(()).ok_or(ErrorCode::UnknownMemberId)
    }

    /// Like [`Group::check_member`], but also requires a live group in this generation.
    pub(crate) fn check_generation(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if self.is(GroupState::Dead) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.check_member(member_id, instance_id)?;
        (generation == self.generation).then_some(()).ok_or(ErrorCode::IllegalGeneration)
    }

    pub(crate) fn insert_member(&mut self, member: Member) {
        if let Some(instance_id) = &member.instance_id {
            self.instances.insert(instance_id.clone(), member.id.clone());
        }
        self.members.insert(member.id.clone(), member);
    }

    /// Returns whether these protocols are compatible with the current members.
    /// The member `replaced` is the joiner's former self, so its protocols do not matter.
    pub(crate) fn supports(
        &self,
        protocol_type: &str,
        protocols: &[(String, Bytes)],
        replaced: Option<&String>,
    ) -> bool {
        if self.members.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        let is_common = |(name, _): &(String, Bytes)| {
            let mut others = self.members.values().filter(|member| Some(&member.id) != replaced);
            others.all(|member| member.protocols.iter().any(|(other, _)| other == name))
        };
        self.protocol_type.as_deref() == Some(protocol_type) && protocols.iter().any(is_common)
    }

    /// Returns the protocols that every member supports.
    fn common_protocols(&self) -> Vec<&str> {
        let mut members = self.members.values();
        let Some(first) = members.next() else { return Vec::new() };
        let mut common: Vec<&str> = first.protocols.iter().map(|(name, _)| name.as_str()).collect();
        for member in members {
            common.retain(|name| member.protocols.iter().any(|(other, _)| other == name));
        }
        common
    }

    /// Selects the common protocol that most members prefer.
    pub(crate) fn select_protocol(&self) -> Option<String> {
        let common = self.common_protocols();
        let votes = self.members.values().filter_map(|member| member.vote(&common));
        most_voted(votes).map(str::to_owned)
    }

    /// Returns the longest rebalance timeout of any member.
    pub(crate) fn rebalance_timeout_ms(&self) -> i64 {
        let longest = self.members.values().map(|member| member.rebalance_timeout_ms).max();
        i64::from(longest.unwrap_or(0).max(0))
    }

    pub(crate) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(crate) fn all_joined(&self) -> bool {
        self.pending.is_empty() && self.members.values().all(|member| member.join.is_some())
    }

    pub(crate) fn joined_count(&self) -> usize {
        self.members.values().filter(|member| member.join.is_some()).count()
    }

    /// Returns the subscribed topics, or `None` unless every member has a valid consumer
    /// subscription.
    pub(crate) fn subscribed(&self) -> Option<Vec<String>> {
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return None;
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = Vec::new();
        for member in self.members.values() {
            topics.extend(subscribed_topics(&member.metadata(protocol))?);
        }
        Some(topics)
    }

    /// Builds the group's record. `assignments` overrides the current assignments.
    pub(crate) fn record(&self, assignments: Option<&BTreeMap<String, Bytes>>) -> Record {
        let protocol = self.protocol.as_deref();
        let members = self.members.values().map(|member| {
            let assignment = match assignments {
                Some(overrides) => overrides.get(&member.id).cloned().unwrap_or_default(),
                None => member.assignment.clone(),
            };
            member.to_value(protocol, assignment)
        });
        let value = GroupValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            state_timestamp_ms: self.state_since_ms,
            members: members.collect(),
        };
        Record { key: group_key(&self.id), value: Some(value.encode()) }
    }

    pub(crate) fn next_deadline_ms(&self) -> Option<i64> {
        if let Some(hosted) = &self.consumer {
            return hosted.next_deadline_ms();
        }
        if let Some(hosted) = &self.streams {
            return hosted.next_deadline_ms();
        }
        let members = self.members.values().map(Member::expires_ms);
        let pending = self.pending.values().copied();
        let joining = self.joining.iter().map(|phase| phase.deadline_ms);
        let deadlines = members.chain(pending).chain(joining).chain(self.sync_deadline_ms);
        deadlines.min().filter(|deadline_ms| *deadline_ms != i64::MAX)
    }
}
