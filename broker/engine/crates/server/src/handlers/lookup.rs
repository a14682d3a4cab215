//! From the names in a request to partitions, and from a failure to a hint where to go.

use std::sync::Arc;
use std::time::Duration;

use headrace_cluster::image::{Image, NodeInfo, Topic};
use headrace_cluster::{Offsets, PartitionHandle, RaftGroupId};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use crate::context::Context;

/// The id in requests of tools that compare replicas: every replica answers them for itself.
pub(super) const COMPARES_REPLICAS: i32 = -2;
/// The longest wait of a fetch whose partitions are all unfetchable: `retry.backoff.ms` by default.
pub(super) const UNFETCHABLE_WAIT: Duration = Duration::from_millis(100);

/// A topic by name, or by id from the version on in which the API names topics by id.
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

/// The Raft group of a partition.
pub(super) fn raft_group(topic: &Topic, partition: i32) -> Result<RaftGroupId, ErrorCode> {
    let found = usize::try_from(partition).ok().and_then(|at| topic.partitions.get(at));
    found.map(|p| p.group).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// The replica of a partition on this node.
pub(super) fn replica(cx: &Context, group: RaftGroupId) -> Result<PartitionHandle, ErrorCode> {
    cx.node().partition(group).ok_or(ErrorCode::NotLeaderOrFollower)
}

/// Whether `replica` is in the epoch that the client believes in (KIP-320).
pub(super) fn check_epoch(replica: &Offsets, client_epoch: i32) -> Result<(), ErrorCode> {
    if client_epoch >= 0 && client_epoch < replica.epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if client_epoch > replica.epoch {
        return Err(ErrorCode::UnknownLeaderEpoch);
    }
    Ok(())
}

/// The replica on this node if it leads, and in the epoch that the client believes in.
pub(super) fn leader(
    cx: &Context,
    group: RaftGroupId,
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

/// Leaders that a response points to (KIP-951): their nodes are listed once.
#[derive(Default)]
pub(super) struct Hints {
    nodes: Vec<Arc<NodeInfo>>,
}

impl Hints {
    /// The leader and epoch to go to after `error`, if this node knows one.
    pub fn leader_after(
        &mut self,
        cx: &Context,
        image: &Image,
        group: RaftGroupId,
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

    /// Id, host, port and rack of every node that was pointed to.
    pub fn endpoints(&self, cx: &Context) -> Vec<(i32, Str, i32, Option<Str>)> {
        let address = |node: &Arc<NodeInfo>| {
            let at = node.listener(cx.listener())?;
            let rack = node.rack.as_deref().map(Str::from);
            Some((node.id, Str::from(&at.host), i32::from(at.port), rack))
        };
        self.nodes.iter().filter_map(address).collect()
    }
}

/// Whether a fetch that gets this error for one partition still waits for its others, as in Apache
/// Kafka. Clients keep requesting such a partition, so an immediate response would make them spin.
pub(super) fn is_unfetchable(error_code: i16) -> bool {
    [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::UnknownTopicId,
        ErrorCode::TopicAuthorizationFailed,
    ]
    .iter()
    .any(|error| error.code() == error_code)
}
