//! Converts consumer group state to and from `__consumer_offsets` records.

use std::sync::Arc;

use bytes::Bytes;
use headrace_wire::messages::consumer_group_current_member_assignment_record::TopicPartitions;
use headrace_wire::messages::consumer_group_member_metadata_record::{
    ClassicMemberMetadata, ClassicProtocol,
};
use headrace_wire::messages::consumer_group_target_assignment_member_record::TopicPartition;
use headrace_wire::messages::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue,
    ConsumerGroupMetadataValue, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue,
};
use headrace_wire::{CollectOrdered, Str};

use super::member::{
    ClassicMetadata, CurrentAssignment, PartitionEpochs, Partitions, Subscription,
};
use super::regexes::ResolvedRegex;
use super::ConsumerState;
use crate::modern::{changed, removed, MemberState};
use crate::record::{decode, put, tombstone, value_body, with_epochs, Entry, Record, RecordError};
use crate::records::key;

const GROUP: i16 = 3;
/// Written by Kafka before 4.1; the value is ignored.
const PARTITIONS: i16 = 4;
const MEMBER: i16 = 5;
const TARGETS: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const REGEX: i16 = 16;

/// Returns whether a key of this type has a name after the group ID, or `None` if it is not a
/// consumer group record type.
pub(crate) fn key_has_name(kind: i16) -> Option<bool> {
    match kind {
        GROUP | PARTITIONS | TARGETS => Some(false),
        MEMBER | TARGET | CURRENT | REGEX => Some(true),
        _ => None,
    }
}

pub(super) fn changes(group: &str, previous: &ConsumerState, next: &ConsumerState) -> Vec<Record> {
    let (old_regexes, regexes) = (&previous.protocol.regexes, &next.protocol.regexes);
    let mut records = Vec::new();
    for id in removed(&previous.members, &next.members) {
        records.extend([CURRENT, TARGET, MEMBER].map(|kind| tombstone(key(kind, &[group, id]))));
    }
    for regex in removed(old_regexes, regexes) {
        records.push(tombstone(key(REGEX, &[group, regex])));
    }
    for (id, subscription) in next.changed_profiles(previous) {
        records.push(put(key(MEMBER, &[group, id]), &subscription.to_value()));
    }
    for (regex, resolved) in changed(old_regexes, regexes) {
        records.push(put(key(REGEX, &[group, regex]), &resolved.to_value()));
    }
    let (epoch, metadata_hash) = (next.epoch, next.metadata_hash);
    let exists = !next.has_no_records();
    if exists && (previous.epoch, previous.metadata_hash) != (epoch, metadata_hash) {
        let value = ConsumerGroupMetadataValue { epoch, metadata_hash };
        records.push(put(key(GROUP, &[group]), &value));
    }
    for (id, target) in changed(&previous.targets, &next.targets) {
        records.push(put(key(TARGET, &[group, id]), &encode_target(target)));
    }
    if exists && (previous.target_epoch, previous.target_ms) != (next.target_epoch, next.target_ms)
    {
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch: next.target_epoch,
            assignment_timestamp: next.target_ms,
        };
        records.push(put(key(TARGETS, &[group]), &value));
    }
    for (id, current) in next.changed_assignments(previous) {
        records.push(put(key(CURRENT, &[group, id]), &current.to_value()));
    }
    if !exists && !previous.has_no_records() {
        records.extend([TARGETS, GROUP].map(|kind| tombstone(key(kind, &[group]))));
    }
    records
}

pub(super) fn load(
    state: &mut ConsumerState,
    Entry { kind, name, .. }: Entry,
    value: Option<&[u8]>,
) -> Result<(), RecordError> {
    match (kind, value.map(value_body).transpose()?) {
        (GROUP, Some(body)) => {
            let value: ConsumerGroupMetadataValue = decode(body)?;
            (state.epoch, state.metadata_hash) = (value.epoch, value.metadata_hash);
        }
        (GROUP, None) => (state.epoch, state.metadata_hash) = (0, 0),
        (MEMBER, Some(body)) => {
            state.member_mut(name).profile = Subscription::from_value(decode(body)?)
        }
        (MEMBER, None) => drop(state.members.remove(&name)),
        (TARGETS, Some(body)) => {
            let value: ConsumerGroupTargetAssignmentMetadataValue = decode(body)?;
            state.target_epoch = value.assignment_epoch;
            state.target_ms = value.assignment_timestamp;
        }
        (TARGETS, None) => (state.target_epoch, state.target_ms) = (0, 0),
        (TARGET, Some(body)) => {
            state.targets.insert(name, Arc::new(decode_target(&decode(body)?)));
        }
        (TARGET, None) => drop(state.targets.remove(&name)),
        (CURRENT, Some(body)) => {
            state.member_mut(name).current = CurrentAssignment::from_value(&decode(body)?);
        }
        (CURRENT, None) if state.members.contains_key(&name) => {
            state.member_mut(name).current = CurrentAssignment::default();
        }
        (REGEX, Some(body)) => {
            let value: ConsumerGroupRegularExpressionValue = decode(body)?;
            let topics = value.topics.iter().map(Str::to_string).collect();
            let resolved = ResolvedRegex { topics, resolved_at_ms: value.timestamp };
            state.protocol.regexes.insert(name, Arc::new(resolved));
        }
        (REGEX, None) => drop(state.protocol.regexes.remove(&name)),
        _ => {}
    }
    Ok(())
}

