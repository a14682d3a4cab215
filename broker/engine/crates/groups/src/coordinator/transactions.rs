//! Transactional offset commits (KIP-98, KIP-447). Offsets are written immediately and become
//! visible with the commit marker.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat;

use headrace_wire::marker::Marker;
use headrace_wire::{CollectOrdered, ErrorCode};

use super::commit::codes;
use super::completion::CommitAction;
use super::{Context, Coordinator};
use crate::api::{Effect, GroupRequestContext, Response, Token, TransactionalOffsets, WriteError};
use crate::group::{Group, GroupState};
use crate::offsets::TopicPartition;
use crate::records::{offset_key, OffsetValue, Record};
use crate::responses::txn_commit_response;

/// The first version that tells a missing group from a stale member epoch (KIP-1319).
const PRECISE_ERRORS_FROM: i16 = 6;

/// Pending offsets by producer ID, group and partition.
pub(super) type PendingOffsets =
    BTreeMap<i64, BTreeMap<String, BTreeMap<TopicPartition, PendingOffset>>>;

/// An offset whose transaction is open.
#[derive(Debug)]
pub(super) struct PendingOffset {
    /// The record's log order relative to other pending offsets.
    order: u64,
    /// `None` if superseded by a later committed record. As in Apache Kafka, record order wins over
    /// marker order, because compaction keeps only the later record.
    value: Option<OffsetValue>,
}

/// An in-flight transactional write.
#[derive(Debug)]
pub(super) enum TransactionWrite {
    /// `plan` has one entry per partition, in request order.
    Offsets {
        token: Token,
        commit: Box<TransactionalOffsets>,
        plan: Vec<CommitAction>,
    },
    Marker {
        token: Token,
        marker: Marker,
    },
}

impl TransactionWrite {
    /// Returns the group, partition and value of each offset being written.
    fn offsets(&self) -> Vec<(&str, TopicPartition, &OffsetValue)> {
        let TransactionWrite::Offsets { commit, plan, .. } = self else { return Vec::new() };
        let request = &commit.request;
        let topic_partitions = request.topics.iter().flat_map(|topic| {
            let topic_partition = |index: i32| (topic.name.to_string(), index);
            topic.partitions.iter().map(move |p| topic_partition(p.partition_index))
        });
        let offsets = topic_partitions.zip(plan).filter_map(|(topic_partition, action)| {
            let CommitAction::Write(value) = action else { return None };
            Some((&*request.group_id, topic_partition, value))
        });
        offsets.collect()
    }

    pub(super) fn respond(&self, ctx: &mut Context, written: Result<(), ErrorCode>) {
        match self {
            TransactionWrite::Offsets { token, commit, plan } => {
                ctx.reply(*token, txn_commit_response(&commit.request, codes(plan, written)));
            }
            TransactionWrite::Marker { token, .. } => {
                let code = written.err().unwrap_or(ErrorCode::None);
                ctx.reply(*token, Response::TransactionEnded(code));
            }
        }
    }
}

impl Coordinator {
    pub(super) fn txn_offset_commit(
        &mut self,
        now_ms: i64,
        caller: &GroupRequestContext,
        commit: TransactionalOffsets,
    ) {
        let request = &commit.request;
        let group = self.groups.get(&*request.group_id);
        if let Err(code) = check(group, &commit) {
            let code = code_for_version(code, caller.version);
            return self.context.reply(caller.token, txn_commit_response(request, repeat(code)));
        }
        let (mut plan, mut records) = (Vec::new(), Vec::new());
        for (position, topic) in request.topics.iter().enumerate() {
            let topic_id = commit.topic_ids.get(position).copied().unwrap_or_default();
            for partition in &topic.partitions {
                let value = OffsetValue {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.as_deref().unwrap_or_default().into(),
                    commit_timestamp_ms: now_ms,
                    expire_timestamp_ms: None,
                    topic_id,
                };
                let action = CommitAction::write(value, &self.context.config);
                if let CommitAction::Write(value) = &action {
                    let key = offset_key(&request.group_id, &topic.name, partition.partition_index);
                    records.push(Record { key, value: Some(value.encode()) });
                }
                plan.push(action);
            }
        }
        if records.is_empty() {
            let response = txn_commit_response(request, codes(&plan, Ok(())));
            return self.context.reply(caller.token, response);
        }
        let (producer_id, producer_epoch) = (request.producer_id, request.producer_epoch);
        let verified = commit.verified;
        let write = self.context.new_write();
        let commit = Box::new(commit);
        let txn_write = TransactionWrite::Offsets { token: caller.token, commit, plan };
        self.transaction_writes.insert(write, txn_write);
        let effect =
            Effect::AppendTransactional { write, producer_id, producer_epoch, verified, records };
        self.context.effects.push(effect);
    }

    /// Writes a transaction marker. Committed offsets become visible once it is durable.
    pub(super) fn end_transaction(
        &mut self,
        caller: &GroupRequestContext,
        marker: Marker,
        transaction_v2: bool,
        began_before: Option<i64>,
    ) {
        let write = self.context.new_write();
        let txn_write = TransactionWrite::Marker { token: caller.token, marker };
        self.transaction_writes.insert(write, txn_write);
        self.context.effects.push(Effect::AppendMarker {
            write,
            marker,
            transaction_v2,
            began_before,
        });
    }

    pub(super) fn transaction_written(
        &mut self,
        now_ms: i64,
        txn_write: TransactionWrite,
        outcome: Result<(), WriteError>,
    ) {
        match &txn_write {
            _ if outcome.is_err() => {}
            TransactionWrite::Offsets { commit, .. } => {
                let producer = commit.request.producer_id;
                for (group, topic_partition, value) in txn_write.offsets() {
                    self.add_pending_offset(producer, group, topic_partition, value.clone());
                }
            }
            TransactionWrite::Marker { marker, .. } => self.apply_marker(now_ms, marker),
        }
        txn_write.respond(&mut self.context, outcome.map_err(WriteError::commit_code));
    }

