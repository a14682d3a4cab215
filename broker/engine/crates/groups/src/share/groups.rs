//! Membership and assignment for the share groups of one `__consumer_offsets` partition.
//!
//! Heartbeats carry the subscription and return the assignment. Partitions are shared, so a new
//! assignment takes effect without revocation. The group epoch is bumped whenever members,
//! subscriptions or topics change.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use headrace_wire::messages::share_group_describe as describe;
use headrace_wire::messages::share_group_heartbeat as heartbeat;
use headrace_wire::messages::{
    share_group_current_member_assignment_record as current,
    share_group_member_metadata_record as metadata, share_group_metadata_record as group_record,
    share_group_state_partition_metadata_record as partition_metadata,
    share_group_target_assignment_member_record as target,
    share_group_target_assignment_metadata_record as target_epoch, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use headrace_wire::{CollectOrdered, ErrorCode, Reader, Str};
use uuid::Uuid;

use super::assignor::{assign, Assignment};
use super::records::{record, split};
use super::HeartbeatError;
use crate::config::MAX_NAME_BYTES;
use crate::modern::LEAVE_EPOCH;
use crate::record::tombstone;
use crate::records::{key, Record};
use crate::rejection::{invalid, Rejection};

const MEMBER: i16 = 10;
const GROUP: i16 = 11;
const TARGET: i16 = 12;
const TARGET_MEMBER: i16 = 13;
const CURRENT: i16 = 14;
const PARTITION_METADATA: i16 = 15;
const SHARE: &str = "share";
const JOIN_EPOCH: i32 = 0;
/// How long a member may take to find a new coordinator: Kafka's default session timeout.
const FIRST_HEARTBEAT_MS: i64 = 45_000;
/// The only member state, because share groups have no revocation.
const STABLE: i8 = 0;

/// Share group settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupsConfig {
    /// `share.session.timeout.ms`
    pub session_timeout_ms: i32,
    /// `share.heartbeat.interval.ms`
    pub heartbeat_interval_ms: i32,
    /// `group.share.max.size`
    pub max_members: usize,
}

/// A heartbeat request and the client's identity.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    pub request: ShareGroupHeartbeatRequest,
    pub client_id: String,
    /// The client address in Kafka's format.
    pub client_host: String,
}

/// Looks up a topic's ID and partition count.
type TopicLookup<'t> = &'t dyn Fn(&str) -> Option<(Uuid, i32)>;

#[derive(Clone, Debug, Default)]
struct Member {
    rack: Option<String>,
    client_id: String,
    client_host: String,
    topics: BTreeSet<String>,
    epoch: i32,
    previous_epoch: i32,
    assigned: Assignment,
    target: Assignment,
    deadline_ms: i64,
}

#[derive(Clone, Debug, Default)]
struct Group {
    epoch: i32,
    /// The hash of the subscribed topics at the last assignment.
    topics_hash: i64,
    target_epoch: i32,
    members: BTreeMap<String, Member>,
    /// Every partition that was ever assigned and may therefore have share state.
    initialized: TopicPartitions,
    /// Those that must start at offset 0 before any member learns of them.
    initializing: TopicPartitions,
}

/// Names and partitions by topic ID.
type TopicPartitions = BTreeMap<Uuid, (String, BTreeSet<i32>)>;

/// The share groups of one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub struct ShareGroups {
    groups: BTreeMap<String, Group>,
}

impl ShareGroups {
    /// Replays a log record. Ignores records of other group types.
    pub fn load(&mut self, key: &Bytes, value: Option<&Bytes>) {
        // Unparsable records were not written by Headrace, so skip them too.
        let _ = self.try_load(key, value);
    }

