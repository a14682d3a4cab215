//! The persistent state of a consumer group member.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use uuid::Uuid;

/// Partitions by topic.
pub(crate) type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// Partitions by topic, each with its assignment epoch (KIP-1251).
pub(crate) type PartitionEpochs = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// A member's reconciliation state. The values match Kafka's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// Fully reconciled at its current epoch.
    #[default]
    Stable = 0,
    /// Must revoke partitions before its epoch can advance.
    UnrevokedPartitions = 1,
    /// Waiting for other members to release partitions.
    UnreleasedPartitions = 2,
    /// Written by a newer release; the member must reconcile from scratch.
    Unknown = 127,
}

impl MemberState {
    pub(crate) fn from_number(number: i8) -> Self {
        match number {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        }
    }
}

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

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CurrentAssignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: PartitionEpochs,
    /// Partitions whose revocation has not been acknowledged.
    pub(crate) revoking: PartitionEpochs,
}

impl CurrentAssignment {
    /// Advances the epoch. The previous epoch is kept because the response may be lost.
    pub(crate) fn advance_epoch(&mut self, epoch: i32) {
        if self.epoch != epoch {
            self.previous_epoch = self.epoch;
            self.epoch = epoch;
        }
    }

    /// Compares assigned partitions, ignoring assignment epochs.
    pub(crate) fn has_same_partitions(&self, other: &CurrentAssignment) -> bool {
        without_epochs(&self.assigned) == without_epochs(&other.assigned)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Member {
    pub(crate) subscription: Subscription,
    pub(crate) current: CurrentAssignment,
}

impl Member {
    pub(crate) fn is_classic(&self) -> bool {
        self.subscription.classic.is_some()
    }
}

pub(crate) fn without_epochs(held: &PartitionEpochs) -> Partitions {
    let topics = held.iter().filter(|(_, partitions)| !partitions.is_empty());
    topics.map(|(id, partitions)| (*id, partitions.keys().copied().collect())).collect()
}
