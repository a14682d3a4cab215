//! Checks the maximum batch size against the request and replication size limits.

use super::command::{ConfigResource, NewTopic};
use super::properties::ConfigOp;
use crate::image::Image;

/// The largest replicated batch. Leaves space for the rest of its RPC frame.
pub const MAX_REPLICATED_BATCH_BYTES: usize = 120 << 20;
/// The topic and cluster keys for the maximum batch size.
const KEYS: [&str; 2] = ["max.message.bytes", "message.max.bytes"];

/// A node's size limits.
///
/// The proposer checks these before it submits a command. The state machine cannot, because its
/// result must not depend on one node's configuration or release.
#[derive(Clone, Copy, Debug)]
pub struct SizeLimits<'a> {
    pub image: &'a Image,
    /// The largest request that this node reads from a client.
    pub request_max_bytes: usize,
}

impl SizeLimits<'_> {
    /// Rejects a change that would allow batches too large to receive or replicate.
    ///
    /// # Errors
    /// A message naming the conflicting settings.
    pub fn check_change(&self, resource: &ConfigResource, ops: &[ConfigOp]) -> Result<(), String> {
        let replicated = match resource {
            ConfigResource::Topic(name) => self.image.topic(name).is_some_and(|topic| {
                topic.partitions.iter().any(|partition| partition.replicas.len() > 1)
            }),
            _ => self.image.nodes().nth(1).is_some(),
        };
        let values = ops.iter().map(|op| (op.key.as_str(), op.value.as_deref()));
        self.check(values, replicated)
    }

    /// Like [`Self::check_change`], for a new topic.
    ///
    /// # Errors
    /// A message naming the conflicting settings.
    pub fn check_topic(&self, topic: &NewTopic) -> Result<(), String> {
        let replicas = match topic.replication_factor {
            -1 => self.image.cluster().default_replication_factor,
            factor => factor,
        };
        let assigns_followers =
            topic.assignments.iter().any(|assignment| assignment.replicas.len() > 1);
        let values = topic.configs.iter().map(|(key, value)| (key.as_str(), value.as_deref()));
        self.check(values, assigns_followers || (topic.assignments.is_empty() && replicas > 1))
    }

    fn check<'v>(
        &self,
        values: impl Iterator<Item = (&'v str, Option<&'v str>)>,
        replicated: bool,
    ) -> Result<(), String> {
        for (key, value) in values.filter(|(key, _)| KEYS.contains(key)) {
            // The controller rejects non-numeric values.
            let Some(size) = value.and_then(|value| value.trim().parse::<usize>().ok()) else {
                continue;
            };
            let (requests, frames) = (self.request_max_bytes, MAX_REPLICATED_BATCH_BYTES);
            if size > requests {
                return Err(format!(
                    "{key}={size} exceeds headrace.kafka_request_max_bytes ({requests}), so a \
                     batch of this size could not be received"
                ));
            }
            if replicated && size > frames {
                return Err(format!(
                    "{key}={size} exceeds the limit for batches sent between nodes ({frames}), \
                     so a batch of this size could not be replicated"
                ));
            }
        }
        Ok(())
    }
}
