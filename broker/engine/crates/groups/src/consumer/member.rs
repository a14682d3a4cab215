//! The persistent state of a consumer group member.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use headrace_wire::CollectOrdered;
use uuid::Uuid;

use super::Consumer;
use crate::modern;

pub(crate) type Member = modern::Member<Consumer>;
pub(crate) type CurrentAssignment = modern::CurrentAssignment<Consumer>;

/// Partitions by topic.
pub(crate) type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// Partitions by topic, each with its assignment epoch (KIP-1251).
pub(crate) type PartitionEpochs = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// JoinGroup metadata of a member that uses the classic protocol.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClassicMetadata {
    pub(crate) session_timeout_ms: i32,
    /// Protocol names and metadata, in order of preference.
    pub(crate) protocols: Vec<(String, Bytes)>,
}

/// A member's identity and subscription.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Subscription {
    pub(crate) instance_id: Option<String>,
    pub(crate) rack_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) topics: BTreeSet<String>,
    /// Empty if there is no pattern subscription.
    pub(crate) regex: String,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<String>,
    /// Set if the member uses the classic protocol.
    pub(crate) classic: Option<ClassicMetadata>,
}

impl Subscription {
    /// Returns the preferred protocol and its metadata, if the member uses the classic protocol.
    pub(crate) fn first_protocol(&self) -> Option<&(String, Bytes)> {
        self.classic.as_ref()?.protocols.first()
    }

    /// Returns whether an input of the assignors has changed. They do not use racks.
    pub(crate) fn needs_assignment(&self, previous: &Subscription) -> bool {
        (&self.topics, &self.regex, &self.assignor)
            != (&previous.topics, &previous.regex, &previous.assignor)
    }
}

pub(crate) fn holds(held: &PartitionEpochs, id: Uuid, partition: i32) -> bool {
    held.get(&id).is_some_and(|partitions| partitions.contains_key(&partition))
}

pub(crate) fn without_epochs(held: &PartitionEpochs) -> Partitions {
    let topics = held.iter().filter(|(_, partitions)| !partitions.is_empty());
    topics.map(|(id, partitions)| (*id, partitions.keys().copied().collect())).collect_map()
}
