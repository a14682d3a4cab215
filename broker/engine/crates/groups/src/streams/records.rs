//! Converts streams group state to and from `__consumer_offsets` records.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use headrace_wire::messages::streams_group_current_member_assignment_record::TaskIds as CurrentIds;
use headrace_wire::messages::streams_group_member_metadata_record::{Endpoint, KeyValue};
use headrace_wire::messages::streams_group_metadata_record::LastAssignmentConfig;
use headrace_wire::messages::streams_group_target_assignment_member_record::TaskIds as TargetIds;
use headrace_wire::messages::{
    StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue,
    StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue, StreamsGroupMetadataKey,
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberKey,
    StreamsGroupTargetAssignmentMemberValue, StreamsGroupTargetAssignmentMetadataKey,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyKey, StreamsGroupTopologyValue,
};
use headrace_wire::Str;

use super::member::{CurrentAssignment, Member, MemberMetadata, MemberState};
use super::tasks::{AssignedTasks, TaskEpochs, TaskIds, Tasks};
use super::StreamsState;
use crate::record::{
    decode_message, encode_prefixed, put, tombstone, Record, RecordError, VALUE_VERSION,
};

const GROUP: i16 = 17;
const MEMBER: i16 = 19;
const TARGETS: i16 = 20;
const TARGET: i16 = 21;
const CURRENT: i16 = 22;
const TOPOLOGY: i16 = 23;

/// Builds the record keys of a group.
struct Keys<'a>(&'a str);

impl Keys<'_> {
    fn group(&self) -> Bytes {
        encode_prefixed(GROUP, &StreamsGroupMetadataKey { group_id: self.0.into() })
    }

    fn topology(&self) -> Bytes {
        encode_prefixed(TOPOLOGY, &StreamsGroupTopologyKey { group_id: self.0.into() })
    }

    fn targets(&self) -> Bytes {
        encode_prefixed(
            TARGETS,
            &StreamsGroupTargetAssignmentMetadataKey { group_id: self.0.into() },
        )
    }

    fn member(&self, id: &str) -> Bytes {
        let (group_id, member_id) = (self.0.into(), id.into());
        encode_prefixed(MEMBER, &StreamsGroupMemberMetadataKey { group_id, member_id })
    }

    fn target(&self, id: &str) -> Bytes {
        let (group_id, member_id) = (self.0.into(), id.into());
        encode_prefixed(TARGET, &StreamsGroupTargetAssignmentMemberKey { group_id, member_id })
    }

    fn current(&self, id: &str) -> Bytes {
        let (group_id, member_id) = (self.0.into(), id.into());
        encode_prefixed(CURRENT, &StreamsGroupCurrentMemberAssignmentKey { group_id, member_id })
    }
}

impl StreamsState {
    /// Returns whether the log has no records for this group.
    pub(crate) fn has_no_records(&self) -> bool {
        self.metadata.epoch == 0 && self.target_epoch == 0 && self.members.is_empty()
    }

    /// Returns the records that transform `self` into `next`.
    pub(crate) fn changes(&self, group: &str, next: &StreamsState) -> Vec<Record> {
        let keys = Keys(group);
        let mut records = Vec::new();
        for id in self.members.keys().filter(|id| !next.members.contains_key(*id)) {
            records.extend([tombstone(keys.current(id)), tombstone(keys.target(id))]);
            records.push(tombstone(keys.member(id)));
        }
        for (id, member) in &next.members {
            let previous = self.members.get(id);
            if previous.is_none_or(|previous| previous.profile != member.profile) {
                records.push(put(keys.member(id), &member.profile.to_value()));
            }
        }
        if let Some(topology) = next.topology.as_ref().filter(|_| self.topology != next.topology) {
            records.push(put(keys.topology(), &**topology));
        }
        if self.metadata != next.metadata && !next.has_no_records() {
            records.push(put(keys.group(), &next.metadata.to_value()));
        }
        for (id, target) in &next.targets {
            if self.targets.get(id) != Some(target) {
                records.push(put(keys.target(id), &target.to_value()));
            }
        }
        if self.target_epoch != next.target_epoch && !next.has_no_records() {
            let value = StreamsGroupTargetAssignmentMetadataValue {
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
            records.extend([tombstone(keys.targets()), tombstone(keys.topology())]);
            records.push(tombstone(keys.group()));
        }
        records
    }
}

/// Group-level metadata. Any change requires a new target assignment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct GroupMetadata {
    pub(crate) epoch: i32,
    /// A hash of the required topics' metadata, used to detect changes.
    pub(crate) metadata_hash: i64,
    /// The epoch of the topology that was validated against the topics; -1 if none.
    pub(crate) validated_epoch: i32,
    /// The settings used for the last assignment.
    pub(crate) settings: BTreeMap<String, String>,
}

