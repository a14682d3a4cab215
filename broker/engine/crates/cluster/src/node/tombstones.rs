//! Determines up to which offset compaction may remove tombstones.
//!
//! A tombstone must remain while any replica holds an older record of its key. That replica could
//! lose its own tombstone to damage, or pass the older record on to a new replica, and the key
//! would then come back. Each replica compacts its own log, so the leader queries their progress
//! and replicates the result as the partition's tombstone horizon. A log that ends below the
//! horizon is an older copy, and starts over.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::controller;
use super::inner::Inner;
use crate::image::{NodeId, ReplicaGroupId, RECOVERIES_SINCE_LEVEL};
use crate::rpc::messages::{Request, Response};
use crate::shard::{Input, PartitionHandle};

const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Queries back off up to this interval while another replica lags.
const MAX_INTERVAL: Duration = Duration::from_secs(300);
/// Limits the request rate while many partitions wait.
const PAUSE_PER_PARTITION: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(2);

/// A leader that has compacted beyond the horizon.
#[derive(Clone, Copy)]
struct Waiting {
    compacted_offset: i64,
    interval: Duration,
    next_query: Instant,
}

/// Runs until the node stops.
pub(super) async fn run(inner: Arc<Inner>) {
    let mut waiting: BTreeMap<ReplicaGroupId, Waiting> = BTreeMap::new();
    loop {
        tokio::time::sleep(MIN_INTERVAL).await;
        let before = std::mem::take(&mut waiting);
        let has_horizons = inner.view.image().feature_level() >= RECOVERIES_SINCE_LEVEL;
        for replica in outdated(&inner) {
            let (group, compacted_offset) = (replica.group(), replica.durably_compacted_offset());
            // A verification or upload that has read a value must also find its tombstone.
            let is_held = inner.verifications.is_running(group)
                || replica.shared().tombstone_holds.load(Ordering::Acquire) > 0;
            if !is_held {
                replica.set_tombstones_from(replica.horizon());
            }
            if !has_horizons
                || !replica.offsets().is_leader
                || compacted_offset <= replica.horizon()
            {
                continue;
            }
            let first =
                Waiting { compacted_offset, interval: MIN_INTERVAL, next_query: Instant::now() };
            let unchanged = before.get(&group).filter(|w| w.compacted_offset == compacted_offset);
            let mut state = unchanged.copied().unwrap_or(first);
            if state.next_query <= Instant::now() {
                let offset = compacted_everywhere(&inner, &replica).await;
                if let Some(offset) = offset.filter(|&offset| offset > replica.horizon()) {
                    // If the queue is full, the next query sends it again.
                    let _ = inner.shards.send(group, Input::Horizon { group, offset });
                }
                state.next_query = Instant::now() + state.interval;
                state.interval = (state.interval * 2).min(MAX_INTERVAL);
                tokio::time::sleep(PAUSE_PER_PARTITION).await;
            }
            waiting.insert(group, state);
        }
    }
}

fn outdated(inner: &Inner) -> Vec<PartitionHandle> {
    let hosted = inner.replicas.hosted();
    hosted
        .values()
        .filter(|replica| replica.settings.log.compaction.is_some())
        .map(|replica| &replica.handle)
        .filter(|handle| {
            handle.tombstones_from() < handle.durably_compacted_offset().max(handle.horizon())
        })
        .cloned()
        .collect()
}

/// Returns the offset up to which all members have compacted, if they all respond.
async fn compacted_everywhere(inner: &Arc<Inner>, replica: &PartitionHandle) -> Option<i64> {
    let (group, mut offsets) = (replica.group(), BTreeMap::new());
    for node in replica.member_nodes() {
        offsets.insert(node, compacted_offset(inner, node, group).await?);
    }
    // Queried last, so that it reveals a replica that has joined or lost entries in the meantime.
    let progress = controller::progress(inner, group).await.ok()?;
    let mut members = progress.members.iter();
    members.try_fold(i64::MAX, |low, m| Some(low.min(*offsets.get(&m.node)?).min(m.log_end)))
}

/// Returns `None` for a node that is down, or whose release lacks this request.
async fn compacted_offset(inner: &Inner, node: NodeId, group: ReplicaGroupId) -> Option<i64> {
    if inner.node_id() == Some(node) {
        return Some(inner.replicas.get(group)?.durably_compacted_offset());
    }
    if !inner.is_alive(node) {
        return None;
    }
    match inner.request(node, &Request::CompactedOffset { group }, TIMEOUT).await? {
        Ok(Response::CompactedOffset(offset)) => offset,
        _ => None,
    }
}
