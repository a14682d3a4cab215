//! The durable share state in one `__share_group_state` partition (KIP-932).
//!
//! Snapshot records hold a share partition's full state and update records hold deltas, both in
//! Apache Kafka's format. The leader epoch fences former leaders, and the state epoch fences writes
//! that predate an offset reset.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use headrace_wire::messages::share_snapshot_record as snapshot;
use headrace_wire::messages::share_update_record as update;
use headrace_wire::{CollectOrdered, ErrorCode, Reader, Str};
use uuid::Uuid;

use super::records::{framed, record, split};
use crate::record::tombstone;
use crate::records::Record;

/// The number of update records between snapshots.
const UPDATES_PER_SNAPSHOT: u32 = 500;
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
/// An uninitialized start offset.
pub const NO_OFFSET: i64 = -1;

/// Identifies a share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct StateKey {
    pub group: String,
    pub topic: Uuid,
    pub partition: i32,
}

/// A record's persistent delivery state. The values match Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum DeliveryState {
    Available = 0,
    Acknowledged = 2,
    /// Will not be delivered again, but its dead letter may not have been written yet.
    Archiving = 3,
    /// Will not be delivered again.
    Archived = 4,
}

/// An inclusive range of offsets with the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    /// A [`DeliveryState`] value.
    pub delivery_state: i8,
    pub delivery_count: i16,
}

/// A share partition's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareState {
    /// Bumped by every offset reset.
    pub state_epoch: i32,
    /// The epoch of the last leader that read or wrote the state.
    pub leader_epoch: i32,
    /// The first incomplete offset, or [`NO_OFFSET`].
    pub start_offset: i64,
    /// The number of completed offsets after `start_offset`; -1 if unknown.
    pub complete: i32,
    /// The known states from `start_offset` onward, in offset order.
    pub batches: Vec<StateBatch>,
    snapshot_epoch: i32,
    created_ms: i64,
    updates: u32,
}

/// A state change submitted by the partition leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateWrite {
    /// The state epoch that the leader last read.
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// The new start offset, or [`NO_OFFSET`] to keep the current one.
    pub start_offset: i64,
    /// See [`ShareState::complete`].
    pub complete: i32,
    /// The changed ranges.
    pub batches: Vec<StateBatch>,
}

/// The share partitions of one `__share_group_state` partition. Changes apply in memory
/// immediately; the caller must persist the returned records or reload from the log.
#[derive(Debug, Default)]
pub struct ShareStates {
    states: HashMap<StateKey, ShareState>,
}

impl ShareStates {
    /// Replays a log record.
    pub fn load(&mut self, key: &Bytes, value: Option<&Bytes>) {
        let Some((kind, key)) = split(key) else { return };
        // An update key has the same layout as a snapshot key.
        let Ok(key) = snapshot::ShareSnapshotKey::decode(&mut Reader::new(key), 0) else { return };
        let key =
            StateKey { group: key.group_id.into(), topic: key.topic_id, partition: key.partition };
        match (kind, value.and_then(split)) {
            (SNAPSHOT, Some((version, value))) => {
                let value = snapshot::ShareSnapshotValue::decode(&mut Reader::new(value), version);
                self.states.extend(value.map(|value| (key, from_snapshot(value))));
            }
            (SNAPSHOT, None) => drop(self.states.remove(&key)),
            (UPDATE, Some((version, value))) => {
                let value = update::ShareUpdateValue::decode(&mut Reader::new(value), version);
                if let (Some(state), Ok(value)) = (self.states.get_mut(&key), value) {
                    state.merge(&from_update(&value));
                    state.updates += 1;
                }
            }
            _ => {}
        }
    }

