//! Removes expired offsets (KIP-211) and the offsets of deleted topics.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::completion::Completion;
use super::{Context, Coordinator};
use crate::api::Effect;
use crate::group::{Group, GroupState};
use crate::offsets::{tombstones, TopicPartition};
use crate::record::tombstone;
use crate::records::{group_key, OffsetValue};

/// Keeps each batch well below `max.message.bytes`.
const TOMBSTONES_PER_APPEND: usize = 1_000;

impl Coordinator {
    /// Deletes expired offsets and the groups left empty as a result.
    ///
    /// A pending transactional commit keeps the older offset and its group from expiring.
    pub(super) fn expire_offsets(&mut self, now_ms: i64) {
        let retention_ms = self.context.config.offsets_retention_ms;
        let mut to_drop = Vec::new();
        let mut pending: BTreeMap<String, BTreeSet<TopicPartition>> = BTreeMap::new();
        for (group, topic_partition, _) in self.iter_pending_offsets() {
            pending.entry(group.to_owned()).or_default().insert(topic_partition);
        }
        for (id, group) in &mut self.groups {
            if id.starts_with(crate::TRANSFORMS_PREFIX) {
                // A transform must resume from its offsets no matter how long it was paused.
                continue;
            }
            let mut expired = group.expired(now_ms, retention_ms);
            if let Some(pending) = pending.get(id) {
                expired.retain(|topic_partition| !pending.contains(topic_partition));
                group.append_tombstones(&mut self.context, expired);
            } else if group.remove_offsets(&mut self.context, expired) {
                to_drop.push(id.clone());
            }
        }
        for id in to_drop {
            self.groups.remove(&id);
        }
    }

    /// Deletes the committed and pending offsets of deleted topics. Keeps offsets whose topic ID
    /// belongs to another topic with the same name.
    pub fn topics_deleted(&mut self, topics: &[(String, Uuid)]) -> Vec<Effect> {
        let is_deleted = |name: &str, value: &OffsetValue| {
            topics.iter().any(|(topic, id)| {
                topic == name && (value.topic_id.is_nil() || id.is_nil() || value.topic_id == *id)
            })
        };
        let mut topic_partitions: BTreeMap<String, BTreeSet<TopicPartition>> = BTreeMap::new();
        for (id, group) in &self.groups {
            topic_partitions
                .insert(id.clone(), group.offsets.select(is_deleted).into_iter().collect());
        }
        for (id, topic_partition, value) in self.iter_pending_offsets() {
            if value.is_some_and(|value| is_deleted(&topic_partition.0, value)) {
                topic_partitions.entry(id.to_owned()).or_default().insert(topic_partition);
            }
        }
        for (id, topic_partitions) in topic_partitions {
            self.create_if_pending(&id);
            let alive = self.groups.get_mut(&id).filter(|group| !group.is(GroupState::Dead));
            if let Some(group) = alive {
                group.append_tombstones(&mut self.context, topic_partitions.into_iter().collect());
            }
        }
        std::mem::take(&mut self.context.effects)
    }
}

impl Group {
    /// Returns the partitions whose offsets have expired.
    ///
    /// Retention starts at the commit or when the group became empty, whichever is later. While a
    /// group has consumers, only offsets of unsubscribed topics expire.
    fn expired(&self, now_ms: i64, retention_ms: i64) -> Vec<TopicPartition> {
        let modern_ms = (self.consumer.as_ref().map(|hosted| hosted.state.empty_since_ms()))
            .or(self.streams.as_ref().map(|hosted| hosted.state.empty_since_ms()));
        let since_ms = match (modern_ms, &self.protocol_type, self.state) {
            (.., GroupState::Dead) => return Vec::new(),
            (Some(since_ms), ..) => since_ms,
            (_, Some(_), GroupState::Empty) => self.state_since_ms,
            (_, None, _) | (.., GroupState::Stable) => i64::MIN,
            _ => return Vec::new(),
        };
        let mut subscribed = BTreeSet::new();
        if self.is(GroupState::Stable) {
            match self.subscribed() {
                Some(topics) => subscribed.extend(topics),
                None => return Vec::new(),
            }
        }
        self.offsets.select(|topic, value| {
            let by_consumers =
                self.consumer.as_ref().is_some_and(|c| c.state.is_subscribed_to(topic));
            let by_streams = self.streams.as_ref().is_some_and(|s| s.state.is_subscribed_to(topic));
            if by_consumers || by_streams || subscribed.contains(topic) {
                return false;
            }
            match value.expire_timestamp_ms {
                Some(expires_ms) => now_ms >= expires_ms && retention_ms != i64::MAX,
                None => {
                    let from_ms = value.commit_timestamp_ms.max(since_ms);
                    now_ms.saturating_sub(from_ms) >= retention_ms
                }
            }
        })
    }

    /// Deletes the offsets, and the group if that leaves it empty. Returns `true` if the group was
    /// never persisted and can be dropped immediately.
    fn remove_offsets(&mut self, ctx: &mut Context, topic_partitions: Vec<TopicPartition>) -> bool {
        let idle = self.has_no_members() && self.pending.is_empty();
        if !idle || !self.offsets.contains_only(&topic_partitions) {
            self.append_tombstones(ctx, topic_partitions);
            return false;
        }
        if self.is_pristine() {
            return true;
        }
        self.append_tombstones(ctx, topic_partitions);
        self.mark_dead(ctx, None);
        false
    }

    fn append_tombstones(&mut self, ctx: &mut Context, topic_partitions: Vec<TopicPartition>) {
        for (topic, partition) in &topic_partitions {
            self.offsets.begin_write(topic, *partition);
        }
        for chunk in topic_partitions.chunks(TOMBSTONES_PER_APPEND) {
            let records = tombstones(&self.id, chunk);
            ctx.append(&self.id, records, Completion::Expire { topic_partitions: chunk.to_vec() });
        }
    }

    /// Marks the group as dead and writes its tombstones. It is removed once they are durable.
    pub(super) fn mark_dead(&mut self, ctx: &mut Context, token: Option<u64>) {
        // Bypass `transition_to` to preserve the state timestamp in case the write fails.
        self.state = GroupState::Dead;
        self.pending.clear();
        let mut records = match (&self.consumer, &self.streams) {
            (Some(hosted), _) => hosted.state.tombstones(&self.id),
            (None, Some(hosted)) => hosted.state.tombstones(&self.id),
            (None, None) => Vec::new(),
        };
        if records.is_empty() {
            records.push(tombstone(group_key(&self.id)));
        }
        ctx.append(&self.id, records, Completion::Delete { token });
    }

    /// Deletes all offsets, including in-flight and `pending` transactional ones, then the group.
    pub(super) fn delete(
        &mut self,
        ctx: &mut Context,
        token: u64,
        mut pending: BTreeSet<TopicPartition>,
    ) {
        pending.extend(self.offsets.topic_partitions());
        self.append_tombstones(ctx, pending.into_iter().collect());
        self.mark_dead(ctx, Some(token));
    }
}
