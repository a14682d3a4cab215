//! Converts consumer group state to and from `__consumer_offsets` records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use headrace_wire::messages::consumer_group_current_member_assignment_record::TopicPartitions;
use headrace_wire::messages::consumer_group_member_metadata_record::{
    ClassicMemberMetadata, ClassicProtocol,
};
use headrace_wire::messages::consumer_group_target_assignment_member_record::TopicPartition;
use headrace_wire::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey,
    ConsumerGroupMetadataValue, ConsumerGroupRegularExpressionKey,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberKey,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataKey,
    ConsumerGroupTargetAssignmentMetadataValue,
};
use headrace_wire::Str;

use super::member::{
    ClassicMetadata, CurrentAssignment, Member, MemberState, PartitionEpochs, Partitions,
    Subscription,
};
use super::regexes::ResolvedRegex;
use super::ConsumerState;
use crate::record::{
    decode_message, encode_prefixed, put, tombstone, Record, RecordError, VALUE_VERSION,
};

const GROUP: i16 = 3;
/// Written by Kafka before 4.1; the value is ignored.
const PARTITIONS: i16 = 4;
const MEMBER: i16 = 5;
const TARGETS: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const REGEX: i16 = 16;

/// Builds the record keys of a group.
struct Keys<'a>(&'a str);

impl Keys<'_> {
    fn group(&self) -> Bytes {
        encode_prefixed(GROUP, &ConsumerGroupMetadataKey { group_id: self.0.into() })
    }

    fn targets(&self) -> Bytes {
        encode_prefixed(
            TARGETS,
            &ConsumerGroupTargetAssignmentMetadataKey { group_id: self.0.into() },
        )
    }

    fn member(&self, id: &str) -> Bytes {
        let (group_id, member_id) = (self.0.into(), id.into());
        encode_prefixed(MEMBER, &ConsumerGroupMemberMetadataKey { group_id, member_id })
    }

    fn target(&self, id: &str) -> Bytes {
        let (group_id, member_id) = (self.0.into(), id.into());
        encode_prefixed(TARGET, &ConsumerGroupTargetAssignmentMemberKey { group_id, member_id })
    }

    fn current(&self, id: &str) -> Bytes {
        let (group_id, member_id) = (self.0.into(), id.into());
        encode_prefixed(CURRENT, &ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id })
    }

    fn regex(&self, regex: &str) -> Bytes {
        let (group_id, regular_expression) = (self.0.into(), regex.into());
        encode_prefixed(REGEX, &ConsumerGroupRegularExpressionKey { group_id, regular_expression })
    }
}

impl ConsumerState {
    /// Returns whether the log has no records for this group.
    pub(crate) fn has_no_records(&self) -> bool {
        self.epoch == 0 && self.target_epoch == 0 && self.members.is_empty()
    }

    /// Returns the records that transform `self` into `next`.
    pub(crate) fn changes(&self, group: &str, next: &ConsumerState) -> Vec<Record> {
        let keys = Keys(group);
        let mut records = Vec::new();
        for id in self.members.keys().filter(|id| !next.members.contains_key(*id)) {
            records.extend([tombstone(keys.current(id)), tombstone(keys.target(id))]);
            records.push(tombstone(keys.member(id)));
        }
        for regex in self.regexes.keys().filter(|regex| !next.regexes.contains_key(*regex)) {
            records.push(tombstone(keys.regex(regex)));
        }
        for (id, member) in &next.members {
            let previous = self.members.get(id);
            if previous.is_none_or(|previous| previous.subscription != member.subscription) {
                records.push(put(keys.member(id), &member.subscription.to_value()));
            }
        }
        for (regex, resolved) in &next.regexes {
            if self.regexes.get(regex) != Some(resolved) {
                records.push(put(keys.regex(regex), &resolved.to_value()));
            }
        }
        let metadata = [(self.epoch, self.metadata_hash), (next.epoch, next.metadata_hash)];
        if metadata[0] != metadata[1] && !next.has_no_records() {
            let (epoch, metadata_hash) = metadata[1];
            let value = ConsumerGroupMetadataValue { epoch, metadata_hash };
            records.push(put(keys.group(), &value));
        }
        for (id, target) in &next.targets {
            if self.targets.get(id) != Some(target) {
                records.push(put(keys.target(id), &encode_target(target)));
            }
        }
        if self.target_epoch != next.target_epoch && !next.has_no_records() {
            let value = ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: next.target_epoch,
                assignment_timestamp: next.target_ms,
            };
            records.push(put(keys.targets(), &value));
        }
        for (id, member) in &next.members {
            let previous = self.members.get(id).map(|previous| &previous.current);
            if previous.unwrap_or(&CurrentAssignment::default()) != &member.current {
                records.push(put(keys.current(id), &member.current.to_value()));
            }
        }
        if next.has_no_records() && !self.has_no_records() {
            records.extend([tombstone(keys.targets()), tombstone(keys.group())]);
        }
        records
    }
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