    pub fn get(&self, key: &StateKey) -> Option<&ShareState> {
        self.states.get(key)
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &StateKey> {
        self.states.keys()
    }

    /// Returns a snapshot that supersedes a share partition's earlier records, if it exists.
    pub fn snapshot(&mut self, key: &StateKey, now_ms: i64) -> Vec<Record> {
        Vec::from_iter(self.states.get_mut(key).map(|state| state.next_snapshot(key, now_ms)))
    }

    /// Initializes or resets a share partition at `start_offset`.
    ///
    /// # Errors
    /// `FENCED_STATE_EPOCH` if the epoch is stale.
    pub fn initialize(
        &mut self,
        key: &StateKey,
        state_epoch: i32,
        start_offset: i64,
        now_ms: i64,
    ) -> Result<Vec<Record>, ErrorCode> {
        let previous = self.states.get(key);
        if previous.is_some_and(|state| state.state_epoch > state_epoch) {
            return Err(ErrorCode::FencedStateEpoch);
        }
        // A reset raises the epoch. A repeated or late first initialization must not skip records.
        if state_epoch == 0 && previous.is_some_and(|state| state.start_offset != NO_OFFSET) {
            return Ok(Vec::new());
        }
        let state = ShareState {
            state_epoch,
            leader_epoch: previous.map_or(0, |state| state.leader_epoch),
            start_offset,
            complete: 0,
            snapshot_epoch: previous.map_or(0, |state| state.snapshot_epoch.saturating_add(1)),
            created_ms: now_ms,
            ..Default::default()
        };
        let record = state.snapshot(key, now_ms);
        self.states.insert(key.clone(), state);
        Ok(vec![record])
    }

    /// Applies a leader's state change.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the partition is uninitialized; `FENCED_LEADER_EPOCH` or
    /// `FENCED_STATE_EPOCH` if an epoch is stale.
    pub fn write(
        &mut self,
        key: &StateKey,
        write: &StateWrite,
        now_ms: i64,
    ) -> Result<Vec<Record>, ErrorCode> {
        let state = self.states.get_mut(key).ok_or(ErrorCode::InvalidRequest)?;
        state.check(write.leader_epoch, write.state_epoch)?;
        state.merge(write);
        Ok(vec![state.record_change(key, write, now_ms)])
    }

    /// Returns the state, if any, for a new leader. Records the leader epoch to fence older
    /// leaders.
    ///
    /// # Errors
    /// `FENCED_LEADER_EPOCH` if the epoch is stale.
    pub fn read(
        &mut self,
        key: &StateKey,
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<(Vec<Record>, Option<ShareState>), ErrorCode> {
        let Some(state) = self.states.get_mut(key) else { return Ok((Vec::new(), None)) };
        state.check(leader_epoch, state.state_epoch)?;
        if leader_epoch == state.leader_epoch {
            return Ok((Vec::new(), Some(state.clone())));
        }
        let epoch_update = StateWrite {
            leader_epoch,
            start_offset: NO_OFFSET,
            complete: state.complete,
            ..Default::default()
        };
        state.merge(&epoch_update);
        let record = state.record_change(key, &epoch_update, now_ms);
        Ok((vec![record], Some(state.clone())))
    }

    /// Deletes a share partition and returns its tombstone, if it existed.
    pub fn delete(&mut self, key: &StateKey) -> Vec<Record> {
        let removed = self.states.remove(key);
        removed.map(|_| tombstone(record_key(SNAPSHOT, key))).into_iter().collect()
    }
}

impl ShareState {
    /// Returns the number of records that have failed and are still to be retried.
    pub fn waiting(&self) -> i32 {
        let failed = self.batches.iter().filter(|batch| {
            batch.delivery_state == DeliveryState::Available as i8 && batch.delivery_count > 0
        });
        let lengths = failed.map(|batch| batch.last_offset.saturating_sub(batch.first_offset));
        let count = lengths.fold(0i64, |sum, length| sum.saturating_add(length).saturating_add(1));
        i32::try_from(count).unwrap_or(i32::MAX)
    }

    fn check(&self, leader_epoch: i32, state_epoch: i32) -> Result<(), ErrorCode> {
        if leader_epoch < self.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if state_epoch < self.state_epoch {
            return Err(ErrorCode::FencedStateEpoch);
        }
        Ok(())
    }

    fn merge(&mut self, write: &StateWrite) {
        self.leader_epoch = self.leader_epoch.max(write.leader_epoch);
        if write.start_offset != NO_OFFSET {
            self.start_offset = write.start_offset;
        }
        self.complete = write.complete;
        self.batches = overlay(&self.batches, &write.batches, self.start_offset);
    }

    /// Returns the update or snapshot record for a merged change.
    fn record_change(&mut self, key: &StateKey, write: &StateWrite, now_ms: i64) -> Record {
        if self.updates >= UPDATES_PER_SNAPSHOT {
            return self.next_snapshot(key, now_ms);
        }
        self.updates += 1;
        let batches = write.batches.iter().map(|batch| update::StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        });
        let value = update::ShareUpdateValue {
            snapshot_epoch: self.snapshot_epoch,
            leader_epoch: write.leader_epoch,
            start_offset: write.start_offset,
            delivery_complete_count: write.complete,
            state_batches: batches.collect(),
        };
        record(record_key(UPDATE, key), &value)
    }

    fn next_snapshot(&mut self, key: &StateKey, now_ms: i64) -> Record {
        self.updates = 0;
        self.snapshot_epoch = self.snapshot_epoch.saturating_add(1);
        self.snapshot(key, now_ms)
    }

    fn snapshot(&self, key: &StateKey, now_ms: i64) -> Record {
        let batches = self.batches.iter().map(|batch| snapshot::StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        });
        let value = snapshot::ShareSnapshotValue {
            snapshot_epoch: self.snapshot_epoch,
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start_offset,
            delivery_complete_count: self.complete,
            create_timestamp: self.created_ms,
            write_timestamp: now_ms,
            state_batches: batches.collect(),
        };
        record(record_key(SNAPSHOT, key), &value)
    }
}

