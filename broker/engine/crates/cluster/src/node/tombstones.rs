//! Determines up to which offset compaction may remove tombstones.
//!
//! A replica that misses a tombstone keeps the deleted key forever. Each replica compacts its own
//! log and any of them may become leader, so each queries the leader for the members' progress.
//! That costs one request per closed segment while all members are in sync.

use std::sync::Arc;
use std::time::Duration;

use super::controller;
use super::inner::Inner;
use crate::shard::PartitionHandle;

const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Limits the request rate while many partitions have an offline replica.
const PAUSE_PER_REQUEST: Duration = Duration::from_millis(10);

/// Runs until the node stops.
pub(super) async fn run(inner: Arc<Inner>) {
    loop {
        tokio::time::sleep(MIN_INTERVAL).await;
        for replica in outdated(&inner) {
            if !inner.has_live_leader(replica.group()) {
                continue;
            }
            if let Ok(progress) = controller::progress(&inner, replica.group()).await {
                let log_ends = progress.members.iter().map(|member| member.log_end);
                replica.set_replicated_offset(log_ends.fold(progress.high_watermark, i64::min));
            }
            tokio::time::sleep(PAUSE_PER_REQUEST).await;
        }
    }
}

fn outdated(inner: &Inner) -> Vec<PartitionHandle> {
    let hosted = inner.replicas.hosted();
    hosted
        .values()
        .filter(|replica| replica.settings.log.compaction.is_some())
        .filter(|replica| !replica.handle.closed_segments_are_replicated())
        .map(|replica| replica.handle.clone())
        .collect()
}
