//! Coordinator configuration. Names and defaults match Apache Kafka.

use std::sync::Arc;

use crate::topics::{NoTopics, Topics};

/// The maximum length of a group ID, member ID prefix, protocol name or instance ID. Records store
/// them with 16-bit lengths, and an instance ID gets a UUID appended.
pub const MAX_NAME_BYTES: usize = 16 * 1024;

/// How long a new member may wait for its first rebalance (as in Apache Kafka). Clients cannot
/// heartbeat while their JoinGroup is pending.
pub const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 5 * 60 * 1000;

/// The consumer group assignors, with Kafka's default first.
const ASSIGNORS: [&str; 2] = ["uniform", "range"];

/// Operator settings and a cluster metadata snapshot.
#[derive(Clone, Debug)]
pub struct Config {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`
    pub max_group_members: usize,
    /// `group.streams.max.size`
    pub max_streams_members: usize,
    /// `offset.metadata.max.bytes`
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`, in milliseconds. With `i64::MAX` no offset expires, even if its
    /// client chose a retention.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: i64,
    pub consumer: ConsumerConfig,
    /// Topic metadata as of when the settings were read.
    pub topics: Arc<dyn Topics>,
}

/// The allowed directions of online protocol migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    Bidirectional,
    /// Classic to consumer protocol only.
    Upgrade,
    /// Consumer to classic protocol only.
    Downgrade,
    Disabled,
}

impl MigrationPolicy {
    /// Parses a policy name, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "bidirectional" => Some(MigrationPolicy::Bidirectional),
            "upgrade" => Some(MigrationPolicy::Upgrade),
            "downgrade" => Some(MigrationPolicy::Downgrade),
            "disabled" => Some(MigrationPolicy::Disabled),
            _ => None,
        }
    }

    pub(crate) fn allows_upgrade(self) -> bool {
        matches!(self, MigrationPolicy::Bidirectional | MigrationPolicy::Upgrade)
    }

    pub(crate) fn allows_downgrade(self) -> bool {
        matches!(self, MigrationPolicy::Bidirectional | MigrationPolicy::Downgrade)
    }
}

/// Consumer group settings (KIP-848).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// `group.consumer.max.size`
    pub max_size: usize,
    /// `group.consumer.assignors`; the first is the default.
    pub assignors: Vec<String>,
    /// `group.consumer.migration.policy`
    pub migration: MigrationPolicy,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        ConsumerConfig {
            max_size: i32::MAX as usize,
            assignors: ASSIGNORS.map(str::to_owned).to_vec(),
            migration: MigrationPolicy::Bidirectional,
        }
    }
}

impl ConsumerConfig {
    pub(crate) fn has_assignor(&self, name: &str) -> bool {
        self.assignors.iter().any(|assignor| assignor == name)
    }

    pub(crate) fn default_assignor(&self) -> &str {
        self.assignors.first().map_or(ASSIGNORS[0], String::as_str)
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_group_members: i32::MAX as usize,
            max_streams_members: i32::MAX as usize,
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1000,
            offsets_retention_check_interval_ms: 600_000,
            consumer: ConsumerConfig::default(),
            topics: Arc::new(NoTopics),
        }
    }
}

impl Config {
    pub(crate) fn allows_session_timeout(&self, timeout_ms: i32) -> bool {
        (self.min_session_timeout_ms..=self.max_session_timeout_ms).contains(&timeout_ms)
    }

    /// Returns the offset metadata limit, capped by the record's 16-bit length field.
    pub(crate) fn metadata_limit_bytes(&self) -> usize {
        self.offset_metadata_max_bytes.min(i16::MAX as usize)
    }
}
