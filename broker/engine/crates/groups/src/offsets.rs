//! A group's committed and in-flight offsets.

use std::collections::{BTreeMap, BTreeSet};

use headrace_wire::CollectOrdered;

use crate::record::tombstone;
use crate::records::{offset_key, OffsetValue, Record};

pub(crate) type TopicPartition = (String, i32);

/// Committed offsets and the number of in-flight writes per partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Offsets {
    committed: BTreeMap<String, BTreeMap<i32, OffsetValue>>,
    writing: BTreeMap<TopicPartition, u32>,
}

impl Offsets {
    /// Returns whether there are no committed or in-flight offsets.
    pub(crate) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.writing.is_empty()
    }

    /// Returns whether `topic_partitions` covers all offsets and no write is in flight. Each
    /// partition must have a committed offset.
    pub(crate) fn contains_only(&self, topic_partitions: &[TopicPartition]) -> bool {
        self.writing.is_empty() && self.iter().count() == topic_partitions.len()
    }

    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&OffsetValue> {
        self.committed.get(topic)?.get(&partition)
    }

    /// Returns whether the partition has a committed offset or an in-flight write.
    pub(crate) fn has(&self, topic_partition: &TopicPartition) -> bool {
        self.get(&topic_partition.0, topic_partition.1).is_some()
            || self.writing.contains_key(topic_partition)
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = (&String, &BTreeMap<i32, OffsetValue>)> {
        self.committed.iter()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, i32, &OffsetValue)> {
        self.committed.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(partition, value)| (topic.as_str(), *partition, value))
        })
    }

    pub(crate) fn set(&mut self, topic: &str, partition: i32, value: OffsetValue) {
        match self.committed.get_mut(topic) {
            Some(partitions) => {
                partitions.insert(partition, value);
            }
            None => {
                self.committed.insert(topic.to_owned(), BTreeMap::from([(partition, value)]));
            }
        }
    }

    pub(crate) fn remove(&mut self, topic: &str, partition: i32) {
        if let Some(partitions) = self.committed.get_mut(topic) {
            partitions.remove(&partition);
            if partitions.is_empty() {
                self.committed.remove(topic);
            }
        }
    }

    /// Returns whether the same offset was committed within `rewrite_interval_ms` and no write is
    /// in flight.
    pub(crate) fn is_recent_duplicate(
        &self,
        topic: &str,
        partition: i32,
        value: &OffsetValue,
        rewrite_interval_ms: i64,
    ) -> bool {
        let Some(stored) = self.get(topic, partition) else { return false };
        let age_ms = value.commit_timestamp_ms.saturating_sub(stored.commit_timestamp_ms);
        let candidate =
            OffsetValue { commit_timestamp_ms: stored.commit_timestamp_ms, ..value.clone() };
        *stored == candidate
            && (0..rewrite_interval_ms).contains(&age_ms)
            && stored.expire_timestamp_ms.is_none()
            && !self.writing.contains_key(&(topic.to_owned(), partition))
    }

    /// Tracks an in-flight commit or tombstone.
    pub(crate) fn begin_write(&mut self, topic: &str, partition: i32) {
        *self.writing.entry((topic.to_owned(), partition)).or_default() += 1;
    }

    /// Stops tracking a write, whether it succeeded or failed.
    pub(crate) fn end_write(&mut self, topic_partition: &TopicPartition) {
        if let Some(count) = self.writing.get_mut(topic_partition) {
            *count -= 1;
            if *count == 0 {
                self.writing.remove(topic_partition);
            }
        }
    }

    /// Returns every partition with a committed offset or an in-flight write.
    pub(crate) fn topic_partitions(&self) -> BTreeSet<TopicPartition> {
        let committed = self.iter().map(|(topic, partition, _)| (topic.to_owned(), partition));
        committed.chain(self.writing.keys().cloned()).collect_set()
    }

    /// Returns the partitions that match `predicate` and have no write in flight.
    pub(crate) fn select(
        &self,
        predicate: impl Fn(&str, &OffsetValue) -> bool,
    ) -> Vec<TopicPartition> {
        let matching = self.iter().filter(|(topic, _, value)| predicate(topic, value));
        let topic_partitions = matching.map(|(topic, partition, _)| (topic.to_owned(), partition));
        topic_partitions
            .filter(|topic_partition| !self.writing.contains_key(topic_partition))
            .collect()
    }
}

pub(crate) fn tombstones(group: &str, topic_partitions: &[TopicPartition]) -> Vec<Record> {
    let keys = topic_partitions.iter().map(|(topic, index)| offset_key(group, topic, *index));
    keys.map(tombstone).collect()
}
