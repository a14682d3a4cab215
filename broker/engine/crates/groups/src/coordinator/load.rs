//! Rebuilds state from the log when this node becomes the partition leader.

use super::Coordinator;
use crate::api::Effect;
use crate::group::{Group, GroupState};
use crate::key::{parse_key, Key};
use crate::member::Member;
use crate::modern::{ModernGroup, Protocol};
use crate::record::Entry;
use crate::records::{GroupValue, OffsetValue, RecordError};

impl Coordinator {
    /// Replays a transactional record, which takes effect when [`Coordinator::load_marker`] sees a
    /// commit. Call in log order, before handling requests.
    ///
    /// # Errors
    /// See [`Coordinator::load`].
    pub fn load_transactional(
        &mut self,
        producer_id: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), RecordError> {
        if let (Key::Offset { group, topic, partition }, Some(value)) = (parse_key(key)?, value) {
            let value = OffsetValue::parse(value)?;
            self.add_pending_offset(producer_id, &group, (topic, partition), value);
        }
        Ok(())
    }

    /// Replays a record. Call in log order, before handling requests. Later records replace earlier
    /// ones with the same key.
    ///
    /// # Errors
    /// [`RecordError`] if the record is malformed. The state is unchanged and loading can continue.
    pub fn load(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        match parse_key(key)? {
            Key::Offset { group: id, topic, partition } => {
                let value = value.map(OffsetValue::parse).transpose()?;
                let topic_partition = (topic, partition);
                if let Some(value) = value {
                    self.supersede(&id, &topic_partition, u64::MAX);
                    self.group_or_create(&id, -1).offsets.set(&topic_partition.0, partition, value);
                    return Ok(());
                }
                self.remove_pending_offsets(&id, &topic_partition);
                if let Some(group) = self.groups.get_mut(&id) {
                    group.offsets.remove(&topic_partition.0, partition);
                    self.drop_if_unused(&id);
                }
            }
            Key::Group { group: id } => {
                if let Some(value) = value.map(GroupValue::parse).transpose()? {
                    self.group_or_create(&id, -1).restore(value);
                } else if let Some(group) = self.groups.get_mut(&id) {
                    group.restore(GroupValue { state_timestamp_ms: -1, ..Default::default() });
                    self.drop_if_unused(&id);
                }
            }
            Key::Consumers(entry) => self.load_modern(entry, value, |group| &mut group.consumer)?,
            Key::Streams(entry) => self.load_modern(entry, value, |group| &mut group.streams)?,
            Key::Other(_) => {}
        }
        Ok(())
    }

    /// Replays a consumer or streams group record into the group's `field`.
    fn load_modern<P: Protocol>(
        &mut self,
        entry: Entry,
        value: Option<&[u8]>,
        field: fn(&mut Group) -> &mut Option<Box<ModernGroup<P>>>,
    ) -> Result<(), RecordError> {
        let id = entry.group.clone();
        if value.is_none() && !self.groups.contains_key(&id) {
            return Ok(());
        }
        let hosted = field(self.group_or_create(&id, -1));
        P::load(hosted.get_or_insert_default().edit(), entry, value)?;
        if hosted.take_if(|hosted| hosted.state.has_no_records()).is_some() {
            self.drop_if_unused(&id);
        }
        Ok(())
    }

    /// Drops a group that has no live records.
    fn drop_if_unused(&mut self, id: &str) {
        let is_unused = |group: &Group| {
            group.offsets.is_empty()
                && group.members.is_empty()
                && group.protocol_type.is_none()
                && group.consumer.is_none()
                && group.streams.is_none()
        };
        if self.groups.get(id).is_some_and(is_unused) {
            self.groups.remove(id);
        }
    }

    /// Finishes loading. Members get a new session because this node has not seen their heartbeats.
    pub fn loaded(&mut self, now_ms: i64) -> Vec<Effect> {
        // The replay may have begun while the clock was ahead.
        let interval_ms = self.context.config.offsets_retention_check_interval_ms;
        self.next_expiry_ms = self.next_expiry_ms.min(now_ms.saturating_add(interval_ms));
        let limit = self.context.config.max_group_members;
        let ids: Vec<String> = self.groups.keys().cloned().collect();
        for id in ids {
            if let Some(group) = self.groups.get_mut(&id) {
                for member in group.members.values_mut() {
                    member.renew_session(now_ms);
                }
                if let Some(hosted) = &mut group.consumer {
                    hosted.start_timers(self.context.view(&id, now_ms));
                }
                if let Some(hosted) = &mut group.streams {
                    hosted.start_timers(self.context.view(&id, now_ms));
                }
                // The limit was lowered; the last members to rejoin are rejected.
                if group.members.len() > limit {
                    group.rebalance(&mut self.context, now_ms);
                }
            }
            self.schedule(&id);
        }
        std::mem::take(&mut self.context.effects)
    }
}

impl Group {
    fn restore(&mut self, value: GroupValue) {
        let protocol = value.protocol.as_deref();
        self.members.clear();
        self.instances.clear();
        for member in value.members {
            self.insert_member(Member::from_value(member, protocol));
        }
        self.generation = value.generation;
        self.protocol_type = Some(value.protocol_type).filter(|name| !name.is_empty());
        self.protocol = value.protocol;
        self.leader = value.leader;
        self.state_since_ms = value.state_timestamp_ms;
        self.state = match self.members.is_empty() {
            true => GroupState::Empty,
            false => GroupState::Stable,
        };
    }
}
