//! Internal topics' replication factors follow the cluster size, up to the configured value.

use schemars::JsonSchema;
use serde::Serialize;

use super::names::{self, CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use crate::image::{Image, Topic};

/// Applies to internal topics that have no replication factor property.
pub const DEFAULT_REPLICATION_FACTOR: i16 = 3;
/// The feature level from which internal topics are resized.
pub const SINCE_LEVEL: i32 = 3;

/// An internal topic with fewer replicas than the cluster allows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "TopicBelowTarget")]
pub struct BelowTarget {
    pub topic: String,
    /// The minimum across partitions, excluding replicas that are still being added.
    pub replication_factor: usize,
    /// The configured factor, capped at the number of nodes.
    pub target_replication_factor: usize,
}

/// Returns the number of nodes that are not being decommissioned.
pub(super) fn remaining_nodes(image: &Image) -> usize {
    image.nodes().filter(|node| !node.decommissioning).count()
}

/// Returns the existing internal topics with their target replication factors.
pub(super) fn targets(image: &Image) -> impl Iterator<Item = (&Topic, usize)> {
    names::SYSTEM_TOPICS.into_iter().filter_map(|name| {
        let configured = match name {
            CONSUMER_OFFSETS => image.cluster().offsets_topic_replication_factor,
            TRANSACTION_STATE => image.cluster().transaction_topic_replication_factor,
            SHARE_GROUP_STATE => image.cluster().share_topic_replication_factor,
            _ => DEFAULT_REPLICATION_FACTOR,
        };
        let target = usize::from(configured.unsigned_abs()).min(remaining_nodes(image));
        Some((&**image.topic(name)?, target))
    })
}

/// Returns the internal topics that have not reached their target.
pub fn below_target(image: &Image) -> Vec<BelowTarget> {
    let below = |(topic, target): (&Topic, usize)| {
        let factors = topic.partitions.iter().map(|p| p.replicas.len() - p.adding.len());
        Some(BelowTarget {
            replication_factor: factors.min().filter(|&factor| factor < target)?,
            topic: topic.name.to_string(),
            target_replication_factor: target,
        })
    };
    targets(image).filter_map(below).collect()
}
