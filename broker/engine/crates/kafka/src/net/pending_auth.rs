//! Limits unauthenticated connections to half of `max_connections`.
//!
//! At the limit, the oldest one is evicted. Legitimate clients authenticate quickly, so idle
//! unauthenticated connections cannot lock them out.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::oneshot;

/// Keyed by connection ID, so the oldest comes first.
type Waiting = Arc<Mutex<BTreeMap<u64, oneshot::Sender<()>>>>;

pub(super) struct PendingAuth {
    limit: usize,
    waiting: Waiting,
}

/// Held by a connection until it authenticates or closes.
pub(super) struct AuthSlot {
    id: u64,
    waiting: Waiting,
}

/// Signals that a connection has been evicted.
pub(super) struct Eviction(oneshot::Receiver<()>);

impl PendingAuth {
    pub fn new(max_connections: usize) -> Self {
        PendingAuth { limit: (max_connections / 2).max(1), waiting: Arc::default() }
    }

    /// Registers a new connection, evicting the oldest one if necessary.
    pub fn register(&self, id: u64) -> (AuthSlot, Eviction) {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.len() >= self.limit {
            if let Some((_, oldest)) = waiting.pop_first() {
                // The connection may already be closing.
                let _ = oldest.send(());
            }
        }
        waiting.insert(id, sender);
        (AuthSlot { id, waiting: Arc::clone(&self.waiting) }, Eviction(receiver))
    }
}

impl Drop for AuthSlot {
    fn drop(&mut self) {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.id);
    }
}

impl Eviction {
    /// Returns a signal that never fires, for listeners without a handshake.
    pub fn never() -> Self {
        Eviction(oneshot::channel().1)
    }

    /// Resolves on eviction. Never resolves once the connection has authenticated.
    pub async fn wait(self) {
        if self.0.await.is_err() {
            pending().await
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    async fn is_evicted(eviction: Eviction) -> bool {
        tokio::time::timeout(Duration::from_millis(20), eviction.wait()).await.is_ok()
    }

    #[tokio::test]
    async fn oldest_unauthenticated_connection_is_evicted() {
        let pending_auth = PendingAuth::new(4);
        let (authenticated, first) = pending_auth.register(1);
        drop(authenticated);
        let (_second_slot, second) = pending_auth.register(2);
        let (_third_slot, third) = pending_auth.register(3);
        let (_fourth_slot, _) = pending_auth.register(4);
        assert!(is_evicted(second).await);
        assert!(!is_evicted(third).await && !is_evicted(first).await);
    }
}