impl Subscription {
    fn to_value(&self) -> ConsumerGroupMemberMetadataValue {
        let text = |text: &Option<String>| text.as_ref().map(Str::from);
        let classic = self.classic.as_ref().map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: classic
                .protocols
                .iter()
                .map(|(name, metadata)| ClassicProtocol {
                    name: name.into(),
                    metadata: metadata.clone(),
                })
                .collect(),
        });
        ConsumerGroupMemberMetadataValue {
            instance_id: text(&self.instance_id),
            rack_id: text(&self.rack_id),
            client_id: (&self.client_id).into(),
            client_host: (&self.client_host).into(),
            subscribed_topic_names: self.topics.iter().map(Str::from).collect(),
            subscribed_topic_regex: Some((&self.regex).into()),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: text(&self.assignor),
            classic_member_metadata: classic,
        }
    }

    fn from_value(value: ConsumerGroupMemberMetadataValue) -> Self {
        let text = |text: Option<Str>| text.map(|text| text.to_string());
        let classic = value.classic_member_metadata.map(|classic| ClassicMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: classic
                .supported_protocols
                .into_iter()
                .map(|p| (p.name.to_string(), Bytes::copy_from_slice(&p.metadata)))
                .collect(),
        });
        Subscription {
            instance_id: text(value.instance_id),
            rack_id: text(value.rack_id),
            client_id: value.client_id.to_string(),
            client_host: value.client_host.to_string(),
            topics: value.subscribed_topic_names.iter().map(Str::to_string).collect(),
            regex: text(value.subscribed_topic_regex).unwrap_or_default(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            assignor: text(value.server_assignor),
            classic,
        }
    }
}

impl ResolvedRegex {
    fn to_value(&self) -> ConsumerGroupRegularExpressionValue {
        ConsumerGroupRegularExpressionValue {
            topics: self.topics.iter().map(Str::from).collect(),
            version: 0,
            timestamp: self.resolved_at_ms,
        }
    }
}

impl CurrentAssignment {
    fn to_value(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            assigned_partitions: encode_partition_epochs(&self.assigned),
            partitions_pending_revocation: encode_partition_epochs(&self.revoking),
        }
    }

    fn from_value(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Self {
        let held = |topics: &[TopicPartitions]| decode_partition_epochs(topics, value.member_epoch);
        CurrentAssignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::from_number(value.state),
            assigned: held(&value.assigned_partitions),
            revoking: held(&value.partitions_pending_revocation),
        }
    }
}

fn encode_partition_epochs(held: &PartitionEpochs) -> Vec<TopicPartitions> {
    let topics = held.iter().map(|(id, partitions)| TopicPartitions {
        topic_id: *id,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
    });
    topics.collect()
}

fn decode_partition_epochs(topics: &[TopicPartitions], member_epoch: i32) -> PartitionEpochs {
    let held = topics.iter().map(|t| {
        (t.topic_id, with_epochs(&t.partitions, t.assignment_epochs.as_deref(), member_epoch))
    });
    held.collect_map()
}

fn encode_target(target: &Partitions) -> ConsumerGroupTargetAssignmentMemberValue {
    let topics = target.iter().map(|(id, partitions)| TopicPartition {
        topic_id: *id,
        partitions: partitions.iter().copied().collect(),
    });
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions: topics.collect() }
}

fn decode_target(value: &ConsumerGroupTargetAssignmentMemberValue) -> Partitions {
    let topics = value.topic_partitions.iter();
    topics.map(|t| (t.topic_id, t.partitions.iter().copied().collect())).collect_map()
}
