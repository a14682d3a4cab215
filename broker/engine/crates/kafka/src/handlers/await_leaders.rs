//! Waits until new partitions can be used, so that a client's next request does not fail.

use std::time::Duration;

use headrace_cluster::ReplicaGroupId;
use tokio::time::{sleep, timeout, Instant};

use crate::context::RequestContext;

/// A new replica group elects its leader within tens of milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Caps the client's timeout.
const MAX_WAIT: Duration = Duration::from_secs(15);

/// Waits up to `limit` for every group to have a live leader. Returns false on timeout.
pub(super) async fn await_leaders(
    cx: &RequestContext,
    groups: &[ReplicaGroupId],
    limit: Duration,
) -> bool {
    let deadline = Instant::now() + limit.min(MAX_WAIT);
    let mut missing = groups.to_vec();
    loop {
        missing.retain(|&group| cx.live_leader(group).is_none());
        if missing.is_empty() {
            return true;
        }
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Clamps a request's timeout to between zero and ten minutes.
pub(super) fn request_timeout(timeout_ms: i32) -> Duration {
    const MAX_MS: u64 = 600_000;
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0).min(MAX_MS))
}

/// Runs `work` for at most `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    work: impl std::future::Future<Output = T>,
) -> Option<T> {
    timeout(limit, work).await.ok()
}