impl Default for GroupMetadata {
    fn default() -> Self {
        GroupMetadata { epoch: 0, metadata_hash: 0, validated_epoch: -1, settings: BTreeMap::new() }
    }
}

impl GroupMetadata {
    fn to_value(&self) -> StreamsGroupMetadataValue {
        let config = |(key, value): (&String, &String)| LastAssignmentConfig {
            key: key.into(),
            value: value.into(),
        };
        StreamsGroupMetadataValue {
            epoch: self.epoch,
            metadata_hash: self.metadata_hash,
            validated_topology_epoch: self.validated_epoch,
            last_assignment_configs: Some(self.settings.iter().map(config).collect()),
        }
    }

    fn from_value(value: StreamsGroupMetadataValue) -> Self {
        let settings = value.last_assignment_configs.into_iter().flatten();
        GroupMetadata {
            epoch: value.epoch,
            metadata_hash: value.metadata_hash,
            validated_epoch: value.validated_topology_epoch,
            settings: settings
                .map(|config| (config.key.to_string(), config.value.to_string()))
                .collect(),
        }
    }
}

impl MemberMetadata {
    fn to_value(&self) -> StreamsGroupMemberMetadataValue {
        StreamsGroupMemberMetadataValue {
            instance_id: None,
            rack_id: self.rack_id.as_ref().map(Str::from),
            client_id: (&self.client_id).into(),
            client_host: (&self.client_host).into(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            topology_epoch: self.topology_epoch,
            process_id: (&self.process_id).into(),
            user_endpoint: self
                .endpoint
                .as_ref()
                .map(|(host, port)| Endpoint { host: host.into(), port: *port }),
            client_tags: self
                .tags
                .iter()
                .map(|(key, value)| KeyValue { key: key.into(), value: value.into() })
                .collect(),
        }
    }

    fn from_value(value: StreamsGroupMemberMetadataValue) -> Self {
        let tags = value.client_tags.iter();
        MemberMetadata {
            rack_id: value.rack_id.map(|rack| rack.to_string()),
            client_id: value.client_id.to_string(),
            client_host: value.client_host.to_string(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            topology_epoch: value.topology_epoch,
            process_id: value.process_id.to_string(),
            endpoint: value
                .user_endpoint
                .map(|endpoint| (endpoint.host.to_string(), endpoint.port)),
            tags: tags.map(|tag| (tag.key.to_string(), tag.value.to_string())).collect(),
        }
    }
}

impl Tasks {
    fn to_value(&self) -> StreamsGroupTargetAssignmentMemberValue {
        let ids = |tasks: &TaskIds| -> Vec<TargetIds> {
            let entries = tasks.iter().map(|(id, partitions)| TargetIds {
                subtopology_id: id.into(),
                partitions: partitions.iter().copied().collect(),
            });
            entries.collect()
        };
        StreamsGroupTargetAssignmentMemberValue {
            active_tasks: ids(&self.active),
            standby_tasks: ids(&self.standby),
            warmup_tasks: Vec::new(),
        }
    }

    fn from_value(value: &StreamsGroupTargetAssignmentMemberValue) -> Self {
        let ids = |ids: &[TargetIds]| -> TaskIds {
            let entries = ids.iter();
            entries
                .map(|task| {
                    (task.subtopology_id.to_string(), task.partitions.iter().copied().collect())
                })
                .collect()
        };
        Tasks { active: ids(&value.active_tasks), standby: ids(&value.standby_tasks) }
    }
}

impl CurrentAssignment {
    fn to_value(&self) -> StreamsGroupCurrentMemberAssignmentValue {
        StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            active_tasks: encode_task_epochs(&self.assigned.active),
            standby_tasks: encode_task_ids(&self.assigned.standby),
            active_tasks_pending_revocation: encode_task_epochs(&self.revoking.active),
            standby_tasks_pending_revocation: encode_task_ids(&self.revoking.standby),
            ..Default::default()
        }
    }

    fn from_value(value: &StreamsGroupCurrentMemberAssignmentValue) -> Self {
        let held = |active: &[CurrentIds], standby: &[CurrentIds]| AssignedTasks {
            active: decode_task_epochs(active, value.member_epoch),
            standby: standby
                .iter()
                .map(|ids| {
                    (ids.subtopology_id.to_string(), ids.partitions.iter().copied().collect())
                })
                .collect(),
        };
        CurrentAssignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::from_number(value.state),
            assigned: held(&value.active_tasks, &value.standby_tasks),
            revoking: held(
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
            ),
        }
    }
}

fn encode_task_epochs(task_epochs: &TaskEpochs) -> Vec<CurrentIds> {
    let entries = task_epochs.iter().map(|(id, partitions)| CurrentIds {
        subtopology_id: id.into(),
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
    });
    entries.collect()
}

