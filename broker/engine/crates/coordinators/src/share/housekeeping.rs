//! Expires acquisition locks, ends waits, resumes dead letters and cleans up after disconnects.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::{lock, ShareService};

/// Short relative to lock durations, which are several seconds.
const TICK_INTERVAL: Duration = Duration::from_millis(250);

/// Runs until [`ShareService::shutdown`].
pub(super) async fn run(shares: Arc<ShareService>) {
    let mut stop = shares.stop.subscribe();
    // Expiring a lock waits for a write, which must not delay the retries of other partitions.
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => {}
        () = end_waits(&shares) => {}
        () = expire_locks(&shares) => {}
    }
}

async fn end_waits(shares: &ShareService) {
    loop {
        tokio::time::sleep(TICK_INTERVAL).await;
        for partition in shares.leader_partitions() {
            partition.wake(shares.now_ms());
        }
    }
}

async fn expire_locks(shares: &Arc<ShareService>) {
    loop {
        tokio::time::sleep(TICK_INTERVAL).await;
        for partition in shares.leader_partitions() {
            shares.expire(&partition).await;
            shares.start_dead_letters(&partition);
        }
    }
}

impl ShareService {
    /// Closes a connection's share sessions when it disconnects.
    pub fn watch_connection(self: &Arc<Self>, connection: u64, closing: &watch::Receiver<bool>) {
        if !lock(&self.watched).insert(connection) {
            return;
        }
        let (shares, mut closing) = (Arc::clone(self), closing.clone());
        headrace_env::spawn_on(&self.runtime, async move {
            // An error means that the sender was dropped, so the connection is closed too.
            let _ = closing.wait_for(|closing| *closing).await;
            lock(&shares.watched).remove(&connection);
            let lost = lock(&shares.sessions).disconnected(connection);
            for key in lost {
                shares.release(&key).await;
            }
        });
    }
}