fn record_key(kind: i16, key: &StateKey) -> Bytes {
    let (group_id, topic_id) = (Str::from(&key.group), key.topic);
    framed(kind, &snapshot::ShareSnapshotKey { group_id, topic_id, partition: key.partition })
}

fn from_snapshot(value: snapshot::ShareSnapshotValue) -> ShareState {
    let batches = value.state_batches.iter().map(|batch| StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    });
    ShareState {
        state_epoch: value.state_epoch,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        complete: value.delivery_complete_count,
        batches: batches.collect(),
        snapshot_epoch: value.snapshot_epoch,
        created_ms: value.create_timestamp,
        updates: 0,
    }
}

fn from_update(value: &update::ShareUpdateValue) -> StateWrite {
    let batches = value.state_batches.iter().map(|batch| StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    });
    StateWrite {
        state_epoch: 0,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        complete: value.delivery_complete_count,
        batches: batches.collect(),
    }
}

/// Overlays `new` on `old`, drops offsets below `start`, and merges adjacent equal ranges.
fn overlay(old: &[StateBatch], new: &[StateBatch], start: i64) -> Vec<StateBatch> {
    // Keyed by the last offset.
    let mut batches: BTreeMap<i64, StateBatch> =
        old.iter().map(|b| (b.last_offset, *b)).collect_map();
    for &newer in new.iter().filter(|batch| batch.first_offset <= batch.last_offset) {
        let later = batches.range(newer.first_offset..).map(|(_, older)| *older);
        for older in Vec::from_iter(later.take_while(|b| b.first_offset <= newer.last_offset)) {
            batches.remove(&older.last_offset);
            if older.first_offset < newer.first_offset {
                let last_offset = newer.first_offset - 1;
                batches.insert(last_offset, StateBatch { last_offset, ..older });
            }
            if older.last_offset > newer.last_offset {
                let first_offset = newer.last_offset + 1;
                batches.insert(older.last_offset, StateBatch { first_offset, ..older });
            }
        }
        batches.insert(newer.last_offset, newer);
    }
    let mut merged: Vec<StateBatch> = Vec::with_capacity(batches.len());
    for mut batch in batches.split_off(&start).into_values() {
        batch.first_offset = batch.first_offset.max(start);
        match merged.last_mut() {
            Some(last)
                if last.last_offset.checked_add(1) == Some(batch.first_offset)
                    && last.delivery_state == batch.delivery_state
                    && last.delivery_count == batch.delivery_count =>
            {
                last.last_offset = batch.last_offset;
            }
            _ => merged.push(batch),
        }
    }
    merged
}