    fn try_load(&mut self, key: &Bytes, value: Option<&Bytes>) -> Option<()> {
        let (kind, key) = split(key)?;
        if !(MEMBER..=PARTITION_METADATA).contains(&kind) {
            return None;
        }
        let mut key = Reader::new(key);
        let id = key.string(false).ok()?.to_string();
        let value = value.and_then(split);
        let is_tombstone = value.is_none();
        let (version, value) = value.unwrap_or_default();
        let mut value = Reader::new(value);
        if is_tombstone && kind == GROUP {
            self.groups.remove(&id);
            return Some(());
        }
        let group = match is_tombstone {
            true => self.groups.get_mut(&id)?,
            false => self.groups.entry(id).or_default(),
        };
        match kind {
            GROUP => {
                let value =
                    group_record::ShareGroupMetadataValue::decode(&mut value, version).ok()?;
                (group.epoch, group.topics_hash) = (value.epoch, value.metadata_hash);
            }
            TARGET if !is_tombstone => {
                type Value = target_epoch::ShareGroupTargetAssignmentMetadataValue;
                group.target_epoch = Value::decode(&mut value, version).ok()?.assignment_epoch;
            }
            PARTITION_METADATA => {
                type Value = partition_metadata::ShareGroupStatePartitionMetadataValue;
                let value = match is_tombstone {
                    true => Value::default(),
                    false => Value::decode(&mut value, version).ok()?,
                };
                let entry = |t: partition_metadata::TopicPartitionsInfo| {
                    (t.topic_id, (t.topic_name.to_string(), t.partitions.into_iter().collect()))
                };
                group.initialized = value.initialized_topics.into_iter().map(entry).collect_map();
                group.initializing = value.initializing_topics.into_iter().map(entry).collect_map();
            }
            _ => {
                let member = key.string(false).ok()?.to_string();
                group.load_member(kind, member, version, value, is_tombstone)?;
            }
        }
        Some(())
    }

    /// Finishes loading and gives members time to find this coordinator.
    pub fn loaded(&mut self, now_ms: i64) {
        for member in self.groups.values_mut().flat_map(|group| group.members.values_mut()) {
            member.deadline_ms = now_ms.saturating_add(FIRST_HEARTBEAT_MS);
        }
    }

    /// Handles a heartbeat.
    ///
    /// # Errors
    /// [`HeartbeatError`] if the request is rejected. The state is unchanged.
    pub fn heartbeat(
        &mut self,
        now_ms: i64,
        heartbeat: &Heartbeat,
        config: &GroupsConfig,
        topics: TopicLookup<'_>,
    ) -> Result<(Vec<Record>, ShareGroupHeartbeatResponse), HeartbeatError> {
        let request = &heartbeat.request;
        validate(request)?;
        let (id, member_id) = (&*request.group_id, &*request.member_id);
        let group = self.groups.get(id);
        let member = group.and_then(|group| group.members.get(member_id));
        match (request.member_epoch, member) {
            (JOIN_EPOCH, None) if group.map_or(0, |g| g.members.len()) >= config.max_members => {
                return Err(Rejection::group_full(SHARE, config.max_members));
            }
            (JOIN_EPOCH, _) | (LEAVE_EPOCH, Some(_)) => {}
            (_, None) if group.is_none() => return Err(Rejection::group_not_found(id)),
            (_, None) => return Err(Rejection::unknown_member(id, member_id)),
            // The response to the previous heartbeat may have been lost.
            (epoch, Some(member)) if epoch == member.epoch || epoch == member.previous_epoch => {}
            (epoch, Some(member)) => {
                return Err(Rejection::fenced_epoch(SHARE, "partitions", epoch, member.epoch));
            }
        }
        let group = self.groups.entry(id.to_owned()).or_default();
        if request.member_epoch != LEAVE_EPOCH {
            return Ok(group.upsert_member(now_ms, heartbeat, config, topics));
        }
        let response = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        Ok((group.remove(id, &[member_id.to_owned()], now_ms, topics), response))
    }

