//! Resolves requested topics and partitions, and builds leader hints for error responses.

use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::image::{Image, NodeInfo, Topic};
use headrace_cluster::{Offsets, PartitionHandle, ReplicaGroupId};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use crate::context::RequestContext;

/// The replica ID sent by replica verification tools. Followers serve these requests too.
pub(super) const DEBUGGING_REPLICA_ID: i32 = -2;
/// Maximum wait when every partition is unfetchable. Equals the default `retry.backoff.ms`.
pub(super) const UNFETCHABLE_WAIT: Duration = Duration::from_millis(100);

/// Looks up a topic by ID or by name.
pub(super) fn topic<'i>(
    image: &'i Image,
    by_id: bool,
    name: &Str,
    id: Uuid,
) -> Result<&'i Arc<Topic>, ErrorCode> {
    if by_id {
        return image.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId);
    }
    image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)
}

pub(super) fn replica_group(topic: &Topic, partition: i32) -> Result<ReplicaGroupId, ErrorCode> {
    let metadata = usize::try_from(partition).ok().and_then(|index| topic.partitions.get(index));
    metadata.map(|p| p.group).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Like [`replica_group`], for requests that use the log. Clients retry while it is being restored.
pub(super) fn open_group(topic: &Topic, partition: i32) -> Result<ReplicaGroupId, ErrorCode> {
    let group = replica_group(topic, partition)?;
    topic.active_restore().map_or(Ok(group), |_| Err(ErrorCode::KafkaStorageError))
}

/// Returns a partition's local replica.
pub(super) fn replica(
    cx: &RequestContext,
    group: ReplicaGroupId,
) -> Result<PartitionHandle, ErrorCode> {
    cx.node().partition(group).ok_or(ErrorCode::NotLeaderOrFollower)
}

/// Checks the client's leader epoch against the replica's (KIP-320).
pub(super) fn check_epoch(replica: &Offsets, client_epoch: i32) -> Result<(), ErrorCode> {
    if client_epoch >= 0 && client_epoch < replica.epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if client_epoch > replica.epoch {
        return Err(ErrorCode::UnknownLeaderEpoch);
    }
    Ok(())
}

/// Returns the local replica if it is the leader in the client's epoch.
pub(super) fn leader(
    cx: &RequestContext,
    group: ReplicaGroupId,
    client_epoch: i32,
) -> Result<PartitionHandle, ErrorCode> {
    let handle = replica(cx, group)?;
    let offsets = handle.offsets();
    check_epoch(&offsets, client_epoch)?;
    if !offsets.is_leader {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    Ok(handle)
}

/// The distinct leaders referenced by a response's hints (KIP-951).
#[derive(Default)]
pub(super) struct LeaderHints {
    nodes: Vec<Arc<NodeInfo>>,
}

impl LeaderHints {
    /// Returns the current leader and epoch if `error` calls for a hint and they are known.
    pub fn leader_after(
        &mut self,
        cx: &RequestContext,
        image: &Image,
        group: ReplicaGroupId,
        error: ErrorCode,
    ) -> Option<(i32, i32)> {
        if !matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
            return None;
        }
        let info = cx.live_leader(group)?;
        cx.reachable(image, info.leader)?;
        if !self.nodes.iter().any(|node| node.id == info.leader) {
            self.nodes.extend(image.node(info.leader).cloned());
        }
        Some((info.leader, info.epoch))
    }

    /// Returns the ID, host, port and rack of each hinted leader.
    pub fn endpoints(&self, cx: &RequestContext) -> Vec<(i32, Str, i32, Option<Str>)> {
        let address = |node: &Arc<NodeInfo>| {
            let endpoint = node.listener(cx.listener())?;
            let rack = node.rack.as_deref().map(Str::from);
            Some((node.id, Str::from(&endpoint.host), i32::from(endpoint.port), rack))
        };
        self.nodes.iter().filter_map(address).collect()
    }
}

/// Returns whether a fetch that gets this error for one partition still waits for its others, as in
/// Apache Kafka. Clients keep requesting such a partition, so an immediate response would make them
/// spin.
pub(super) fn is_unfetchable(error_code: i16) -> bool {
    [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::UnknownTopicId,
        ErrorCode::TopicAuthorizationFailed,
    ]
    .iter()
    .any(|error| error.code() == error_code)
}