fn encode_task_ids(ids: &TaskIds) -> Vec<CurrentIds> {
    let entries = ids.iter().map(|(id, partitions)| CurrentIds {
        subtopology_id: id.into(),
        partitions: partitions.iter().copied().collect(),
        assignment_epochs: None,
    });
    entries.collect()
}

/// Older records have no assignment epochs; the member epoch is a safe default.
fn decode_task_epochs(tasks: &[CurrentIds], member_epoch: i32) -> TaskEpochs {
    let mut task_epochs = TaskEpochs::new();
    for ids in tasks {
        let epochs = ids.assignment_epochs.iter().flatten().copied();
        let epochs = epochs.chain(std::iter::repeat(member_epoch));
        let partitions = ids.partitions.iter().copied().zip(epochs).collect();
        task_epochs.insert(ids.subtopology_id.to_string(), partitions);
    }
    task_epochs
}

/// The parsed key of a streams group record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(crate) group: String,
    record_type: RecordType,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum RecordType {
    Group,
    Topology,
    Member(String),
    Targets,
    Target(String),
    Current(String),
}

/// Parses a key body. Returns `None` if `kind` is not a streams group record type.
pub(crate) fn parse_key(kind: i16, body: &[u8]) -> Result<Option<Entry>, RecordError> {
    let (group, record_type) = match kind {
        GROUP => (decode_message::<StreamsGroupMetadataKey>(body, 0)?.group_id, RecordType::Group),
        TOPOLOGY => {
            (decode_message::<StreamsGroupTopologyKey>(body, 0)?.group_id, RecordType::Topology)
        }
        TARGETS => {
            let key = decode_message::<StreamsGroupTargetAssignmentMetadataKey>(body, 0)?;
            (key.group_id, RecordType::Targets)
        }
        MEMBER => {
            let key = decode_message::<StreamsGroupMemberMetadataKey>(body, 0)?;
            (key.group_id, RecordType::Member(key.member_id.to_string()))
        }
        TARGET => {
            let key = decode_message::<StreamsGroupTargetAssignmentMemberKey>(body, 0)?;
            (key.group_id, RecordType::Target(key.member_id.to_string()))
        }
        CURRENT => {
            let key = decode_message::<StreamsGroupCurrentMemberAssignmentKey>(body, 0)?;
            (key.group_id, RecordType::Current(key.member_id.to_string()))
        }
        _ => return Ok(None),
    };
    Ok(Some(Entry { group: group.to_string(), record_type }))
}

impl StreamsState {
    /// Replays a log record. After compaction, a member's records may appear in any order.
    pub(crate) fn load(&mut self, entry: Entry, value: Option<&[u8]>) -> Result<(), RecordError> {
        let Some(value) = value else {
            self.apply_tombstone(&entry);
            return Ok(());
        };
        let (version, body) = value.split_first_chunk().ok_or(RecordError::Truncated)?;
        let version = i16::from_be_bytes(*version);
        if version != VALUE_VERSION {
            return Err(RecordError::Version(version));
        }
        match entry.record_type {
            RecordType::Group => {
                let value = decode_message::<StreamsGroupMetadataValue>(body, version)?;
                self.metadata = GroupMetadata::from_value(value);
            }
            RecordType::Topology => {
                let value = decode_message::<StreamsGroupTopologyValue>(body, version)?;
                self.topology = Some(Arc::new(value));
            }
            RecordType::Member(id) => {
                let value = decode_message::<StreamsGroupMemberMetadataValue>(body, version)?;
                self.member(id).profile = MemberMetadata::from_value(value);
            }
            RecordType::Targets => {
                let value =
                    decode_message::<StreamsGroupTargetAssignmentMetadataValue>(body, version)?;
                self.target_epoch = value.assignment_epoch;
                self.target_ms = value.assignment_timestamp;
            }
            RecordType::Target(id) => {
                let value =
                    decode_message::<StreamsGroupTargetAssignmentMemberValue>(body, version)?;
                self.targets.insert(id, Arc::new(Tasks::from_value(&value)));
            }
            RecordType::Current(id) => {
                let value =
                    decode_message::<StreamsGroupCurrentMemberAssignmentValue>(body, version)?;
                self.member(id).current = CurrentAssignment::from_value(&value);
            }
        }
        Ok(())
    }

    fn apply_tombstone(&mut self, entry: &Entry) {
        match &entry.record_type {
            RecordType::Group => self.metadata = GroupMetadata::default(),
            RecordType::Topology => self.topology = None,
            RecordType::Member(id) => {
                self.members.remove(id);
            }
            RecordType::Targets => (self.target_epoch, self.target_ms) = (0, 0),
            RecordType::Target(id) => {
                self.targets.remove(id);
            }
            RecordType::Current(id) => {
                if self.members.contains_key(id) {
                    self.member(id.clone()).current = CurrentAssignment::default();
                }
            }
        }
    }

    fn member(&mut self, id: String) -> &mut Member {
        Arc::make_mut(self.members.entry(id).or_default())
    }
}