    /// Removes members whose sessions have expired.
    pub fn expire(&mut self, now_ms: i64, topics: TopicLookup<'_>) -> Vec<Record> {
        let mut records = Vec::new();
        for (id, group) in &mut self.groups {
            let expired = group.members.iter().filter(|(_, member)| member.deadline_ms <= now_ms);
            let expired: Vec<String> = expired.map(|(id, _)| id.clone()).collect();
            if !expired.is_empty() {
                records.append(&mut group.remove(id, &expired, now_ms, topics));
            }
        }
        records
    }

    /// Returns each group's ID and state name.
    pub fn list(&self) -> Vec<(String, &'static str)> {
        self.groups.iter().map(|(id, group)| (id.clone(), group.state())).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub fn contains(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// Describes a group. `topic_name` resolves topic IDs.
    pub fn describe(
        &self,
        id: &str,
        topic_name: &dyn Fn(Uuid) -> Option<String>,
    ) -> Option<describe::DescribedGroup> {
        let group = self.groups.get(id)?;
        let members = group.members.iter().map(|(member_id, member)| {
            let partitions = member.assigned.iter().filter_map(|(topic, partitions)| {
                Some(describe::TopicPartitions {
                    topic_id: *topic,
                    topic_name: Str::from(topic_name(*topic)?),
                    partitions: partitions.clone(),
                })
            });
            describe::Member {
                member_id: Str::from(&**member_id),
                rack_id: member.rack.as_deref().map(Str::from),
                member_epoch: member.epoch,
                client_id: Str::from(&*member.client_id),
                client_host: Str::from(&*member.client_host),
                subscribed_topic_names: member.topics.iter().map(Str::from).collect(),
                assignment: describe::Assignment { topic_partitions: partitions.collect() },
            }
        });
        Some(describe::DescribedGroup {
            group_id: Str::from(id),
            group_state: Str::from(group.state()),
            group_epoch: group.epoch,
            assignment_epoch: group.target_epoch,
            assignor_name: Str::from("simple"),
            members: members.collect(),
            ..Default::default()
        })
    }

    /// Returns the topic names and partitions that may have share state, by topic ID.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`.
    pub fn initialized_partitions(&self, id: &str) -> Result<TopicPartitions, ErrorCode> {
        self.groups.get(id).map(|group| group.initialized.clone()).ok_or(ErrorCode::GroupIdNotFound)
    }

    /// Checks that a group exists and is empty, which is required to alter its offsets.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` or `NON_EMPTY_GROUP`.
    pub fn check_empty(&self, id: &str) -> Result<(), ErrorCode> {
        let group = self.groups.get(id).ok_or(ErrorCode::GroupIdNotFound)?;
        group.members.is_empty().then_some(()).ok_or(ErrorCode::NonEmptyGroup)
    }

    /// Registers partitions whose offsets an administrator sets. Creates the group if needed.
    pub fn initialize_partitions(
        &mut self,
        id: &str,
        topic_partitions: &[(Uuid, String, i32)],
    ) -> Vec<Record> {
        let is_new = !self.groups.contains_key(id);
        let group = self.groups.entry(id.to_owned()).or_default();
        let mut records: Vec<Record> = is_new.then(|| group.record(id)).into_iter().collect();
        let mut changed = false;
        for (topic, name, partition) in topic_partitions {
            let topic =
                group.initialized.entry(*topic).or_insert_with(|| (name.clone(), [].into()));
            changed |= topic.1.insert(*partition);
        }
        records.extend(changed.then(|| group.partition_metadata_record(id)));
        records
    }

    /// Returns the added partitions, and those of recreated topics, that must be started at offset
    /// 0 before a heartbeat is answered. [`ShareGroups::mark_started`] must follow.
    pub fn partitions_to_start(&self, id: &str) -> Vec<(Uuid, i32)> {
        let topics = self.groups.get(id).into_iter().flat_map(|group| &group.initializing);
        topics.flat_map(|(&topic, (_, added))| added.iter().map(move |&p| (topic, p))).collect()
    }

    pub fn mark_started(&mut self, id: &str, partitions: &[(Uuid, i32)]) -> Vec<Record> {
        let Some(group) = self.groups.get_mut(id) else { return Vec::new() };
        for (topic, partition) in partitions {
            group.initializing.entry(*topic).or_default().1.remove(partition);
        }
        group.initializing.retain(|_, (_, partitions)| !partitions.is_empty());
        vec![group.partition_metadata_record(id)]
    }

    /// Unregisters topics whose offsets were deleted.
    pub fn remove_topics(&mut self, id: &str, topics: &[Uuid]) -> Vec<Record> {
        let Some(group) = self.groups.get_mut(id) else { return Vec::new() };
        group.initialized.retain(|topic, _| !topics.contains(topic));
        group.initializing.retain(|topic, _| !topics.contains(topic));
        vec![group.partition_metadata_record(id)]
    }

    /// Deletes an empty group.
    ///
    /// # Errors
    /// See [`ShareGroups::check_empty`].
    pub fn delete(&mut self, id: &str) -> Result<Vec<Record>, ErrorCode> {
        self.check_empty(id)?;
        self.groups.remove(id);
        Ok([PARTITION_METADATA, TARGET, GROUP].map(|kind| tombstone(key(kind, &[id]))).into())
    }
}

impl Group {
    fn load_member(
        &mut self,
        kind: i16,
        id: String,
        version: i16,
        mut value: Reader,
        is_tombstone: bool,
    ) -> Option<()> {
        if is_tombstone {
            // A member's records are always deleted together.
            self.members.remove(&id);
            return Some(());
        }
        let member = self.members.entry(id).or_default();
        match kind {
            MEMBER => {
                type Value = metadata::ShareGroupMemberMetadataValue;
                let value = Value::decode(&mut value, version).ok()?;
                member.rack = value.rack_id.map(|rack| rack.to_string());
                member.client_id = value.client_id.to_string();
                member.client_host = value.client_host.to_string();
                member.topics = value.subscribed_topic_names.iter().map(Str::to_string).collect();
            }
            TARGET_MEMBER => {
                type Value = target::ShareGroupTargetAssignmentMemberValue;
                let value = Value::decode(&mut value, version).ok()?;
                let topics = value.topic_partitions.into_iter();
                member.target = topics.map(|t| (t.topic_id, t.partitions)).collect_map();
            }
            CURRENT => {
                type Value = current::ShareGroupCurrentMemberAssignmentValue;
                let value = Value::decode(&mut value, version).ok()?;
                member.epoch = value.member_epoch;
                member.previous_epoch = value.previous_member_epoch;
                let topics = value.assigned_partitions.into_iter();
                member.assigned = topics.map(|t| (t.topic_id, t.partitions)).collect_map();
            }
            _ => return None,
        }
        Some(())
    }

    fn state(&self) -> &'static str {
        match self.members.is_empty() {
            true => "Empty",
            false => "Stable",
        }
    }

    /// Adds or updates a member.
    fn upsert_member(
        &mut self,
        now_ms: i64,
        heartbeat: &Heartbeat,
        config: &GroupsConfig,
        topics: TopicLookup<'_>,
    ) -> (Vec<Record>, ShareGroupHeartbeatResponse) {
        let request = &heartbeat.request;
        let (id, member_id) = (&*request.group_id, &*request.member_id);
        let is_new = !self.members.contains_key(member_id);
        let member = self.members.entry(member_id.to_owned()).or_default();
        member.deadline_ms = now_ms.saturating_add(i64::from(config.session_timeout_ms));
        let previous = (member.rack.clone(), member.topics.clone(), member.client_host.clone());
        if let Some(names) = &request.subscribed_topic_names {
            member.topics = names.iter().map(Str::to_string).collect();
        }
        if let Some(rack) = &request.rack_id {
            member.rack = Some(rack.to_string());
        }
        member.client_id.clone_from(&heartbeat.client_id);
        member.client_host.clone_from(&heartbeat.client_host);
        let mut records = Vec::new();
        if is_new
            || previous != (member.rack.clone(), member.topics.clone(), member.client_host.clone())
        {
            records.push(member.record(id, member_id));
        }
        let subscription_changed = is_new || previous.1 != member.topics;
        if subscription_changed || self.hash(topics) != self.topics_hash {
            records.append(&mut self.reassign(id, now_ms, topics));
        }
        let epoch = self.epoch;
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            heartbeat_interval_ms: config.heartbeat_interval_ms,
            ..Default::default()
        };
        if let Some(member) = self.members.get_mut(member_id) {
            let mut send_assignment =
                request.member_epoch == JOIN_EPOCH || request.member_epoch != member.epoch;
            if member.epoch != epoch {
                member.previous_epoch = std::mem::replace(&mut member.epoch, epoch);
                send_assignment |= member.assigned != member.target;
                member.assigned.clone_from(&member.target);
                records.push(member.current_record(id, member_id));
            }
            response.member_epoch = member.epoch;
            if send_assignment || request.subscribed_topic_names.is_some() {
                let topic_partitions = member.assigned.iter().map(|(topic, partitions)| {
                    heartbeat::TopicPartitions { topic_id: *topic, partitions: partitions.clone() }
                });
                let topic_partitions = topic_partitions.collect();
                response.assignment = Some(heartbeat::Assignment { topic_partitions });
            }
        }
        (records, response)
    }