    pub(super) fn add_pending_offset(
        &mut self,
        producer: i64,
        group: &str,
        topic_partition: TopicPartition,
        value: OffsetValue,
    ) {
        self.next_order += 1;
        let pending = PendingOffset { order: self.next_order, value: Some(value) };
        let groups = self.pending_offsets.entry(producer).or_default();
        groups.entry(group.to_owned()).or_default().insert(topic_partition, pending);
    }

    /// Invalidates the partition's pending offsets that precede `order`, after a later commit.
    pub(super) fn supersede(&mut self, group: &str, topic_partition: &TopicPartition, order: u64) {
        let pending = self.pending_offsets.values_mut().filter_map(|groups| groups.get_mut(group));
        for offset in
            pending.filter_map(|topic_partitions| topic_partitions.get_mut(topic_partition))
        {
            if offset.order < order {
                offset.value = None;
            }
        }
    }

    /// Drops the pending offsets of a partition whose offset was deleted.
    pub(super) fn remove_pending_offsets(&mut self, group: &str, topic_partition: &TopicPartition) {
        for groups in self.pending_offsets.values_mut() {
            let Some(topic_partitions) = groups.get_mut(group) else { continue };
            topic_partitions.remove(topic_partition);
            if topic_partitions.is_empty() {
                groups.remove(group);
            }
        }
        self.pending_offsets.retain(|_, groups| !groups.is_empty());
    }

    fn apply_marker(&mut self, now_ms: i64, marker: &Marker) {
        let Some(groups) = self.pending_offsets.remove(&marker.producer_id) else { return };
        if !marker.commit {
            return;
        }
        for (id, topic_partitions) in groups {
            for (topic_partition, PendingOffset { order, value }) in topic_partitions {
                let Some(value) = value else { continue };
                self.supersede(&id, &topic_partition, order);
                let group = self.group_or_create(&id, now_ms);
                group.offsets.set(&topic_partition.0, topic_partition.1, value);
            }
        }
    }

    /// Replays a transaction marker. Call in log order, before handling requests.
    pub fn load_marker(&mut self, marker: &Marker) {
        self.apply_marker(-1, marker);
    }

    /// Iterates over pending and in-flight transactional offsets. The value is `None` if
    /// superseded.
    pub(super) fn iter_pending_offsets(
        &self,
    ) -> impl Iterator<Item = (&str, TopicPartition, Option<&OffsetValue>)> {
        let written =
            self.pending_offsets.values().flatten().flat_map(|(group, topic_partitions)| {
                let pending = topic_partitions.iter();
                pending.map(move |(topic_partition, pending)| {
                    (group.as_str(), topic_partition.clone(), pending.value.as_ref())
                })
            });
        let writing = self.transaction_writes.values().flat_map(TransactionWrite::offsets);
        written.chain(
            writing.map(|(group, topic_partition, value)| (group, topic_partition, Some(value))),
        )
    }

    /// Returns whether the group has pending or in-flight transactional offsets.
    pub(super) fn in_transaction(&self, group: &str) -> bool {
        let writing = |write: &TransactionWrite| match write {
            TransactionWrite::Offsets { commit, .. } => &*commit.request.group_id == group,
            TransactionWrite::Marker { .. } => false,
        };
        self.pending_offsets.values().any(|groups| groups.contains_key(group))
            || self.transaction_writes.values().any(writing)
    }

    /// Returns the group's partitions that have pending or in-flight transactional offsets.
    pub(super) fn unstable_partitions(&self, group: &str) -> BTreeSet<TopicPartition> {
        let pending = self.pending_offsets.values().filter_map(|groups| groups.get(group));
        let written = pending.flat_map(|topic_partitions| topic_partitions.keys().cloned());
        let writing = self.transaction_writes.values().flat_map(TransactionWrite::offsets);
        let writing = writing
            .filter(|(group_id, ..)| *group_id == group)
            .map(|(_, topic_partition, _)| topic_partition);
        written.chain(writing).collect_set()
    }

    /// Creates a group that has only pending offsets, so that they can be deleted. Apache Kafka
    /// creates the group at the time of the transactional commit.
    pub(super) fn create_if_pending(&mut self, id: &str) {
        if !self.groups.contains_key(id) && self.in_transaction(id) {
            self.groups.insert(id.to_owned(), Group::new(id, -1));
        }
    }
}

fn code_for_version(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch
            if version < PRECISE_ERRORS_FROM =>
        {
            ErrorCode::IllegalGeneration
        }
        code => code,
    }
}

/// Validates the committing member. A producer that sends no member identity is fenced only by its
/// transactional ID.
fn check(group: Option<&Group>, commit: &TransactionalOffsets) -> Result<(), ErrorCode> {
    let request = &commit.request;
    let generation = request.generation_id_or_member_epoch;
    let has_identity =
        generation >= 0 || !request.member_id.is_empty() || request.group_instance_id.is_some();
    let Some(group) = group else {
        return if generation >= 0 { Err(ErrorCode::GroupIdNotFound) } else { Ok(()) };
    };
    if group.is(GroupState::Dead) {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    if let Some(state) = group.consumer_state() {
        return state.check_txn_commit(commit);
    }
    if let Some(state) = group.streams_state() {
        return state.check_txn_commit(commit);
    }
    if !has_identity || (generation < 0 && group.is(GroupState::Empty)) {
        return Ok(());
    }
    let instance_id = request.group_instance_id.as_deref();
    group.check_generation(&request.member_id, instance_id, generation)
}
