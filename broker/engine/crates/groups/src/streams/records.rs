//! Converts streams group state to and from `__consumer_offsets` records.

use std::collections::BTreeSet;
use std::sync::Arc;

use headrace_wire::messages::streams_group_current_member_assignment_record::TaskIds as CurrentIds;
use headrace_wire::messages::streams_group_member_metadata_record::{Endpoint, KeyValue};
use headrace_wire::messages::streams_group_metadata_record::LastAssignmentConfig;
use headrace_wire::messages::streams_group_target_assignment_member_record::TaskIds as TargetIds;
use headrace_wire::messages::{
    StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataValue,
};
use headrace_wire::{CollectOrdered, Str};

use super::member::{CurrentAssignment, MemberMetadata};
use super::tasks::{AssignedTasks, TaskEpochs, TaskIds, Tasks};
use super::{AssignmentInputs, StreamsState};
use crate::modern::{changed, removed, MemberState};
use crate::record::{decode, put, tombstone, value_body, with_epochs, Entry, Record, RecordError};
use crate::records::key;

const GROUP: i16 = 17;
const MEMBER: i16 = 19;
const TARGETS: i16 = 20;
const TARGET: i16 = 21;
const CURRENT: i16 = 22;
const TOPOLOGY: i16 = 23;

/// Returns whether a key of this type has a name after the group ID, or `None` if it is not a
/// streams group record type.
pub(crate) fn key_has_name(kind: i16) -> Option<bool> {
    match kind {
        GROUP | TARGETS | TOPOLOGY => Some(false),
        MEMBER | TARGET | CURRENT => Some(true),
        _ => None,
    }
}

pub(super) fn changes(group: &str, previous: &StreamsState, next: &StreamsState) -> Vec<Record> {
    let mut records = Vec::new();
    for id in removed(&previous.members, &next.members) {
        records.extend([CURRENT, TARGET, MEMBER].map(|kind| tombstone(key(kind, &[group, id]))));
    }
    for (id, profile) in next.changed_profiles(previous) {
        records.push(put(key(MEMBER, &[group, id]), &profile.to_value()));
    }
    let topology = &next.protocol.topology;
    if let Some(topology) = topology.as_deref().filter(|_| previous.protocol.topology != *topology)
    {
        records.push(put(key(TOPOLOGY, &[group]), topology));
    }
    let exists = !next.has_no_records();
    let metadata = [previous, next].map(|s| (s.epoch, s.metadata_hash, &s.protocol.inputs));
    if exists && metadata[0] != metadata[1] {
        records.push(put(key(GROUP, &[group]), &next.metadata_value()));
    }
    for (id, target) in changed(&previous.targets, &next.targets) {
        records.push(put(key(TARGET, &[group, id]), &target.to_value()));
    }
    if exists && (previous.target_epoch, previous.target_ms) != (next.target_epoch, next.target_ms)
    {
        let value = StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: next.target_epoch,
            assignment_timestamp: next.target_ms,
        };
        records.push(put(key(TARGETS, &[group]), &value));
    }
    for (id, current) in next.changed_assignments(previous) {
        records.push(put(key(CURRENT, &[group, id]), &current.to_value()));
    }
    if !exists && !previous.has_no_records() {
        records.extend([TARGETS, TOPOLOGY, GROUP].map(|kind| tombstone(key(kind, &[group]))));
    }
    records
}

pub(super) fn load(
    state: &mut StreamsState,
    Entry { kind, name, .. }: Entry,
    value: Option<&[u8]>,
) -> Result<(), RecordError> {
    match (kind, value.map(value_body).transpose()?) {
        (GROUP, Some(body)) => state.load_metadata(decode(body)?),
        (GROUP, None) => {
            (state.epoch, state.metadata_hash, state.protocol.inputs) = Default::default()
        }
        (TOPOLOGY, body) => state.protocol.topology = body.map(decode).transpose()?.map(Arc::new),
        (MEMBER, Some(body)) => {
            state.member_mut(name).profile = MemberMetadata::from_value(decode(body)?)
        }
        (MEMBER, None) => drop(state.members.remove(&name)),
        (TARGETS, Some(body)) => {
            let value: StreamsGroupTargetAssignmentMetadataValue = decode(body)?;
            state.target_epoch = value.assignment_epoch;
            state.target_ms = value.assignment_timestamp;
        }
        (TARGETS, None) => (state.target_epoch, state.target_ms) = (0, 0),
        (TARGET, Some(body)) => {
            state.targets.insert(name, Arc::new(Tasks::from_value(&decode(body)?)));
        }
        (TARGET, None) => drop(state.targets.remove(&name)),
        (CURRENT, Some(body)) => {
            state.member_mut(name).current = CurrentAssignment::from_value(&decode(body)?);
        }
        (CURRENT, None) if state.members.contains_key(&name) => {
            state.member_mut(name).current = CurrentAssignment::default();
        }
        _ => {}
    }
    Ok(())
}

impl StreamsState {
    fn metadata_value(&self) -> StreamsGroupMetadataValue {
        let inputs = &self.protocol.inputs;
        let config = |(key, value): (&String, &String)| LastAssignmentConfig {
            key: key.into(),
            value: value.into(),
        };
        StreamsGroupMetadataValue {
            epoch: self.epoch,
            metadata_hash: self.metadata_hash,
            validated_topology_epoch: inputs.validated_epoch,
            last_assignment_configs: Some(inputs.settings.iter().map(config).collect()),
            ..Default::default()
        }
    }

    fn load_metadata(&mut self, value: StreamsGroupMetadataValue) {
        (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
        let settings = value.last_assignment_configs.into_iter().flatten();
        self.protocol.inputs = AssignmentInputs {
            validated_epoch: value.validated_topology_epoch,
            settings: settings.map(|config| (config.key.into(), config.value.into())).collect_map(),
        };
    }
}

impl MemberMetadata {
    fn to_value(&self) -> StreamsGroupMemberMetadataValue {
        StreamsGroupMemberMetadataValue {
            instance_id: self.instance_id.as_ref().map(Str::from),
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
            instance_id: value.instance_id.map(|instance| instance.to_string()),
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
            ids.iter().map(|ids| task_entry(&ids.subtopology_id, &ids.partitions)).collect()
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
            standby: standby.iter().map(|t| task_entry(&t.subtopology_id, &t.partitions)).collect(),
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

fn decode_task_epochs(tasks: &[CurrentIds], member_epoch: i32) -> TaskEpochs {
    let entries = tasks.iter().map(|ids| {
        let epochs = with_epochs(&ids.partitions, ids.assignment_epochs.as_deref(), member_epoch);
        (ids.subtopology_id.to_string(), epochs)
    });
    entries.collect_map()
}

fn task_entry(subtopology: &str, partitions: &[i32]) -> (String, BTreeSet<i32>) {
    (subtopology.to_owned(), partitions.iter().copied().collect())
}
