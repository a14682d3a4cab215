//! The coordinator's view of cluster metadata: topics and per-group configuration.

use std::collections::BTreeSet;

use uuid::Uuid;

/// The topic metadata needed for assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AssignableTopic {
    pub id: Uuid,
    /// The partition count.
    pub partitions: i32,
}

/// An immutable view of the topics that a client may describe.
pub trait TopicFilter: std::fmt::Debug + Send + Sync {
    /// Whether the client may describe this topic.
    fn allows(&self, topic: &str) -> bool;
    /// Filters with the same version allow the same topics.
    fn version(&self) -> u64;
}

/// A snapshot of cluster metadata.
pub trait Topics: std::fmt::Debug + Send + Sync {
    fn find(&self, name: &str) -> Option<AssignableTopic>;
    fn name(&self, id: Uuid) -> Option<&str>;
    /// Calls `visit` with every topic name.
    fn for_each_name(&self, visit: &mut dyn FnMut(&str));

    /// `consumer.session.timeout.ms` of a group.
    fn consumer_session_timeout_ms(&self, _group: &str) -> i32 {
        45_000
    }

    /// `consumer.heartbeat.interval.ms` of a group.
    fn consumer_heartbeat_interval_ms(&self, _group: &str) -> i32 {
        5_000
    }

    /// `streams.session.timeout.ms` of a group.
    fn streams_session_timeout_ms(&self, _group: &str) -> i32 {
        45_000
    }

    /// `streams.heartbeat.interval.ms` of a group.
    fn streams_heartbeat_interval_ms(&self, _group: &str) -> i32 {
        5_000
    }

    /// `streams.num.standby.replicas` of a group.
    fn streams_num_standby_replicas(&self, _group: &str) -> i32 {
        0
    }

    /// `streams.initial.rebalance.delay.ms` of a group.
    fn streams_initial_rebalance_delay_ms(&self, _group: &str) -> i32 {
        3_000
    }

    /// `streams.rack.aware.assignment.tags` of a group.
    fn streams_rack_aware_tags(&self, _group: &str) -> Vec<&str> {
        Vec::new()
    }

    /// Whether every node that could take over a streams group knows its static members.
    fn supports_static_streams_members(&self) -> bool {
        true
    }
}

/// Hashes topic names, IDs and partition counts with FNV-1a. Returns 0 if none of the topics exist.
pub(crate) fn hash(names: BTreeSet<&str>, topics: &dyn Topics) -> i64 {
    let mut hash: u64 = 0;
    for (name, topic) in names.into_iter().filter_map(|n| topics.find(n).map(|s| (n, s))) {
        let size = topic.partitions.to_be_bytes();
        let bytes = name.bytes().chain([0]).chain(topic.id.into_bytes()).chain(size);
        let start = if hash == 0 { 0xcbf2_9ce4_8422_2325 } else { hash };
        hash = bytes.fold(start, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3));
    }
    hash as i64
}

/// The empty metadata used until the coordinator is configured.
#[derive(Debug)]
pub(crate) struct NoTopics;

impl Topics for NoTopics {
    fn find(&self, _name: &str) -> Option<AssignableTopic> {
        None
    }

    fn name(&self, _id: Uuid) -> Option<&str> {
        None
    }

    fn for_each_name(&self, _visit: &mut dyn FnMut(&str)) {}
}