    fn remove(
        &mut self,
        id: &str,
        members: &[String],
        now_ms: i64,
        topics: TopicLookup<'_>,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        for member_id in members {
            self.members.remove(member_id);
            let keys = [CURRENT, TARGET_MEMBER, MEMBER].map(|kind| key(kind, &[id, member_id]));
            records.extend(keys.map(tombstone));
        }
        records.append(&mut self.reassign(id, now_ms, topics));
        records
    }

    /// Bumps the group epoch and computes a new target assignment.
    fn reassign(&mut self, id: &str, now_ms: i64, topics: TopicLookup<'_>) -> Vec<Record> {
        self.epoch = self.epoch.saturating_add(1);
        self.topics_hash = self.hash(topics);
        let mut records = vec![self.record(id)];
        let subscriptions =
            self.members.iter().map(|(id, member)| (&**id, &member.topics)).collect();
        let mut targets = assign(&subscriptions, topics);
        let has_new_partitions = self.register_partitions(topics);
        records.extend(has_new_partitions.then(|| self.partition_metadata_record(id)));
        for (member_id, member) in &mut self.members {
            let target = targets.remove(member_id).unwrap_or_default();
            if member.target != target {
                member.target = target;
                records.push(member.target_record(id, member_id));
            }
        }
        self.target_epoch = self.epoch;
        let value = target_epoch::ShareGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.target_epoch,
            assignment_timestamp: now_ms,
        };
        records.push(record(key(TARGET, &[id]), &value));
        records
    }

    /// Registers the subscribed partitions, and returns whether any is new. If the group has
    /// offsets for that topic name, all records of a new partition were written for it.
    fn register_partitions(&mut self, topics: TopicLookup<'_>) -> bool {
        let known: BTreeSet<String> = self.initialized.values().map(|t| t.0.clone()).collect_set();
        let mut has_new = false;
        for (name, (topic, count)) in self.subscribed_topics(topics) {
            let empty = || (name.clone(), BTreeSet::new());
            let (_, initialized) = self.initialized.entry(topic).or_insert_with(empty);
            let added: Vec<i32> = (0..count).filter(|&index| initialized.insert(index)).collect();
            has_new |= !added.is_empty();
            if !added.is_empty() && known.contains(&name) {
                self.initializing.entry(topic).or_insert_with(empty).1.extend(added);
            }
        }
        has_new
    }

    /// Returns the subscribed topics that exist.
    fn subscribed_topics(&self, topics: TopicLookup<'_>) -> BTreeMap<String, (Uuid, i32)> {
        let names = self.members.values().flat_map(|member| &member.topics);
        names.filter_map(|name| Some((name.clone(), topics(name)?))).collect_map()
    }

    /// Hashes the subscribed topics' metadata with FNV-1a to detect changes.
    fn hash(&self, topics: TopicLookup<'_>) -> i64 {
        let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
        let mut update = |bytes: &[u8]| {
            for byte in bytes {
                hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            }
        };
        for (name, (topic, partitions)) in self.subscribed_topics(topics) {
            update(name.as_bytes());
            update(topic.as_bytes());
            update(&partitions.to_be_bytes());
        }
        i64::from_be_bytes(hash.to_be_bytes())
    }

    fn record(&self, id: &str) -> Record {
        let value = group_record::ShareGroupMetadataValue {
            epoch: self.epoch,
            metadata_hash: self.topics_hash,
        };
        record(key(GROUP, &[id]), &value)
    }

    fn partition_metadata_record(&self, id: &str) -> Record {
        let info = |(topic, (name, partitions)): (&Uuid, &(String, BTreeSet<i32>))| {
            partition_metadata::TopicPartitionsInfo {
                topic_id: *topic,
                topic_name: Str::from(&**name),
                partitions: partitions.iter().copied().collect(),
            }
        };
        let value = partition_metadata::ShareGroupStatePartitionMetadataValue {
            initialized_topics: self.initialized.iter().map(info).collect(),
            initializing_topics: self.initializing.iter().map(info).collect(),
            ..Default::default()
        };
        record(key(PARTITION_METADATA, &[id]), &value)
    }
}