/// Records from Kafka before 4.3 have no assignment epochs; the member epoch is a safe default.
fn decode_partition_epochs(topics: &[TopicPartitions], member_epoch: i32) -> PartitionEpochs {
    let mut held = PartitionEpochs::new();
    for topic in topics {
        let epochs = topic.assignment_epochs.iter().flatten().copied();
        let epochs = epochs.chain(std::iter::repeat(member_epoch));
        let partitions: BTreeMap<i32, i32> = topic.partitions.iter().copied().zip(epochs).collect();
        held.insert(topic.topic_id, partitions);
    }
    held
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
    topics.map(|t| (t.topic_id, t.partitions.iter().copied().collect::<BTreeSet<i32>>())).collect()
}

/// The parsed key of a consumer group record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(crate) group: String,
    record_type: RecordType,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum RecordType {
    Group,
    Partitions,
    Member(String),
    Targets,
    Target(String),
    Current(String),
    Regex(String),
}

/// Parses a key body. Returns `None` if `kind` is not a consumer group record type.
pub(crate) fn parse_key(kind: i16, body: &[u8]) -> Result<Option<Entry>, RecordError> {
    let (group, record_type) = match kind {
        GROUP => (decode_message::<ConsumerGroupMetadataKey>(body, 0)?.group_id, RecordType::Group),
        // This key has the same layout as the group metadata key.
        PARTITIONS => {
            (decode_message::<ConsumerGroupMetadataKey>(body, 0)?.group_id, RecordType::Partitions)
        }
        MEMBER => {
            let key = decode_message::<ConsumerGroupMemberMetadataKey>(body, 0)?;
            (key.group_id, RecordType::Member(key.member_id.to_string()))
        }
        TARGETS => {
            let key = decode_message::<ConsumerGroupTargetAssignmentMetadataKey>(body, 0)?;
            (key.group_id, RecordType::Targets)
        }
        TARGET => {
            let key = decode_message::<ConsumerGroupTargetAssignmentMemberKey>(body, 0)?;
            (key.group_id, RecordType::Target(key.member_id.to_string()))
        }
        CURRENT => {
            let key = decode_message::<ConsumerGroupCurrentMemberAssignmentKey>(body, 0)?;
            (key.group_id, RecordType::Current(key.member_id.to_string()))
        }
        REGEX => {
            let key = decode_message::<ConsumerGroupRegularExpressionKey>(body, 0)?;
            (key.group_id, RecordType::Regex(key.regular_expression.to_string()))
        }
        _ => return Ok(None),
    };
    Ok(Some(Entry { group: group.to_string(), record_type }))
}

impl ConsumerState {
    /// Replays a log record. After compaction, a member's records may appear in any order.
    pub(crate) fn load(&mut self, entry: Entry, value: Option<&[u8]>) -> Result<(), RecordError> {
        let Some(value) = value else {
            self.apply_tombstone(entry);
            return Ok(());
        };
        let (version, body) = value.split_first_chunk().ok_or(RecordError::Truncated)?;
        let version = i16::from_be_bytes(*version);
        if version != VALUE_VERSION {
            return Err(RecordError::Version(version));
        }
        match entry.record_type {
            RecordType::Group => {
                let value = decode_message::<ConsumerGroupMetadataValue>(body, version)?;
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            RecordType::Partitions => {}
            RecordType::Member(id) => {
                let value = decode_message::<ConsumerGroupMemberMetadataValue>(body, version)?;
                self.member(id).subscription = Subscription::from_value(value);
            }
            RecordType::Targets => {
                let value =
                    decode_message::<ConsumerGroupTargetAssignmentMetadataValue>(body, version)?;
                self.target_epoch = value.assignment_epoch;
                self.target_ms = value.assignment_timestamp;
            }
            RecordType::Target(id) => {
                let value =
                    decode_message::<ConsumerGroupTargetAssignmentMemberValue>(body, version)?;
                self.targets.insert(id, Arc::new(decode_target(&value)));
            }
            RecordType::Current(id) => {
                let value =
                    decode_message::<ConsumerGroupCurrentMemberAssignmentValue>(body, version)?;
                self.member(id).current = CurrentAssignment::from_value(&value);
            }
            RecordType::Regex(regex) => {
                let value = decode_message::<ConsumerGroupRegularExpressionValue>(body, version)?;
                let topics = value.topics.iter().map(Str::to_string).collect();
                let resolved = ResolvedRegex { topics, resolved_at_ms: value.timestamp };
                self.regexes.insert(regex, Arc::new(resolved));
            }
        }
        Ok(())
    }

    fn apply_tombstone(&mut self, entry: Entry) {
        match entry.record_type {
            RecordType::Group => (self.epoch, self.metadata_hash) = (0, 0),
            RecordType::Partitions => {}
            RecordType::Member(id) => {
                self.members.remove(&id);
            }
            RecordType::Targets => (self.target_epoch, self.target_ms) = (0, 0),
            RecordType::Target(id) => {
                self.targets.remove(&id);
            }
            RecordType::Current(id) => {
                if self.members.contains_key(&id) {
                    self.member(id).current = CurrentAssignment::default();
                }
            }
            RecordType::Regex(regex) => {
                self.regexes.remove(&regex);
            }
        }
    }

    fn member(&mut self, id: String) -> &mut Member {
        Arc::make_mut(self.members.entry(id).or_default())
    }
}
