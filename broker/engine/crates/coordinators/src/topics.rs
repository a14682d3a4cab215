//! Exposes the metadata image to group coordinators.

use std::sync::Arc;

use headrace_cluster::image::Image;
use headrace_groups::{AssignableTopic, Topics};
use uuid::Uuid;

/// The feature level that introduced static members of streams groups.
const STATIC_STREAMS_MEMBERS_LEVEL: i32 = 3;

#[derive(Debug)]
pub(crate) struct ImageTopics(pub(crate) Arc<Image>);

impl ImageTopics {
    /// Returns a group's effective integer property. Values were validated when they were set.
    fn int_property(&self, group: &str, key: &str) -> i32 {
        let value = self.0.group_property(group, key).and_then(|text| text.parse().ok());
        value.unwrap_or(i32::MAX)
    }
}

impl Topics for ImageTopics {
    fn find(&self, name: &str) -> Option<AssignableTopic> {
        let topic = self.0.topic(name)?;
        let partitions = i32::try_from(topic.partitions.len()).ok()?;
        Some(AssignableTopic { id: topic.id, partitions })
    }

    fn name(&self, id: Uuid) -> Option<&str> {
        self.0.topic_by_id(id).map(|topic| &*topic.name)
    }

    fn for_each_name(&self, visit: &mut dyn FnMut(&str)) {
        self.0.topics().for_each(|topic| visit(&topic.name));
    }

    fn consumer_session_timeout_ms(&self, group: &str) -> i32 {
        self.int_property(group, "consumer.session.timeout.ms")
    }

    fn consumer_heartbeat_interval_ms(&self, group: &str) -> i32 {
        self.int_property(group, "consumer.heartbeat.interval.ms")
    }

    fn streams_session_timeout_ms(&self, group: &str) -> i32 {
        self.int_property(group, "streams.session.timeout.ms")
    }

    fn streams_heartbeat_interval_ms(&self, group: &str) -> i32 {
        self.int_property(group, "streams.heartbeat.interval.ms")
    }

    fn streams_num_standby_replicas(&self, group: &str) -> i32 {
        self.int_property(group, "streams.num.standby.replicas")
    }

    fn streams_initial_rebalance_delay_ms(&self, group: &str) -> i32 {
        self.int_property(group, "streams.initial.rebalance.delay.ms")
    }

    fn streams_rack_aware_tags(&self, group: &str) -> Vec<&str> {
        let tags = self.0.group_property(group, "streams.rack.aware.assignment.tags");
        tags.unwrap_or_default().split_terminator(',').collect()
    }

    fn supports_static_streams_members(&self) -> bool {
        self.0.feature_level() >= STATIC_STREAMS_MEMBERS_LEVEL
    }
}