impl Member {
    fn record(&self, group: &str, id: &str) -> Record {
        let value = metadata::ShareGroupMemberMetadataValue {
            rack_id: self.rack.as_deref().map(Str::from),
            client_id: Str::from(&*self.client_id),
            client_host: Str::from(&*self.client_host),
            subscribed_topic_names: self.topics.iter().map(Str::from).collect(),
        };
        record(key(MEMBER, &[group, id]), &value)
    }

    fn target_record(&self, group: &str, id: &str) -> Record {
        let topics = self.target.iter().map(|(topic, partitions)| target::TopicPartition {
            topic_id: *topic,
            partitions: partitions.clone(),
        });
        let value =
            target::ShareGroupTargetAssignmentMemberValue { topic_partitions: topics.collect() };
        record(key(TARGET_MEMBER, &[group, id]), &value)
    }

    fn current_record(&self, group: &str, id: &str) -> Record {
        let topics = self.assigned.iter().map(|(topic, partitions)| current::TopicPartitions {
            topic_id: *topic,
            partitions: partitions.clone(),
        });
        let value = current::ShareGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: STABLE,
            assigned_partitions: topics.collect(),
        };
        record(key(CURRENT, &[group, id]), &value)
    }
}

/// Performs the validation that does not depend on group state.
fn validate(request: &ShareGroupHeartbeatRequest) -> Result<(), Rejection> {
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if request.group_id.len() > MAX_NAME_BYTES || request.member_id.len() > MAX_NAME_BYTES {
        return invalid("GroupId or MemberId is too long.");
    }
    if request.member_id.trim().is_empty() {
        return invalid("MemberId can't be empty.");
    }
    if request.member_epoch < LEAVE_EPOCH {
        return invalid("MemberEpoch is invalid.");
    }
    if request.rack_id.as_deref().is_some_and(|rack| rack.trim().is_empty()) {
        return invalid("RackId can't be empty.");
    }
    let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
    if request.member_epoch == JOIN_EPOCH && names.is_empty() {
        return invalid("SubscribedTopicNames must be set in first request.");
    }
    Ok(())
}
